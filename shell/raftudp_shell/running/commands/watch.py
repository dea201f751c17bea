"""The command `watch`, which prints the keys with a prefix, and then each change to them."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from raftudp.client.inspection.json_fields import JsonObject, change_fields
from raftudp.client.results import Change
from raftudp_shell.parsing.arguments import WrongUsage
from raftudp_shell.parsing.texts import bytes_of, revision_note, shown_value, text_of, visible
from raftudp_shell.printing.command_results import CommandResult, FailedCommand, LongResult
from raftudp_shell.printing.long_results import joined, json_lines
from raftudp_shell.printing.reserved_keys import check_printable, is_hidden
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.key_hints import star_hint
from raftudp_shell.running.past_changes import watch_position


def run(
    context: CommandContext, prefix: str = "", *, count: str | None = None, changes: bool = False
) -> CommandResult:
    """Run `watch [PREFIX] [--count N] [--changes]`, which prints the current keys (except with
    --changes), and then each change.
    """
    left = None
    if count is not None:
        is_number = count.isascii() and count.isdecimal()
        if not is_number or int(count) == 0:
            raise WrongUsage(f"--count needs an integer of at least 1, not '{count}'")
        left = int(count)

    start = bytes_of(prefix)
    check_printable(start)
    hint = star_hint(context, start, "watch", "watch")

    after = None
    if changes:
        page = context.client.read_page(start, limit=1)
        after = watch_position(page, page.revision)

    with context.client.watch(start, after=after) as watched:
        while watched.is_starting:
            watched.read()
        contents = watched.take_all()
        revision = watched.revision
        assert revision is not None, "the contents were taken"

        context.show(CommandResult())  # the wait for an answer is over
        if context.shows_routine:
            if changes:
                context.say(f"waiting for changes after revision {revision}")
            else:
                context.say(revision_note(revision))
        if hint:
            context.say(hint)

        # Printing each of many changes alone would be slower than writing them.
        later_batches = ([change, *watched.take_all()] for change in watched)
        for batch in chain([contents], later_batches):
            shown = _without_hidden(batch, start)[:left]
            context.show(_result(shown))
            if left is not None:
                left -= len(shown)
                if not left:
                    break
    return CommandResult()


def _without_hidden(changes: Iterable[Change], prefix: bytes) -> list[Change]:
    """Return the changes, except those to hidden system keys.

    The last change of a group, such as one revision, has `more` set to False. If that change is
    removed, the previous visible change is marked as the last instead.
    """
    shown: list[Change] = []
    for change in changes:
        if not is_hidden(change.key, prefix):
            shown.append(change)
        elif shown and not change.more:
            shown[-1] = shown[-1]._replace(more=False)
    return shown


def _result(changes: Sequence[Change]) -> LongResult:
    lines = _lines(changes)
    objects = map(change_fields, changes)
    return LongResult(lambda _: joined(lines), json_lines(objects), is_paged=False)


def _lines(changes: Iterable[Change]) -> Iterator[str]:
    for key, value, revision, _ in changes:
        state = "is deleted" if value is None else f"= {shown_value(value)}"
        yield f"{visible(text_of(key))} {state}  (revision {revision})\n"


def failed_fields(_failed: FailedCommand) -> JsonObject:
    """Return the JSON fields for a failed `watch` command."""
    return dict.fromkeys(
        ("key", "value", "revision", "more", "create_revision", "version", "lease")
    )


WATCH = CommandCode(run, failed_fields)
