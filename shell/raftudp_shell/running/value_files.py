"""Reads a value from a file or from standard input, and completes the names of files."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, nullcontext
from typing import BinaryIO

from raftudp.common.user_files import chunks_of, read_at_most
from raftudp.common.user_text import decode
from raftudp.common.waiting_files import open_input
from raftudp.errors import NotDone, TextError
from raftudp.limits import VALUE_BYTES_MAXIMUM
from raftudp_shell.parsing.command_lines import CUT_CAUSE
from raftudp_shell.running.signals import Ended

STANDARD_INPUT = "-"
FILES_SHOWN_MAXIMUM = 50
_READ_BYTES = 2 * VALUE_BYTES_MAXIMUM + 4
"""The maximum number of bytes read from a value's file. It is about twice the largest value,
because UTF-16 text may shrink by half when converted to UTF-8.
"""

type ReadInput = Callable[[], BinaryIO]
"""A function that returns standard input as a binary stream."""
type ReleaseTerminal = Callable[[], AbstractContextManager[None]]
"""A function that returns a context manager, in which the terminal has the settings that it had
before the line editor changed them.
"""
type AwaitingInput = Callable[[str | os.PathLike[str]], AbstractContextManager[object]]
"""A function that returns the context manager in which the file with the given name is opened and
read: see `Output.awaiting_input`.
"""


class InputInterrupted(KeyboardInterrupt):
    """A signal came while a command read its file, and so before it sent anything. `__cause__` is
    the signal's own exception.
    """


def input_once() -> ReadInput:
    """Return a function that returns binary standard input once, and raises NotDone after that."""
    is_read = False

    def read() -> BinaryIO:
        nonlocal is_read
        if is_read:
            raise NotDone("standard input was read by an earlier command; nothing was written")
        is_read = True
        return sys.stdin.buffer

    return read


def read_chunks(
    name: str,
    read_input: ReadInput | None,
    size: int,
    release_terminal: ReleaseTerminal,
    awaiting_input: AwaitingInput,
) -> Iterator[bytes]:
    """Yield up to `size` bytes of the file `name` (`-` for standard input) in chunks. Raises
    `NotDone` if the file can't be read or a terminal has cut a line, and `InputInterrupted`.

    `read_input` is None if the shell reads its commands from standard input.
    """
    from pathlib import Path

    if name == STANDARD_INPUT and read_input is None:
        raise NotDone(
            "standard input has the commands, so no value can be read from it; give the command"
            " with -c, or name a file"
        )
    try:
        if name == STANDARD_INPUT and read_input is not None:
            with awaiting_input(name):
                yield from _whole_chunks(read_input(), size)
        else:
            path = Path(name).expanduser()
            with (
                awaiting_input(path),
                open_input(path) as file,
                # For a pipe, the terminal keeps its settings. Otherwise it would cut a long line
                # that is pasted meanwhile.
                release_terminal() if file.isatty() else nullcontext(),
            ):
                yield from _whole_chunks(file, size)
    except (KeyboardInterrupt, Ended) as interruption:
        raise InputInterrupted from interruption
    except (OSError, RuntimeError, ValueError) as error:  # no home directory; a null character
        why = error.strerror if isinstance(error, OSError) else str(error)
        raise NotDone(f"{name} can't be read ({why}); nothing was written") from None


def _whole_chunks(file: BinaryIO, size: int) -> Iterator[bytes]:
    """Yield up to `size` bytes of a file. Raises `NotDone` if a terminal has cut a line."""
    if not file.isatty():
        yield from chunks_of(file, size)
        return

    from raftudp_shell.running.cut_lines import has_cut_line

    # All is read first, or the user's own shell would run the rest of the paste.
    data = read_at_most(file, size)
    if has_cut_line(data, file):
        raise NotDone(
            f"a line of the input is too long: {CUT_CAUSE}; nothing was written. Name a file, or"
            " give the input through a pipe"
        )
    if data:
        yield data


def read_value(
    name: str,
    read_input: ReadInput | None,
    say: Callable[[str], None],
    release_terminal: ReleaseTerminal,
    awaiting_input: AwaitingInput,
    *,
    is_exact: bool = False,
    allows_empty: bool = False,
) -> bytes:
    """Read a value from a file or standard input. Unless `is_exact` is set, text with a byte-order
    mark is converted to plain UTF-8. `say` gets a note about such a conversion.

    Raises `NotDone` for an empty value unless `allows_empty` is set, because that is what a failed
    command leaves in a pipe or a file.
    """
    data = b"".join(read_chunks(name, read_input, _READ_BYTES, release_terminal, awaiting_input))
    value = data if is_exact else as_utf8(data)
    if len(value) > VALUE_BYTES_MAXIMUM:
        raise NotDone(f"{name} is larger than a value may be (1.5 MiB); nothing was written")

    if not value and not allows_empty:
        source = name
        advice = "Check the command that wrote it"
        if name == STANDARD_INPUT:
            source = "standard input"
            advice = "Check the command before the pipe; `kubectl exec` and `docker exec` need -i"
        raise NotDone(
            f"{source} is empty, so nothing was sent. {advice}. If it is meant to be empty, add"
            " --allow-empty"
        )

    if value != data:
        say(
            f"{name} is text with a byte-order mark; it is stored as UTF-8 without the mark."
            " To store the file's exact bytes, add --exact"
        )
    return value


def as_utf8(data: bytes) -> bytes:
    """Convert text with a byte-order mark to UTF-8 without one. Other data is not changed.

    Windows editors and PowerShell write such files, and the mark is not part of the value.
    """
    try:
        text = decode(data)
    except TextError:
        return data

    is_text = all(character.isprintable() or character.isspace() for character in set(text))
    return text.encode() if is_text else data


def paths_beginning(typed: str) -> list[str]:
    """Return up to `FILES_SHOWN_MAXIMUM` paths that begin with `typed`, for completion."""
    from pathlib import Path

    directory, slash, start = typed.rpartition("/")
    folder = directory + slash
    try:
        folder_path = Path(folder or ".").expanduser()
        paths = sorted(folder_path.iterdir())
    except OSError, RuntimeError, ValueError:
        return []

    found = [path for path in paths if path.name.startswith(start)]
    visible = [path for path in found if start or not path.name.startswith(".")]

    completions = []
    for path in visible[:FILES_SHOWN_MAXIMUM]:
        end = "/" if path.is_dir() else ""
        completions.append(f"{folder}{path.name}{end}")
    return completions
