"""Lets new calls collect while the replicas work on earlier ones, as Nagle's algorithm does."""

from __future__ import annotations

import asyncio
from typing import Final

BUSY_CALLS: Final = 4
"""While fewer are at the cluster, no call waits. So a few callers have the lowest latency."""
WAIT_S_MAXIMUM: Final = 0.002
"""A slow or lost answer delays other calls by no more than this."""


class Pace:
    """Delays the calls of one method while the cluster is busy. Each method has its own, so a read
    never waits for the disk of a write.

    A round of Raft costs the replicas as much as tens of puts. Calls from many connections arrive
    one by one, and each would start a round.
    """

    def __init__(self) -> None:
        self.running = 0
        """How many calls are at the cluster."""
        self._released = asyncio.Event()
        self._timer: asyncio.TimerHandle | None = None

    async def wait(self) -> None:
        """If the cluster is busy, wait for its next answer."""
        if self.running >= BUSY_CALLS:
            if self._timer is None:
                self._timer = asyncio.get_running_loop().call_later(WAIT_S_MAXIMUM, self._release)
            await self._released.wait()

    def note_end(self) -> None:
        """Called when a call is no longer at the cluster."""
        self.running -= 1
        if self._timer is not None:
            self._timer.cancel()
            self._release()

    def _release(self) -> None:
        self._timer = None
        self._released.set()
        self._released.clear()
