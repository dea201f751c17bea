"""Locks a directory, so that only one process uses it."""

import fcntl
import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from raftudp.errors import ConfigurationError

LOCK_FILE: Final = "lock"
"""The name of the lock file in a data directory."""
PROCESS_ID_BYTES: Final = 20
"""The room for the process ID at the start of a lock file."""


def take_lock(descriptor: int, user: str) -> None:
    """Lock an open file and write this process's ID into it. The kernel releases the lock when the
    process ends, for whatever reason.

    `user`: the kind of process that may hold the lock, for the error message. Raises
    ConfigurationError.
    """
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        process_id = os.pread(descriptor, PROCESS_ID_BYTES, 0)
        holder = process_id.decode("ascii", "replace").strip() or "unknown"
        raise ConfigurationError(
            f"it is in use by another {user} (process {holder}); give each one a directory of its"
            " own"
        ) from None
    except OSError as error:
        raise ConfigurationError(
            f"it can't be locked ({error.strerror}); give a directory on a file system that has"
            " locks"
        ) from error

    try:
        os.ftruncate(descriptor, 0)
        os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)
    except OSError:
        return  # the disk is full, but the lock works without the ID


def is_locked(path: Path) -> bool:
    """Whether a process has taken the lock of this file."""
    try:
        with path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def prevent_cleaning(directory: Path) -> int:
    """Protect a directory from systemd-tmpfiles by locking it until the returned descriptor is
    closed. May raise OSError.

    systemd-tmpfiles deletes files below /tmp that were not used for ten days, such as a key file,
    but skips a locked directory (`man tmpfiles.d`). A failure to lock is ignored, because not every
    file system has such locks, and the user may have locked the directory already.
    """
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    with suppress(OSError):
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    return descriptor
