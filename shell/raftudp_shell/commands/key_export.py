"""`export`: keys and values as a file that `import` and other programs read."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from raftudp.client.inspection.json_fields import JsonObject
from raftudp.errors import NotDone, RaftudpError
from raftudp.store.commands import Item
from raftudp_shell.command_results import CommandResult, FailedCommand, LongResult
from raftudp_shell.context import CommandContext
from raftudp_shell.key_formats import FORMATS, check_format, lines_in
from raftudp_shell.long_results import joined, read_items
from raftudp_shell.reserved_keys import check_printable, is_protected
from raftudp_shell.texts import bytes_of, counted
from raftudp_shell.value_files import STANDARD_INPUT


def run(
    context: CommandContext,
    prefix: str = "",
    *,
    format: str | None = None,  # noqa: A002 (the name of the option)
    file: str = STANDARD_INPUT,
    yes: str = "",
) -> CommandResult:
    """`export [PREFIX] [--format FORMAT] [--file FILE] [--yes]`."""
    check_format(format)
    start, count = bytes_of(prefix), 0

    def items() -> Iterator[Item]:
        nonlocal count
        for item in read_items(context.client, start):
            if not is_protected(item.key, start):
                count += 1
                yield item

    suffix = file.rpartition(".")[2]
    texts = joined(lines_in(format or (suffix if suffix in FORMATS else "jsonl"), items()))
    if file == STANDARD_INPUT:
        check_printable(start)
        context.show(LongResult(lambda _: texts, joined(lines_in("jsonl", items())), is_raw=True))
        if prefix and not count:
            context.say(f"No key begins with '{prefix}'. To name a file, use --file.")
        return CommandResult()
    try:
        path = Path(file).expanduser().resolve()
        if path.is_file():
            context.confirm(f"{file} exists, and will be replaced.", None, is_given=bool(yes))
        elif path.exists():
            raise NotDone(f"{file} is not a regular file; name another one, or leave out --file")
        _save(path, texts)
    except RaftudpError:
        raise
    except (OSError, RuntimeError, ValueError) as error:  # no home directory; a null character
        why = error.strerror if isinstance(error, OSError) else str(error)
        raise NotDone(f"{file} can't be written ({why}); name another file") from None
    return CommandResult(
        f"done: {counted(count)} exported to {file}", [{"file": file, "keys": count}]
    )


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
    return {"file": None, "keys": None}
