"""Flow control of HTTP/2 (RFC 9113, 5.2 and 6.9). The raw client fails for each byte too many."""

import random

import pytest

from raftudp.core.store.commands import Put
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.etcd.transport import http2_socket
from raftudp.gateways.etcd.transport.http2.connection import GO_PING
from raftudp.limits import MIB
from tests.gateways.etcd.raw_http2 import (
    CREATE,
    DATA,
    DEFAULT_WINDOW,
    END_STREAM,
    FRAME_BYTES,
    INITIAL_WINDOW,
    MAX_FRAME,
    PADDED,
    PING,
    PUT,
    READ,
    WATCH,
    Error,
    RawClient,
    frame,
    grpc_fields,
    headers,
    json_fields,
    put,
    reset,
)
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import Pause

VALUE = random.Random(0).randbytes(100_000)


@pytest.fixture
def stored(world: GatewayWorld) -> None:
    world.store.write(Put(b"a", VALUE))


def stops_at(client: RawClient, stream: int, count: int) -> bool:
    """Whether the gateway sends so many bytes, and no more while it answers another call."""
    response = client.responses[stream]
    client.until(lambda: len(response.body) >= count)
    assert client.call(grpc_fields("KV/Missing")).status == 12
    return len(response.body) == count and not response.has_ended


def value_of(client: RawClient, stream: int) -> bytes:
    (response,) = client.response(stream).messages(pb.RangeResponse)
    return response.kvs[0].value


@pytest.mark.usefixtures("stored")
@pytest.mark.parametrize("first", ["connection", "stream"])
def test_both_windows_begin_with_65_535_bytes(client: RawClient, first: str) -> None:
    """A client that names no window has that one. Both must be open."""
    stream = client.begin()
    order = [0, stream] if first == "connection" else [stream, 0]
    client.grant(order[0], MIB)
    assert stops_at(client, stream, DEFAULT_WINDOW)
    client.grant(order[1], 1)
    assert stops_at(client, stream, DEFAULT_WINDOW + 1)
    client.grant(order[1], MIB)
    assert value_of(client, stream) == VALUE


@pytest.mark.usefixtures("stored")
def test_settings_change_the_windows_of_open_streams(client: RawClient) -> None:
    """6.9.2: also to below zero. They don't change the window of the connection."""
    client.change(INITIAL_WINDOW, 0)
    stream = client.begin()
    assert stops_at(client, stream, 0)
    client.change(INITIAL_WINDOW, 1_000)
    assert stops_at(client, stream, 1_000)
    client.change(INITIAL_WINDOW, 400)
    client.grant(stream, 600)
    assert stops_at(client, stream, 1_000)
    client.grant(stream, 3)
    assert stops_at(client, stream, 1_003)
    client.change(INITIAL_WINDOW, MIB)
    assert stops_at(client, stream, DEFAULT_WINDOW)
    client.grant(0, MIB)
    assert value_of(client, stream) == VALUE


def test_a_small_answer_keeps_to_the_window(client: RawClient) -> None:
    """Its status needs no window, so it follows the last byte at once."""
    size = len(client.call().body)
    client.change(INITIAL_WINDOW, size - 1)
    stream = client.begin()
    assert stops_at(client, stream, size - 1)
    client.grant(stream, 1)
    assert client.response(stream).status == 0


def test_small_answers_use_up_the_window_of_the_connection(
    world: GatewayWorld, client: RawClient
) -> None:
    """The others follow when it opens."""
    world.store.write(Put(b"a", VALUE[:4_000]))
    streams = [client.begin() for _ in range(20)]
    client.until(lambda: sum(len(client.responses[one].body) for one in streams) == DEFAULT_WINDOW)
    client.grant(0, MIB)
    assert [value_of(client, one) for one in streams] == [VALUE[:4_000]] * 20


@pytest.mark.usefixtures("stored")
def test_a_full_stream_holds_up_no_other(client: RawClient) -> None:
    """5.2: nor does one that is reset while it waits."""
    client.grant(0, MIB)
    full, cancelled, other = (client.begin() for _ in range(3))
    assert stops_at(client, cancelled, DEFAULT_WINDOW)
    client.send(reset(cancelled))
    for stream in (other, full):
        client.grant(stream, MIB)
        assert value_of(client, stream) == VALUE


@pytest.mark.usefixtures("stored")
def test_the_size_of_frames_follows_the_settings(client: RawClient) -> None:
    """4.2: also when it shrinks during an answer."""
    client.change(MAX_FRAME, MIB)
    client.grant(0, MIB)
    stream = client.begin()
    assert stops_at(client, stream, DEFAULT_WINDOW)
    client.change(MAX_FRAME, FRAME_BYTES)
    client.grant(stream, MIB)
    assert value_of(client, stream) == VALUE


def test_a_watch_that_reads_slowly_gets_all_events(world: GatewayWorld, client: RawClient) -> None:
    """Each of them is larger than its window."""
    client.grant(0, MIB)
    stream = client.begin(WATCH, CREATE, ends=False)
    response = client.responses[stream]
    client.until(lambda: response.body)
    for _ in range(3):
        world.store.write(Put(b"a", VALUE))
    for window in range(DEFAULT_WINDOW, 300_000, 30_000):
        assert stops_at(client, stream, window)
        client.grant(stream, 30_000)

    def values() -> list[bytes]:
        return [each.kv.value for one in response.messages(pb.WatchResponse) for each in one.events]

    client.until(lambda: values() == [VALUE] * 3)


@pytest.mark.usefixtures("stored")
def test_json_keeps_to_the_windows(client: RawClient) -> None:
    """As gRPC does."""
    client.grant(0, MIB)
    stream = client.begin(json_fields("POST /v3/kv/range"), b'{"key": "YQ=="}')
    assert stops_at(client, stream, DEFAULT_WINDOW)
    client.grant(stream, MIB)
    assert client.response(stream).objects()[0]["count"] == "1"


def test_requests_larger_than_the_windows(world: GatewayWorld, client: RawClient) -> None:
    """The gateway opens them as it reads."""
    for number in range(6):
        value = bytes([number]) * MIB
        assert client.call(PUT, put(b"a", value)).status == 0 and world.store.value(b"a") == value


def test_padding_counts_for_the_windows_and_is_given_back(client: RawClient) -> None:
    """6.1: a stream would stall otherwise."""
    data = put(b"a", bytes(300))
    stream = client.begin(PUT, b"", ends=False)
    initial = client.settings.get(INITIAL_WINDOW, DEFAULT_WINDOW)
    for byte in data:
        client.until(lambda: initial + client.credit[stream] >= 257)
        client.credit[stream] -= 257
        client.send(frame(DATA, PADDED, stream, bytes([255, byte]) + bytes(255)))
    client.send(frame(DATA, END_STREAM, stream))
    assert client.response(stream).status == 0


@pytest.mark.parametrize("kind", ["refused", "cancelled", "malformed"])
def test_bytes_that_nobody_reads_are_given_back(client: RawClient, kind: str) -> None:
    """6.9: they count for the window of the connection, which would be used up in the end."""
    assert client.works()
    fields = {"refused": grpc_fields("KV/Missing"), "malformed": [*PUT, ("A", "")]}.get(kind, PUT)
    for _ in range((DEFAULT_WINDOW + client.credit[0]) // (3 * FRAME_BYTES) + 2):
        client.until(lambda: DEFAULT_WINDOW + client.credit[0] >= 3 * FRAME_BYTES)
        client.credit[0] -= 3 * FRAME_BYTES
        stream = client.begin(fields, b"", ends=False)
        data = frame(DATA, 0, stream, put(b"a", bytes(MIB))[:FRAME_BYTES])
        client.send(3 * data, reset(stream) if kind == "cancelled" else b"")
    assert client.works()


def test_a_client_that_ignores_the_window(served: Served, client: RawClient) -> None:
    """6.9.1: the gateway does not collect the bytes of a call that is not reading."""
    served.client.before = Pause(lambda operation: "held" in repr(operation))
    client.send(headers(1, PUT), frame(DATA, 0, 1, put(b"held")))
    client.until(lambda: served.client.before.is_reached)
    client.send(frame(DATA, 0, 1, READ * (FRAME_BYTES // len(READ))) * 400)
    client.until(lambda: client.goaways or client.responses[1].has_ended)
    assert Error.FLOW_CONTROL in (client.responses[1].reset, *(code for _, code in client.goaways))


def test_requests_without_a_token_stay_within_the_window(client: RawClient) -> None:
    """Otherwise anybody could fill the memory with thousands of requests that never end."""
    assert client.works()
    window = client.credit[0]
    part = put(b"a", bytes(16_000))[:15_000]
    for _ in range(window * 3 // 4 // len(part)):
        client.begin(grpc_fields("Cluster/MemberList"), part, ends=False)
    assert client.works()
    assert client.credit[0] < window // 3


@pytest.mark.usefixtures("stored")
def test_the_ping_of_go_waits_only_during_small_answers(
    client: RawClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Go widens its windows after the acknowledgement, which a large answer needs."""
    monkeypatch.setattr(http2_socket, "GO_PING_DELAY_S", 3_600)
    client.send(frame(PING, 0, 0, GO_PING))
    assert client.call(grpc_fields("KV/Missing")).status == 12 and not client.pongs
    client.begin()
    client.until(lambda: client.pongs == [GO_PING])
