"""`import`: write the keys of a file, after showing what will change."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from raftudp.administration.backup_file import FIRST_BYTES
from raftudp.client.inspection.data_use import DataUse, data_use
from raftudp.client.inspection.json_fields import JsonObject
from raftudp.client.requests import ConditionalChange
from raftudp.common.sizes import size_text
from raftudp.common.user_text import decode, is_encoding
from raftudp.errors import ClientError, NoAnswer, NotDone, TextError
from raftudp.limits import (
    IMPORT_BYTES_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    KEY_MEMORY_BYTES,
    LONG_PAGE_BYTES,
    LONG_PAGE_ITEMS,
    VALUE_BYTES_MAXIMUM,
)
from raftudp.store.keys.items import Item
from raftudp_shell.arguments import CommandCall, WrongUsage
from raftudp_shell.command_results import DONE, NOT_DONE, CommandResult, FailedCommand
from raftudp_shell.context import CommandContext
from raftudp_shell.key_files.file_warnings import shown_name
from raftudp_shell.key_files.formats import KeyFile, check_format, read_keys
from raftudp_shell.many_changes import make_changes, summary
from raftudp_shell.reserved_keys import is_protected
from raftudp_shell.texts import bytes_of, counted, text_of
from raftudp_shell.value_files import ENCODING_ADVICE, STANDARD_INPUT, read_file
from raftudp_shell.words import quoted

if TYPE_CHECKING:
    from raftudp.client.udp_client import Client

FIGURES_AGE_S: Final = 1.0
"""After this time, a replica has updated the figures that it tells."""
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
    start = bytes_of(prefix)
    try:
        found = read_keys(_text(context, file, encoding), format, partial(_check_sizes, start))
        wanted = {start + key: value for key, value in found.values.items()}
    except ValueError as error:
        raise NotDone(f"nothing was imported from {source}: {error}") from None
    except MemoryError:
        raise NotDone(
            f"nothing was imported from {source}: this process has too little memory for it. Split"
            " the file, or raise the limit (ulimit -v)"
        ) from None
    for warning in found.warnings:
        context.say(warning)
    keys = sorted(key for key in wanted if system or not is_protected(key, b""))
    if left_out := len(wanted) - len(keys):
        context.say(f"Left out: {counted(left_out)} of locks or tokens. --system imports them too.")
    changes, expiring = _changes(context, keys, wanted, is_deciding=bool(dry_run) or not yes)
    _check_values_exist(context, source, found, changes)
    steps = _steps_that_fit(context, source, changes)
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
    if expiring:
        example = shown_name(text_of(min(expiring)))
        plan += (
            f"\n  The lease or time to live is removed from {counted(len(expiring))}, such as"
            f" {example}. Imported keys stay."
        )
    if dry_run:
        return CommandResult(plan, objects)
    if yes:
        context.say(plan)
    context.confirm(plan, None, is_given=bool(yes))
    for step in steps:
        make_changes(context, step)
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
        text = decode(data, encoding)
    except TextError as error:
        raise ValueError(f"{error}; {ENCODING_ADVICE}") from None
    if not text or text.isspace():
        # In `export | import -`, this is the only sign that the first command has failed. A file
        # may be the export of no keys, and a script has seen the exit status of its writer.
        if file == STANDARD_INPUT or not Path(file).expanduser().is_file():
            raise ValueError("it is empty. Check the command that wrote it")
        context.say(f"Warning: {file} is empty. If you expect keys, check what wrote it.")
    return text


def _check_sizes(prefix: bytes, key: bytes, value: bytes) -> None:
    key_bytes = len(prefix) + len(key)
    if not key_bytes:
        raise ValueError("the key is empty; remove that entry")
    if key_bytes > KEY_BYTES_MAXIMUM:
        which = "the key with its prefix" if prefix else "the key"
        raise ValueError(f"{which} has {key_bytes:,} bytes; the limit is {KEY_BYTES_MAXIMUM:,}")
    if len(value) > VALUE_BYTES_MAXIMUM:
        raise ValueError(
            f"the value has {len(value):,} bytes; the limit is {VALUE_BYTES_MAXIMUM:,}"
        )


def _changes(
    context: CommandContext,
    keys: Sequence[bytes],
    wanted: Mapping[bytes, bytes],
    *,
    is_deciding: bool,
) -> tuple[list[ConditionalChange], set[bytes]]:
    """The writes for these keys, and the keys that lose a lease or a time to live by them."""
    present, expiring = _present_values(context.client, keys)
    # A key that changes is written anyway. Its time to live matters only to someone who decides.
    existing = (key for key in keys if present[key] is not None and key not in expiring)
    asked = [key for key in existing if is_deciding or present[key] == wanted[key]]
    expiring |= _expiring(context, asked)
    changes = [
        ConditionalChange(key, before, wanted[key])
        for key, before in present.items()
        if before != wanted[key] or key in expiring
    ]
    return changes, expiring


def _expiring(context: CommandContext, keys: Iterable[bytes]) -> set[bytes]:
    """The keys with a lease or a time to live. Imported keys stay, so these are written also if
    their values are equal. Locks and sign-ins keep their time: they must end.
    """
    try:
        times = context.client.lifetimes(key for key in keys if not is_protected(key, b""))
        return {key for key, left_s in times if left_s is not None}
    except NoAnswer:  # a leader of version 0.3.0 does not know the question
        context.say("Warning: the leader did not tell times to live. Unchanged keys keep theirs.")
        return set()


def _check_values_exist(
    context: CommandContext, source: str, found: KeyFile, changes: Sequence[ConditionalChange]
) -> None:
    """A warning alone would come too late for a script with --yes."""
    if not found.lacks_values:
        return
    cause = "no key in it has a value, as after `etcdctl get --keys-only`"
    if emptied := [change.key for change in changes if change.before]:
        raise NotDone(
            f"nothing was imported from {source}: {cause}. The import would empty"
            f" {counted(len(emptied))}, such as {shown_name(text_of(emptied[0]))}. Run `etcdctl"
            " get` without --keys-only"
        )
    context.say(f"Warning: {source}: {cause}. The keys get empty values.")


def _steps_that_fit(
    context: CommandContext, source: str, changes: Sequence[ConditionalChange]
) -> list[Sequence[ConditionalChange]]:
    """The changes, in groups that must be made one after the other. Raises NotDone if the store has
    too little room for them.
    """
    added_bytes = sum(max(_growth(change), 0) for change in changes)
    use = _data_use(context) if added_bytes else None
    if use is not None and added_bytes > min(_room(use), use.data_bytes_maximum // 100):
        # The figures may be from before the user's previous command. Small imports don't wait.
        time.sleep(FIGURES_AGE_S)
        use = _data_use(context)
    if use is None or added_bytes <= (room := _room(use)):
        return [changes]
    needed = sum(map(_growth, changes))
    if needed > room:
        raise NotDone(
            f"nothing was imported from {source}: it needs {size_text(needed)}, and the store has"
            f" room for {size_text(max(room, 0))} ({use.text}). Delete keys that are not needed,"
            " or give all replicas more memory (--data-bytes-maximum)"
        )
    # Values that become shorter make the room for the others.
    shorter = [change for change in changes if _growth(change) <= 0]
    return [shorter, [change for change in changes if _growth(change) > 0]]


def _room(use: DataUse) -> int:
    return use.data_bytes_maximum - use.data_memory_bytes


def _growth(change: ConditionalChange) -> int:
    """How many bytes a write adds, as the leader counts them for its limit."""
    old = -KEY_MEMORY_BYTES - len(change.key) if change.before is None else len(change.before)
    return len(change.after or b"") - old


def _data_use(context: CommandContext) -> DataUse | None:
    """The figures of the leader, whose limit counts. None if it does not tell them."""
    try:
        reports = context.client.status()
        leaders = [one.server for one in reports if one.answer and one.answer.role == "leader"]
        answers = context.client.ask_diagnosis(leaders)
    except ClientError:
        return None
    return data_use(next(iter(answers.values()), None))


def _present_values(
    client: Client, keys: Iterable[bytes]
) -> tuple[dict[bytes, bytes | None], set[bytes]]:
    """The value of each of the sorted keys, and the keys with a lease. Pages between them are
    skipped.
    """
    values: dict[bytes, bytes | None] = {}
    leased: set[bytes] = set()
    items: dict[bytes, Item] = {}
    last, has_more, wanted_count = b"", True, 0
    for key in keys:
        while has_more and (key > last or not items):
            # If most keys of a page were wanted, those after it probably are too.
            size_bytes = LONG_PAGE_BYTES if 2 * wanted_count > len(items) > 0 else 0
            after, wanted_count = max(last, key[:-1]) or None, 0
            page = client.read_page(b"", after, limit=LONG_PAGE_ITEMS, size_bytes=size_bytes)
            items = {item.key: item for item in page.items}
            last, has_more = max(items, default=last), page.more
        item = items.get(key)
        wanted_count += item is not None
        values[key] = None if item is None else item.value
        if item is not None and item.lease:
            leased.add(key)
    return values, leased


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
