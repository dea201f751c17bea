"""Who holds one of etcd's locks, or leads an election.

See raftudp/gateways/etcd/README.md#locks-and-elections.
"""

import asyncio
import heapq
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from raftudp.client.keys.keyspace import Keyspace
from raftudp.client.requests import ReadRange
from raftudp.core.store.keys.commands import GetRange, Page
from raftudp.core.store.keys.records import key_value_of
from raftudp.errors import ClientError, Compacted
from raftudp.gateways.etcd.context.watch_sources import JOIN_RETRY_S, RETRY_S, CatchUps, Missing
from raftudp.gateways.etcd.protocol.key_ranges import prefix_end
from raftudp.gateways.shared.change_feed import Batch, ChangeFeed, FeedReader
from raftudp.gateways.shared.gateway import Gateway

UNSENT_MAXIMUM: Final = 128
"""Maximum number of leader changes and proclamations that are queued for one observer of an
election. Beyond that, the oldest are dropped.
"""


class QueuePlace(NamedTuple):
    """A key in the queue of a lock or an election. The earliest created key holds the lock."""

    create_revision: int
    key: bytes


class QueuePlaces:
    """The keys in the queue of one lock or election, without their values. This object also
    receives the pages when the keys are read.
    """

    def __init__(self) -> None:
        self._created: dict[bytes, int] = {}
        self._heap: list[QueuePlace] = []
        """The queue's keys as a min-heap by creation revision. It may still contain deleted
        keys.
        """

    def __contains__(self, place: QueuePlace) -> bool:
        return self._created.get(place.key) == place.create_revision

    async def read(self, space: Keyspace, prefix: bytes) -> int:
        """Load the keys that begin with `prefix`, and return the revision of the read. Raises
        ClientError.
        """
        wanted = GetRange(prefix, prefix_end(prefix), keys_only=True)
        return (await space.read_into(self, ReadRange(wanted))).revision

    def begin(self) -> None:
        self._created.clear()
        self._heap.clear()

    def add(self, page: Page) -> bool:
        for item in map(key_value_of, page.keys, page.records, strict=True):
            self.put(QueuePlace(item.create_revision, item.key))
        return True

    def put(self, place: QueuePlace) -> None:
        if place not in self:
            self._created[place.key] = place.create_revision
            heapq.heappush(self._heap, place)

    def delete(self, key: bytes) -> None:
        self._created.pop(key, None)
        if len(self._heap) > 2 * len(self._created):
            self._heap = list(filter(self.__contains__, self._heap))
            heapq.heapify(self._heap)

    @property
    def first(self) -> QueuePlace | None:
        """The earliest created key, which holds the lock. None if the queue is empty."""
        while self._heap and self._heap[0] not in self:
            heapq.heappop(self._heap)
        return self._heap[0] if self._heap else None


class FirstKeyObserver:
    """Collects changes of the first key in a lock or election queue: the holder or leader."""

    def __init__(self) -> None:
        self._unsent: deque[tuple[QueuePlace, int]] = deque(maxlen=UNSENT_MAXIMUM)
        self._posted = asyncio.Event()

    def post(self, first: QueuePlace, revision: int) -> None:
        """Record that the key `first` reached the head of the queue at `revision`, or was written
        while at the head.
        """
        self._unsent.append((first, revision))
        self._posted.set()

    async def next(self) -> tuple[QueuePlace, int]:
        """Wait for the next change of the queue's first key, and return that key's place and the
        revision.
        """
        while not self._unsent:
            self._posted.clear()
            await self._posted.wait()
        return self._unsent.popleft()


class LockQueue(FeedReader):
    """Tracks the keys of one lock or election, for all callers of a gateway. Reads that fail are
    retried, so the queue survives outages of the cluster.
    """

    may_change_numbers = False

    def __init__(self, queues: KeyQueues, prefix: bytes) -> None:
        super().__init__(queues.feed, (prefix, prefix_end(prefix)), 0)
        self._queues = queues
        self._places = QueuePlaces()
        self._waiters: dict[bytes, set[asyncio.Event]] = {}
        self._observers: set[FirstKeyObserver] = set()
        self._reader = queues.gateway.start_task(self._read(has_keys=False))

    async def wait_for_turn(self, place: QueuePlace) -> None:
        """Wait until the key of `place` is the first in the queue, or was deleted."""
        changed = asyncio.Event()
        waiters = self._waiters.setdefault(place.key, set())
        waiters.add(changed)

        try:
            while self.revision < place.create_revision or (
                place in self._places and place != self._places.first
            ):
                await changed.wait()
                changed.clear()
        finally:
            waiters.remove(changed)
            if not waiters:
                del self._waiters[place.key]

    @contextmanager
    def observe(self) -> Iterator[FirstKeyObserver]:
        """Yield an observer that receives the queue's current first key and each change of it."""
        observer = FirstKeyObserver()
        if (first := self._places.first) is not None:
            observer.post(first, self.revision)
        self._observers.add(observer)
        try:
            yield observer
        finally:
            self._observers.remove(observer)

    def has_room_for(self, _batch: Batch) -> bool:
        # A lock queue keeps no changes, so it always has room.
        return True

    def post(self, batch: Batch, after: int) -> None:
        """Apply the changes after revision `after` to the queue. Wake only the callers whose keys
        have changed, and those that wait for or observe the first key.
        """
        places = self._places
        changes = [change for change in batch.changes if change.revision > after]
        first = places.first
        is_written = False

        for at, change in enumerate(changes, 1):
            if change.value is None:
                places.delete(change.key)
            else:
                places.put(QueuePlace(change.create_revision, change.key))
            self._wake(change.key)
            is_written = is_written or (first is not None and first.key == change.key)

            if at == len(changes) or changes[at].revision != change.revision:
                if is_written or places.first != first:
                    self._tell_of_first(change.revision)
                first = places.first
                is_written = False

    def _tell_of_first(self, revision: int) -> None:
        if (first := self._places.first) is not None:
            self._wake(first.key)
            for observer in self._observers:
                observer.post(first, revision)

    def _wake(self, key: bytes) -> None:
        for changed in self._waiters.get(key, ()):
            changed.set()

    def catch_up(self) -> None:
        """Start a task that reads the queue's missed changes from the replicas, until the queue can
        follow the gateway's shared change feed again.
        """
        self._reader = self._queues.gateway.start_task(self._read(has_keys=True))

    async def _read(self, *, has_keys: bool) -> None:
        pause_s = 0.0
        while not (self.is_in_feed or self.is_stopped):
            await asyncio.sleep(pause_s)
            try:
                if has_keys:
                    pause_s = await self._read_changes()
                else:
                    pause_s = await self._read_keys()
                has_keys = True
            except Compacted:
                has_keys = False
                pause_s = JOIN_RETRY_S
            except ClientError:
                pause_s = RETRY_S

    async def _read_changes(self) -> float:
        """Read the next changes, and return the pause before the next read."""
        missing = Missing(self.key_range, self.revision, with_previous=False, is_new=False)
        batch = await self._queues.catch_ups.read(missing)
        self.take_own(batch)
        return 0 if batch.reading.has_more else JOIN_RETRY_S

    async def _read_keys(self) -> float:
        places = QueuePlaces()
        self.revision = await places.read(self._queues.gateway.keyspace, self.key_range[0])
        self._places = places
        for key in self._waiters:
            self._wake(key)
        self._tell_of_first(self.revision)
        if not self.is_stopped:
            self.join(self.revision)
        return 0

    def stop(self) -> None:
        """Stop following the keys, when no caller uses the queue any more."""
        super().stop()
        self._reader.cancel()


class KeyQueues:
    """The lock and election queues that the callers of one gateway are using."""

    def __init__(self, gateway: Gateway, feed: ChangeFeed, catch_ups: CatchUps) -> None:
        self.gateway: Final = gateway
        self.feed: Final = feed
        self.catch_ups: Final = catch_ups
        self.waiting_count = 0
        """The number of calls that wait for a lock or for the leadership of an election."""
        self._queues: dict[tuple[bytes | None, bytes], LockQueue] = {}
        self._user_counts: Counter[LockQueue] = Counter()

    @contextmanager
    def use(self, prefix: bytes) -> Iterator[LockQueue]:
        """Yield the shared queue of the keys with this prefix. It stops when its last
        user leaves.
        """
        name = self.gateway.client.cluster_id, prefix
        if (queue := self._queues.get(name)) is None:
            queue = self._queues[name] = LockQueue(self, prefix)
        self._user_counts[queue] += 1

        try:
            yield queue
        finally:
            self._user_counts[queue] -= 1
            if not self._user_counts[queue]:
                del self._user_counts[queue]
                self._queues.pop(name).stop()

    async def wait_for_turn(self, prefix: bytes, place: QueuePlace) -> None:
        """Wait until the key of `place` is the first in the queue for `prefix`, or was deleted."""
        self.waiting_count += 1
        try:
            with self.use(prefix) as queue:
                await queue.wait_for_turn(place)
        finally:
            self.waiting_count -= 1
