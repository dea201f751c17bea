"""`export`: keys and values as a file that `import` and other programs read."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from raftudp.client.inspection.json_fields import JsonObject
from raftudp.errors import ClientError, NotDone, RaftudpError
from raftudp.store.keys.items import Item
from raftudp_shell.arguments import WrongUsage, typed_revision
from raftudp_shell.command_results import CommandResult, FailedCommand, LongResult
from raftudp_shell.context import CommandContext
from raftudp_shell.key_files.file_warnings import FileWarnings
from raftudp_shell.key_files.formats import check_format, format_for, lines_in
from raftudp_shell.key_hints import star_hint
from raftudp_shell.long_results import KeyPages, joined
from raftudp_shell.reserved_keys import check_printable, is_protected
from raftudp_shell.texts import bytes_of, counted, revision_note, text_of
from raftudp_shell.value_files import STANDARD_INPUT

_KEYS_STAY: Final = "An export has no leases and no times to live, so imported keys never expire."
CHECKED_KEYS_MAXIMUM: Final = 100
"""A list has no times to live, and each takes a request. So only the first keys are checked."""


def run(
    context: CommandContext,
    prefix: str = "",
    *,
    format: str | None = None,  # noqa: A002 (the name of the option)
    file: str = STANDARD_INPUT,
    yes: str = "",
    strip_prefix: str = "",
    revision: str | None = None,
) -> CommandResult:
    """`export [PREFIX] [--format FORMAT] [--file FILE] [--revision N] ...`."""
    check_format(format)
    if strip_prefix and not prefix:
        raise WrongUsage("--strip-prefix needs a prefix, for example: export app/ --strip-prefix")
    start, count = bytes_of(prefix), 0
    at, warnings = typed_revision(revision), FileWarnings()
    if file == STANDARD_INPUT:
        check_printable(start)
    else:
        path = _path_to_write(context, file, is_confirmed=bool(yes))
    pages = KeyPages(context.client, start, at)  # after the question, which may take long

    without_lease: list[bytes] = []

    def items() -> Iterator[Item]:
        nonlocal count
        for item in pages:
            if is_protected(item.key, start):
                continue
            if strip_prefix and item.key == start:
                warnings.add("left out, because its name is empty without the prefix.", prefix)
                continue
            if strip_prefix and item.key.startswith(start + b"/") and not start.endswith(b"/"):
                warnings.add("the names begin with /. To remove it too, end the prefix with /.")
            if item.lease:
                warnings.add(f"the key has a lease. {_KEYS_STAY}", text_of(item.key))
            elif len(without_lease) <= CHECKED_KEYS_MAXIMUM:
                without_lease.append(item.key)
            count += 1
            yield item._replace(key=item.key.removeprefix(start)) if strip_prefix else item

    texts = joined(
        lines_in(format or format_for(file, warnings), items(), warnings, pages.revision)
    )
    result = CommandResult()
    if file == STANDARD_INPUT:
        context.show(LongResult(lambda _: texts, joined(lines_in("jsonl", items())), is_raw=True))
    else:
        with _explaining_errors(file):
            _save(path, texts)
        text = f"done: {counted(count)} exported to {file}"
        result = CommandResult(text, [{"file": file, "keys": count, "revision": pages.revision}])
    _warn_of_times_to_live(context, without_lease, warnings)
    for line in warnings.lines():
        context.say(line)
    context.say(revision_note(pages.revision))
    if hint := star_hint(context, start, "export", "export"):
        return result._replace(hint=hint)
    if prefix and not count and file == STANDARD_INPUT and not warnings.lines():
        context.say(f"No key begins with '{prefix}'. To name a file, use --file.")
    return result


def _warn_of_times_to_live(
    context: CommandContext, keys: list[bytes], warnings: FileWarnings
) -> None:
    with suppress(ClientError):  # the export itself is complete
        for key, left_s in context.client.lifetimes(keys[:CHECKED_KEYS_MAXIMUM]):
            if left_s is not None:
                warnings.add(f"the key has a time to live. {_KEYS_STAY}", text_of(key))
        if len(keys) <= CHECKED_KEYS_MAXIMUM:
            return
    context.say(f"Not all keys were checked for a time to live. {_KEYS_STAY}")


def _path_to_write(context: CommandContext, file: str, *, is_confirmed: bool) -> Path:
    with _explaining_errors(file):
        path = Path(file).expanduser().resolve()
        if path.is_file():
            context.confirm(f"{file} exists, and will be replaced.", None, is_given=is_confirmed)
        elif path.exists():
            raise NotDone(f"{file} is not a regular file; name another one, or leave out --file")
    return path


@contextmanager
def _explaining_errors(file: str) -> Iterator[None]:
    try:
        yield
    except RaftudpError:
        raise
    except (OSError, RuntimeError, ValueError) as error:  # no home directory; a null character
        why = error.strerror if isinstance(error, OSError) else str(error)
        raise NotDone(f"{file} can't be written ({why}); name another file") from None


def _save(path: Path, texts: Iterable[str]) -> None:
    """The file gets its name when it is complete. Only the user can read it."""
    descriptor, name = tempfile.mkstemp(dir=path.parent, prefix=".raftudp-export-")
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.writelines(map(bytes_of, texts))
            file.flush()
            os.fsync(descriptor)
        Path(name).replace(path)
    finally:
        Path(name).unlink(missing_ok=True)


def failed_fields(_failed: FailedCommand) -> JsonObject:
    """The JSON fields after an error."""
    return {"file": None, "keys": None, "revision": None}
