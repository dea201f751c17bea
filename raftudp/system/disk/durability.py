"""Makes file names durable. A new file survives a power failure only if its directory was synced
too.
"""

from __future__ import annotations

import errno
import fcntl
import os
from pathlib import Path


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


def make_directory(path: Path) -> None:
    """Create a directory that only its owner can use, and its missing parents, durably.

    An existing directory is synced too, because the process that created it may have been killed
    before its sync. May raise OSError.
    """
    is_new = not path.is_dir()
    if is_new:
        if not path.parent.is_dir():
            make_directory(path.parent)
        path.mkdir(mode=0o700, exist_ok=True)
    try:
        sync(path.absolute().parent)
    except PermissionError:
        if is_new:
            raise
