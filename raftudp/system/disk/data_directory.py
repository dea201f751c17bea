"""Creates, locks and closes a data directory.

manifest             the name of its replica, and the newest segment of the log
log-NUMBER           segments of the log
snapshot-INDEX       the latest snapshot, and the one before it
set-aside-NUMBER/    files that were damaged, or belonged to an instance that has ended
lock                 locked by the process that uses the directory
aside-*              unfinished files; deleted at the next start
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from raftudp.errors import ConfigurationError
from raftudp.system.disk.directory_lock import prevent_cleaning, take_lock
from raftudp.system.disk.durability import make_directory
from raftudp.system.disk.files import RealFiles

_LOCK: Final = "lock"


class DataDirectory:
    """A data directory that only this process uses, until it is closed."""

    def __init__(self, path: Path) -> None:
        """Create the directory if it is missing, and lock it. Raises ConfigurationError."""
        self.path = path
        self.files = RealFiles(path)
        try:
            make_directory(path)
            self._lock = os.open(path / _LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as error:
            advice = "give a directory that can be written to"
            if isinstance(error, PermissionError):  # another directory would lack the data
                advice = (
                    f"make the user of this process (ID {os.geteuid()}) the owner of this directory"
                    " and its files"
                )
            raise ConfigurationError(f"it can't be used ({error.strerror}); {advice}") from error

        try:
            take_lock(self._lock, "replica")
        except ConfigurationError:
            os.close(self._lock)
            raise
        self._cleaning_lock = prevent_cleaning(path)

    def close(self) -> None:
        """Release the locks."""
        os.close(self._cleaning_lock)
        os.close(self._lock)
