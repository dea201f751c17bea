"""A plain read or write of etcd's API becomes a get or a put, with the same result."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from raftudp.client.keys import Range, ReservedKey
from raftudp.client.requests import Get
from raftudp.feature_level import KEYSPACE
from raftudp.store.commands import Put
from raftudp.store.keys.commands import PlainPut, PutKey, Txn
from tests.gateway.memory_store import MemoryClient, MemoryStore


def recording(store: MemoryStore) -> tuple[MemoryClient, list[type]]:
    client, kinds = MemoryClient(store, 5), []

    async def record(operation: Any) -> None:
        kinds.append(type(operation))

    client.before = record
    return client, kinds


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_a_get_replaces_a_range_only_if_it_tells_the_same(is_upgraded: bool) -> None:
    """Below the level `ONE_REVISION` it names log indexes. A recovery makes the two differ."""
    store = MemoryStore(is_upgraded=is_upgraded)
    if is_upgraded:
        store.raise_level(KEYSPACE)
    store.write(Put(b"old", b"1"))
    store.write(Put(b"raftudp/locks/a", b"1"))
    store.recover()

    async def main() -> None:
        client, kinds = recording(store)
        async with client:
            keys = client.keys
            await keys.put(PutKey(b"twice", b"1"))
            await keys.put(PutKey(b"twice", b"2", (await keys.grant(10)).id))
            for key in (b"old", b"twice", b"absent", b"raftudp/locks/a", b"", b"k" * 100_000):
                assert await keys.range(Range(key)) == await keys.range(Range(key), stale=True)
            assert kinds.count(Get) == (0 if is_upgraded else 3)

    asyncio.run(main())


def test_a_get_that_a_recovery_interrupts_is_not_used() -> None:
    """The recovered log may not have the level."""
    store = MemoryStore()

    async def main() -> None:
        client, kinds = recording(store)

        async def recover(operation: Any) -> None:
            if type(operation) is Get:
                client.after = client.before
                store.recover()
                await client.put("a", "2")

        async with client:
            await client.keys.put(PutKey(b"a", b"1"))
            client.after = recover
            assert (await client.keys.range(Range(b"a"))).items[0].value == b"2"
            assert Get in kinds

    asyncio.run(main())


def test_a_transaction_of_one_put_is_a_put() -> None:
    """Its result is that of a transaction, and it can't write a reserved key."""

    async def main() -> None:
        client, kinds = recording(MemoryStore())
        async with client:
            step = PutKey(b"a", b"1")
            whole = await client.keys.txn(Txn((), (step,), (step,)))
            plain = await client.keys.txn(Txn((), (step,)))
            assert kinds == [Txn, PlainPut]
            revision = whole.revision + 1
            assert plain == (
                revision,
                whole.outcomes,
                (whole.steps[0]._replace(revision=revision),),
            )
            with pytest.raises(ReservedKey):
                await client.keys.txn(Txn((), (PutKey(b"raftudp/locks/a"),)))

    asyncio.run(main())
