"""Reads and writes that wait, even if the descriptor is non-blocking.

The flag belongs to all processes that share a pipe or terminal. Node and trio set it and rely on
it, so it must stay. Python's own files take a pause in such an input for its end.
"""

import io
import os
import select
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import IO, TYPE_CHECKING

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer, WriteableBuffer

_looking_ahead: set[int] = set()
"""The descriptors for which a block of `without_waiting` is running."""


class WaitingInput(io.FileIO):
    """An unbuffered file whose reads wait for data or for the real end."""

    def readinto(self, buffer: WriteableBuffer, /) -> int:
        """Read at least one byte. Returns 0 at the end."""
        if self.fileno() in _looking_ahead and not select.select([self], [], [], 0)[0]:
            return 0

        while (size := super().readinto(buffer)) is None:
            select.select([self], [], [])
        return size

    # The methods of `FileIO` would not call `readinto`.
    read = io.RawIOBase.read  # type: ignore[assignment]  # `FileIO` also accepts None
    readall = io.RawIOBase.readall


class WaitingOutput(io.BufferedWriter):
    """A buffered file whose writes wait for a slow reader."""

    def write(self, data: ReadableBuffer, /) -> int:
        """Write or buffer all of `data`."""
        whole = memoryview(data).cast("B")
        written = 0
        while True:
            try:
                return written + super().write(whole[written:])
            except BlockingIOError as error:
                written += error.characters_written
            select.select([], [self], [])

    def flush(self) -> None:
        """Write all buffered data."""
        while True:
            try:
                return super().flush()
            except BlockingIOError:
                select.select([], [self], [])


def open_input(path: str | os.PathLike[str]) -> io.BufferedReader:
    """Open a file for reading. On macOS, /dev/stdin shares the flag of standard input."""
    return io.BufferedReader(WaitingInput(os.fspath(path)))


def read_whole_line(file: IO[str]) -> str:
    """Like `readline`, but wait also if `file` is Python's own stream, as in a user's program. That
    program may read from the stream too, so it can't be replaced.
    """
    line = file.readline()
    while not line.endswith("\n") and _can_pause(file):
        select.select([file], [], [])
        if not (rest := file.readline()):
            break
        line += rest
    return line


def _can_pause(file: IO[str]) -> bool:
    if file is not sys.__stdin__:
        return False
    return not os.get_blocking(file.fileno()) and not is_looking_ahead(file)


@contextmanager
def without_waiting(file: IO[str]) -> Iterator[None]:
    """Within this block, an open pipe seems to end after the data that has arrived."""
    with ExitStack() as until_end:
        with suppress(AttributeError, OSError, ValueError):  # it has no descriptor
            descriptor = file.fileno()
            _looking_ahead.add(descriptor)
            until_end.callback(_looking_ahead.discard, descriptor)

            # Only the flag keeps a file from waiting that a user's program gave to its `Shell`.
            buffer = getattr(file, "buffer", None)
            if not isinstance(getattr(buffer, "raw", None), WaitingInput):
                until_end.callback(os.set_blocking, descriptor, os.get_blocking(descriptor))
                os.set_blocking(descriptor, False)
        yield


def is_looking_ahead(file: IO[str]) -> bool:
    """Whether a block of `without_waiting` is running for `file`."""
    return file.fileno() in _looking_ahead
