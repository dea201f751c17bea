"""Runs a program whose standard streams may be closed, full, non-blocking or a broken pipe."""

import errno
import io
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, NoReturn, TextIO

from raftudp.common.start import end_at_once_by_interrupts, raise_interrupts
from raftudp.common.waiting_files import WaitingInput, WaitingOutput
from raftudp.common.working_directory import explaining_deleted_directory

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

_INPUT, _OUTPUT, _ERRORS = range(3)


def run_guarded(main: Callable[[], object], name: str) -> NoReturn:
    """Run `main` as the program `name`. If standard output can't be written, the program prints a
    one-line error and exits with status 1.

    If the output is a closed pipe, it prints nothing, because its reader wants no more text. A
    failure that a deleted working directory has caused says so.
    """
    _guard_streams()
    try:
        try:
            raise_interrupts()
            with explaining_deleted_directory():
                main()
        finally:
            sys.stdout.flush()
            end_at_once_by_interrupts()
    except _OutputLost as lost:
        if lost.number != errno.EPIPE:
            why = os.strerror(lost.number)
            sys.stderr.write(f"{name}: standard output can't be written ({why})\n")
        _discard_output()
    sys.exit(1)


@contextmanager
def surviving_lost_output() -> Iterator[None]:
    """Within this block, a failed write to standard output does not end the program. The `with`
    statement raises OSError instead.
    """
    try:
        yield
    except _OutputLost as lost:
        _discard_output()
        raise OSError(lost.number, os.strerror(lost.number)) from None


@contextmanager
def discarding_at_interrupt() -> Iterator[None]:
    """If Ctrl-C interrupts this block, standard output is discarded from then on. Otherwise the
    program could not end while nobody reads what is left in its buffer.
    """
    try:
        yield
    except KeyboardInterrupt:
        _discard_output()
        raise


def _discard_output() -> None:
    """Redirect standard output to /dev/null, because the interpreter flushes it again at exit."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), _OUTPUT)


class _OutputLost(BaseException):
    """Raised if standard output can't be written. It does not derive from `Exception`, so that only
    this module catches it.
    """

    def __init__(self, number: int) -> None:
        super().__init__(number)
        self.number = number
        """The value of `errno`."""


class _Output(WaitingOutput):
    """A wrapper of standard output that raises write errors as `_OutputLost`, so that they can't be
    mistaken for errors of another file.

    The raw file that this class or `_Errors` wraps must not be implemented in Python. Otherwise a
    Ctrl-C just after the raw `write` would look like a failed write, and the text would be written
    twice.

    A successful `flush` uses no global names, because at exit the interpreter calls it after
    clearing this module.
    """

    def write(self, data: ReadableBuffer, /) -> int:
        try:
            return super().write(data)
        except OSError as error:
            raise _OutputLost(error.errno or errno.EIO) from None

    def flush(self) -> None:
        try:
            super().flush()
        except OSError as error:
            raise _OutputLost(error.errno or errno.EIO) from None


class _Errors(WaitingOutput):
    """Standard error. If it can't be written, that is ignored: there is no place to report it."""

    def write(self, data: ReadableBuffer, /) -> int:
        """Write `data`. If that fails, report the bytes as written anyway."""
        with suppress(OSError):
            return super().write(data)
        return memoryview(data).nbytes

    def flush(self) -> None:
        """Flush the buffer, and ignore any OSError."""
        try:
            super().flush()
        except OSError:
            return


def _guard_streams() -> None:
    """Make sure that the standard streams exist, wait, and can write any character.

    A closed descriptor is opened on /dev/null. Otherwise the next opened file would become the
    standard output. The output is opened read-only, so that writing to it still fails.
    """
    for descriptor, mode in ((_INPUT, os.O_RDONLY), (_OUTPUT, os.O_RDONLY), (_ERRORS, os.O_WRONLY)):
        if not _is_open(descriptor):
            opened = os.open(os.devnull, mode)
            assert opened == descriptor, "the lowest free descriptor is given out first"
            os.set_inheritable(opened, True)

    sys.stdin = io.TextIOWrapper(
        io.BufferedReader(WaitingInput(_INPUT, closefd=False)),
        encoding="utf-8" if sys.stdin is None else sys.stdin.encoding,
        errors="surrogateescape" if sys.stdin is None else sys.stdin.errors,
        newline="\n",
    )
    sys.stdout = _text(_Output(io.FileIO(_OUTPUT, "w", closefd=False)), sys.stdout)
    sys.stderr = _text(_Errors(io.FileIO(_ERRORS, "w", closefd=False)), sys.stderr)


def _is_open(descriptor: int) -> bool:
    try:
        os.fstat(descriptor)
    except OSError:
        return False
    return True


def _text(binary: io.BufferedWriter, before: TextIO | None) -> TextIO:
    """A text stream that escapes the characters that its encoding does not have."""
    return io.TextIOWrapper(
        binary,
        encoding="utf-8" if before is None else before.encoding,
        errors="backslashreplace",
        line_buffering=binary.isatty() or binary.fileno() == _ERRORS,
    )
