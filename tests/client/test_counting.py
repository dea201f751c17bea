"""The loop of `increment` counts once, whatever happens between its read and its write."""

from collections.abc import Iterator
from typing import Any

import pytest

from raftudp.client.client_base import state_of
from raftudp.core.store.commands import Delete, Put
from raftudp.core.store.keys.commands import Increment, PutKey, RevokeLease, Txn
from raftudp.errors import InvalidRequest, NotDone, OutcomeUnknown, StoreFull
from raftudp.feature_level import FIXED_EXPIRY, LASTING_TIMES
from tests.in_memory_async_client import InMemoryAsyncClient, failing, no_fault
from tests.in_memory_cluster import InMemoryCluster, one_replica


@pytest.fixture
def client(done: Any) -> Iterator[InMemoryAsyncClient]:
    client = InMemoryAsyncClient(one_replica(), 60)
    client.get = client.get  # so it can't use the command
    yield client
    done(client.close())


def is_write(operation: object) -> bool:
    return isinstance(operation, Txn) and operation.may_write


@pytest.mark.parametrize("ttl", [None, 60])
def test_a_conflict_loses_no_count_and_leaves_no_unused_lease(
    client: Any, done: Any, ttl: Any
) -> None:
    async def write_first(operation: object) -> None:
        if is_write(operation):
            client.before = no_fault
            client.replicas.write(Put(b"n", b"10"))

    client.before = write_first
    assert done(client.increment("n", ttl=ttl)) == 11
    assert client.replicas.value(b"n") == b"11"
    assert done(client.leases()) == ([done(client.get("n")).lease] if ttl else [])


@pytest.mark.parametrize("way", ["command", "subclass", "long number"])
@pytest.mark.parametrize("ttl", [None, 600])
def test_the_loop_and_the_command_leave_the_same_time(done: Any, way: str, ttl: Any) -> None:
    """One client sees the level rise. Only below it does a call without `ttl` restart the time."""
    replicas = InMemoryCluster(1).run_version(LASTING_TIMES).create_cluster()
    client = InMemoryAsyncClient(replicas, 60)
    if way == "subclass":
        client.get = client.get

    def moved_s() -> float:
        done(client.put("n", "9" * 30 if way == "long number" else "0", ttl=50))
        for _ in range(3):
            replicas.run(10_000_000)
            done(client.increment("n", ttl=ttl))
        return done(client.lifetime("n")) - 30

    assert moved_s() == pytest.approx(0 if ttl else 30, abs=0.1)

    replicas.run_version(FIXED_EXPIRY).raise_level(FIXED_EXPIRY)
    assert moved_s() == pytest.approx(0, abs=0.1)

    done(client.put("n", "9" * 30))
    done(client.increment("n"))
    assert done(client.lifetime("n")) is None
    done(client.close())


def test_a_lease_that_ends_before_the_write_is_replaced(client: Any, done: Any) -> None:
    async def revoke(operation: Any) -> None:
        if is_write(operation):
            client.before = no_fault
            (put,) = (part for part in operation.parts() if isinstance(part, PutKey))
            client.replicas.write(RevokeLease(put.lease))

    client.before = revoke
    assert done(client.increment("n", ttl=60)) == 1
    assert [done(client.get("n")).lease] == list(done(client.leases()))


@pytest.mark.parametrize("ttl", [None, 60])
def test_an_unknown_write_is_neither_repeated_nor_undone(client: Any, done: Any, ttl: Any) -> None:
    client.after = failing(OutcomeUnknown("lost", ""), is_write)
    with pytest.raises(OutcomeUnknown):
        done(client.increment("n", ttl=ttl))
    assert client.replicas.value(b"n") == b"1"


def test_a_refused_write_leaves_no_lease(client: Any, done: Any) -> None:
    client.before = failing(StoreFull("full"), is_write)
    with pytest.raises(StoreFull):
        done(client.increment("n", ttl=60))
    assert not done(client.leases())


def test_contention_ends_with_advice(client: Any, done: Any) -> None:
    async def compete(operation: object) -> None:
        if is_write(operation):
            client.replicas.write(Put(b"n", b"10"))
            state_of(client).waits.now_s = lambda: 60

    client.before = compete
    state_of(client).waits.now_s = lambda: 0
    with pytest.raises(NotDone, match=r"too much contention.*more keys"):
        done(client.increment("n"))


@pytest.mark.parametrize("error", [None, NotDone("not done")])
def test_a_recovery_after_a_conflict_makes_any_result_unknown(
    client: Any, done: Any, error: NotDone | None
) -> None:
    """The client learns of the recovery during its second write."""

    async def compete(operation: object) -> None:
        if is_write(operation):
            client.replicas.write(Put(b"n", b"10"))
            client.before = recover

    async def recover(operation: object) -> None:
        if is_write(operation):
            recovered = client.cluster._replace(epoch=client.epoch + 1)
            state_of(client).cluster = lambda: recovered
            if error:
                raise error

    client.before = compete
    with pytest.raises(OutcomeUnknown, match="recovered"):
        done(client.increment("n"))


def test_a_reset_to_the_same_value_keeps_its_own_expiry(done: Any) -> None:
    """The retry does not inherit the expiry that the first attempt has seen."""

    async def reset(operation: object) -> None:
        if is_write(operation):
            client.before = no_fault
            client.replicas.write(Put(b"n", b"0"))

    client = InMemoryAsyncClient(InMemoryCluster(1).run_version(FIXED_EXPIRY).create_cluster(), 60)
    client.get = client.get
    done(client.put("n", "0", ttl=60))
    client.before = reset

    assert done(client.increment("n")) == 1
    assert done(client.lifetime("n")) is None
    done(client.close())


def test_a_window_gets_no_lease(client: Any, done: Any) -> None:
    client.replicas.write(Increment(b"n", 1, 7, 60_000))

    assert done(client.increment("n", ttl=600)) == 2
    assert done(client.get("n")).lease == 0 and done(client.lifetime("n")) < 61


def test_a_refusal_holds_if_the_key_ends_right_after_it(done: Any) -> None:
    """The loop would find no key, and create a permanent one."""

    async def expire(operation: object) -> None:
        if isinstance(operation, Increment):
            client.replicas.write(Delete(b"n"))

    client = InMemoryAsyncClient(one_replica(), 60)
    done(client.put("n", "0", ttl=60))
    client.after = expire

    with pytest.raises(InvalidRequest, match="Add `ttl="):
        done(client.increment("n"))
    assert done(client.get("n")) is None
    done(client.close())
