"""Makes files and their names durable. A new file survives a power failure only if its directory
was synced too.
"""

import errno
import fcntl
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final

_NO_DIRECTORY_SYNC: Final = (errno.EACCES, errno.EINVAL)
"""The errors for a directory that the user can't read, or whose file system can't sync it."""


class BrokenLink(FileNotFoundError):
    """A directory is a symbolic link whose target does not exist."""

    ADVICE: Final = "mount its disk, or correct the link"


def sync_descriptor(descriptor: int) -> None:
    """Wait until an open file is durable. May raise OSError.

    On macOS, `fsync` leaves the data in the cache of the drive, so F_FULLFSYNC is used if the file
    system supports it.
    """
    full_sync: int | None = getattr(fcntl, "F_FULLFSYNC", None)
    if full_sync is not None:
        try:
            fcntl.fcntl(descriptor, full_sync)
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL):
                raise
        else:
            return
    os.fsync(descriptor)


def sync(path: Path) -> None:
    """Wait until the content of a file, or the entries of a directory, are durable. May raise
    OSError.
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        sync_descriptor(descriptor)
    finally:
        os.close(descriptor)


@contextmanager
def whole_file(
    path: Path,
    *,
    mode: int = 0o600,
    aside: Path | None = None,
    rename: Callable[[Path, Path], object] = Path.replace,
    must_sync_directory: bool = True,
) -> Iterator[BinaryIO]:
    """Yield a temporary file that durably becomes `path` at the end of the block. If the block
    fails, the file is deleted and `path` is unchanged. May raise OSError.

    The file is created with `mode`, less the umask, under the unused name `aside`. The default is a
    random name beside `path`. `rename` gets that name and `path`; by default it replaces what is at
    `path`, also a symbolic link. For `must_sync_directory`, see `put_in_place`.
    """
    temporary = aside or path.parent / f".raftudp-{os.urandom(8).hex()}.part"
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)

    def give_name() -> None:
        file.close()  # some network file systems can't rename an open file
        rename(temporary, path)

    try:
        with os.fdopen(descriptor, "wb") as file:
            yield file
            put_in_place(file, give_name, path.parent, must_sync_directory=must_sync_directory)
    finally:
        temporary.unlink(missing_ok=True)


def put_in_place(
    file: BinaryIO,
    give_name: Callable[[], None],
    directory: Path,
    *,
    must_sync_directory: bool = True,
) -> None:
    """Sync a complete file, let `give_name` name it in `directory`, and sync the directory. In this
    order, a power failure can't leave the name on a part of the content. May raise OSError.

    Without `must_sync_directory`, a directory that allows no sync is accepted. An I/O error is
    always raised.
    """
    file.flush()
    sync_descriptor(file.fileno())

    give_name()

    try:
        sync(directory)
    except OSError as error:
        if must_sync_directory or error.errno not in _NO_DIRECTORY_SYNC:
            raise


def make_directory(path: Path) -> None:
    """Create a directory that only its owner can use, and its missing parents, durably.

    An existing directory is synced too, because the process that created it may have been killed
    before its sync. May raise OSError.
    """
    is_new = not path.is_dir()
    if is_new:
        if not path.parent.is_dir():
            make_directory(path.parent)
        try:
            path.mkdir(mode=0o700, exist_ok=True)
        except FileExistsError:
            raise _in_the_way(path) from None

    try:
        sync(path.absolute().parent)
    except PermissionError:
        if is_new:
            raise


def _in_the_way(path: Path) -> OSError:
    """Return the error for a name that exists, but is not a directory."""
    if path.is_symlink() and not path.exists():
        target = path.readlink()
        return BrokenLink(errno.ENOENT, f"{path} is a link to {target}, which does not exist")
    return NotADirectoryError(errno.ENOTDIR, f"{path} is not a directory")
