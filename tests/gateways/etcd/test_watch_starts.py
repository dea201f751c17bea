"""A new watch gets the writes of its own connection that overlap its start, and no earlier ones."""

import gc
from typing import Any

import pytest
from jh2.errors import ErrorCodes

from raftudp.client.client_base import keyspace_of
from raftudp.client.requests import ReadRange
from raftudp.core.store.commands import Put
from raftudp.core.store.keys.commands import PlainPut, PutKey, RevokeLease, Txn
from raftudp.errors import OutcomeUnknown
from raftudp.gateways.etcd.calls.methods import METHODS
from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.etcd.protocol.streams import Arrival
from raftudp.gateways.etcd.services.range_service import SMALL_TRANSACTION_PARTS
from tests.gateways.etcd.grpc_caller import framed
from tests.gateways.etcd.watch_stream import Watches
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld, Served
from tests.in_memory_async_client import Pause, failing

LEASE = 7
KEY = b"a/7"
"""The key of `LEASE` in the lock or election `a`."""
PUT = {"key": KEY, "value": b"next"}
READS = [{"request_range": {"key": b"other"}}] * SMALL_TRANSACTION_PARTS
BY_NAME = {method.name: method for method in METHODS}


@pytest.fixture
def served(world: GatewayWorld) -> Served:
    served = world.gateway(api=etcd_api(EtcdSettings()))
    keys = keyspace_of(served.client)
    world.run(keys.enable())
    world.run(keys.grant(600, LEASE))
    world.run(keys.put(PutKey(KEY, b"old", LEASE)))
    return served


@pytest.fixture
def stream(world: GatewayWorld, served: Served) -> Watches:
    return Watches(world, served)


def revision_of(world: GatewayWorld) -> int:
    return world.store.leader().state.revision


def is_write(operation: Any) -> bool:
    return isinstance(operation, PlainPut | Txn | RevokeLease)


def begin(stream: Watches, name: str, /, **fields: Any) -> int:
    """Begin another call on the stream's connection."""
    method = BY_NAME[name]
    headers = {"token": ADMINISTRATOR_TOKEN, ":path": method.path}
    return stream.caller.begin(name, framed(method.request(**fields)), headers=headers)


def write(stream: Watches, name: str, /, **fields: Any) -> None:
    assert stream.caller.status(begin(stream, name, **fields)) == (0, "")


def request_watch(stream: Watches, **fields: Any) -> None:
    """Ask for a watch of `KEY`, and don't wait for `created`."""
    request = pb.WatchRequest(create_request={"key": KEY, **fields})
    stream.caller.send(stream.call, framed(request), ends=False)


def request_slow_watch(world: GatewayWorld, served: Served, stream: Watches) -> Pause:
    """Ask for a watch, and hold its linearizable read."""
    served.client.before = slow_read = Pause(lambda each: isinstance(each, ReadRange))
    request_watch(stream)
    world.until(lambda: slow_read.is_reached)
    return slow_read


def begin_slow_write(
    world: GatewayWorld, served: Served, stream: Watches, name: str, /, **fields: Any
) -> tuple[int, Pause]:
    """Begin a write that the cluster executes, and hold its answer."""
    served.client.after = slow_answer = Pause(is_write)
    call = begin(stream, name, **fields)
    world.until(lambda: slow_answer.is_reached)
    return call, slow_answer


def run_for_a_while(world: GatewayWorld) -> None:
    for _ in range(50):
        world.pause(0.001)


def events_until_the_end(world: GatewayWorld, stream: Watches) -> list[int]:
    """Write a last value, and return the revisions of the events that precede it."""
    world.store.write(Put(KEY, b"end"))
    end = revision_of(world)
    revisions: list[int] = []
    while end not in revisions:
        revisions += [event.kv.mod_revision for event in stream.receive().events]
    return revisions[:-1]


@pytest.mark.parametrize("is_first", [False, True], ids=["during the read", "unanswered"])
@pytest.mark.parametrize(
    ("name", "fields"),
    [
        ("KV/Put", PUT),
        ("KV/Put", {**PUT, "prev_kv": True}),
        ("KV/DeleteRange", {"key": KEY}),
        ("KV/Txn", {"success": [{"request_put": PUT}]}),
        ("KV/Txn", {"success": [{"request_put": PUT}, *READS]}),
        ("Lease/LeaseRevoke", {"ID": LEASE}),
        ("Lock/Lock", {"name": b"a", "lease": LEASE}),
        ("Lock/Unlock", {"key": KEY}),
        ("Election/Campaign", {"name": b"a", "lease": LEASE}),
        ("Election/Proclaim", {"leader": {"key": KEY, "lease": LEASE}}),
        ("Election/Resign", {"leader": {"key": KEY}}),
    ],
)
def test_a_watch_gets_each_kind_of_write_of_its_connection(
    world: GatewayWorld,
    served: Served,
    stream: Watches,
    name: str,
    fields: dict[str, Any],
    is_first: bool,
) -> None:
    if "leader" in fields:
        fields = {"leader": {**fields["leader"], "rev": revision_of(world)}}

    if is_first:
        _, pause = begin_slow_write(world, served, stream, name, **fields)
        request_watch(stream)
        run_for_a_while(world)
    else:
        pause = request_slow_watch(world, served, stream)
        write(stream, name, **fields)
    written = revision_of(world)
    pause.resume()

    assert stream.receive().header.revision == written - 1  # a client resumes from there
    assert events_until_the_end(world, stream) == [written]


def test_a_watch_gets_a_write_that_overtakes_its_login(
    world: GatewayWorld, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    """But not one that was answered between the stream's headers and its request."""
    identify = EtcdCaller.identify
    slow_login = Pause(lambda _: True)

    async def identify_slowly(caller: EtcdCaller) -> Any:
        await slow_login(None)
        return await identify(caller)

    monkeypatch.setattr(EtcdCaller, "identify", identify_slowly)
    stream = Watches(world, served)
    world.until(lambda: slow_login.is_reached)
    write(stream, "KV/Put", key=KEY, value=b"before")

    request_watch(stream)
    write(stream, "KV/Put", **PUT)
    written = revision_of(world)
    slow_login.resume()

    assert stream.receive().created
    assert events_until_the_end(world, stream) == [written]


def test_each_watch_of_a_stream_starts_at_its_own_request(
    world: GatewayWorld, served: Served, stream: Watches
) -> None:
    slow_read = request_slow_watch(world, served, stream)
    starts = []
    for _ in range(3):
        write(stream, "KV/Put", **PUT)
        starts.append(revision_of(world) - 1)
        request_watch(stream)
    slow_read.resume()

    responses: list[Any] = []
    while len(responses) < 4:
        if (response := stream.receive()).created:
            responses.append(response)
    assert [each.header.revision for each in responses] == [*starts, revision_of(world)]


@pytest.mark.parametrize(
    ("name", "fields"),
    [
        ("KV/DeleteRange", {"key": b"absent"}),
        ("KV/Txn", {"failure": [{"request_put": PUT}]}),
        ("KV/Put", {**PUT, "lease": 404}),
        ("Lease/LeaseRevoke", {"ID": 8}),
        ("Lock/Unlock", {"key": b"absent"}),
    ],
)
def test_a_write_that_changes_nothing_does_not_move_the_start(
    world: GatewayWorld, served: Served, stream: Watches, name: str, fields: dict[str, Any]
) -> None:
    world.run(keyspace_of(served.client).grant(600, 8))
    write(stream, "KV/Put", key=KEY, value=b"before")

    slow_read = request_slow_watch(world, served, stream)
    stream.caller.status(begin(stream, name, **fields))
    slow_read.resume()

    assert stream.receive().header.revision == revision_of(world)
    assert events_until_the_end(world, stream) == []


@pytest.mark.parametrize("name", ["KV/Put", "Lock/Unlock"])
@pytest.mark.parametrize("ending", ["reset", "failure"])
def test_a_watch_is_created_when_a_write_ends_without_a_result(
    world: GatewayWorld, served: Served, stream: Watches, name: str, ending: str
) -> None:
    slow_answer = Pause(is_write)

    async def fail_later(operation: Any) -> None:
        await slow_answer(operation)
        await failing(OutcomeUnknown("no answer", ""), is_write)(operation)

    served.client.after = fail_later
    call = begin(stream, name, key=KEY)
    world.until(lambda: slow_answer.is_reached)
    request_watch(stream)
    run_for_a_while(world)

    if ending == "reset":
        stream.caller.http2.reset_stream(call, ErrorCodes.CANCEL)
        stream.caller.socket.sendall(stream.caller.http2.data_to_send())
    else:
        slow_answer.resume()

    assert stream.receive().header.revision == revision_of(world)


def test_a_waiting_lock_neither_delays_a_watch_nor_moves_its_start(
    world: GatewayWorld, served: Served, stream: Watches
) -> None:
    world.run(keyspace_of(served.client).grant(600, 8))
    call = begin(stream, "Lock/Lock", name=b"a", lease=8)
    world.until(lambda: served.connections.api.shared.lock_queues.waiting_count)
    world.store.write(Put(b"other", b""))

    assert stream.create(KEY).header.revision == revision_of(world)
    assert b"grpc-status" not in stream.caller.headers[call]


def test_only_a_watch_without_a_revision_waits_and_only_for_its_own_connection(
    world: GatewayWorld, served: Served, stream: Watches
) -> None:
    begin_slow_write(world, served, stream, "KV/Put", **PUT)
    written = revision_of(world)

    assert Watches(world, served).create(KEY).header.revision == written
    assert stream.create(KEY, start_revision=written + 1).header.revision == written


def test_a_connection_keeps_no_arrivals_of_earlier_requests(
    world: GatewayWorld, stream: Watches
) -> None:
    def count() -> int:
        gc.collect()
        return sum(type(one) is Arrival for one in gc.get_objects())

    before = count()
    for _ in range(10):
        stream.create(b"quiet")
        write(stream, "KV/Put", **PUT)
    assert count() <= before + 1

    stream.caller.http2.reset_stream(stream.call, ErrorCodes.CANCEL)
    write(stream, "KV/Put", **PUT)
    run_for_a_while(world)
    assert count() <= before
