"""`renew` without a revision changes a key's time to live, but never whether it expires."""

import pickle
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any

import pytest

from raftudp import InvalidRequest, Item
from raftudp.client.renewing import NotRenewable, Obstacle
from raftudp.core.store.commands import Delete, Operation, Put, PutWithTtl, RenewTtl
from tests.in_memory_async_client import InMemoryAsyncClient, failing, no_fault
from tests.in_memory_blocking_client import connect
from tests.in_memory_cluster import InMemoryCluster, one_replica

LOCK = "raftudp/lock/report"


@pytest.fixture
def replicas() -> InMemoryCluster:
    return one_replica()


@pytest.fixture(params=[connect, InMemoryAsyncClient], ids=["Client", "AsyncClient"])
def client(request: pytest.FixtureRequest, replicas: InMemoryCluster, done: Any) -> Iterator[Any]:
    client = request.param(replicas)
    yield client
    done(client.close())


def ttl_s(replicas: InMemoryCluster, key: str) -> float:
    return replicas.ttl_s(key.encode())


@pytest.mark.parametrize(("ttl", "seconds"), [(900, 900), (30, 30), (timedelta(hours=1), 3_600)])
def test_only_the_time_changes(
    replicas: InMemoryCluster, client: Any, done: Any, ttl: object, seconds: int
) -> None:
    done(client.put("cart", "tea", ttl=600))
    before = done(client.get("cart"))

    assert done(client.renew("cart", ttl=ttl))

    assert ttl_s(replicas, "cart") == seconds
    assert done(client.get("cart")) == before


def test_a_renewed_key_outlives_its_first_time(replicas: InMemoryCluster) -> None:
    with connect(replicas) as client:
        client.put("cart", "tea", ttl=2)
        for _ in range(4):
            replicas.run(1_000_000)
            assert client.renew("cart", ttl=2)

        replicas.run(3_000_000)
        assert not client.renew("cart", ttl=2)
        assert client.get("cart") is None


@pytest.mark.parametrize(
    ("key", "obstacle", "advice"),
    [
        ("permanent", Obstacle.PERMANENT, "write it with `ttl`"),
        ("leased", Obstacle.LEASE, "Call `renew_lease`"),
        (LOCK, Obstacle.LOCK, "two holders"),
        ("raftudp/lock/free", Obstacle.LOCK, "two holders"),
        ("raftudp/system/a", Obstacle.RESERVED, "Use another key"),
    ],
)
def test_a_refusal_names_its_obstacle(
    replicas: InMemoryCluster, client: Any, done: Any, key: str, obstacle: Obstacle, advice: str
) -> None:
    done(client.put("permanent", ""))
    lease = done(client.grant_lease(600))
    done(client.put("leased", "", lease=lease))
    done(client.put(LOCK, "1 ada", ttl=600))
    last_applied = replicas.leader().state.last_applied

    with pytest.raises(NotRenewable, match=advice) as raised:
        done(client.renew(key, ttl=1))

    error = pickle.loads(pickle.dumps(raised.value))
    assert error.obstacle is obstacle
    assert error.lease == (lease.id if key == "leased" else 0)
    assert replicas.leader().state.last_applied == last_applied


def test_the_form_with_a_revision_refuses_no_key(client: Any, done: Any) -> None:
    permanent = done(client.put("permanent", ""))
    lock = done(client.put(LOCK, "1 ada", ttl=600))

    assert not done(client.renew("permanent", permanent.revision, 60))
    assert done(client.renew(LOCK, lock.revision, 60))


@pytest.mark.parametrize("arguments", [(), (600,), (timedelta(hours=1),)])
def test_the_error_for_a_missing_ttl_shows_the_call(client: Any, done: Any, arguments: Any) -> None:
    with pytest.raises(InvalidRequest, match=r"renew\(key, ttl=SECONDS\)"):
        done(client.renew("cart", *arguments))


@pytest.mark.parametrize("ttl", [0, 0.5, -1, 10**9, "60"])
def test_a_wrong_time_is_refused_for_an_absent_key_too(client: Any, done: Any, ttl: Any) -> None:
    with pytest.raises(InvalidRequest, match=r"ttl|time to live"):
        done(client.renew("cart", ttl=ttl))


# ---- a write between the read and the renewal


async def raced_by(replicas: InMemoryCluster, write: Operation) -> bool:
    """Renew `cart` for 900 s, while another client writes just before the first renewal."""

    async def interfere(operation: object) -> None:
        if isinstance(operation, RenewTtl):
            client.before = no_fault
            replicas.write(write)

    async with InMemoryAsyncClient(replicas) as client:
        await client.put("cart", "tea", ttl=600)
        client.before = interfere
        return bool(await client.renew("cart", ttl=900))


async def test_a_key_that_is_rewritten_meanwhile_is_renewed(replicas: InMemoryCluster) -> None:
    assert await raced_by(replicas, PutWithTtl(b"cart", b"milk", 60_000, None, None))

    assert replicas.value(b"cart") == b"milk"
    assert ttl_s(replicas, "cart") == 900


async def test_a_key_that_ends_meanwhile_stays_absent(replicas: InMemoryCluster) -> None:
    assert not await raced_by(replicas, Delete(b"cart"))

    assert replicas.value(b"cart") is None


async def test_a_key_that_becomes_permanent_meanwhile_stays_so(replicas: InMemoryCluster) -> None:
    with pytest.raises(NotRenewable, match="never expires"):
        await raced_by(replicas, Put(b"cart", b"tea"))

    async with InMemoryAsyncClient(replicas) as client:
        assert await client.lifetime("cart") is None


async def test_an_absent_key_needs_no_write(replicas: InMemoryCluster) -> None:
    async with InMemoryAsyncClient(replicas) as client:
        client.before = failing(AssertionError("sent"), lambda one: isinstance(one, RenewTtl))

        assert not await client.renew("cart", ttl=60)


# ---- subclasses


class Prefixing(InMemoryAsyncClient):
    prefix = "shop/"

    async def get(self, key: Any, **options: Any) -> Item | None:
        return await super().get(self.prefix + key, **options)


class PrefixingRenewals(Prefixing):
    async def renew(self, key: Any, *arguments: Any, **options: Any) -> Any:
        return await super().renew(self.prefix + key, *arguments, **options)


class Rebuilding(Prefixing):
    """Its items don't know whether they expire, like those of a client that decrypts values."""

    async def get(self, key: Any, **options: Any) -> Item | None:
        item = await super().get(key, **options)
        return item and item._replace(value=item.value.upper())


@pytest.mark.parametrize("kind", [Prefixing, PrefixingRenewals, Rebuilding])
async def test_a_subclass_renews_the_key_with_its_prefix(
    replicas: InMemoryCluster, kind: Callable[[InMemoryCluster], InMemoryAsyncClient]
) -> None:
    async with kind(replicas) as client:
        await client.transact(put={"shop/permanent": ""})
        await client.put("shop/cart", "tea", ttl=600)
        await client.put("cart", "tea", ttl=600)

        assert await client.renew("cart", ttl=900)
        with pytest.raises(NotRenewable, match="never expires"):
            await client.renew("permanent", ttl=900)

    assert ttl_s(replicas, "shop/cart") == 900
    assert ttl_s(replicas, "cart") == 600


async def test_the_prefix_of_a_subclass_does_not_hide_a_lock(replicas: InMemoryCluster) -> None:
    async with Prefixing(replicas) as client:
        client.prefix = "raftudp/lock/"
        await client.put(LOCK, "1 ada", ttl=600)

        with pytest.raises(NotRenewable, match="is a lock"):
            await client.renew("report", ttl=1)

    assert ttl_s(replicas, LOCK) == 600
