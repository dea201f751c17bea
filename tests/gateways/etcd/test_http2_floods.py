"""Frames that cost the gateway work and serve no call (RFC 9113, 10.5), and their ordinary use."""

from collections.abc import Callable

import pytest

from raftudp.core.store.commands import Put
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.etcd.transport.http2 import floods
from tests.gateways.etcd.raw_http2 import (
    ACK,
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    HEADERS,
    INITIAL_WINDOW,
    PADDED,
    PING,
    PRIORITY,
    SETTINGS,
    Error,
    RawClient,
    block,
    frame,
    goaway,
    grpc_fields,
    headers,
    request,
    reset,
    settings,
    window_update,
)
from tests.gateways.http.world import GatewayWorld, Served

pytestmark = pytest.mark.thorough
FLOOD = 5_000
"""The gateway must have refused a flood after so many rounds."""
A_PING = frame(PING, 0, 0, bytes(8))
SHORT = b"\x83\x86\x84"
"""The shortest valid headers."""
WAITING = block(grpc_fields("Cluster/MemberList", {"token": None}))
WITHOUT_END = frame(HEADERS, 0, 1, SHORT)


@pytest.fixture(autouse=True)
def _no_credit_for_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """Then a slow machine has the same results."""
    monkeypatch.setattr(floods, "CREDIT_PER_SECOND", 0)
    monkeypatch.setattr(floods, "CANCELS_PER_SECOND", 0)


def opening(stream: int) -> bytes:
    return frame(HEADERS, END_HEADERS, stream, SHORT)


FLOODS: dict[str, tuple[bytes, Callable[[int], bytes]]] = {
    "resets": (b"", lambda stream: opening(stream) + reset(stream)),
    "resets of a closed stream": (opening(1), lambda _: reset(1)),
    "resets by the gateway": (b"", lambda stream: opening(stream) + window_update(stream, 0)),
    "malformed requests": (
        b"",
        lambda stream: frame(HEADERS, END_HEADERS | END_STREAM, stream, b"\x83"),
    ),
    "streams beyond the limit": (b"", lambda stream: frame(HEADERS, END_HEADERS, stream, WAITING)),
    "pings": (b"", lambda _: A_PING),
    "answers to no ping": (b"", lambda _: frame(PING, ACK, 0, bytes(8))),
    "settings": (b"", lambda stream: settings((INITIAL_WINDOW, stream))),
    "empty settings": (b"", lambda _: settings()),
    "acknowledgements": (b"", lambda _: frame(SETTINGS, ACK, 0)),
    "empty data": (headers(1), lambda _: frame(DATA, 0, 1)),
    "only padding": (headers(1), lambda _: frame(DATA, PADDED, 1, b"\0")),
    "priorities": (b"", lambda stream: frame(PRIORITY, 0, stream, bytes(5))),
    "unknown frames": (b"", lambda _: frame(0xEE, 0, 0)),
    "empty data on a closed stream": (opening(1) + reset(1), lambda _: frame(DATA, END_STREAM, 1)),
    "goaways": (headers(1), lambda _: goaway()),
    "empty continuations": (WITHOUT_END, lambda _: frame(CONTINUATION, 0, 1)),
    "continuations": (WITHOUT_END, lambda _: frame(CONTINUATION, 0, 1, block([("a", "b" * 9)]))),
}


@pytest.mark.parametrize("name", FLOODS)
def test_a_flood_ends_its_connection(
    world: GatewayWorld, served: Served, client: RawClient, name: str
) -> None:
    """The client learns why, and other clients are served."""
    start, each = FLOODS[name]
    client.send(start, *map(each, range(1, 2 * FLOOD, 2)))
    is_wrong_anyway = name in ("resets by the gateway", "acknowledgements")
    allowed_errors = [Error.ENHANCE_YOUR_CALM]
    if is_wrong_anyway:
        allowed_errors.append(Error.PROTOCOL)
    assert client.error() in allowed_errors
    assert RawClient(world, served).works()


def answered(client: RawClient, count: int) -> range:
    """Make so many calls at once."""
    streams = range(client.next_stream, client.next_stream + 2 * count, 2)
    client.next_stream += 2 * count
    client.send(*(request(stream, grpc_fields("KV/Missing")) for stream in streams))
    assert all(client.response(stream).status == 12 for stream in streams)
    return streams


def test_a_ping_after_each_answer(client: RawClient) -> None:
    """Go's client measures the link in this way."""
    for _ in range(10):
        client.send(A_PING * len(answered(client, 100)))
    client.until(lambda: len(client.pongs) == 1_000)
    assert client.works()


def test_pings_and_window_updates_during_one_long_answer(
    world: GatewayWorld, client: RawClient
) -> None:
    """Some clients send them for each read of their program."""
    world.store.write(Put(b"a", bytes(200_000)))
    client.change(INITIAL_WINDOW, 256)
    stream = client.begin()
    response = client.responses[stream]
    for read in range(0, 200_000, 256):
        client.until(lambda read=read: len(response.body) > read)
        client.send(A_PING)
        client.grant(0, 256)
        client.grant(stream, 256)
    assert len(client.response(stream).messages(pb.RangeResponse)) == 1


def test_a_client_cancels_all_its_calls_again_and_again(
    world: GatewayWorld, client: RawClient
) -> None:
    """For example at a shared deadline, while the cluster elects a leader."""
    for first in range(1, 6_000, 2_000):
        streams = range(first, first + 2_000, 2)
        client.send(*(frame(HEADERS, END_HEADERS, stream, WAITING) for stream in streams), A_PING)
        client.until(lambda: client.pongs)
        client.pongs.clear()
        world.skip(1)
        client.send(*map(reset, streams))
    assert client.works()


def test_a_reset_after_each_answer(client: RawClient) -> None:
    """Go's client sends one if it has not ended its own half."""
    for _ in range(3):
        client.send(*map(reset, answered(client, 800)))
    assert client.works()
