"""Destinations and sources of backups: a file, a standard stream, or a temporary copy."""

import errno
import fcntl
import io
import os
import shutil
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from math import inf
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, TYPE_CHECKING, BinaryIO, Final, Literal, Protocol

from raftudp.common.clock import monotonic_s
from raftudp.common.machine_memory import default_data_bytes_maximum, memory_maximum
from raftudp.common.sizes import size_text
from raftudp.common.system import IS_LINUX
from raftudp.errors import BackupError
from raftudp.limits import (
    BACKUP_BLOCK_BYTES,
    BACKUP_COPY_MEMORY_BYTES,
    BACKUP_INPUT_BYTES_MAXIMUM,
    MIB,
    SNAPSHOT_SYNC_BYTES,
)
from raftudp.system.disk.durability import put_in_place

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

STANDARD_STREAM: Final = "-"
"""The file name that stands for standard output or standard input on the command line."""
HELD_BYTES_MAXIMUM: Final = 32 * MIB
"""The maximum amount of a backup that is buffered before anything is written to standard output.
While all of it is still in the buffer, a failed download can be started again.
"""
DEVICE_DIRECTORIES: Final = (Path("/dev"), Path("/dev/fd"))
"""The directories whose links, such as /dev/stderr, belong to the system."""
_SYSTEM_DIRECTORIES: Final = ("/var/tmp", "/tmp")  # noqa: S108  # the files have no names
"""The system's temporary directories, in order of preference. /tmp comes last, because it is often
kept in memory.
"""
_OPEN_FILES: Final = Path("/proc/self/fd")
_DATA_VARIABLE: Final = "RAFTUDP_DATA_DIRECTORY"
_FREE_PER_COPIED_BYTE: Final = 3
"""The free bytes that a replica's data directory must have for each byte of a temporary copy. They
leave room for the log and the snapshots of a restore.
"""


class BackupSource(Protocol):
    """A backup that can be read several times; a `Path` is one."""

    def __str__(self) -> str:
        """The backup's name in messages."""

    def open(self, mode: Literal["rb"], /) -> BinaryIO:
        """Open the backup for reading from the start. May raise OSError."""


class Destination(Protocol):
    """Where a backup is written; each method may raise OSError."""

    def __str__(self) -> str:
        """The destination's name in messages."""

    @property
    def is_partly_out(self) -> bool:
        """Whether a part of the backup has already been output and can't be taken back."""

    def restart(self) -> None:
        """Discard what was written; not called if `is_partly_out`."""

    def write(self, data: bytes) -> None:
        """Add bytes."""

    def finish(self) -> None:
        """Make the complete backup durable and visible."""

    def abandon(self) -> None:
        """Remove an incomplete backup; does nothing after `finish`."""


class NewFile:
    """A backup file that appears at its path only when it is complete.

    Until then the file is unnamed, so a killed process leaves nothing behind. On systems without
    unnamed files, such as macOS and NFS, it has a temporary name.
    """

    is_partly_out = False

    def __init__(self, path: Path, make_room: Callable[[Path], None] | None = None) -> None:
        """Create the temporary file that will become `path`.

        If `path` exists at the end, `make_room` gets the complete new file. It may move the earlier
        file away, or raise an error to keep it. Without `make_room`, no file is replaced.

        Raises BackupError if the path exists and is not a regular file.
        """
        _require_regular_file(path)
        self._path = path
        self._make_room = make_room
        # Containers that share a volume can have the same process ID.
        self._aside = path.with_name(f".{path.name}.{os.urandom(4).hex()}.part")
        unnamed = _unnamed_file(path.parent)
        self._has_name = unnamed is None
        self._file = unnamed or _private_file(self._aside, os.O_CREAT | os.O_EXCL)

    def __str__(self) -> str:
        return str(self._path)

    def restart(self) -> None:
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
        """Sync the file and give it its name."""
        put_in_place(self._file, self._give_name, self._path.parent)

    def _give_name(self) -> None:
        if not self._has_name:
            _link(self._file, self._aside)  # a link can't replace a file
        self._file.close()

        with _only_writer_of(self._path):
            if os.path.lexists(self._path):
                if self._make_room is None:
                    raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST))
                _require_regular_file(self._path)
                self._make_room(self._aside)
            self._aside.replace(self._path)

    def abandon(self) -> None:
        """Remove the file that is not complete."""
        with suppress(OSError):
            self._file.close()
        self._aside.unlink(missing_ok=True)


@contextmanager
def _only_writer_of(path: Path) -> Iterator[None]:
    """Keep other backups from taking the name `path` between its check and its replacement."""
    # A lock on the directory would wait for ever under `flock DIRECTORY raftudp backup`.
    lock = path.with_name(f".{path.name}.turn")
    while True:
        with _private_file(lock, os.O_CREAT | os.O_NOFOLLOW) as file:
            with suppress(OSError):  # this file system has no locks
                fcntl.flock(file, fcntl.LOCK_EX)
            try:
                if not os.path.samestat(os.fstat(file.fileno()), lock.stat()):
                    continue
            except FileNotFoundError:
                continue  # the previous holder has removed it

            try:
                yield
            finally:
                lock.unlink(missing_ok=True)
            return


def _require_regular_file(path: Path) -> None:
    """Raise BackupError if `path` exists, and is neither a regular file nor a link to one."""
    if _is_system_link(path) or (os.path.lexists(path) and not path.is_file()):
        raise BackupError(
            f"The backup was not made: {path} exists, and is not a regular file. Give the name"
            f" of a file, or {STANDARD_STREAM} for standard output."
        )


def _is_system_link(path: Path) -> bool:
    """Whether `path` is a link like /dev/stderr, which a new file of root would replace."""
    return path.is_symlink() and path.parent.resolve() in map(Path.resolve, DEVICE_DIRECTORIES)


def _private_file(path: Path, flags: int) -> BinaryIO:
    return os.fdopen(os.open(path, flags | os.O_WRONLY, 0o600), "wb")


def _unnamed_file(directory: Path) -> BinaryIO | None:
    """Create an unnamed file in `directory`, which `_link` can name later. Returns None if that
    fails or is not supported.
    """
    flag = getattr(os, "O_TMPFILE", 0)
    if flag and _OPEN_FILES.is_dir():
        with suppress(OSError):
            return _private_file(directory, flag)
    return None


def _link(file: BinaryIO, path: Path) -> None:
    directory = os.open(_OPEN_FILES, os.O_RDONLY)
    try:
        os.link(str(file.fileno()), path, src_dir_fd=directory, follow_symlinks=True)
    finally:
        os.close(directory)


class StandardOutput:
    """Standard output as the destination of a backup, usually a pipe.

    Up to `held_bytes_maximum` bytes are buffered until the backup is complete, so that a failed
    download can be restarted. The buffer is limited because the client may have little memory.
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
        assert not self.is_partly_out
        self._held.clear()
        self._held_bytes = 0

    def write(self, data: bytes) -> None:
        """Buffer the data. Once the buffer has exceeded its limit, write everything to the
        stream.
        """
        self._held.append(data)
        self._held_bytes += len(data)
        if self.is_partly_out or self._held_bytes > self._held_bytes_maximum:
            self._write_held()

    def write_now(self, data: bytes) -> None:
        """Write `data` to the stream at once. Used for a backup that is already fully
        downloaded.
        """
        self._held.append(data)
        self._write_held()

    def finish(self) -> None:
        """Write the buffered data to the stream, and flush the stream."""
        self._write_held()
        self._stream.flush()
        with suppress(OSError):  # only a file can be made durable
            os.fsync(self._stream.fileno())

    def abandon(self) -> None:
        self._held.clear()

    def _write_held(self) -> None:
        self.is_partly_out = True
        while self._held:
            self._stream.write(self._held.pop(0))
        self._held_bytes = 0


class InMemory:
    """A backup in memory, for the simulator and for tests."""

    is_partly_out = False

    def __init__(self, name: str, data: bytes = b"") -> None:
        self._name = name
        self._buffer = io.BytesIO(data)

    def __str__(self) -> str:
        return self._name

    def open(self, _mode: Literal["rb"] = "rb", /) -> BinaryIO:
        return io.BytesIO(self._buffer.getvalue())  # shares the bytes

    def restart(self) -> None:
        self._buffer = io.BytesIO()

    def write(self, data: bytes) -> None:
        self._buffer.write(data)

    def finish(self) -> None:
        """Nothing to do."""

    def abandon(self) -> None:
        """Nothing to do: there is no file."""


def temporary_directory(preferred: Path | None = None) -> str | None:
    """Return a writable directory for large temporary files, or None if there is none. In a
    replica's pod, only the data directory is writable.
    """
    given = os.environ.get("TMPDIR")
    data = os.environ.get(_DATA_VARIABLE)
    for name in (given, preferred, *_SYSTEM_DIRECTORIES, data):
        if name and Path(name).is_dir() and os.access(name, os.W_OK | os.X_OK):
            return str(name)
    return None


class TemporaryCopy:
    """A temporary copy of a backup. Its file is unnamed, so a killed process leaves nothing behind.

    The copy stays in memory while it is small, or if `directory` is None. The latter is for a
    replica's pod without a volume, which has no writable directory but enough memory for a second
    copy of the store.
    """

    is_partly_out = False

    def __init__(self, directory: str | None, other_bytes: int = 0) -> None:
        """Start with an empty copy. `other_bytes` is the size of another copy that shares the
        memory.
        """
        self._room_bytes = default_data_bytes_maximum(memory_maximum()) - other_bytes
        self.directory: Final = directory
        self.file: IO[bytes] = io.BytesIO()
        self.size_bytes = 0

    def __str__(self) -> str:
        return f"a temporary file in {self.directory or 'memory'}"

    def open(self, _mode: Literal["rb"] = "rb", /) -> BinaryIO:
        return io.BufferedReader(_Reader(self.read_at))

    def read_at(self, offset: int, size_bytes: int) -> bytes:
        """Read at most `size_bytes` bytes at an offset."""
        self.file.seek(offset)
        return self.file.read(size_bytes)

    def restart(self) -> None:
        """Empty the copy, which frees its memory or disk space."""
        self.size_bytes = self.file.truncate(0)

    def write(self, data: bytes) -> None:
        """Add bytes."""
        self.size_bytes += len(data)
        if self.directory is None:
            if self.size_bytes > max(self._room_bytes, BACKUP_COPY_MEMORY_BYTES):
                raise OSError(errno.ENOMEM, "no directory is writable, and too little memory")
        elif self.size_bytes > BACKUP_COPY_MEMORY_BYTES:
            self._leave_room(self.directory)
            if isinstance(self.file, io.BytesIO):
                data = self.file.getvalue() + data
                self.file = TemporaryFile(dir=self.directory)  # noqa: SIM115  # closed with `self`
                weakref.finalize(self, _close, self.file)

        self.file.seek(0, os.SEEK_END)
        self.file.write(data)
        self.file.flush()

    def _leave_room(self, directory: str) -> None:
        is_of_replica = directory == os.environ.get(_DATA_VARIABLE)
        needed_bytes = _FREE_PER_COPIED_BYTE * self.size_bytes
        if is_of_replica and shutil.disk_usage(directory).free < needed_bytes:
            raise OSError(errno.ENOSPC, "the replica needs the remaining room")

    def finish(self) -> None:
        """Nothing to do: a temporary copy need not be durable."""

    def abandon(self) -> None:
        """Nothing to do: the file has no name."""


def _close(file: IO[bytes]) -> None:
    with suppress(OSError):  # after a failed write, this tries to write the rest again
        file.close()


class ReadOnce:
    """A backup from a stream. What is read from a pipe is kept in a temporary copy.

    A pipe is read only as far as needed, so input that is no backup is refused at its beginning.
    """

    def __init__(self, name: str, stream: BinaryIO, timeout_s: float = inf) -> None:
        """Wrap `stream`. After a pipe's first byte, a read that took longer than `timeout_s` raises
        BackupError when it returns.
        """
        self._timeout_s = timeout_s
        self._name = name
        self._stream = stream
        is_file = stream.seekable() and stream.tell() == 0
        self._copy = None if is_file else TemporaryCopy(temporary_directory())

    def __str__(self) -> str:
        return self._name

    def open(self, _mode: Literal["rb"] = "rb", /) -> BinaryIO:
        """Open the backup for reading from the start. Reads raise BackupError if the copy fails."""
        return io.BufferedReader(_Reader(self._read_at))

    def as_file(self) -> IO[bytes]:
        """The whole backup as a file, for random access. Raises BackupError."""
        if (copy := self._copy) is None:
            return self._stream
        while copy.directory is not None or copy.size_bytes <= BACKUP_COPY_MEMORY_BYTES:
            if not self._copy_more(copy):
                return copy.file
        raise self._not_copied("no directory is writable")

    def _read_at(self, offset: int, size_bytes: int) -> bytes:
        if (copy := self._copy) is None:
            self._stream.seek(offset)
            return self._stream.read(size_bytes)
        while offset >= copy.size_bytes and self._copy_more(copy):
            pass
        return copy.read_at(offset, size_bytes)

    def _copy_more(self, copy: TemporaryCopy) -> bool:
        """Append the next block of the stream to `copy`. Returns False at the end of the stream."""
        try:
            timeout_s = self._timeout_s if copy.size_bytes else inf
            data = self._read_in_time(timeout_s)
            copy.write(data)
        except OSError as error:
            where = f"{copy.directory}: " if copy.directory else ""
            raise self._not_copied(f"{where}{error.strerror}") from None

        if copy.size_bytes > BACKUP_INPUT_BYTES_MAXIMUM:
            raise BackupError(
                f"Standard input has more than {size_text(BACKUP_INPUT_BYTES_MAXIMUM)}. Save the"
                " backup to a file, and give its name."
            )
        return bool(data)

    def _read_in_time(self, timeout_s: float) -> bytes:
        """Read up to one block from the stream. Raises BackupError afterwards if the read took
        longer than `timeout_s`; the read itself is not interrupted.
        """
        # A restore that its administrator has given up must not begin when its input continues.
        stream = self._stream
        # A buffered `read` would wait for a whole block.
        read = stream.read1 if isinstance(stream, io.BufferedIOBase) else stream.read

        began_s = monotonic_s()
        data = read(BACKUP_BLOCK_BYTES)
        if (waited_s := monotonic_s() - began_s) > timeout_s:
            raise BackupError(
                f"Nothing was changed: {self} stood still for {waited_s:.0f} s. If it is that slow,"
                " give a longer --timeout."
            )
        return data

    def _not_copied(self, why: str) -> BackupError:
        return BackupError(
            f"The backup on {self} can't be copied to a temporary file ({why}). Give the name of a"
            " file, or set TMPDIR to a writable directory with room for all of it. On Kubernetes,"
            " use the shell's pod."
        )


class _Reader(io.RawIOBase):
    """One of several readers of a file, each with a position of its own."""

    def __init__(self, read_at: Callable[[int, int], bytes]) -> None:
        self._read_at = read_at
        self._offset = 0

    def readable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._offset

    def readinto(self, buffer: WriteableBuffer, /) -> int:
        view = memoryview(buffer).cast("B")
        data = self._read_at(self._offset, len(view))
        view[: len(data)] = data
        self._offset += len(data)
        return len(data)


def source_at(
    path: Path, standard_input: Callable[[], BinaryIO], timeout_s: float = inf
) -> BackupSource:
    """The backup at a path; standard input if the path is `-`. Raises BackupError."""
    if str(path) != STANDARD_STREAM:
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
    return ReadOnce("standard input", stream, timeout_s)
