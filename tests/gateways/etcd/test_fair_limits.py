"""Each limit holds, and a caller that reaches one leaves room for the others."""

from typing import Any

import pytest

from raftudp.core.store.commands import Put
from raftudp.core.store.keys.commands import PlainPut
from raftudp.gateways.etcd.calls import call_limits, stream_limits
from raftudp.gateways.etcd.context import shared_state
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.shared.responses import HttpError
from raftudp.limits import HTTP_TRANSFER_TIMEOUT_S, KIB, MIB
from tests.gateways.etcd import raw_http2 as raw
from tests.gateways.etcd.lock_calls import begin
from tests.gateways.etcd.raw_http2 import CREATE, WATCH, RawClient, message
from tests.gateways.etcd.small_gateway import ALL, Gateway
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import Pause

KEY = {"key": b"k000"}
CANCEL = message(pb.WatchRequest(cancel_request={"watch_id": 0}))


def with_window(world: GatewayWorld, served: Served, size_bytes: int) -> RawClient:
    client = RawClient(world, served)
    client.change(raw.INITIAL_WINDOW, size_bytes)
    client.grant(0, 1_024 * MIB)
    return client


def unsent_bytes(served: Served) -> int:
    """What waits in all streams, when the gateway has done what it can."""
    for _ in range(100):
        served.read_what_has_arrived()
    sockets = [each._http2 for each in served.connections.open if each._http2]
    return sum(stream.unsent_bytes for each in sockets for stream in each.calls)


@pytest.mark.parametrize(
    ("call", "fields"),
    [
        ("Range", KEY),
        ("Range", ALL),
        ("Txn", {"success": [{"request_range": KEY}]}),
        ("Leader", {"name": b"n"}),
    ],
)
def test_small_answers_count(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch, call: str, fields: Any
) -> None:
    """Those that wait hold no slots. A reader gets its answers meanwhile, the others later."""
    monkeypatch.setattr(call_limits, "ETCD_GATEWAY_CALLS_MAXIMUM", 4)
    served = Gateway(world, 2 * MIB, [60_000]).served
    world.store.write(Put(b"n/1", bytes(60_000)))
    stalled = [with_window(world, served, 0) for _ in range(2)]
    for client in stalled:
        streams = [begin(client, call, **fields) for _ in range(25)]
    assert unsent_bytes(served) < MIB
    reader = with_window(world, served, MIB)
    assert streams == [begin(reader, call, **fields) for _ in streams]
    for client in (reader, *stalled):
        client.change(raw.INITIAL_WINDOW, MIB)
        assert all(len(client.response(stream).body) > 60_000 for stream in streams)
    world.until(lambda: not served.connections.api.shared.small_answer_memory.used)


def test_several_stalled_connections_leave_room_for_large_answers(world: GatewayWorld) -> None:
    """Their calls all end together, so they don't take the memory again and again."""
    served = Gateway(world, 2 * MIB, [100 * KIB])
    for _ in range(3):
        client = with_window(world, served.served, 0)
        streams = [begin(client, "Range", **KEY) for _ in range(12)]
    assert unsent_bytes(served.served) < 2 * MIB - 100 * KIB
    assert served.range()().count == 1
    world.skip(HTTP_TRANSFER_TIMEOUT_S + 5)
    assert all(client.response(stream).reset == raw.Error.CANCEL for stream in streams)
    assert "read nothing" in world.lines("http_refused")[0]["error"]


def test_unread_answers_count_as_open_calls(
    world: GatewayWorld, served: Served, client: RawClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    """However small they are. Only a connection with many is refused."""
    monkeypatch.setattr(call_limits, "ETCD_OPEN_CALLS_MAXIMUM", 40)
    stalled = with_window(world, served, 0)
    streams = [stalled.begin() for _ in range(41)]
    assert stalled.response(streams[-1]).status == 8
    assert client.works()


def test_which_calls_need_a_slot(world: GatewayWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    """Watches don't use up the first calls of a connection. JSON in HTTP/2 counts as gRPC does."""
    monkeypatch.setattr(call_limits, "ETCD_GATEWAY_CALLS_MAXIMUM", 0)
    monkeypatch.setattr(call_limits, "ETCD_WAITING_BYTES_MAXIMUM", 0)
    monkeypatch.setattr(call_limits, "FEW_CALLS", 1)
    served = raw.serve(world)
    client = RawClient(world, served)
    watch = client.begin(WATCH, CREATE)
    client.until(lambda: client.responses[watch].body)
    assert client.works()
    served.client.before = Pause(lambda operation: isinstance(operation, PlainPut))
    client.begin(raw.PUT, raw.put(b"b"))
    response = client.call(raw.json_fields("POST /v3/kv/range"), b'{"key": "YQ=="}')
    assert response.headers[":status"] == "429"


@pytest.mark.parametrize("call", ["Watch", "Observe"])
@pytest.mark.parametrize("reads_later", [True, False])
def test_unread_events_count(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch, call: str, reads_later: bool
) -> None:
    """Others get theirs. The slow caller misses none, or loses its stream in the end."""
    monkeypatch.setattr(shared_state, "ETCD_EVENT_BYTES_MINIMUM", 0)
    served = Gateway(world, MIB, []).served
    slow = with_window(world, served, 100)
    reader = with_window(world, served, MIB)
    names = [b"%d" % number for number in range(12)]
    streams = range(1, 24, 2)
    for name, stream in zip(names, streams, strict=True):
        key = name + b"/1"
        fields: Any = {"create_request": {"key": key}} if call == "Watch" else {"name": name}
        for client in (slow, reader):
            begin(client, call, **fields)
            client.until(lambda one=client.responses[stream]: call != "Watch" or one.body)
        world.store.write(Put(key, bytes(100_000)))
        reader.until(lambda one=reader.responses[stream]: len(one.body) > 100_000)
    assert unsent_bytes(served) < 500_000
    if reads_later:
        slow.change(raw.INITIAL_WINDOW, MIB)
        slow.until(lambda: all(len(slow.responses[one].body) > 100_000 for one in streams))
    else:
        world.skip(3 * HTTP_TRANSFER_TIMEOUT_S)
        slow.until(lambda: raw.Error.INTERNAL in [one.reset for one in slow.responses.values()])
        slow.socket.close()
    world.until(lambda: not served.connections.api.shared.unsent_events._tally.by_reading)


@pytest.mark.parametrize("body", [b"", CREATE + CANCEL])
def test_a_half_closed_stream_without_watches_ends(client: RawClient, body: bytes) -> None:
    """Its responses are sent first."""
    response = client.call(WATCH, body)
    assert response.status == 0
    expected = [False, True] if body else []
    assert [each.canceled for each in response.messages(pb.WatchResponse)] == expected


def test_a_half_closed_stream_ends_when_the_gateway_cancels_its_watch(client: RawClient) -> None:
    """Here because of a compaction."""
    for _ in range(3):
        (put,) = client.call(raw.PUT, raw.put(b"a")).messages(pb.PutResponse)
    assert client.response(begin(client, "Compact", revision=put.header.revision)).status == 0
    response = client.response(
        begin(client, "Watch", create_request={"key": b"a", "start_revision": 1})
    )
    assert response.status == 0 and response.messages(pb.WatchResponse)[-1].compact_revision


def test_a_half_closed_stream_with_a_watch_goes_on(world: GatewayWorld, served: Served) -> None:
    """Also if its caller reads nothing for a long time."""
    client = with_window(world, served, 100)
    response = client.responses[client.begin(WATCH, CREATE + CREATE + CANCEL)]
    client.until(lambda: response.body)
    world.store.write(Put(b"a", bytes(1_000)))
    client.until(lambda: len(response.body) == 100)
    world.skip(2 * HTTP_TRANSFER_TIMEOUT_S)
    client.change(raw.INITIAL_WINDOW, MIB)
    client.until(lambda: response.messages(pb.WatchResponse)[-1].events)
    assert not response.has_ended


def test_watches_keep_out_no_renewal_and_no_lock(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Not even those of their own token."""
    monkeypatch.setattr(stream_limits, "ETCD_STREAMS_MAXIMUM", 4)
    client = RawClient(world, raw.serve(world))
    streams = [client.begin(WATCH, CREATE) for _ in range(4)]
    assert client.response(streams[-1]).status == 8
    assert client.response(begin(client, "Lock", name=b"n")).status == 0
    assert client.response(begin(client, "LeaseKeepAlive", ID=1)).status == 0


def test_one_address_cannot_have_all_watches_of_health(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They need no token."""
    monkeypatch.setattr(stream_limits, "ETCD_STREAMS_MAXIMUM", 16)
    client = RawClient(world, raw.serve(world))
    fields = raw.grpc_fields("", {":path": "/grpc.health.v1.Health/Watch"})
    streams = [client.begin(fields, raw.prefixed(b"")) for _ in range(5)]
    assert client.response(streams[-1]).status == 8
    assert "the address '127.0.0.1'" in world.lines("http_refused")[0]["error"]


def test_watches_in_http_1_cannot_have_all_connections(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each takes one."""
    monkeypatch.setattr(stream_limits, "HTTP_CONNECTIONS_MAXIMUM", 4)
    served = raw.serve(world)
    headers = {"Authorization": raw.ADMINISTRATOR_TOKEN}
    for status in (200, 200, 200, 429):
        call = served.begin("POST /v3/watch", {"create_request": {"key": "YQ=="}}, headers)
        call.until(lambda call=call: call.answers and call.answers[0].status)
        assert call.answers[0].status == status
    assert served("POST /v3/lease/keepalive", {"ID": "1"}, headers).status == 200


@pytest.mark.parametrize("name", ["lock waits", "starting watches", "waiting calls"])
def test_one_token_cannot_use_up_a_quota(world: GatewayWorld, served: Served, name: str) -> None:
    """In both gateways."""
    http = world.gateway().shared
    quota, amount = {
        "lock waits": (http.lock_quota, 16),
        "starting watches": (http.watches._contents, MIB),
        "waiting calls": (served.connections.api.limits._waiting, MIB),
    }[name]
    with pytest.raises(HttpError, match="the token 'app' has reached"):
        [quota.take(amount, "app") for _ in range(1_000)]
    quota.take(amount, "other")


def test_one_token_gets_nearly_all_that_is_shared(world: GatewayWorld) -> None:
    """Many installations have only one."""
    for quota, amount, count in (
        (world.gateway().shared.watches._contents, MIB, 64),
        (stream_limits.StreamLimits()._open, 1, 4_096),
        (stream_limits.StreamLimits()._connections, 1, 7_680),
    ):
        for _ in range(count):
            quota.take(amount, "app")
        quota.take(amount, "other")
