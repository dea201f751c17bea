"""Turns watches of the cluster into server-sent events.

A watcher reads by itself until it has caught up. Then all watchers of the same keys share one
`_Feed`, which reads and encodes each change once. A watcher that falls behind reads by itself
again, so the feed never waits and nothing is queued for one watcher.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from itertools import takewhile
from typing import Final, Literal, NamedTuple, TypeAlias

from raftudp.client.async_client import AsyncClient
from raftudp.client.inspection.json_fields import change_fields
from raftudp.client.results import Change
from raftudp.client.watches.watch_iterator import AsyncWatch
from raftudp.client.watches.watch_progress import Position, position_from
from raftudp.consensus.vocabulary import Cluster
from raftudp.errors import ChangesLost, ClientError
from raftudp.gateway.responses import encode_event
from raftudp.gateway.versioned_keys import VersionedKeys
from raftudp.limits import HTTP_BUFFER_BYTES_MAXIMUM, HTTP_SMALL_BYTES, KIB
from raftudp.serving.access.rights import KeySet
from raftudp.serving.quota import Quota
from raftudp.serving.turns import MESSAGE_WORK, Share, Turns, pieces, work_of

FEED_BYTES_PER_WATCHER: Final = 64 * KIB
FEED_BATCHES: Final = 64
"""A feed keeps its latest batch, and earlier ones up to both of these limits."""
PAUSE_S_PER_WATCHER: Final = 0.002
PAUSE_S_MINIMUM: Final = 0.01
"""After a batch, a feed pauses. So a gateway sends about 500 batches per second at most, however
fast keys change. A change after a quiet time is sent at once.
"""
HEARTBEAT_S: Final = 10.0
"""A quiet stream gets its position this often. That also keeps proxies from closing it."""
STARTS_MAXIMUM: Final = 4
"""How many watchers read their contents at the same time."""
CONTENTS_ATTEMPTS_MAXIMUM: Final = 5
"""How often the contents are read, if too many changes are made meanwhile."""
INCOMPLETE: Final = "incomplete"
"""The id of a stream during its contents. A watcher that comes back with it gets `lost`."""
LOST: Final = encode_event(
    "lost",
    {"error": "changes were lost: discard your copy. The current contents follow"},
    INCOMPLETE,
)

Start: TypeAlias = Position | Literal["now", "incomplete"] | None
SendEvents: TypeAlias = Callable[[bytes], Awaitable[None]]


class _Batch(NamedTuple):
    """All changes of some keys between two revisions."""

    after: int
    end: Position
    changes: Sequence[Change]
    encoded: bytes

    async def since(self, revision: int, share: Share) -> bytes:
        """The events for a watcher that has all changes up to `revision`."""
        if revision <= self.after:
            return self.encoded
        newer = [one for one in self.changes if one.revision > revision]
        return await encode_changes(newer, self.end, share)


async def encode_changes(changes: Sequence[Change], end: Position, share: Share) -> bytes:
    """Events for changes. Only the last change of a revision has a position, so that a stream never
    continues in the middle of a transaction.
    """
    events: list[bytes] = []
    for piece, work in pieces(changes, _work_of_change):
        await share.take(work)
        for number, change in enumerate(piece, len(events) + 1):
            more = number < len(changes) and changes[number].revision == change.revision
            position = None if more else str(Position(end.cluster, change.revision))
            events.append(encode_event(None, change_fields(change._replace(more=more)), position))
    return b"".join(events)


def _work_of_change(change: Change) -> int:
    return MESSAGE_WORK * work_of(len(change.value or b""))


async def _read_batch(watch: AsyncWatch, keys: KeySet, share: Share) -> _Batch:
    after = position_from(watch.position).revision
    await watch.read()
    changes = [change for change in watch.take_all() if change.key in keys]
    end = position_from(watch.position)
    return _Batch(after, end, changes, await encode_changes(changes, end, share))


class _Feed:
    """The latest changes of some keys, for all who watch them."""

    def __init__(
        self, watch: AsyncWatch, keys: KeySet, pause_s: Callable[[], float], share: Share
    ) -> None:
        self._share = share
        self.watchers = 0
        self.position = position_from(watch.position)
        self.changed = asyncio.Event()
        """Wakes the watchers."""
        self._begins_after = self.position.revision
        self._batches: deque[_Batch] = deque()
        self._bytes = 0
        self.task = asyncio.create_task(self._run(watch, keys, pause_s))

    def covers(self, position: Position) -> bool:
        """Whether the feed has or will have all changes after this position."""
        return not self.task.done() and position.revision >= self._begins_after

    async def next_after(self, position: Position) -> tuple[bytes, Position]:
        """The next events after a position that the feed covers, and the position after them."""
        revision = position.revision
        newer = [*takewhile(lambda batch: batch.end.revision > revision, reversed(self._batches))]
        for batch in reversed(newer):
            if batch.changes[-1].revision > revision:
                return await batch.since(revision, self._share), batch.end
        return b"", max(position, self.position)

    async def _run(self, watch: AsyncWatch, keys: KeySet, pause_s: Callable[[], float]) -> None:
        clock = asyncio.get_running_loop().time
        woken_s = clock()
        try:
            with suppress(ClientError):  # each watcher then reads by itself, and gets the error
                while True:
                    batch = await _read_batch(watch, keys, self._share)
                    self._add(batch)
                    if batch.changes or clock() >= woken_s + HEARTBEAT_S:
                        woken_s = clock()
                        self.changed.set()
                        self.changed.clear()
                    if watch.is_current:
                        await asyncio.sleep(pause_s() if batch.changes else PAUSE_S_MINIMUM)
        finally:
            self.changed.set()

    def _add(self, batch: _Batch) -> None:
        self.position = batch.end
        if not batch.changes:
            return
        bytes_maximum = FEED_BYTES_PER_WATCHER * self.watchers
        while self._bytes > bytes_maximum or len(self._batches) >= FEED_BATCHES:
            dropped = self._batches.popleft()
            self._bytes -= len(dropped.encoded)
            self._begins_after = dropped.end.revision
        self._batches.append(batch)
        self._bytes += len(batch.encoded)


class SharedWatches:
    """All watches of one gateway."""

    def __init__(self, client: AsyncClient, turns: Turns) -> None:
        self._client = client
        self._turns = turns
        self._feeds: dict[tuple[KeySet, Cluster], _Feed] = {}
        self._followers = 0
        self._starts = asyncio.Semaphore(STARTS_MAXIMUM)
        self._contents = Quota(HTTP_BUFFER_BYTES_MAXIMUM, "bytes for watches that are starting")

    @property
    def feed_count(self) -> int:
        """How many shared watches the gateway has at the replicas."""
        return len(self._feeds)

    async def stream(
        self, keys: KeySet, position: Position | None, send: SendEvents, token_name: str = ""
    ) -> None:
        """Send events until this is cancelled or fails. Without a position, begin with the
        contents.
        """
        while True:
            if position is None:
                position = await self._send_contents(keys, send, token_name)
            try:
                position = await self._catch_up(keys, position, send)
                position = await self._follow(keys, position, send)
            except ChangesLost:
                await send(LOST)
                position = None

    def _watch(self, keys: KeySet, after: Position) -> AsyncWatch:
        """One watch for all prefixes, because changes must keep their order across them."""
        return self._client.watch(_common_start(keys.prefixes), after=str(after))

    async def _send_contents(self, keys: KeySet, send: SendEvents, token_name: str) -> Position:
        async with self._starts:
            encoded, position = await self._encode_contents(keys)
        with self._contents.use(len(encoded) if len(encoded) > HTTP_SMALL_BYTES else 0, token_name):
            await send(encoded)
        return position

    async def _encode_contents(self, keys: KeySet) -> tuple[bytes, Position]:
        for _ in range(CONTENTS_ATTEMPTS_MAXIMUM - 1):
            with suppress(ChangesLost):
                contents, position = await self._read_contents(keys)
                break
        else:
            contents, position = await self._read_contents(keys)
        events: list[bytes] = []
        share, count = Share(self._turns), len(contents)
        for piece, work in pieces(map(contents.pop, sorted(contents)), _work_of_change):
            await share.take(work)
            for change in piece:
                fields = change_fields(change._replace(more=len(events) + 1 < count))
                events.append(encode_event(None, fields, None if events else INCOMPLETE))
        return b"".join((*events, position_event("ready", position))), position

    async def _read_contents(self, keys: KeySet) -> tuple[dict[bytes, Change], Position]:
        """The keys at one position. Only the permitted prefixes are read, page by page. Then the
        changes since the first page are applied.
        """
        contents: dict[bytes, Change] = {}
        positions: list[Position] = []
        async for items, read_at in VersionedKeys(self._client).pages(keys):
            contents |= {item.key: Change(*item, more=True) for item in items}
            positions.append(read_at)
        position, last = positions[0], positions[-1]
        if position.cluster != last.cluster:
            raise ChangesLost("the cluster was recovered or replaced while the keys were read")
        watch = self._watch(keys, position)
        while position.revision < last.revision:
            await watch.read()
            for change in watch.take_all():
                if change.value is None:
                    contents.pop(change.key, None)
                elif change.key in keys:
                    contents[change.key] = change
            position = position_from(watch.position)
        return contents, position

    async def _catch_up(self, keys: KeySet, position: Position, send: SendEvents) -> Position:
        """Read without a feed, until one covers the position or can start there."""
        watch, share = self._watch(keys, position), Share(self._turns)
        while True:
            feed = self._feeds.get((keys, position.cluster))
            if feed is None or feed.task.done():
                if watch.is_current:
                    return position
            elif feed.covers(position):
                # A position ahead of the feed counts only if a replica has confirmed it.
                if watch.is_current or position.revision <= feed.position.revision:
                    return position
            batch = await _read_batch(watch, keys, share)
            await send(batch.encoded)
            position = batch.end

    async def _follow(self, keys: KeySet, position: Position, send: SendEvents) -> Position:
        """Send the events of the shared feed, as long as it covers the position."""
        place = (keys, position.cluster)
        feed = self._feeds.get(place)
        if feed is None or feed.task.done():
            watch = self._watch(keys, position)
            feed = self._feeds[place] = _Feed(watch, keys, self._pause_s, Share(self._turns))
        feed.watchers += 1
        self._followers += 1
        try:
            was_woken = False
            while feed.covers(position):
                events, position = await feed.next_after(position)
                if events or was_woken:
                    await send(events or position_event("position", position))
                    was_woken = False
                else:
                    was_woken = await feed.changed.wait()
            return position
        finally:
            self._followers -= 1
            feed.watchers -= 1
            if not feed.watchers:
                feed.task.cancel()
                if self._feeds.get(place) is feed:
                    del self._feeds[place]

    def _pause_s(self) -> float:
        return max(PAUSE_S_MINIMUM, self._followers * PAUSE_S_PER_WATCHER)


def position_event(name: str, position: Position) -> bytes:
    """An event that says that all changes up to this position were sent."""
    return encode_event(name, {"revision": position.revision}, str(position))


def _common_start(prefixes: Iterable[bytes]) -> bytes:
    columns = takewhile(lambda column: len({*column}) == 1, zip(*prefixes, strict=False))
    return bytes(column[0] for column in columns)
