"""Reads the changes of all keys once, for all watches of a server that are up to date."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, Protocol

from raftudp.client.keyspace import Event, Events, Keyspace
from raftudp.errors import ClientError
from raftudp.etcd.key_ranges import NO_END, in_range

_FIRST_KEY: Final = b"\0"


class FeedReader(Protocol):
    """A watch as the feed sees it."""

    key: bytes
    end: bytes

    def take(self, events: Sequence[Event], revision: int) -> None:
        """Take the events of its range up to `revision`, or leave the feed."""

    def leave_feed(self) -> None:
        """Go on without the feed, after the feed's revision."""


class ChangeFeed:
    """It runs while it has readers. It never waits for one of them, and keeps no events."""

    def __init__(self, space: Keyspace) -> None:
        self._space = space
        self.revision = 0
        """The readers have all events up to this revision."""
        self.advanced = asyncio.Event()
        """Wakes those who wait for a revision, or for a reader to join."""
        self._ranges: dict[tuple[bytes, bytes], set[FeedReader]] = {}
        self._keys: dict[tuple[bytes, bytes], set[FeedReader]] = {}
        """Watches of single keys are kept apart, because a lookup finds them."""
        self._task: asyncio.Task[None] | None = None

    def join(self, reader: FeedReader, revision: int, current: int | None) -> bool:
        """Add a reader that has all events up to `revision`. False if the feed is further.

        `current` is a recent revision of the cluster. Without one, the feed does not start.
        """
        if self._task is None:
            if current is None:
                return False
            self.revision = min(revision, current)
            self._task = asyncio.create_task(self._run())
        elif revision < self.revision:
            return False
        readers = self._ranges if reader.end else self._keys
        readers.setdefault((reader.key, reader.end), set()).add(reader)
        self._wake()
        return True

    def remove(self, reader: FeedReader) -> None:
        """Remove a reader that has joined."""
        readers, place = self._ranges if reader.end else self._keys, (reader.key, reader.end)
        readers[place].remove(reader)
        if not readers[place]:
            del readers[place]
        if self._task is not None and not (self._ranges or self._keys):
            self._task.cancel()
            self._task = None

    async def _run(self) -> None:
        watch = self._space.watch(_FIRST_KEY, NO_END, after=self.revision, with_previous=True)
        try:
            with suppress(ClientError):  # each reader then reads by itself, and gets the error
                while self._task is asyncio.current_task():
                    self._share(await watch.read())
        finally:
            if self._task is asyncio.current_task():
                for readers in (*self._ranges.values(), *self._keys.values()):
                    for reader in [*readers]:
                        reader.leave_feed()

    def _share(self, batch: Events) -> None:
        found: dict[tuple[bytes, bytes], list[Event]] = {}
        for event in batch.events:
            if (place := (event.item.key, b"")) in self._keys:
                found.setdefault(place, []).append(event)
        for place in self._ranges if batch.events else ():
            if events := [one for one in batch.events if in_range(one.item.key, *place)]:
                found[place] = events
        for place, events in found.items():
            for reader in [*(self._ranges if place[1] else self._keys)[place]]:
                reader.take(events, batch.revision)
        self.revision = max(self.revision, batch.revision)
        self._wake()

    def _wake(self) -> None:
        self.advanced.set()
        self.advanced.clear()
