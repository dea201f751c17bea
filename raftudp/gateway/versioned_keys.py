"""Reads and changes keys together with their versions, which HTTP calls ETags.

After a recovery, a revision can be that of another write. So a version is a `Position`: cluster,
recovery epoch and revision. A version gets the epoch from *before* its request. If the epoch
changes meanwhile, the version matches nothing, which is safe.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

from raftudp.client.async_client import AsyncClient
from raftudp.client.keys.watches import Position
from raftudp.consensus.vocabulary import Cluster
from raftudp.limits import KEY_BYTES_OLD, LEASE_MS_MAXIMUM, LIST_BYTES_MAXIMUM
from raftudp.replica.lease_expiry import MARGIN_DIVISOR
from raftudp.serving.access.rights import KeySet
from raftudp.store.keys.items import Item

Expectation: TypeAlias = bytes | int | Position | None
"""A value, a revision, a version, or None: the key is absent."""
_LAST_KEY: Final = b"\xff" * KEY_BYTES_OLD
"""Replicas of all versions accept it. Hardly any key is above it."""


class Versioned(NamedTuple):
    """A key with its value and version."""

    item: Item
    version: Position


class VersionedKeys:
    """The keys of the cluster. This class checks no rights."""

    def __init__(self, client: AsyncClient) -> None:
        self._client = client

    async def now(self) -> Position:
        """A position after all writes that have ended."""
        listing = await self._client.read_page(_LAST_KEY)
        assert listing.cluster is not None, "only a member of a cluster answers"
        return Position(listing.cluster, listing.applied_index)

    async def get(self, key: bytes, *, stale: bool = False) -> Versioned | None:
        """None if the key is absent."""
        before = self._client.cluster
        item = await self._client.get(key, stale=stale)
        if before is None or before != self._client.cluster:
            before = await self._cluster()
            item = await self._client.get(key, stale=stale)
        return None if item is None else Versioned(item, Position(before, item.revision))

    async def page(
        self, keys: KeySet, after: bytes | None, limit: int
    ) -> tuple[list[Versioned], bool]:
        """The next keys of a set from `KeySet.below`, and whether more follow."""
        found: list[Versioned] = []
        size = 0
        async for items, (cluster, _) in self.pages(keys, after, limit + 1):
            for item in items:
                if len(found) == limit or size >= LIST_BYTES_MAXIMUM:
                    return found, True
                found.append(Versioned(item, Position(cluster, item.revision)))
                size += len(item.key) + len(item.value)
        return found, False

    async def pages(
        self, keys: KeySet, after: bytes | None = None, limit: int | None = None
    ) -> AsyncIterator[tuple[list[Item], Position]]:
        """The keys of a set from `KeySet.below` in order, in pages of up to `limit`. Each page has
        the position at which it was read.
        """
        for prefix in keys.prefixes:
            start, more = after, True
            while more:
                listing = await self._client.read_page(prefix, start, limit=limit)
                assert listing.cluster is not None, "only a member of a cluster answers"
                items = [item for item in listing.items if item.key in keys]
                yield items, Position(listing.cluster, listing.applied_index)
                more = bool(listing.items) and (listing.more or len(listing.items) == limit)
                if more and (start := listing.items[-1].key) not in keys:
                    last = (keys.excluded + _LAST_KEY)[:KEY_BYTES_OLD]
                    start = max(listing.items[-1].key, last)  # skip them

    async def put(self, key: bytes, value: bytes, ttl_s: float | None) -> Position:
        """Write a key."""
        cluster = await self._cluster()
        return Position(cluster, (await self._client.put(key, value, ttl=ttl_s)).revision)

    async def put_if(
        self, key: bytes, expected: Expectation, value: bytes, ttl_s: float | None
    ) -> Position | None:
        """Write a key. None if it is not as expected."""
        cluster = await self._cluster_of([expected])
        if cluster is None:
            return None
        swapped = await self._client.compare_and_set(key, _plain(expected), value, ttl=ttl_s)
        return Position(cluster, swapped.revision) if swapped else None

    async def extend(self, found: Versioned, ttl_s: float) -> bool:
        """Let a key live for at least `ttl_s` from now, and never shorten its life. False if it was
        changed since it was read, or has no time to live.

        A renewal of the store sets the time to live, and keeps the revision. If it came late, it
        could undo a later and longer one. So this writes the key again. Of two extensions that
        have read the same version, only one succeeds.
        """
        key, value, _ = found.item
        left_s = await self._client.lifetime(key)
        if left_s is None:
            return False
        # The leader adds a margin to each time to live. `left_s` has it already.
        ttl_s = max(ttl_s, left_s / (1 + 1 / MARGIN_DIVISOR) + 0.001)
        ttl_s = min(ttl_s, LEASE_MS_MAXIMUM / 1_000)
        return await self.put_if(key, found.version, value, ttl_s) is not None

    async def transact(
        self,
        expect: Mapping[bytes, Expectation],
        put: Mapping[bytes, bytes],
        delete: Sequence[bytes],
    ) -> Position | None:
        """Make all changes at once. None if a key is not as expected."""
        cluster = await self._cluster_of(expect.values())
        if cluster is None:
            return None
        plain = {key: _plain(expected) for key, expected in expect.items()}
        transacted = await self._client.transact(plain, put, delete)
        return Position(cluster, transacted.revision) if transacted else None

    async def _cluster(self) -> Cluster:
        return self._client.cluster or (await self.now()).cluster

    async def _cluster_of(self, expected: Iterable[Expectation]) -> Cluster | None:
        """The present cluster; None if a version is of another one or of another epoch.

        Submit the write without an `await` in between. From then on, the client itself refuses to
        send a revision to another epoch.
        """
        named = {each.cluster for each in expected if isinstance(each, Position)}
        if self._client.cluster is None or named - {self._client.cluster}:
            await self.now()  # another gateway may have learned of a recovery first
        return None if named - {self._client.cluster} else self._client.cluster


def _plain(expected: Expectation) -> bytes | int | None:
    return expected.revision if isinstance(expected, Position) else expected
