"""Reads changes from the replicas, for the shared change feed and for watches that lag it."""

import asyncio
from dataclasses import dataclass, field
from typing import Final, NamedTuple
from weakref import WeakValueDictionary

from raftudp.client.async_client import AsyncClient
from raftudp.client.client_base import keyspace_of
from raftudp.client.keys.keyspace import Keyspace
from raftudp.client.results import Changes
from raftudp.core.store.keys.intervals import NO_END
from raftudp.errors import ClientError, Compacted, InvalidRequest
from raftudp.gateways.etcd.context.latest_revision import LatestRevision
from raftudp.gateways.shared.change_feed import Batch
from raftudp.gateways.shared.key_ranges import KeyRange

RETRY_S: Final = 0.2
JOIN_RETRY_S: Final = 0.005
"""How long a watch pauses before its next read, if it has all events of its replica but is still
too far behind to join the shared change feed.
"""
CATCH_UPS_MAXIMUM: Final = 128
"""Maximum number of concurrent requests to the replicas for all watches and lock queues that lag
behind the gateway's shared change feed.
"""


class AllChanges:
    """A watch of all keys, which is the source of the shared change feed. It retries when the
    cluster fails, because otherwise each caller's watch would need its own read afterwards.
    """

    def __init__(self, space: Keyspace, latest: LatestRevision, after: int) -> None:
        self._watch = space.watch(b"\0", NO_END, after=after, with_previous=True)
        self._latest = latest

    async def read(self, *, wait: bool = True) -> Changes:
        """The next changes. Raises Compacted or InvalidRequest."""
        while True:
            try:
                read = await self._watch.read(wait=wait)
            except Compacted, InvalidRequest:
                raise
            except ClientError:
                await asyncio.sleep(RETRY_S)
            else:
                self._latest.saw(read.revision)
                return read


class Missing(NamedTuple):
    """Identifies the changes that a lagging watch still needs, by key range and revision."""

    key_range: KeyRange
    after: int
    with_previous: bool
    is_new: bool
    """Whether the watch is just starting. A new watch is refused if the history was compacted
    beyond `after`. A running watch continues as long as the replica still has the changes.
    """


@dataclass
class _Read:
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    batch: Batch | None = None


class CatchUps:
    """Reads changes from the replicas for watches that lag behind the gateway's shared change feed.

    Watches of the same keys often fall behind together. They share their reads, and so also the
    memory and the encoding of the events.
    """

    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self._slots = asyncio.Semaphore(CATCH_UPS_MAXIMUM)
        self._running: WeakValueDictionary[object, _Read] = WeakValueDictionary()
        self._unsent: WeakValueDictionary[object, Batch] = WeakValueDictionary()
        """The results of earlier reads that a watch stream still holds in memory, by cluster ID and
        requested changes (`Missing`). An equal read reuses the result instead of asking a replica.
        """

    async def read(self, missing: Missing) -> Batch:
        """Read the next batch of the changes that `missing` describes, without waiting for future
        changes. Raises ClientError.
        """
        name = self._client.cluster_id, missing
        if (batch := self._unsent.get(name)) is not None:
            return batch

        read = self._running.setdefault(name, _Read())
        async with read.lock:
            if read.batch is None:
                read.batch = await self._ask(missing)
                del self._running[name]
                if read.batch.changes and not missing.is_new:
                    self._unsent[name] = read.batch
            return read.batch

    async def _ask(self, missing: Missing) -> Batch:
        key_range, after, with_previous, is_new = missing
        async with self._slots:
            watch = keyspace_of(self._client).watch(
                *key_range, after=after, with_previous=with_previous, is_new=is_new
            )
            return Batch.of(await watch.read(wait=False))
