"""Turns watches of the cluster into server-sent events.

All watchers of the same keys share one change feed, so each change is read and encoded once.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from enum import StrEnum, auto
from functools import partial
from typing import Final
from weakref import WeakValueDictionary

from raftudp.client.async_client import AsyncClient
from raftudp.client.client_base import keyspace_of
from raftudp.client.inspection.json_fields import change_fields
from raftudp.client.keys.watches import Position
from raftudp.client.long_lists import read_with_restarts
from raftudp.client.results import Changes
from raftudp.client.shared_changes import as_change
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.keys.changes import KeyChange
from raftudp.core.store.keys.intervals import NO_END
from raftudp.errors import ChangesLost
from raftudp.gateways.http.responses import encode_event
from raftudp.gateways.http.versioned_keys import VersionedKeys
from raftudp.gateways.shared.access.rights import KeySet
from raftudp.gateways.shared.change_feed import Batch, ChangeFeed, FeedReader
from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.quota import Quota
from raftudp.gateways.shared.turns import MESSAGE_WORK, SEND_WORK, Share, pieces, work_of
from raftudp.limits import HTTP_BUFFER_BYTES_MAXIMUM, HTTP_SMALL_BYTES, KIB

UNSENT_BYTES_PER_WATCHER: Final = 64 * KIB
UNSENT_BATCHES_MAXIMUM: Final = 64
"""Number of unsent batches of changes at which a slow watcher leaves the shared change feed, and
reads from the replicas by itself. It also leaves if their size exceeds `UNSENT_BYTES_PER_WATCHER`
times the number of the feed's watchers, which share the batches.
"""
EMPTY_PAUSE_S_PER_FEED: Final = 0.002
EMPTY_PAUSE_S_MAXIMUM: Final = 0.01
"""Upper limit of a change feed's pause after a read with no changes for its watchers. Such reads
may be frequent: the feed watches the common prefix of all its prefixes, which covers other keys
too. The pause delays the wanted changes, so it is shorter while the gateway has few feeds.
"""
HEARTBEAT_S: Final = 10.0
"""Time without changes after which a watch gets a `position` event with the current revision. That
event also keeps proxies from closing the stream.
"""
STARTS_MAXIMUM: Final = 4
"""Maximum number of new watchers that read their initial keys and values at the same time."""


class StartWord(StrEnum):
    """The words that a caller may send in place of the position after which a watch starts."""

    NOW = auto()
    """The watch starts at the current revision, without the current keys and values."""
    INCOMPLETE = auto()
    """The event ID of a stream while its initial keys and values are being sent. A watcher that
    reconnects with this ID gets the event `lost`.
    """


LOST: Final = encode_event(
    "lost",
    {"error": "changes were lost: discard your copy. The current contents follow"},
    StartWord.INCOMPLETE,
)

type Start = Position | StartWord | None
type SendEvents = Callable[[bytes], Awaitable[None]]


class _Source:
    """Reads the changes of a set of keys from the cluster. A single watch covers all prefixes of
    the set, so that changes under different prefixes stay in order.
    """

    def __init__(self, client: AsyncClient, keys: KeySet, cluster: Cluster, after: int) -> None:
        self._keys = keys
        self._watch = keyspace_of(client).watch_prefix(
            _common_start(keys.prefixes), Position(cluster, after)
        )

    async def read(self, *, wait: bool = True) -> Changes:
        read = await self._watch.read(wait=wait)
        return read._replace(changes=tuple([one for one in read.changes if one.key in self._keys]))


class _Watcher(FeedReader):
    """One caller's event stream. It sends the changes after a position, and ends if changes are
    lost.
    """

    def __init__(
        self,
        feed: ChangeFeed,
        open_source: Callable[[int], _Source],
        start: Position,
        gateway: Gateway,
    ) -> None:
        super().__init__(feed, (b"", NO_END), start.revision)
        self._open_source = open_source
        self._own: _Source | None = None
        self._cluster = start.cluster
        self._share = Share(gateway.turns)
        self._crowd_share = Share(gateway.event_turns)
        self._unsent: deque[tuple[Batch, int]] = deque()
        self._unsent_bytes = 0
        self._woken = asyncio.Event()

    def has_room_for(self, _batch: Batch) -> bool:
        room_bytes = UNSENT_BYTES_PER_WATCHER * self.feed.reader_count
        return self._unsent_bytes <= room_bytes and len(self._unsent) < UNSENT_BATCHES_MAXIMUM

    def post(self, batch: Batch, after: int) -> None:
        self._unsent.append((batch, after))
        self._unsent_bytes += batch.size_bytes
        self._woken.set()

    def catch_up(self) -> None:
        """Drop this watcher's unsent batches, and rewind it so that their changes are read again
        from the replicas. Keeping the batches would let each slow watcher hold its own backlog in
        memory.
        """
        if self._unsent:
            batch, after = self._unsent[0]
            self.revision = max(after, batch.changes[0].revision - 1)
        self._unsent.clear()
        self._unsent_bytes = 0
        self._woken.set()

    async def run(self, send: SendEvents) -> None:
        """Send events until this is cancelled. Raises ClientError."""
        if self.revision <= self.feed.revision:  # a later position needs a replica to confirm it
            self.join(None)

        try:
            while True:
                if self._unsent:
                    await send(await self._unsent_events())
                elif not self.is_in_feed:
                    await self._read_own()
                elif not await self._wait():
                    revision = max(self.revision, self.feed.revision)
                    await send(position_event("position", Position(self._cluster, revision)))
        finally:
            self.stop()

    async def _read_own(self) -> None:
        self._own = self._own or self._open_source(self.revision)
        self.take_own(Batch.of(await self._own.read()))
        if self.is_in_feed:
            self._own = None

    async def _wait(self) -> bool:
        """Wait until a batch arrives or the watcher leaves the feed. Returns False if neither
        happens within `HEARTBEAT_S`.
        """
        self._woken.clear()
        with suppress(TimeoutError):
            async with asyncio.timeout(HEARTBEAT_S):
                await self._woken.wait()
        return self._woken.is_set()

    async def _unsent_events(self) -> bytes:
        """The events of the waiting batches, for one write to the socket."""
        first_batch, _ = self._unsent[0]
        if first_batch.is_for_crowd:
            await self._crowd_share.take(2 * SEND_WORK)

        parts = []
        size_bytes = 0
        while self._unsent and size_bytes < UNSENT_BYTES_PER_WATCHER:
            events = await self._next_events()
            parts.append(events)
            size_bytes += len(events)
        return b"".join(parts)

    async def _next_events(self) -> bytes:
        batch, after = self._unsent.popleft()
        self._unsent_bytes -= batch.size_bytes
        if batch.changes[0].revision > after:
            return await batch.encoded("events", partial(self._encode, batch.changes))
        return await self._encode([one for one in batch.changes if one.revision > after])

    async def _encode(self, changes: Sequence[KeyChange]) -> bytes:
        """Encode changes as events."""
        # Only the last change of a revision has a position, so that a stream never continues in the
        # middle of a transaction.
        events: list[bytes] = []
        for piece, work in pieces(changes, _work_of_change):
            await self._share.take(work)
            for number, change in enumerate(piece, len(events) + 1):
                more = number < len(changes) and changes[number].revision == change.revision
                position = None if more else str(Position(self._cluster, change.revision))
                fields = change_fields(as_change(change, more=more))
                events.append(encode_event(None, fields, position))
        return b"".join(events)


def _work_of_change(change: KeyChange) -> int:
    return MESSAGE_WORK * work_of(len(change.value or b""))


class SharedWatches:
    """All watches of one gateway."""

    def __init__(self, gateway: Gateway) -> None:
        self._gateway = gateway
        self._client = gateway.client
        self._feeds: WeakValueDictionary[tuple[KeySet, Cluster], ChangeFeed] = WeakValueDictionary()
        """The shared change feeds, by watched set of keys and cluster. With a single feed of all
        keys, the replicas would send every write, even if the watchers want only one key.
        """
        self._starts = asyncio.Semaphore(STARTS_MAXIMUM)
        self._contents = Quota(
            HTTP_BUFFER_BYTES_MAXIMUM * 5 // 4,
            "bytes for watches that are starting",
            token_maximum=HTTP_BUFFER_BYTES_MAXIMUM,
        )

    @property
    def feed_count(self) -> int:
        """How many shared watches the gateway has at the replicas."""
        return sum(feed.reader_count > 0 for feed in self._feeds.values())

    async def stream(
        self,
        keys: KeySet,
        position: Position | None,
        send: SendEvents,
        token_name: str,
    ) -> None:
        """Send the changes of `keys` after `position` as events, until cancelled or an error
        occurs. If `position` is None, or changes are lost, the current keys and values are sent
        first.
        """
        while True:
            if position is None:
                position = await self._send_contents(keys, send, token_name)
            with suppress(ChangesLost):
                await self._watcher(keys, position).run(send)
            await send(LOST)
            position = None

    def _watcher(self, keys: KeySet, start: Position) -> _Watcher:
        open_source = partial(_Source, self._client, keys, start.cluster)
        feed = self._feeds.get((keys, start.cluster))
        if feed is None:
            feed = ChangeFeed(open_source, Share(self._gateway.feed_turns), self._pause_s)
            self._feeds[keys, start.cluster] = feed
        return _Watcher(feed, open_source, start, self._gateway)

    def _pause_s(self, read: Changes) -> float:
        if read.changes:
            return 0
        return min(len(self._feeds) * EMPTY_PAUSE_S_PER_FEED, EMPTY_PAUSE_S_MAXIMUM)

    async def _send_contents(self, keys: KeySet, send: SendEvents, token_name: str) -> Position:
        async with self._starts:
            encoded, position = await self._encode_contents(keys)

        counted_bytes = len(encoded) if len(encoded) > HTTP_SMALL_BYTES else 0
        with self._contents.use(counted_bytes, token_name):
            await send(encoded)
        return position

    async def _encode_contents(self, keys: KeySet) -> tuple[bytes, Position]:
        contents, position = await read_with_restarts(partial(self._read_contents, keys))

        events: list[bytes] = []
        share = Share(self._gateway.turns)
        count = len(contents)
        for piece, work in pieces(map(contents.pop, sorted(contents)), _work_of_change):
            await share.take(work)
            for change in piece:
                has_more = len(events) + 1 < count
                fields = change_fields(as_change(change, more=has_more))
                event_id = None if events else StartWord.INCOMPLETE
                events.append(encode_event(None, fields, event_id))

        events.append(position_event("ready", position))
        return b"".join(events), position

    async def _read_contents(self, keys: KeySet) -> tuple[dict[bytes, KeyChange], Position]:
        """Read all keys in the set `keys` at a single revision, page by page. Returns them as
        changes by key, and the position of the read.
        """
        contents: dict[bytes, KeyChange] = {}
        positions: list[Position] = []
        async for items, read_at in VersionedKeys(self._client).pages(keys):
            contents |= {
                item.key: KeyChange(*item, item.create_revision, item.version, item.lease)
                for item in items
            }
            positions.append(read_at)
        return contents, positions[0]


def position_event(name: str, position: Position) -> bytes:
    """An event that says that all changes up to this position were sent."""
    return encode_event(name, {"revision": position.revision}, str(position))


def _common_start(prefixes: Iterable[bytes]) -> bytes:
    common = bytearray()
    for column in zip(*prefixes, strict=False):
        if len(set(column)) > 1:
            break
        common.append(column[0])
    return bytes(common)
