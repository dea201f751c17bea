"""The client's shorter ways for small calls of etcd's API have the same results."""

import asyncio
from typing import Any

import pytest

from raftudp.client.client_base import keyspace_of
from raftudp.client.keys.types import Range
from raftudp.client.requests import Get, check_limits
from raftudp.core.store.commands import Put
from raftudp.core.store.keys.commands import Compare, DeleteRange, PutKey, Relation, Target, Txn
from raftudp.errors import InvalidRequest
from raftudp.limits import COMMAND_BYTES_MAXIMUM, KEY_BYTES_MAXIMUM, TRANSACTION_KEYS_MAXIMUM
from tests.in_memory_async_client import InMemoryAsyncClient
from tests.in_memory_cluster import InMemoryCluster, one_replica


def recording(store: InMemoryCluster) -> tuple[InMemoryAsyncClient, list[type]]:
    client = InMemoryAsyncClient(store, 5)
    kinds = []

    async def record(operation: Any) -> None:
        kinds.append(type(operation))

    client.before = record
    return client, kinds


def test_a_get_replaces_a_range_only_if_it_tells_the_same() -> None:
    """Also after a recovery, which makes revisions and log indexes differ."""
    store = one_replica()
    store.write(Put(b"old", b"1"))
    store.write(Put(b"raftudp/locks/a", b"1"))
    store.recover()

    async def main() -> None:
        client, kinds = recording(store)
        async with client:
            keys = keyspace_of(client)
            await keys.put(PutKey(b"twice", b"1"))
            await keys.put(PutKey(b"twice", b"2", (await keys.grant(10)).id))
            for key in (b"old", b"twice", b"absent", b"raftudp/locks/a", b"", b"k" * 100_000):
                assert await keys.range(Range(key)) == await keys.range(Range(key), stale=True)
            assert kinds.count(Get) == 3

    asyncio.run(main())


def test_nested_transactions_count_once() -> None:
    """The client accepts as many parts as the replicas do."""
    nested = Txn((), (PutKey(b"a"),) * (TRANSACTION_KEYS_MAXIMUM - 2))
    check_limits(Txn((), (nested,)))
    with pytest.raises(InvalidRequest, match="parts"):
        check_limits(Txn((), (nested, PutKey(b"b"))))


@pytest.mark.parametrize(
    "part",
    [
        PutKey(b"a", bytes(KEY_BYTES_MAXIMUM)),
        PutKey(bytes(KEY_BYTES_MAXIMUM)),
        DeleteRange(b"a", bytes(KEY_BYTES_MAXIMUM)),
        Txn((Compare(b"a", b"", Target.VALUE, Relation.EQUAL, bytes(KEY_BYTES_MAXIMUM)),)),
    ],
)
def test_each_field_counts_for_the_size_of_a_transaction(part: Any) -> None:
    """A small transaction is not encoded for this check."""
    count = COMMAND_BYTES_MAXIMUM // KEY_BYTES_MAXIMUM
    check_limits(Txn((), (part,) * (count - 8)))
    with pytest.raises(InvalidRequest, match="bytes of keys and values"):
        check_limits(Txn((), (part,) * count))
