"""The hashes of all keys, with a replica in memory."""

import asyncio
from typing import Any

from raftudp.client.client_base import keyspace_of
from raftudp.core.store.commands import Put
from raftudp.core.store.keys.commands import Page
from raftudp.gateways.etcd.context import key_hashes
from tests.gateways.http.world import GatewayWorld, Served


def test_a_hash_depends_on_the_keys_and_not_on_the_pages() -> None:
    """A byte that moves from a value to the next key changes it too."""

    def hash_of(*pages: dict[bytes, bytes]) -> int:
        checksum = key_hashes._Checksum()
        for page in pages:
            checksum.add(Page(0, tuple(page), tuple(page.values())))
        return checksum.value

    whole = hash_of({b"a": b"1b", b"c": b"2"})
    assert whole == hash_of({b"a": b"1b"}, {}, {b"c": b"2"})
    assert whole != hash_of({b"a": b"1", b"bc": b"2"})


def test_callers_share_a_hash(world: GatewayWorld, served: Served) -> None:
    """The store is read once for them all, and again after a change."""
    hashes = served.connections.api.shared.key_hashes
    reads = []

    async def record(operation: Any) -> None:
        if operation.fetch.end:
            reads.append(operation)

    async def many() -> set[int]:
        return {one.value for one, _ in await asyncio.gather(*(hashes.at(0) for _ in range(20)))}

    served.client.before = lambda one: record(one) if hasattr(one, "fetch") else asyncio.sleep(0)
    world.run(keyspace_of(served.client).enable())
    (before,) = world.run(many())
    world.store.write(Put(b"a", b"1"))
    (after,) = world.run(many())
    assert before != after and len(reads) == 2
