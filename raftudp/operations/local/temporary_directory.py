"""The temporary directory of `raftudp up`, which is deleted at the end of the run.

If a process is killed, its directory remains, and the next run deletes it. A directory is in use
while its owner has locked the file `lock` in it. The kernel releases the lock when the owner ends,
for whatever reason. The file gets that name only when it is locked, so a directory that is being
created is never taken for an abandoned one.
"""

import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from raftudp.system.disk.directory_lock import prevent_cleaning

PREFIX = "raftudp-"
_LOCK = "lock"


class TemporaryDirectory:
    """A new directory that only its owner can read."""

    def __init__(self) -> None:
        """Create the directory. Raises OSError if that fails."""
        self.path = Path(tempfile.mkdtemp(prefix=PREFIX))
        aside = self.path / f"{_LOCK}.new"
        try:
            self._lock = os.open(aside, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
            fcntl.flock(self._lock, fcntl.LOCK_EX)
            aside.rename(self.path / _LOCK)
            self._cleaning_lock = prevent_cleaning(self.path)
        except OSError:
            shutil.rmtree(self.path, ignore_errors=True)
            raise

    def remove(self) -> None:
        shutil.rmtree(self.path, ignore_errors=True)
        self._unlock()

    def leave(self, *unwanted: Path) -> None:
        """Keep the directory, so that the logs can be read, but delete `unwanted` files."""
        for path in (*unwanted, self.path / _LOCK):
            path.unlink(missing_ok=True)
        self._unlock()

    def _unlock(self) -> None:
        os.close(self._cleaning_lock)
        os.close(self._lock)


def remove_abandoned() -> list[Path]:
    """Delete the directories of this user's runs that were killed. Returns their paths."""
    parent = Path(tempfile.gettempdir())
    removed = []
    for path in sorted(parent.glob(f"{PREFIX}*")):
        with suppress(OSError), _abandoned(path):
            shutil.rmtree(path)
            removed.append(path)
    return removed


@contextmanager
def _abandoned(path: Path) -> Iterator[None]:
    """Take the lock of an abandoned directory. Raises OSError if there is no lock file, or if its
    owner still runs.
    """
    directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        if os.fstat(directory).st_uid != os.geteuid():
            raise PermissionError(f"{path} belongs to another user")
        lock = os.open(_LOCK, os.O_WRONLY | os.O_NOFOLLOW, dir_fd=directory)
    finally:
        os.close(directory)

    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    finally:
        os.close(lock)
