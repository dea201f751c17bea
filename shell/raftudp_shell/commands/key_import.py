"""`import`: write the keys of a file, after showing what will change."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

from raftudp.administration.backup_file import FIRST_BYTES
from raftudp.client.inspection.json_fields import JsonObject
from raftudp.client.requests import ConditionalChange
from raftudp.common.sizes import size_text
from raftudp.common.user_text import decode, is_encoding
from raftudp.errors import NotDone, TextError
from raftudp.limits import IMPORT_BYTES_MAXIMUM, KEY_BYTES_MAXIMUM, VALUE_BYTES_MAXIMUM
from raftudp_shell.arguments import CommandCall, WrongUsage
from raftudp_shell.command_results import DONE, NOT_DONE, CommandResult, FailedCommand
from raftudp_shell.context import CommandContext
from raftudp_shell.key_formats import check_format, read_keys
from raftudp_shell.many_changes import make_changes, summary
from raftudp_shell.reserved_keys import is_protected
from raftudp_shell.texts import bytes_of, counted, text_of, visible
from raftudp_shell.value_files import ENCODING_ADVICE, STANDARD_INPUT, read_file
from raftudp_shell.words import quoted

if TYPE_CHECKING:
    from raftudp.client.udp_client import Client

_COUNTS: Final = ("added", "changed", "unchanged")


def run(
    context: CommandContext,
    file: str,
    *,
    yes: str = "",
    dry_run: str = "",
    prefix: str = "",
    format: str | None = None,  # noqa: A002 (the name of the option)
    encoding: str | None = None,
    system: str = "",
) -> CommandResult:
    """`import FILE [--yes] [--dry-run] ...`."""
    check_format(format)
    if encoding is not None and not is_encoding(encoding):
        raise WrongUsage(f"--encoding: '{encoding}' is unknown; write for example cp1252")
    source = "standard input" if file == STANDARD_INPUT else file
    try:
        found = read_keys(_text(context, file, encoding), format, context.say)
        wanted = {bytes_of(prefix) + key: value for key, value in found.items()}
        _check_sizes(wanted)
    except ValueError as error:
        raise NotDone(f"nothing was imported from {source}: {error}") from None
    keys = sorted(key for key in wanted if system or not is_protected(key, b""))
    if left_out := len(wanted) - len(keys):
        context.say(f"Left out: {counted(left_out)} of locks or tokens. --system imports them too.")
    changes = [
        ConditionalChange(key, before, wanted[key])
        for key, before in _present_values(context.client, keys)
        if before != wanted[key]
    ]
    added = sum(change.before is None for change in changes)
    counts = dict(
        zip(_COUNTS, (added, len(changes) - added, len(keys) - len(changes)), strict=True)
    )
    objects = [
        {"operation": "import", "file": file, **counts, "outcome": NOT_DONE if dry_run else DONE}
    ]
    if not changes:
        known = ", which the cluster has already" if keys else ""
        return CommandResult(
            f"nothing to import: {source} has {counted(len(keys))}{known}", objects
        )
    plan = summary(
        f"Importing {source} {'would' if dry_run else 'will'} change this cluster:", changes
    )
    if dry_run:
        return CommandResult(plan, objects)
    if yes:
        context.say(plan)
    context.confirm(plan, None, is_given=bool(yes))
    make_changes(context, changes)
    text = ", ".join(f"{count:,} {name}" for name, count in counts.items())
    return CommandResult(f"done: {text}", objects)


def _text(context: CommandContext, file: str, encoding: str | None) -> str:
    data = read_file(file, context.read_input, IMPORT_BYTES_MAXIMUM + 1)
    if data.startswith(FIRST_BYTES):
        raise ValueError("it is a backup; load it with `raftudp restore`")
    if len(data) > IMPORT_BYTES_MAXIMUM:
        maximum = size_text(IMPORT_BYTES_MAXIMUM)
        raise ValueError(f"it has more than {maximum}; split it, or use `raftudp restore`")
    try:
        return decode(data, encoding)
    except TextError as error:
        raise ValueError(f"{error}; {ENCODING_ADVICE}") from None


def _check_sizes(wanted: Mapping[bytes, bytes]) -> None:
    if b"" in wanted:
        raise ValueError("a key is empty; remove that entry")
    for key, value in wanted.items():
        if len(key) > KEY_BYTES_MAXIMUM or len(value) > VALUE_BYTES_MAXIMUM:
            raise ValueError(
                f"key '{visible(text_of(key[:60]))}' has {len(key):,} bytes, and its value"
                f" {len(value):,}; the limits are {KEY_BYTES_MAXIMUM:,} and {VALUE_BYTES_MAXIMUM:,}"
            )


def _present_values(client: Client, keys: Iterable[bytes]) -> Iterator[tuple[bytes, bytes | None]]:
    """Each of the sorted keys with its value. Pages between them are skipped."""
    values: dict[bytes, bytes] = {}
    last, has_more = b"", True
    for key in keys:
        while has_more and (key > last or not values):
            page = client.read_page(b"", max(last, key[:-1]) or None)
            values = {item.key: item.value for item in page.items}
            last, has_more = max(values, default=last), page.more
        yield key, values.get(key)


def command_to_check(call: CommandCall) -> str:
    """The command that shows whether an interrupted one was executed."""
    given = [each for each in call.command.options if each.keyword in call.options]
    options = [
        f"{each.name}={call.options[each.keyword]}" if each.value else each.name for each in given
    ]
    return " ".join(map(quoted, ("import", *call.values, *options, "--dry-run")))


def failed_fields(failed: FailedCommand) -> JsonObject:
    """The JSON fields after an error."""
    return {
        "operation": "import",
        "file": failed.argument(0),
        **dict.fromkeys(_COUNTS),
        "outcome": failed.outcome,
    }
