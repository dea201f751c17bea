"""Moves a client to the new cluster when the `raftudp up` that the client has found is restarted
without its old data.
"""

import logging
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from raftudp.common.connection import ConnectionSettings, up_at
from raftudp.errors import RaftudpError
from raftudp.formats.wire.forks import PerProcess

CHECK_S: Final = 0.1
"""The shortest time between two checks whether a running `raftudp up` has a new cluster. A restart
takes longer than this.
"""


class FollowedUp:
    """Tracks the cluster of `raftudp up` that a client uses, and moves the client when a restart
    replaces that cluster. It is thread-safe.
    """

    def __init__(self, connection: ConnectionSettings) -> None:
        self.connection = connection
        self._created_ns = _created_ns(connection)
        self._next_check_s = 0.0
        self._is_switching = False
        self._lock = PerProcess(threading.RLock)
        """The lock that is held while the client moves to another cluster."""

    def is_used(self, up: ConnectionSettings) -> bool:
        """Whether the `raftudp up` described by `up` uses the same directory as the client's
        cluster, perhaps under another path.
        """
        return up.key_file == self.connection.key_file or _created_ns(up) == self._created_ns

    def is_successor(self, up: ConnectionSettings) -> bool:
        """Whether the cluster of `up` replaces the client's cluster: the client's cluster was
        deleted, and that of `up` is newer.

        Equal ports are not enough, because all of a user's projects have the same default ports. A
        client must not switch to another project's cluster, or to an empty cluster while its own
        data is still on disk.
        """
        return not _created_ns(self.connection) and _created_ns(up) > self._created_ns

    def follow(self, switch: Callable[[ConnectionSettings], None]) -> None:
        """Call `switch` if `raftudp up` was restarted on the same ports with a cluster that
        replaces the client's. Other threads wait until the switch is done.
        """
        now_s = time.monotonic()
        if now_s < self._next_check_s or sys.is_finalizing():
            return

        # If the client is closed, or the new run has ended too, the user's call reports that.
        with self._lock.get(), suppress(RaftudpError):
            if self._is_switching:
                return
            found = up_at(self.connection.servers)
            if found is None:
                return

            if not self.is_used(found) and self.is_successor(found):
                self._is_switching = True
                try:
                    switch(found)
                finally:
                    self._is_switching = False
                # One statement, because after Ctrl-C both must still describe the same cluster.
                self.connection, self._created_ns = found, _created_ns(found)
                _warn()
            self._next_check_s = now_s + CHECK_S


def _created_ns(up: ConnectionSettings) -> int:
    """When the cluster's key was written, or 0 if it was deleted."""
    try:
        return Path(up.key_file).stat().st_mtime_ns if up.key_file else 0
    except OSError:
        return 0


def _warn() -> None:
    logging.getLogger(__name__).warning(
        "`raftudp up` was started again. Continuing with its new cluster, which does not have the"
        " keys and revisions of the old one."
    )
