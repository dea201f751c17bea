"""Writes with leases on real replicas, and the rights on the keys of a lease."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from raftudp import AsyncClient, Client, LeaseNotFound, LocalCluster
from raftudp.client.client_base import keyspace_of, state_of
from raftudp.client.coroutines import blocking
from raftudp.client.keys.failures import LeaseForbidden
from raftudp.client.keys.keyspace import Keyspace
from raftudp.client.keys.types import Range
from raftudp.client.requests import ClientOperation, Question
from raftudp.core.store.keys.commands import PutKey, RevokeLease, Txn
from raftudp.formats.wire.client_messages import LeaseAnswer
from raftudp.server.replica.requests.keyspace_requests import SHORT_LEASE_PAGE_KEYS
from tests.suites.integration.replicas import TIMEOUT_S

OWN = (b"own/",)
PUTS = 3_000


class Observed:
    """Passes the requests of a `Keyspace` to a client, and counts them."""

    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self.keys = Keyspace(self._result_of, TIMEOUT_S, lambda: client.cluster)
        self.sent: Counter[str] = Counter()
        self.keys_read = 0
        self.before_command: Callable[[], Awaitable[object]] | None = None

    async def _result_of(self, operation: ClientOperation, timeout_s: float) -> Any:
        is_command = isinstance(operation, Txn | RevokeLease) and operation.leases
        if is_command and self.before_command is not None:
            await self.before_command()
        if is_command or isinstance(operation, Question):
            self.sent["commands" if is_command else "questions"] += 1
        result = await state_of(self._client).result_of(operation, timeout_s)
        self.keys_read += len(result.keys) if isinstance(result, LeaseAnswer) else 0
        return result

    async def put_many(self, lease: int, count: int) -> None:
        for first in range(0, count, 50):
            puts = [PutKey(b"own/%04d" % (first + number), b"", lease) for number in range(50)]
            await asyncio.gather(*(self.keys.put(put, within=OWN) for put in puts))


def connect(cluster: LocalCluster) -> AsyncClient:
    return AsyncClient(cluster.addresses, key_file=cluster.key_file, timeout=TIMEOUT_S)


async def lose_the_race(client: AsyncClient, observed: Observed, lease: int) -> None:
    """Another caller adds its key to the lease just before each command is sent."""
    observed.before_command = lambda: client.put("foreign", "", lease=lease)
    with pytest.raises(LeaseForbidden):
        await observed.keys.revoke(lease, within=OWN)
    assert await client.delete("foreign")
    with pytest.raises(LeaseForbidden):
        await observed.keys.put(PutKey(b"own/late", b"", lease), within=OWN)
    assert await client.delete("foreign") and await client.get("own/late") is None
    observed.before_command = None
    await observed.keys.revoke(lease, within=OWN)


async def test_a_key_that_joins_a_lease_at_the_last_moment_is_protected(
    local: LocalCluster,
) -> None:
    """Also from the first call of a new client."""
    async with connect(local) as client, connect(local) as new:
        await keyspace_of(client).grant(600, 1)
        await lose_the_race(client, Observed(new), 1)


async def test_a_put_with_a_lease_is_one_request(local: LocalCluster) -> None:
    """However many keys the lease has."""
    async with connect(local) as client:
        observed = Observed(client)
        await keyspace_of(client).grant(600, 2)
        await observed.put_many(2, PUTS)
        assert observed.sent == {"commands": PUTS}
        await observed.keys.check_lease(2, OWN)
        assert (observed.sent["questions"], observed.keys_read) == (2, SHORT_LEASE_PAGE_KEYS)
        assert len((await keyspace_of(client).time_to_live(2, with_keys=True)).keys) == PUTS


def lease_of(client: Client, key: str) -> int:
    return blocking(keyspace_of(client).range(Range(key.encode()))).items[0].lease


def test_a_put_sets_keeps_or_drops_a_lease(local: LocalCluster) -> None:
    """`keep_lease` also keeps a time to live."""
    client = local.client(timeout=TIMEOUT_S)
    blocking(keyspace_of(client).grant(600, 3))
    written = client.put("a", "1", lease=3)
    assert client.get("a") == (b"a", b"1", written.revision) and lease_of(client, "a") == 3
    written = client.put("a", "2", keep_lease=True)
    assert client.get("a") == (b"a", b"2", written.revision) and lease_of(client, "a") == 3
    client.put("a", "3")
    assert lease_of(client, "a") == 0
    client.put("timed", "1", ttl=600)
    client.put("timed", "2", keep_lease=True)
    assert client.lifetime("timed")
    with pytest.raises(LeaseNotFound):
        client.put("a", "4", lease=4)


async def test_a_compare_and_set_with_a_lease_has_all_conditions(local: LocalCluster) -> None:
    """Absence, a value and a revision."""
    async with connect(local) as client:
        await keyspace_of(client).grant(600, 5)
        assert not await client.compare_and_set("c", "", "1", lease=5)
        first = await client.compare_and_set("c", None, "1", lease=5)
        assert first and not await client.compare_and_set("c", None, "2", keep_lease=True)
        assert not await client.compare_and_set("c", "0", "2", keep_lease=True)
        assert await client.compare_and_set("c", first.revision, "2", keep_lease=True)
        assert not await client.compare_and_set("c", first.revision, "3", lease=5)
        last = await client.compare_and_set("c", "2", "3", keep_lease=True)
        (item,) = (await keyspace_of(client).range(Range(b"c"))).items
        assert (item.value, item.mod_revision, item.lease) == (b"3", last.revision, 5)
