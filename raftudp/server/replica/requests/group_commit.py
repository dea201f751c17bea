"""Group commit: delays a replication round briefly, so that it includes the next writes of busy
clients.

A round wakes each replica, syncs each disk, and then wakes the watches, which costs as much as tens
of puts. A busy client sends its next write as soon as it has an answer, so waiting for that write
pays off. No round waits for a client that writes only occasionally, and a write that hands over a
lock is never delayed.

A delayed write is neither accepted nor refused. To all other code, it looks like a datagram that
has not arrived yet, so no safety rule depends on this file.
"""

from collections.abc import Sequence
from typing import Final

from raftudp.core.consensus.state import NEVER
from raftudp.formats.encoding.records import is_plain_write
from raftudp.formats.wire.client_messages import Write
from raftudp.limits import KIB
from raftudp.server.replica.received import ReceivedRequest

BUSY_US: Final = 12_000
"""The time window for deciding that a client is busy: its last two replication rounds with writes
began at most this far apart. The next round waits for busy clients.

The window is not counted in rounds, because waiting makes the rounds longer, and then ever more
clients would count as busy.
"""
MISSING_CLIENTS: Final = 2
"""The number of busy clients (see `BUSY_US`) whose next write may still be missing when a
replication round begins. So the round does not wait for the slowest clients.
"""
FULL_WRITES: Final = 32
"""The number of collected `Write` requests at which a replication round begins without further
waiting. A larger group saves little, and would leave the followers idle.
"""
WAIT_US_MAXIMUM: Final = 3_000
WAITING_BYTES_MAXIMUM: Final = 64 * KIB
"""The size of the largest write that waits. A larger one costs more than a round."""
FORGET_US: Final = 1_000_000
"""The interval at which the clients that are not busy are forgotten."""


class GroupCommit:
    """Collects writes for up to `WAIT_US_MAXIMUM`, so that they share a replication round."""

    def __init__(self) -> None:
        self._group: list[ReceivedRequest] = []
        self.due_us = NEVER
        """The time at which `admit` must be called to release the waiting writes; `NEVER` if none
        wait.
        """
        self._latest_round_us: dict[bytes, int] = {}
        """The start time of the latest round of each recent writer, by its process ID."""
        self._forget_us = 0
        """When to remove the writers from `_latest_round_us` that are not busy."""
        self._awaited: set[bytes] = set()

    def admit(self, writes: Sequence[ReceivedRequest], now_us: int) -> Sequence[ReceivedRequest]:
        """Add new writes to the waiting group. Returns the whole group if its replication round
        begins now, and otherwise nothing.
        """
        group = self._group
        group += writes
        clients = {one.origin.process for one in group}
        if (
            len(self._awaited - clients) > MISSING_CLIENTS
            and len(group) < FULL_WRITES
            and now_us < self.due_us
            and all(map(_may_wait, writes))
        ):
            self.due_us = min(self.due_us, now_us + WAIT_US_MAXIMUM)
            return ()

        self._note_round(clients, now_us)
        self._group = []
        self.due_us = NEVER
        return group

    def _note_round(self, clients: set[bytes], now_us: int) -> None:
        since_us = now_us - BUSY_US
        if now_us >= self._forget_us:
            self._forget_us = now_us + FORGET_US
            known = self._latest_round_us.items()
            self._latest_round_us = {client: at_us for client, at_us in known if at_us >= since_us}

        latest_us = self._latest_round_us
        self._awaited = set()
        for client in sorted(clients):
            if latest_us.get(client, -NEVER) >= since_us:
                self._awaited.add(client)
            latest_us[client] = now_us


def _may_wait(received: ReceivedRequest) -> bool:
    """Whether a write may wait for the next round. One that may hand over a lock must not, because
    the next holder would wait too.
    """
    write = received.request
    assert type(write) is Write
    is_large = sum(map(len, write.commands)) > WAITING_BYTES_MAXIMUM
    return not is_large and all(map(is_plain_write, write.commands))
