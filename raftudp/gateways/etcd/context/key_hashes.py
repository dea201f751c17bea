"""The checksum of all keys at one revision, for `HashKV`."""

import asyncio
import struct
import zlib
from itertools import chain
from typing import Final, NamedTuple

from raftudp.client.async_client import AsyncClient
from raftudp.client.client_base import keyspace_of
from raftudp.client.requests import ReadRange
from raftudp.core.store.keys.commands import GetRange, Page
from raftudp.core.store.keys.intervals import NO_END

_ALL_KEYS: Final = GetRange(b"\0", NO_END)


class KeyHash(NamedTuple):
    """The checksum of the keys that etcd's API shows, with their values, revisions and leases."""

    revision: int
    value: int


class _Checksum:
    """Computes a CRC-32 of keys and records, page by page. Page boundaries don't affect it."""

    def __init__(self) -> None:
        self.begin()

    def begin(self) -> None:
        self._of_bytes = self._of_lengths = 0

    def add(self, page: Page) -> bool:
        parts = list(chain.from_iterable(zip(page.keys, page.records, strict=True)))
        lengths = struct.pack(f">{len(parts)}I", *map(len, parts))
        self._of_bytes = zlib.crc32(b"".join(parts), self._of_bytes)
        self._of_lengths = zlib.crc32(lengths, self._of_lengths)
        return True

    @property
    def value(self) -> int:
        return zlib.crc32(self._of_lengths.to_bytes(4), self._of_bytes)


class KeyHashes:
    """Computes the checksum of all keys, which reads the whole store page by page. A gateway
    computes one checksum at a time, and reuses the latest result if its revision suits the caller.
    """

    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self._lock = asyncio.Lock()
        self._latest: tuple[bytes | None, KeyHash] | None = None
        """The ID of the cluster in which the latest hash was computed, and that hash."""

    async def at(self, revision: int) -> tuple[KeyHash, int]:
        """The hash at a revision, where 0 is the present. Also returns the current revision.
        Raises ClientError.
        """
        space = keyspace_of(self._client)
        checksum = _Checksum()
        nothing = ReadRange(_ALL_KEYS._replace(end=b""), revision)
        # Fails for a compacted or future revision.
        current = (await space.read_into(checksum, nothing)).current

        async with self._lock:
            cluster_id, found = self._latest or (None, KeyHash(-1, 0))
            fits = found.revision == revision if revision else found.revision >= current
            if not fits or cluster_id != self._client.cluster_id:
                checksum.begin()
                read = await space.read_into(checksum, ReadRange(_ALL_KEYS, revision))
                found = KeyHash(read.revision, checksum.value)
                self._latest = self._client.cluster_id, found
        return found, max(current, found.revision)
