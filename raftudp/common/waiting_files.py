"""Reads and writes that wait, even if the descriptor is non-blocking.

The flag belongs to all processes that share a pipe or terminal. Node and trio set it and rely on
it, so it must stay. Python's own files take a pause in such an input for its end.
"""

import io
import os
import select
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
    """Like `readline`, but wait also if `file` is one of Python's own files, as in a user's
    program.
    """
    raw = _raw_file(file)
    if type(raw) is not io.FileIO or os.get_blocking(raw.fileno()):
        return file.readline()

    # The user's program may have read ahead, so `file` can be neither replaced nor bypassed. And
    # its decoder must not see a pause, or it would give up on the first half of a character.
    with WaitingInput(raw.fileno(), closefd=False) as waiting:
        raw.readinto = waiting.readinto  # type: ignore[method-assign]  # only for this line of input
        try:
            return file.readline()
        finally:
            del raw.readinto


def _raw_file(file: IO[str]) -> object:
    """The unbuffered file from which `file` reads, or None."""
    return getattr(getattr(file, "buffer", None), "raw", None)


@contextmanager
def without_waiting(file: IO[str]) -> Iterator[None]:
    """Within this block, an open pipe seems to end after the data that has arrived."""
    with ExitStack() as until_end:
        with suppress(AttributeError, OSError, ValueError):  # it has no descriptor
            descriptor = file.fileno()
            _looking_ahead.add(descriptor)
            until_end.callback(_looking_ahead.discard, descriptor)

            # Only the flag keeps a file from waiting that a user's program gave to its `Shell`.
            if not isinstance(_raw_file(file), WaitingInput):
                until_end.callback(os.set_blocking, descriptor, os.get_blocking(descriptor))
                os.set_blocking(descriptor, False)
        yield


def is_looking_ahead(file: IO[str]) -> bool:
    """Whether a block of `without_waiting` is running for `file`."""
    return file.fileno() in _looking_ahead
