"""Notices that the `raftudp up` which a client has found was started again with a new cluster."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from raftudp.common.connection import ConnectionSettings, up_at
from raftudp.errors import RaftudpError
from raftudp.wire.forks import fork_count

CHECK_S: Final = 0.1
"""The time between two checks while `raftudp up` runs. A restart takes longer."""


class FollowedUp:
    """The `raftudp up` that a client uses. Any thread can call it."""

    def __init__(self, connection: ConnectionSettings) -> None:
        self.connection = connection
        self._next_check_s = 0.0
        self._is_switching = False
        self._locks: dict[int, threading.RLock] = {}
        """By `fork_count`. A lock of the parent process may be locked for ever."""

    def follow(self, switch: Callable[[ConnectionSettings], None]) -> None:
        """Call `switch` if another cluster runs on the same ports. Other threads wait for it."""
        now_s = time.monotonic()
        if now_s < self._next_check_s or sys.is_finalizing():
            return
        # If the client is closed, or the new run has ended too, the user's call reports that.
        with self._locks.setdefault(fork_count(), threading.RLock()), suppress(RaftudpError):
            if self._is_switching or (found := up_at(self.connection.servers)) is None:
                return
            if found.key_file != self.connection.key_file:
                self._is_switching = True
                try:
                    switch(found)
                finally:
                    self._is_switching = False
                self.connection = found
                _warn()
            self._next_check_s = now_s + CHECK_S


def _warn() -> None:
    import logging

    logging.getLogger(__name__).warning(
        "`raftudp up` was started again. Continuing with its new cluster, which does not have the"
        " keys and revisions of the old one."
    )
