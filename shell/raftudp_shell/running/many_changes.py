"""What the commands that change many keys share: previews, dry runs, and making the changes."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from functools import partial
from typing import Final

from raftudp.client import many_keys
from raftudp.client.client_base import keyspace_of
from raftudp.client.coroutines import blocking
from raftudp.client.inspection.json_fields import JsonObject, text_or_base64
from raftudp.client.requests import ConditionalChange
from raftudp.errors import ClientError, NotDone, OutcomeUnknown
from raftudp.operations.administration.change_counts import ChangeCount, count_changes
from raftudp_shell.parsing.arguments import CommandCall
from raftudp_shell.parsing.texts import counted, text_of, visible
from raftudp_shell.parsing.words import quoted
from raftudp_shell.printing.command_results import LongResult
from raftudp_shell.printing.long_results import joined, with_items
from raftudp_shell.running.context import CommandContext
from raftudp_shell.running.servers import NO_REQUEST_ID

TELL_CHANGES: Final = 20_000
"""The number of keys that are changed between two progress messages."""
_STILL_IN_FLIGHT: Final = (
    "Warning: some changes have no answer yet, and may be made after the end of the undo below. If"
    " that leaves keys alone as changed later, raise its --until, and check with --dry-run."
)


def summary(head: str, changes: Iterable[ConditionalChange]) -> str:
    """Return `head`, followed by the numbers of added, changed and deleted keys, with examples."""
    return summary_of_counts(head, *count_changes(changes))


def summary_of_counts(head: str, *kinds: ChangeCount) -> str:
    """Like `summary`, for changes that were counted already."""
    lines = [visible(f"- {kind}") for kind in kinds if kind.keys]
    return "\n".join([head, *lines])


def state_listing(
    states: Callable[[], Iterator[tuple[bytes, str]]], fields: JsonObject
) -> LongResult:
    """List each key of a dry run with its state. It shows no values, which may be secret."""
    lines = (f"{state:8} {visible(text_of(key))}\n" for key, state in states())
    items = ({"key": text_or_base64(key), "state": state} for key, state in states())
    return LongResult(lambda _: joined(lines), with_items(fields, items, {}))


def dry_run_of(call: CommandCall, arguments: str) -> str:
    """Return the command line of `call` with --dry-run. `arguments` are its arguments as typed."""
    options = []
    for option in call.given_options:
        if option.value:
            options.append(quoted(f"{option.name}={call.options[option.keyword]}"))
        else:
            options.append(option.name)
    return " ".join([*call.command.words, arguments, *options, "--dry-run"])


def require_same_data(context: CommandContext, since: int) -> None:
    """Raise NotDone if the cluster was restored or recovered after the revision `since`."""
    if blocking(keyspace_of(context.client).was_replaced(since, timeout=context.timeout_s)):
        raise NotDone(
            "nothing was changed: the cluster was restored or recovered during the preview. Run the"
            " command again"
        )


def make_changes(context: CommandContext, changes: Iterable[ConditionalChange], count: int) -> None:
    """Like `try_changes`, but raises `OutcomeUnknown` unless all changes were made."""
    kept: list[bytes] = []
    try_changes(context, changes, count, on_conflict=kept.append)
    if kept:
        raise _incomplete(
            count - len(kept),
            count,
            f"Other clients changed {counted(len(kept))} at the same time, for example"
            f" {visible(text_of(kept[0]))}. Their values were kept.",
            "To change them too, run the same command again.",
        )


def try_changes(
    context: CommandContext,
    changes: Iterable[ConditionalChange],
    count: int,
    *,
    on_conflict: Callable[[bytes], None],
) -> None:
    """Apply the `count` changes. Each is made only if its key is still as it was read when the
    change was planned. `on_conflict` gets the other keys.

    Raises `OutcomeUnknown` if a request fails.
    """
    made = 0
    warn = partial(context.say, _STILL_IN_FLIGHT)
    outcomes = many_keys.change_all(
        context.client, changes, timeout=context.timeout_s, on_unsettled=warn
    )
    try:
        with closing(outcomes):
            for change, instead in outcomes:
                if instead is not None:
                    on_conflict(change.key)
                    continue

                made += 1
                if made % TELL_CHANGES == 0 and context.shows_routine:
                    context.say(f"{made:,} of {count:,} changes")
    except ClientError as error:
        advice = "When the cause is corrected, run the same command again to continue."
        raise _incomplete(made, count, f"One change failed: {error}", advice) from error


def _incomplete(made: int, count: int, reason: str, advice: str) -> OutcomeUnknown:
    return OutcomeUnknown(
        f"incomplete: {made:,} of {count:,} changes are confirmed. {reason}\n{advice}",
        NO_REQUEST_ID,
    )
