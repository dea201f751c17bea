"""Limits the memory of the events that callers have not read.

See raftudp/gateways/etcd/README.md#watches.
"""

import asyncio
from collections.abc import AsyncIterator, Hashable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Final
from weakref import WeakValueDictionary

from raftudp.gateways.shared.change_feed import Reading
from raftudp.limits import ETCD_CONNECTION_BYTES

READS_MAXIMUM: Final = 64
"""Maximum number of concurrent requests to the replicas with which the watches of one connection
catch up on events.
"""


class _Tally:
    """Counts the memory of unsent events. Streams share the events of one answer from a replica (a
    `Reading`), so the bytes counted for an answer never exceed its size.
    """

    def __init__(self) -> None:
        self.size_bytes = 0
        self.by_reading: dict[Reading, int] = {}

    def add(self, reading: Reading, more_bytes: int) -> None:
        before = self.by_reading.pop(reading, 0)
        if after := before + more_bytes:
            self.by_reading[reading] = after
        self.size_bytes += min(after, reading.size_bytes) - min(before, reading.size_bytes)


class UnsentEvents:
    """Accounts for the memory of the watch events that a gateway has not sent yet."""

    def __init__(self, maximum: int) -> None:
        self.maximum = maximum
        self._tally = _Tally()
        self._waiting: set[asyncio.Event] = set()
        self._parts: WeakValueDictionary[Hashable, ConnectionEvents] = WeakValueDictionary()

    def part_of(self, connection: Hashable) -> ConnectionEvents:
        """The unsent events of one connection."""
        if (part := self._parts.get(connection)) is None:
            part = self._parts[connection] = ConnectionEvents(self)
        return part

    @property
    def is_full(self) -> bool:
        """Whether the unsent events of all connections have reached the limit."""
        return self._tally.size_bytes >= self.maximum

    @contextmanager
    def waking(self, freed: asyncio.Event) -> Iterator[None]:
        """During a `with` block, set `freed` whenever the total falls below the limit."""
        self._waiting.add(freed)
        try:
            yield
        finally:
            self._waiting.remove(freed)

    def add(self, reading: Reading, size_bytes: int) -> None:
        """Count `size_bytes` of a replica's answer as unsent."""
        self._tally.add(reading, size_bytes)

    def remove(self, reading: Reading, size_bytes: int) -> None:
        """Stop counting `size_bytes` of a replica's answer as unsent. Wake the waiting connections
        if the total falls below the limit.
        """
        before = self._tally.size_bytes
        self._tally.add(reading, -size_bytes)
        if self._tally.size_bytes < self.maximum <= before:
            for each in self._waiting:
                each.set()


class ConnectionEvents:
    """Accounts for the memory of one connection's unsent watch events.

    The connection may always hold `ETCD_CONNECTION_BYTES`. Beyond that, it gets no new events while
    it holds half of the gateway's event memory, or while that memory is full.
    """

    def __init__(self, whole: UnsentEvents) -> None:
        self._whole = whole
        self._tally = _Tally()
        self._reads = asyncio.Semaphore(READS_MAXIMUM)
        self._single_read = asyncio.Lock()
        self._freed = asyncio.Event()

    @property
    def _is_short(self) -> bool:
        return self._whole.is_full or self._tally.size_bytes >= self._whole.maximum // 2

    def has_room(self, reading: Reading | None = None) -> bool:
        """Whether the connection may queue more unsent events. Always True for a replica's answer
        (`reading`) of which it already holds events.
        """
        tally = self._tally
        return (
            tally.size_bytes < ETCD_CONNECTION_BYTES
            or reading in tally.by_reading
            or not self._is_short
        )

    def add(self, reading: Reading, size_bytes: int) -> None:
        """Count `size_bytes` of a replica's answer (`reading`) as unsent events of this
        connection.
        """
        self._tally.add(reading, size_bytes)
        self._whole.add(reading, size_bytes)

    def remove(self, reading: Reading, size_bytes: int) -> None:
        """Undo `add`."""
        self._tally.add(reading, -size_bytes)
        self._whole.remove(reading, size_bytes)
        self._freed.set()

    @asynccontextmanager
    async def turn_to_read(self) -> AsyncIterator[bool]:
        """Wait until the connection may read events from a replica, and hold that permission during
        the `async with` block.

        If memory is short, reads run one at a time and first wait for free memory. The yielded
        value is then True, and the caller may keep the events. Otherwise the value is False, and
        the caller must check `has_room` before keeping them.
        """
        async with self._reads:
            if not self._is_short:
                yield False
                return
            async with self._single_read:
                await self._wait_for_room()
                yield True

    async def _wait_for_room(self) -> None:
        with self._whole.waking(self._freed):
            while not self.has_room():
                self._freed.clear()
                await self._freed.wait()
