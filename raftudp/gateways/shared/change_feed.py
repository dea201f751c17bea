"""Reads changes once for many watches of a gateway.

A watch reads by itself until it has caught up, and then joins a feed. If its caller reads too
slowly, it leaves the feed. So a feed never waits for a caller, and keeps no changes.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Hashable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from itertools import batched, repeat
from typing import Any, Final, Protocol

from raftudp.client.results import Changes
from raftudp.core.store.keys.changes import KeyChange
from raftudp.core.store.keys.revisions import STEP
from raftudp.errors import ClientError
from raftudp.gateways.shared.key_ranges import KeyRange, RangeIndex
from raftudp.gateways.shared.turns import ITERATION_WORK, PIECE_WORK, SLICE_WORK, Share, pieces

LATE_BATCHES_MAXIMUM: Final = 64
READERS_PER_LATE_BATCH: Final = 4
"""The number of readers for which a change feed may lag for one more batch.

A feed removes its readers after too many consecutive batches without catching up with the cluster.
The limit is `LATE_BATCHES_MAXIMUM + reader_count // READERS_PER_LATE_BATCH`. It grows with the
readers because each removed reader needs its own request to skip the changes of other keys.
"""
FAR_REVISIONS: Final = STEP // 2
"""Number of revisions by which a reader must be ahead of its feed to be kept out of it. Such a gap
means that revisions were renumbered: when the cluster's feature level rises, the revisions of a
prefix may jump by `STEP` or more.
"""
CROWD_READERS: Final = 16
"""The number of readers of one key range from which their events are sent in slices."""
OVERHEAD_BYTES: Final = 128
"""The memory that is counted for a change or a message besides its key and values."""

type Encodings = dict[Hashable, bytes]
"""The encoded bytes of one change, by the output format in which watches want it."""


class FeedSource(Protocol):
    """The source from which a `ChangeFeed` reads changes: a watch that the replicas serve."""

    async def read(self, *, wait: bool = True) -> Changes:
        """The next changes. Raises ClientError."""


def bytes_of(change: KeyChange) -> int:
    """About how much memory a change takes."""
    value_bytes = len(change.value or b"")
    previous_bytes = len(change.previous.value) if change.previous else 0
    return OVERHEAD_BYTES + len(change.key) + value_bytes + previous_bytes


@dataclass(slots=True, eq=False)
class Reading:
    """One answer of a replica to a watch. The batches that are made from it share its change
    objects.
    """

    has_more: bool
    size_bytes: int = 0
    """Estimated memory of the answer's changes that are in a `Batch`. A change that is in several
    batches counts once.
    """


class Batch:
    """The changes to one key range during consecutive revisions. A revision is never split between
    batches. All readers of the key range share the same batch.
    """

    def __init__(self, revision: int, reading: Reading, *, is_for_crowd: bool = False) -> None:
        self.is_for_crowd: Final = is_for_crowd
        """Whether at least `CROWD_READERS` readers of the feed get this batch."""
        self.revision: Final = revision
        """The revision up to which the batch has all changes of its range."""
        self.reading: Final = reading
        self.changes: Final[list[KeyChange]] = []
        self.encodings: Final[list[Encodings]] = []
        """The cached encodings of each item of `changes`, in the same order. Batches of other key
        ranges that contain the same change share its cache.
        """
        self.size_bytes = 0
        """About how much memory the changes take."""
        self._encoded: dict[Hashable, Any] = {}

    @classmethod
    def of(cls, read: Changes) -> Batch:
        """Create a batch with all changes in a replica's answer to a watch."""
        batch = cls(read.revision, Reading(read.more))
        for change in read.changes:
            batch.add(change, {}, bytes_of(change))
        batch.reading.size_bytes = batch.size_bytes
        return batch

    def add(self, change: KeyChange, encodings: Encodings, size_bytes: int) -> None:
        """Add a change, before any reader has the batch."""
        self.changes.append(change)
        self.encodings.append(encodings)
        self.size_bytes += size_bytes

    @cached_property
    def _encoding(self) -> asyncio.Lock:
        return asyncio.Lock()

    async def encoded[T](self, form: Hashable, encode: Callable[[], Awaitable[T]]) -> T:
        """Return the batch's changes in the output format `form`. The result of `encode` is cached,
        so only the first reader that wants a format encodes the changes.
        """
        if form not in self._encoded:
            async with self._encoding:
                if form not in self._encoded:
                    self._encoded[form] = await encode()
        encoded: T = self._encoded[form]
        return encoded


class FeedReader(ABC):
    """One watch of a caller. A subclass sends its changes, and reads them while it is behind."""

    __slots__ = ("feed", "is_in_feed", "is_stopped", "key_range", "revision")

    may_change_numbers = True
    """Whether a rise of the cluster's feature level can renumber the revisions that this reader
    sees. If so, the reader cannot join the feed while it is `FAR_REVISIONS` or more ahead.
    """

    def __init__(self, feed: ChangeFeed, key_range: KeyRange, revision: int) -> None:
        self.feed: Final = feed
        self.key_range: Final = key_range
        self.revision = revision
        """The revision up to which changes were queued for the caller. While the reader is in the
        feed, the changes up to the feed's revision were queued too, even if this value is lower.
        """
        self.is_in_feed = self.is_stopped = False

    @abstractmethod
    def has_room_for(self, batch: Batch) -> bool:
        """Whether `batch` can be queued for the caller, in addition to what the caller has not read
        yet.
        """

    @abstractmethod
    def post(self, batch: Batch, after: int) -> None:
        """Queue for the caller the changes of `batch` whose revision is above `after`."""

    @abstractmethod
    def catch_up(self) -> None:
        """Start reading changes independently after leaving the feed. Each batch is passed to
        `take_own`, until the reader joins the feed again.
        """

    @property
    def is_current(self) -> bool:
        """Whether the reader has queued all changes up to the feed's revision for its caller, and
        no later changes.
        """
        return self.is_in_feed and self.revision <= self.feed.revision

    def join(self, current: int | None) -> bool:
        """Try to join the feed, and return whether the reader joined. A reader can't join a feed
        that is ahead of it. `current` is a recent revision of the cluster; if it is None, a stopped
        feed is not started.
        """
        self.is_in_feed = self.feed.add(self, current)
        return self.is_in_feed

    def take_own(self, batch: Batch) -> None:
        """Queue the new changes of a batch that this reader has read independently, and then try to
        join the feed.
        """
        if not self.is_stopped:
            self._advance(batch)
            current = None if batch.reading.has_more else batch.revision
            self.join(current)

    def take(self, batch: Batch) -> None:
        """Queue a batch from the feed for the caller, or leave the feed if the caller is
        too slow.
        """
        if self.is_in_feed and self.has_room_for(batch):
            self._advance(batch)
        else:
            self.fall_behind()

    def fall_behind(self) -> None:
        """Leave the feed, and start reading changes independently. Does nothing outside
        the feed.
        """
        if self.is_in_feed:
            self._leave()
            self.catch_up()

    def stop(self) -> None:
        """Stop queueing changes for the caller."""
        self.is_stopped = True
        if self.is_in_feed:
            self._leave()

    def _leave(self) -> None:
        self.is_in_feed = False
        self.revision = max(self.revision, self.feed.revision)
        self.feed.remove(self)

    def _advance(self, batch: Batch) -> None:
        if batch.changes and batch.changes[-1].revision > self.revision:
            self.post(batch, self.revision)
        self.revision = max(self.revision, batch.revision)


class ChangeFeed:
    """Reads changes from the replicas with a single watch, and distributes them to many readers. It
    runs while it has readers.
    """

    def __init__(
        self,
        open_source: Callable[[int], FeedSource],
        share: Share,
        pause_s: Callable[[Changes], float] | None = None,
    ) -> None:
        """Create a feed. `open_source` takes a revision, and returns a watch for the later changes
        of all readers' keys.

        `pause_s` returns how long to pause whenever the feed has caught up, which saves processor
        time. With `pause_s`, the feed keeps its readers however far it lags behind the cluster.
        """
        self._open_source = open_source
        self._share = share
        self._pause_s = pause_s

        self.revision = 0
        """The revision up to which the feed has passed all changes to its readers."""
        self._read_up_to: float = 0
        """The revision up to which the feed has read changes; infinite once its reading has failed
        or fallen too far behind. It is above `revision` while a batch is being distributed. A
        reader with a lower revision can't join, because it would miss changes.
        """
        self.advanced = asyncio.Event()
        """An event that is set and at once cleared whenever the feed has distributed an answer, or
        a reader has joined.
        """

        self._readers: dict[KeyRange, dict[FeedReader, None]] = {}
        self.reader_count = 0
        self._index = RangeIndex()
        self._task: asyncio.Task[None] | None = None

    def add(self, reader: FeedReader, current: int | None) -> bool:
        """Add a reader if it can join the feed, and return whether it did. See
        `FeedReader.join`.
        """
        if self._task is None:
            if current is None:
                return False
            self.revision = self._read_up_to = min(reader.revision, current)
            self._task = asyncio.create_task(self._run())
        elif reader.revision < self._read_up_to or (
            reader.may_change_numbers and reader.revision >= self.revision + FAR_REVISIONS
        ):
            return False

        if reader.key_range not in self._readers:
            self._readers[reader.key_range] = {}
            self._index.add(reader.key_range)
        self._readers[reader.key_range][reader] = None
        self.reader_count += 1
        self._wake()
        return True

    def remove(self, reader: FeedReader) -> None:
        """Remove a reader that has joined."""
        readers = self._readers[reader.key_range]
        del readers[reader]
        self.reader_count -= 1
        if not readers:
            del self._readers[reader.key_range]
            self._index.remove(reader.key_range)
        if self._task is not None and not self._readers:
            self._task.cancel()
            self._task = None

    async def _run(self) -> None:
        try:
            with suppress(ClientError):  # each reader then reads by itself, and gets the error
                await self._follow()
        finally:
            if self._task is asyncio.current_task():
                self._read_up_to = float("inf")
                await self._send_away(lambda _: True)

    async def _send_away(self, applies: Callable[[FeedReader], bool]) -> None:
        readers = [reader for each in self._readers.values() for reader in each]
        for piece, work in pieces(readers, lambda _: 2):
            await self._share.take(work)
            for reader in filter(applies, piece):
                reader.fall_behind()

    async def _follow(self) -> None:
        source = self._open_source(self.revision)
        late_batches = 0
        while self._task is asyncio.current_task():
            read = await source.read()
            is_late = read.more and self._pause_s is None
            late_batches = late_batches + 1 if is_late else 0
            if late_batches > LATE_BATCHES_MAXIMUM + self.reader_count // READERS_PER_LATE_BATCH:
                return

            self._read_up_to = max(self._read_up_to, read.revision)
            if read.revision >= self.revision + FAR_REVISIONS:
                await self._send_away(lambda reader: reader.revision > self.revision)
            await self._give_out(read)

            if self._pause_s is not None and not read.more:
                await asyncio.sleep(self._pause_s(read))

    async def _give_out(self, read: Changes) -> None:
        batches: dict[KeyRange, Batch] = {}
        reading = Reading(read.more)
        work = 0

        for change in read.changes:
            key_ranges, tests = self._index.find(change.key)
            if key_ranges:
                encodings: Encodings = {}
                size_bytes = bytes_of(change)
                reading.size_bytes += size_bytes
                for key_range in key_ranges:
                    if key_range not in batches:
                        is_crowd = self._reader_count_of(key_range) >= CROWD_READERS
                        batches[key_range] = Batch(read.revision, reading, is_for_crowd=is_crowd)
                    batches[key_range].add(change, encodings, size_bytes)

            work += 1 + tests // 4
            if work >= PIECE_WORK:
                await self._share.take(work)
                work = 0

        # An answer has a limited size. If each took many iterations, writers would outrun the feed.
        piece_size = ITERATION_WORK if read.more else SLICE_WORK
        for piece in batched(self._takers(batches), piece_size, strict=False):
            await self._share.take(len(piece))
            for reader, batch in piece:
                reader.take(batch)

        if self._task is asyncio.current_task():
            self.revision = max(self.revision, read.revision)
            self._wake()

    def _takers(self, batches: dict[KeyRange, Batch]) -> Iterator[tuple[FeedReader, Batch]]:
        """Yield each reader with the batch of its keys. Crowds come last, so they delay nobody."""
        for key_range in sorted(batches, key=self._reader_count_of):
            readers = list(self._readers.get(key_range, ()))
            yield from zip(readers, repeat(batches[key_range]), strict=False)

    def _reader_count_of(self, key_range: KeyRange) -> int:
        return len(self._readers.get(key_range, ()))

    def _wake(self) -> None:
        self.advanced.set()
        self.advanced.clear()
