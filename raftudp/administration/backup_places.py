"""Destinations and sources of backups: a file, a standard stream, or memory."""

from __future__ import annotations

import io
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import SpooledTemporaryFile
from typing import IO, TYPE_CHECKING, BinaryIO, Final, Literal, Protocol

from raftudp.common.sizes import size_text
from raftudp.common.system import IS_LINUX
from raftudp.disk.durability import sync
from raftudp.errors import BackupError
from raftudp.limits import (
    BACKUP_BLOCK_BYTES,
    BACKUP_INPUT_BYTES_MAXIMUM,
    ETCD_INPUT_MEMORY_BYTES,
    MIB,
    SNAPSHOT_SYNC_BYTES,
)

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

STANDARD_STREAM: Final = "-"
"""Stands for standard output or input where a file is expected."""
HELD_BYTES_MAXIMUM: Final = 32 * MIB
"""A backup up to this size reaches standard output only when it is complete."""


class BackupSource(Protocol):
    """A backup that can be read several times; a `Path` is one."""

    def __str__(self) -> str:
        """Its name in messages."""

    def open(self, mode: Literal["rb"], /) -> BinaryIO:
        """Read it from the start; may raise OSError."""


class Destination(Protocol):
    """Where a backup is written; each method may raise OSError."""

    def __str__(self) -> str:
        """Its name in messages."""

    @property
    def is_partly_out(self) -> bool:
        """Whether a part was already passed on and can't be taken back."""

    def restart(self) -> None:
        """Discard what was written; not called if `is_partly_out`."""

    def write(self, data: bytes) -> None:
        """Add bytes."""

    def finish(self) -> None:
        """Make the complete backup durable and visible."""

    def abandon(self) -> None:
        """Remove an incomplete backup; does nothing after `finish`."""


class NewFile:
    """A file that gets its name when it is complete. Until then it has a temporary name."""

    is_partly_out = False

    def __init__(self, path: Path) -> None:
        """Raises BackupError if the path exists and is not a regular file."""
        if path.exists() and not path.is_file():
            raise BackupError(
                f"The backup was not made: {path} exists, and is not a regular file. Give the name"
                f" of a file, or {STANDARD_STREAM} for standard output."
            )
        self._path = path
        self._aside = path.with_name(f".{path.name}.{os.getpid()}.part")
        self._file: BinaryIO = self._aside.open("wb")
        self._aside.chmod(0o600)

    def __str__(self) -> str:
        return str(self._path)

    def restart(self) -> None:
        """Empty the file."""
        self._file.seek(0)
        self._file.truncate()

    def write(self, data: bytes) -> None:
        """Add bytes. The disk writes them during the download, so that `finish` waits little."""
        before = self._file.tell()
        self._file.write(data)
        if IS_LINUX and self._file.tell() // SNAPSHOT_SYNC_BYTES > before // SNAPSHOT_SYNC_BYTES:
            with suppress(OSError):  # only a hint; it begins the writes and does not wait for them
                os.posix_fadvise(self._file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def finish(self) -> None:
        """Give it its name. An earlier file of that name is replaced."""
        self._file.flush()
        os.fsync(self._file.fileno())
        self._file.close()
        self._aside.replace(self._path)
        sync(self._path.absolute().parent)

    def abandon(self) -> None:
        """Remove the file that is not complete."""
        with suppress(OSError):
            self._file.close()
        self._aside.unlink(missing_ok=True)


class StandardOutput:
    """A pipe. Up to `held_bytes_maximum` bytes are buffered until the backup is complete, so that
    it can be started again. The limit is there because the client may have little memory.
    """

    def __init__(self, stream: BinaryIO, held_bytes_maximum: int = HELD_BYTES_MAXIMUM) -> None:
        self._stream = stream
        self._held_bytes_maximum = held_bytes_maximum
        self._held: list[bytes] = []
        self._held_bytes = 0
        self.is_partly_out = False

    def __str__(self) -> str:
        return "standard output"

    def restart(self) -> None:
        """Discard the buffer."""
        assert not self.is_partly_out
        self._held.clear()
        self._held_bytes = 0

    def write(self, data: bytes) -> None:
        """Buffer the data, or write all of the buffer if it is full."""
        self._held.append(data)
        self._held_bytes += len(data)
        if self._held_bytes > self._held_bytes_maximum:
            self._write_held()

    def finish(self) -> None:
        """Write the rest."""
        self._write_held()
        self._stream.flush()

    def abandon(self) -> None:
        """Discard the buffer."""
        self._held.clear()

    def _write_held(self) -> None:
        self.is_partly_out = True
        while self._held:
            self._stream.write(self._held.pop(0))
        self._held_bytes = 0


class InMemory:
    """A backup in memory, which is not yet written to standard output."""

    is_partly_out = False

    def __init__(self, name: str, data: bytes = b"") -> None:
        self._name = name
        self._buffer = io.BytesIO(data)

    def __str__(self) -> str:
        return self._name

    def open(self, _mode: Literal["rb"] = "rb", /) -> BinaryIO:
        """Read it from the start."""
        return io.BytesIO(self._buffer.getvalue())  # shares the bytes

    def restart(self) -> None:
        """Empty it."""
        self._buffer = io.BytesIO()

    def write(self, data: bytes) -> None:
        """Add bytes."""
        self._buffer.write(data)

    def finish(self) -> None:
        """Nothing to do."""

    def abandon(self) -> None:
        """Nothing to do: there is no file."""


class ReadOnce:
    """A backup from a stream. What its first reader reads is kept for the next ones.

    That reader checks the data on the way, so input that is no backup is refused at its beginning.
    """

    def __init__(self, name: str, stream: BinaryIO) -> None:
        self._name = name
        self._stream: BinaryIO | None = stream
        self._kept = io.BytesIO()
        self._peeked = b""

    def __str__(self) -> str:
        return self._name

    def open(self, _mode: Literal["rb"] = "rb", /) -> BinaryIO:
        """Read it from the start. The first reader must read all of it."""
        if self._stream is None:
            return io.BytesIO(self._kept.getvalue())  # shares the bytes
        stream, self._stream = self._stream, None
        return io.BufferedReader(_Keeping(self._peeked, stream, self._kept), BACKUP_BLOCK_BYTES)

    def peek(self, size_bytes: int) -> bytes:
        """Its first bytes. Call this at most once, before it is opened."""
        assert self._stream is not None and not self._peeked
        self._peeked = self._stream.read(size_bytes)
        return self._peeked

    @contextmanager
    def with_random_access(self) -> Iterator[IO[bytes]]:
        """In place of `open`. A pipe is copied to a temporary file. Raises BackupError."""
        stream = self._stream
        assert stream is not None
        if stream.seekable() and stream.tell() == len(self._peeked):
            yield stream
            return
        with SpooledTemporaryFile(ETCD_INPUT_MEMORY_BYTES) as copy:
            try:
                copy.write(self._peeked)
                shutil.copyfileobj(stream, copy)
                copy.flush()
            except OSError as error:
                with suppress(OSError):
                    copy.close()  # it would try to write the rest again
                raise BackupError(
                    f"The snapshot on {self} can't be copied to a temporary file"
                    f" ({error.strerror}). Give the name of a file, or set TMPDIR to a writable"
                    " directory with room for all of it."
                ) from None
            yield copy


class _Keeping(io.RawIOBase):
    """Reads a stream, and keeps a copy."""

    def __init__(self, peeked: bytes, stream: BinaryIO, kept: io.BytesIO) -> None:
        self._peeked = io.BytesIO(peeked)
        self._stream = stream
        self._kept = kept

    def readable(self) -> bool:
        """It can be read."""
        return True

    def tell(self) -> int:
        """How much was read."""
        return self._kept.tell()

    def readinto(self, buffer: WriteableBuffer, /) -> int:
        """Read the next bytes. Raises BackupError if there are too many."""
        view = memoryview(buffer).cast("B")
        data = self._peeked.read(len(view)) or self._stream.read(len(view))
        view[: len(data)] = data
        self._kept.write(data)
        if self._kept.tell() > BACKUP_INPUT_BYTES_MAXIMUM:
            maximum = size_text(BACKUP_INPUT_BYTES_MAXIMUM)
            raise BackupError(
                f"Standard input has more than {maximum}, which would have to fit into memory. Save"
                " the backup to a file, and give its name."
            )
        return len(data)


def source_at(path: Path, standard_input: Callable[[], BinaryIO]) -> BackupSource:
    """The backup at a path; standard input if the path is `-`. Raises BackupError."""
    if str(path) != STANDARD_STREAM:
        with suppress(OSError):  # the first reader says why
            if path.is_fifo():
                raise BackupError(
                    f"{path} is a pipe. Give {STANDARD_STREAM} in its place, and send the backup to"
                    " standard input."
                )
        return path
    stream = standard_input()
    if stream.isatty():
        raise BackupError(
            "No backup was given: standard input is a terminal. Add < FILE to the command."
        )
    return ReadOnce("standard input", stream)
