"""The file operations that a data directory needs, behind a protocol, so that the simulator can
replace the disk.

All names are names of files in one directory, or in a folder of it. Every operation may raise
OSError.
"""

import errno
import os
import re
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, Protocol

from raftudp.common.system import IS_LINUX
from raftudp.system.disk.durability import sync, sync_descriptor

ASIDE_PREFIX: Final = "aside-"
"""The prefix of unfinished files. Such files are deleted at the next start."""
_WRITE_ATTEMPTS: Final = 3
"""`rm -r` can disturb two attempts: it deletes the files, and then the directory."""


class File(Protocol):
    """One open file."""

    def read(self, offset: int, length: int) -> bytes:
        """Read up to `length` bytes from `offset`. Returns fewer only at the end of the file."""

    def write(self, offset: int, data: bytes) -> None:
        """Write all of `data` at `offset`. It is not durable before `sync`."""

    def reserve(self, size_bytes: int) -> bool:
        """Give an empty file this size, and room on the disk, without writing. It reads as zeros.
        Returns False if that is not possible. The size is not durable before `sync`.
        """

    def sync(self) -> None:
        """Wait until all written data and the file's size are durable."""

    def release_cache(self, end: int) -> None:
        """Let the operating system reuse its cache of the synced data before the offset `end`, if
        that is possible. Further writes then need no fresh pages of memory.
        """

    def size(self) -> int:
        """The size in bytes."""

    def is_linked(self) -> bool:
        """Whether the file still has a directory entry. Data written to a deleted file is lost."""

    def mark_changed(self) -> None:
        """Move the modification time into the next second, if that is possible. rsync skips a file
        that has the size and the second of its earlier copy.
        """

    def close(self) -> None:
        """Close the file."""


class Files(Protocol):
    """The operations on the files and folders of one directory, real or simulated."""

    def names(self) -> list[str]:
        """The names of the files, in order."""

    def folders(self) -> list[str]:
        """The names of the folders, in order."""

    def open(self, name: str) -> File:
        """Open an existing file for reading and writing."""

    def create(self, name: str) -> File:
        """Create an empty file. It replaces an existing one."""

    def rename(self, name: str, new_name: str) -> None:
        """Rename a file, atomically. It replaces an existing one."""

    def remove(self, name: str) -> None:
        """Delete a file, if it exists."""

    def sync_names(self) -> None:
        """Wait until all created, renamed and deleted names are durable."""

    def make_folder(self, folder: str) -> None:
        """Create a folder."""

    def move(self, name: str, folder: str) -> None:
        """Move a file into a folder."""

    def remove_folder(self, folder: str) -> None:
        """Delete a folder and its content."""


class RealFile:
    """A file of the operating system."""

    def __init__(self, path: Path, flags: int) -> None:
        self._descriptor = os.open(path, flags | os.O_CLOEXEC, 0o600)

    def read(self, offset: int, length: int) -> bytes:
        """Call `pread` until everything is read."""
        pieces = []
        while length > 0:
            piece = os.pread(self._descriptor, length, offset)
            if not piece:
                break
            pieces.append(piece)
            offset += len(piece)
            length -= len(piece)
        return b"".join(pieces)

    def write(self, offset: int, data: bytes) -> None:
        """Call `pwrite` until everything is written."""
        rest = memoryview(data)
        while rest:
            written = os.pwrite(self._descriptor, rest, offset)
            offset += written
            rest = rest[written:]

    def reserve(self, size_bytes: int) -> bool:
        # Some systems and file systems lack `posix_fallocate`.
        if not IS_LINUX:
            return False
        try:
            os.posix_fallocate(self._descriptor, 0, size_bytes)
        except OSError as error:
            if error.errno in (errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS):
                return False
            raise
        return True

    def sync(self) -> None:
        # `fdatasync` writes the size of the file, but not its times.
        if IS_LINUX:
            os.fdatasync(self._descriptor)
        else:
            sync_descriptor(self._descriptor)

    def release_cache(self, end: int) -> None:
        if IS_LINUX:
            with suppress(OSError):  # it is only advice
                os.posix_fadvise(self._descriptor, 0, end, os.POSIX_FADV_DONTNEED)

    def size(self) -> int:
        return os.fstat(self._descriptor).st_size

    def is_linked(self) -> bool:
        # Deleting a directory does not affect files that are open, so this must be checked.
        return os.fstat(self._descriptor).st_nlink > 0

    def mark_changed(self) -> None:
        with suppress(OSError):  # the content is durable without it
            facts = os.fstat(self._descriptor)
            os.utime(self._descriptor, (facts.st_atime, int(facts.st_mtime) + 1))

    def close(self) -> None:
        os.close(self._descriptor)


class RealFiles:
    """A directory of the operating system. Only the owner can read its files."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._changed_folders: set[str] = set()
        """Folders into which files were moved since the last `sync_names`."""

    def names(self) -> list[str]:
        """The names of the regular files."""
        return sorted(each.name for each in self.path.iterdir() if each.is_file())

    def folders(self) -> list[str]:
        """The names of the directories."""
        return sorted(each.name for each in self.path.iterdir() if each.is_dir())

    def open(self, name: str) -> RealFile:
        """Open for reading and writing."""
        return RealFile(self.path / name, os.O_RDWR)

    def create(self, name: str) -> RealFile:
        """Create the file, or empty an existing one."""
        return RealFile(self.path / name, os.O_RDWR | os.O_CREAT | os.O_TRUNC)

    def rename(self, name: str, new_name: str) -> None:
        """Rename a file atomically, and replace an existing one. It is durable only after
        `sync_names`.
        """
        (self.path / name).replace(self.path / new_name)

    def remove(self, name: str) -> None:
        """Delete a file. The removal is durable only after `sync_names`."""
        (self.path / name).unlink(missing_ok=True)

    def sync_names(self) -> None:
        """`fsync` the folders into which files were moved, then the directory."""
        while self._changed_folders:
            sync(self.path / self._changed_folders.pop())
        sync(self.path)

    def make_folder(self, folder: str) -> None:
        (self.path / folder).mkdir(mode=0o700)

    def move(self, name: str, folder: str) -> None:
        """`rename` into the folder."""
        (self.path / name).replace(self.path / folder / name)
        self._changed_folders.add(folder)

    def remove_folder(self, folder: str) -> None:
        """Delete a folder and its content."""
        shutil.rmtree(self.path / folder)
        self._changed_folders.discard(folder)


class ReadOnlyFiles(RealFiles):
    """A directory that is only read."""

    def open(self, name: str) -> RealFile:
        # This needs no permission to write, and a write to the file fails.
        return RealFile(self.path / name, os.O_RDONLY)


def despite_deletion[T](write: Callable[[], T]) -> T:
    """Call `write`, and repeat it if somebody deletes its file or the directory meanwhile."""
    for _ in range(_WRITE_ATTEMPTS - 1):
        with suppress(FileNotFoundError):
            return write()
    return write()


def number_in_name(name: str, prefix: str, digits_count: int) -> int | None:
    """The number in a name that is `prefix` and `digits_count` digits. None for 0 and for other
    names.
    """
    found = re.fullmatch(f"{prefix}([0-9]{{{digits_count}}})", name)
    return (int(found[1]) or None) if found else None
