"""The services Lock and Election with a replica in memory: races, lost quorums, and costs."""

from typing import Any

import pytest

from raftudp.client.requests import ReadChanges, ReadRange
from raftudp.core.store.commands import Delete
from raftudp.core.store.keys.commands import DeleteRange, GrantLease, PutKey, RevokeLease, Txn
from raftudp.errors import Compacted, InvalidRequest, NoAnswer
from raftudp.gateways.etcd.calls import call_limits
from raftudp.gateways.etcd.context import lock_queues, watch_sources
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.services import lock_service
from raftudp.gateways.etcd.transport import http2_socket
from tests.gateways.etcd.lock_calls import begin, error, waiting
from tests.gateways.etcd.raw_http2 import MAX_STREAMS, RawClient, json_fields, reset, serve
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld, Served
from tests.in_memory_async_client import Pause, failing, no_fault


@pytest.fixture(autouse=True)
def leases(world: GatewayWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (lock_queues, lock_service, watch_sources):
        monkeypatch.setattr(module, "RETRY_S", 0.001)
    for lease in (1, 2, 3):
        world.store.write(GrantLease(lease, 60_000))


def hold(client: RawClient, lease: int) -> None:
    assert error(client, begin(client, "Lock", name=b"n", lease=lease)) is None


def wait(client: RawClient, served: Served, lease: int) -> int:
    count = waiting(served)
    stream = begin(client, "Lock", name=b"n", lease=lease)
    client.until(lambda: waiting(served) > count)
    return stream


def has_key(world: GatewayWorld, lease: int) -> bool:
    return world.store.value(b"n/%x" % lease) is not None


def has_step(kind: type) -> Any:
    def is_in(txn: Txn) -> bool:
        return any(isinstance(at, kind) or matches(at) for at in (*txn.success, *txn.failure))

    def matches(one: object) -> bool:
        return isinstance(one, Txn) and is_in(one)

    return matches


def observed(client: RawClient, stream: int, count: int) -> list[bytes]:
    def messages() -> list[Proto]:
        return client.responses[stream].messages(pb.LeaderResponse)

    client.until(lambda: len(messages()) >= count)
    return [each.kv.value for each in messages()]


@pytest.mark.parametrize("way", ["before", "after"])
def test_a_call_that_is_cancelled_during_its_write_leaves_no_key(
    world: GatewayWorld, served: Served, client: RawClient, way: str
) -> None:
    """The write is on its way to the replica, or its result is on the way back."""
    pause = Pause(has_step(PutKey))
    setattr(served.client, way, pause)
    stream = begin(client, "Lock", name=b"n", lease=1)
    client.until(lambda: pause.is_reached)
    client.send(reset(stream))
    assert client.works()
    pause.resume()
    client.until(lambda: [line["operation"] for line in world.lines("audit")] == ["lock", "delete"])
    assert not has_key(world, 1)


def test_a_late_cleanup_keeps_the_key_of_a_repeated_call(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """The caller has got the lock through another gateway meanwhile."""
    hold(client, 1)
    stream = wait(client, served, 2)
    served.client.before = pause = Pause(has_step(DeleteRange))
    served.client.after = done = Pause(has_step(DeleteRange))
    client.send(reset(stream))
    client.until(lambda: pause.is_reached)
    world.store.write(RevokeLease(1))
    hold(RawClient(world, serve(world)), 2)
    pause.resume()
    client.until(lambda: done.is_reached)
    assert has_key(world, 2)


def test_a_cancelled_call_of_the_holder_keeps_its_lock(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """It has asked for the lock that it has. A waiter's repeated call takes its key along."""
    hold(client, 1)
    world.store.write(Txn((), (PutKey(b"n/2", b"", 2),)))
    for lease in (1, 2):
        served.client.after = pause = Pause(has_step(PutKey))
        stream = begin(client, "Lock", name=b"n", lease=lease)
        client.until(lambda pause=pause: pause.is_reached)
        client.send(reset(stream))
        assert client.works()
        pause.resume()
    client.until(lambda: not has_key(world, 2))
    assert has_key(world, 1)


def test_a_late_cleanup_keeps_the_key_of_an_earlier_call_that_has_won(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """Two calls wait with one lease. The later one gives up just before the holder leaves."""
    hold(client, 1)
    earlier = wait(client, served, 2)
    later = wait(client, served, 2)
    served.client.before = pause = Pause(has_step(DeleteRange))
    served.client.after = done = Pause(has_step(DeleteRange))
    client.send(reset(later))
    client.until(lambda: pause.is_reached)
    world.store.write(RevokeLease(1))
    assert error(client, earlier) is None
    pause.resume()
    client.until(lambda: done.is_reached)
    assert has_key(world, 2)


def test_a_cleanup_that_is_too_large_is_not_repeated(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """The name has more keys than a transaction may compare. The key ends with its lease."""
    attempts: list[object] = []

    def is_first_attempt(operation: object) -> bool:
        attempts.extend([operation] * has_step(DeleteRange)(operation))
        return operation in attempts and len(attempts) == 1

    hold(client, 1)
    stream = wait(client, served, 2)
    served.client.before = failing(InvalidRequest("too many keys"), is_first_attempt)
    served.connections.api.gateway.stopping.set()
    assert error(client, stream) is not None  # it comes after the cleanup
    assert len(attempts) == 1 and has_key(world, 2)


def test_waits_and_cleanups_outlast_a_lost_quorum(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """One caller gives up meanwhile, and the other one gets the lock afterwards."""
    hold(client, 1)
    second = wait(client, served, 2)
    third = wait(client, served, 3)
    served.client.before = failing(NoAnswer("no answer", "silent"), lambda _: True)
    client.send(reset(second))
    client.until(lambda: waiting(served) == 1)
    world.store.write(RevokeLease(1))
    assert error(client, begin(client, "Leader", name=b"n")) == "etcdserver: no leader"
    assert has_key(world, 2) and not client.responses[third].has_ended
    served.client.before = no_fault
    assert error(client, third) is None
    assert not has_key(world, 2)


def test_a_waiter_whose_key_is_gone_does_not_get_the_lock(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """The gateway has seen only that the holder has left. Another key has the waiter's name."""
    hold(client, 1)
    stream = wait(client, served, 2)
    served.client.before = pause = Pause(lambda one: getattr(one, "key", None) == b"n/2")
    world.store.write(RevokeLease(1))
    client.until(lambda: pause.is_reached)
    world.store.write(Delete(b"n/2"))
    world.store.write(Txn((), (PutKey(b"n/3", b"", 3),)))
    world.store.write(Txn((), (PutKey(b"n/2", b"", 2),)))
    pause.resume()
    assert error(client, stream) == "mutex: session is expired"


def test_a_queue_is_read_again_if_its_changes_are_lost(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """The holder has left meanwhile."""
    hold(client, 1)
    stream = wait(client, served, 2)
    client.until(lambda: served.connections.api.shared.feed.reader_count)
    served.client.after = failing(Compacted("compacted"), lambda one: isinstance(one, ReadChanges))
    world.store.write(RevokeLease(1))
    assert error(client, stream) is None


def test_many_waiters_cost_little_and_keep_nobody_out(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They are more than the gateway's slots and the connection's calls. The keys are read once,
    and each waiter makes one more read, when it is its turn.
    """
    monkeypatch.setattr(call_limits, "ETCD_GATEWAY_CALLS_MAXIMUM", 4)
    monkeypatch.setattr(http2_socket, "ETCD_CALLS_MAXIMUM", 8)
    served = serve(world)
    client = RawClient(world, served)
    requests: list[Any] = []

    async def record(operation: Any) -> None:
        if not isinstance(operation, ReadChanges):
            requests.append(operation)

    hold(client, 1)
    served.client.before = record
    streams = {}
    for lease in range(40, 10, -1):
        world.store.write(GrantLease(lease, 60_000))
        streams[lease] = wait(client, served, lease)
    assert client.settings[MAX_STREAMS] > len(streams)
    holder = 1
    for lease, stream in streams.items():
        assert not client.responses[stream].has_ended
        assert error(client, begin(client, "Unlock", key=b"n/%x" % holder)) is None
        assert error(client, stream) is None
        holder = lease
    assert sum(isinstance(one, ReadRange) and one.fetch.key == b"n/" for one in requests) == 1
    assert sum(getattr(one, "key", b"").startswith(b"n/") for one in requests) == len(streams)
    assert not served.connections.api.shared.feed.reader_count


def test_a_wait_in_json_ends_with_its_caller(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """With HTTP/2 and with HTTP/1.1."""
    hold(client, 1)
    stream = client.begin(json_fields("POST /v3/lock/lock"), b'{"name": "bg==", "lease": 2}')
    headers = {"Authorization": ADMINISTRATOR_TOKEN}
    call = served.begin("POST /v3/lock/lock", {"name": "bg==", "lease": 3}, headers)
    client.until(lambda: waiting(served) == 2)
    client.send(reset(stream))
    call.socket.close()
    client.until(lambda: not (has_key(world, 2) or has_key(world, 3)))


def test_a_gateway_that_stops_takes_its_waiters_out_of_the_queue(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """The key is gone when the caller gets the error."""
    hold(client, 1)
    stream = wait(client, served, 2)
    served.gateway.stopping.set()
    assert error(client, stream) == "etcdserver: server stopped"
    assert not has_key(world, 2)


def test_an_observer_gets_each_value_of_each_leader(world: GatewayWorld, client: RawClient) -> None:
    """Also those that the gateway reads together. It gets no value of a key that only waits."""
    stream = begin(client, "Observe", name=b"n")
    world.store.write(Txn((), (PutKey(b"n/z", b"a"),)))
    assert observed(client, stream, 1) == [b"a"]
    for step in (
        PutKey(b"n/y", b"waits"),
        PutKey(b"n/z", b"b"),
        PutKey(b"n/y", b"c"),
        DeleteRange(b"n/z"),
        PutKey(b"n/x", b"waits"),
        DeleteRange(b"n/", b"n0"),
        PutKey(b"n/z", b"d"),
    ):
        world.store.write(Txn((), (step,)))
    assert observed(client, stream, 4) == [b"a", b"b", b"c", b"d"]
    assert observed(client, begin(client, "Observe", name=b"n"), 1) == [b"d"]


def test_rights_apply(world: GatewayWorld, client: RawClient) -> None:
    """A lock needs both rights for its keys. A refused call grants no lease."""
    reader = world.add_token("reader", read=["n/"])
    writer = world.add_token("writer", write=["n/"])
    both = world.add_token("both", read=["n/"], write=["n/"])
    world.store.write(Txn((), (PutKey(b"other", b"", 3),)))
    leader = {"leader": {"key": b"n/1", "lease": 1}}
    for call, token, fields in (
        ("Lock", reader, {"name": b"n"}),
        ("Lock", writer, {"name": b"n"}),
        ("Lock", both, {"name": b"n", "lease": 3}),
        ("Lock", None, {"name": b"raftudp", "lease": 1}),
        ("Campaign", both, {"name": b"m"}),
        ("Unlock", reader, {"key": b"n/1"}),
        ("Proclaim", reader, leader),
        ("Resign", writer, leader),
        ("Leader", writer, {"name": b"n"}),
        ("Observe", writer, {"name": b"n"}),
        ("HashKV", both, {}),
        ("Hash", both, {}),
    ):
        refusal = error(client, begin(client, call, token, **fields))
        assert refusal == "etcdserver: permission denied", (call, fields)
    assert "grant" not in [line["operation"] for line in world.lines("audit")]
    assert error(client, begin(client, "Lock", both, name=b"n")) is None
