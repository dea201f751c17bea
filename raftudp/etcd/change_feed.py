"""Reads the changes of all keys once, for all watches of a server that are up to date."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, Protocol

from raftudp.client.keys import Event, Events, Keyspace
from raftudp.errors import ClientError
from raftudp.etcd.key_ranges import NO_END, KeyRange, RangeIndex
from raftudp.serving.turns import PIECE_WORK, Share, pieces

_FIRST_KEY: Final = b"\0"
LATE_BATCHES_MAXIMUM: Final = 64
READERS_PER_LATE_BATCH: Final = 4
"""A feed that has not caught up after so many batches sends its readers away. Each then needs one
request to skip the changes of other keys, so a feed with many readers goes on for longer.
"""


class FeedReader(Protocol):
    """A watch as the feed sees it."""

    key_range: KeyRange

    def take(self, events: Sequence[Event], revision: int) -> None:
        """Take the events of its range up to `revision`, or leave the feed."""

    def fall_behind(self) -> None:
        """Leave the feed, and go on after the feed's revision."""


class ChangeFeed:
    """It runs while it has readers. It never waits for one of them, and keeps no events."""

    def __init__(self, space: Keyspace, share: Share) -> None:
        self._space = space
        self._share = share
        self.revision = 0
        """The readers have all events up to this revision."""
        self._read_up_to: float = 0
        """Higher than `revision` while a batch is given out. A new reader would miss some of it."""
        self.advanced = asyncio.Event()
        """Wakes those who wait for a revision, or for a reader to join."""
        self._readers: dict[KeyRange, dict[FeedReader, None]] = {}
        self._count = 0
        self._index = RangeIndex()
        self._task: asyncio.Task[None] | None = None

    def join(self, reader: FeedReader, revision: int, current: int | None) -> bool:
        """Add a reader that has all events up to `revision`. False if the feed is further.

        `current` is a recent revision of the cluster. Without one, the feed does not start.
        """
        if self._task is None:
            if current is None:
                return False
            self.revision = self._read_up_to = min(revision, current)
            self._task = asyncio.create_task(self._run())
        elif revision < self._read_up_to:
            return False
        if reader.key_range not in self._readers:
            self._readers[reader.key_range] = {}
            self._index.add(reader.key_range)
        self._readers[reader.key_range][reader] = None
        self._count += 1
        self._wake()
        return True

    def remove(self, reader: FeedReader) -> None:
        """Remove a reader that has joined."""
        readers = self._readers[reader.key_range]
        del readers[reader]
        self._count -= 1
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
                readers = [reader for each in self._readers.values() for reader in each]
                for piece, work in pieces(readers, lambda _: 2):
                    await self._share.take(work)
                    for reader in piece:
                        reader.fall_behind()

    async def _follow(self) -> None:
        watch = self._space.watch(_FIRST_KEY, NO_END, after=self.revision, with_previous=True)
        late_batches = 0
        while self._task is asyncio.current_task():
            batch = await watch.read()
            late_batches = 0 if batch.is_current else late_batches + 1
            if late_batches > LATE_BATCHES_MAXIMUM + self._count // READERS_PER_LATE_BATCH:
                return
            self._read_up_to = max(self._read_up_to, batch.revision)
            await self._give_out(batch)

    async def _give_out(self, batch: Events) -> None:
        found: dict[KeyRange, list[Event]] = {}
        work = 0
        for event in batch.events:
            key_ranges, tests = self._index.find(event.item.key)
            for key_range in key_ranges:
                found.setdefault(key_range, []).append(event)
            if (work := work + 1 + tests // 4) >= PIECE_WORK:
                await self._share.take(work)
                work = 0
        takers = (
            (one, events) for at, events in found.items() for one in [*self._readers.get(at, ())]
        )
        for piece, work in pieces(takers, lambda _: 1):
            await self._share.take(work)
            for reader, events in piece:
                reader.take(events, batch.revision)
        if self._task is asyncio.current_task():
            self.revision = max(self.revision, batch.revision)
            self._wake()

    def _wake(self) -> None:
        self.advanced.set()
        self.advanced.clear()
