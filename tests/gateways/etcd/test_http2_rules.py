"""The rules of HTTP/2 (RFC 9113) and its header compression (RFC 7541), tested from outside.

The name of a case begins with its section. Where the RFC allows two reactions, both pass.
"""

import asyncio

import pytest

from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.limits import ETCD_CALLS_MAXIMUM, ETCD_HEAD_BYTES_MAXIMUM
from tests.gateways.etcd.http2_cases import (
    BODY,
    CONNECTION_ERRORS,
    FIELDS,
    MALFORMED,
    STREAM_ERRORS,
    VALID,
    WRITE,
    put_with,
)
from tests.gateways.etcd.raw_http2 import (
    ACK,
    CONTINUATION,
    DATA,
    DEFAULT_WINDOW,
    ENABLE_PUSH,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HEADERS,
    MAX_STREAMS,
    PADDED,
    PING,
    PREFACE,
    PRIORITY,
    PUT,
    READ,
    SETTINGS,
    TABLE_SIZE,
    Error,
    RawClient,
    block,
    frame,
    goaway,
    grpc_fields,
    headers,
    integer,
    message,
    put,
    request,
    reset,
    settings,
    window_update,
)
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import Pause


@pytest.mark.parametrize("name", VALID)
def test_unusual_frames_are_accepted(peer: RawClient, name: str) -> None:
    """The call is answered, and so is the next one."""
    peer.send(VALID[name])
    assert peer.response(1).status == 0 and peer.works()


@pytest.mark.parametrize(
    ("code", "name"), [(code, name) for code, cases in CONNECTION_ERRORS.items() for name in cases]
)
def test_errors_of_the_connection(peer: RawClient, code: Error, name: str) -> None:
    """The gateway names the error, and closes the connection."""
    peer.send(CONNECTION_ERRORS[code][name])
    assert peer.error() == code


@pytest.mark.parametrize("name", STREAM_ERRORS)
def test_errors_of_a_stream(peer: RawClient, name: str) -> None:
    """The gateway ends the stream, or the whole connection (5.4)."""
    frames, codes = STREAM_ERRORS[name]
    peer.send(frames)
    peer.until(lambda: peer.goaways or peer.responses[1].reset is not None)
    if peer.goaways:
        assert peer.error() in codes
    else:
        assert peer.responses[1].reset in codes and peer.works()


@pytest.mark.parametrize("name", MALFORMED)
def test_a_malformed_request_is_not_executed(peer: RawClient, name: str) -> None:
    """It ends only its stream: the connection of a proxy has the calls of many callers."""
    peer.send(MALFORMED[name])
    response = peer.response(1)
    assert response.reset == Error.PROTOCOL or response.headers[":status"] == "400"
    assert peer.works() and peer.world.store.value(b"malformed") is None


@pytest.mark.parametrize(
    "start",
    [
        PREFACE.replace(b"SM", b"XX") + settings(),
        PREFACE + frame(PING, 0, 0, bytes(8)),
        PREFACE + request(1),
        PREFACE + frame(SETTINGS, ACK, 0),
    ],
    ids=["text", "PING", "HEADERS", "acknowledgement"],
)
def test_an_invalid_preface(world: GatewayWorld, served: Served, start: bytes) -> None:
    """3.4: the connection ends, and GOAWAY may be left out."""
    assert RawClient(world, served, start).error() in (Error.PROTOCOL, None)


def test_frames_may_be_cut_at_every_byte(world: GatewayWorld, served: Served) -> None:
    """The gateway reads each byte by itself."""
    client = RawClient(world, served, b"")
    start = PREFACE + settings((MAX_STREAMS, 1)) + frame(PING, 0, 0, b"12345678")
    frames = VALID["6.10 a block in parts"].removesuffix(BODY)
    frames += frame(DATA, END_STREAM | PADDED, 1, b"\2" + READ + bytes(2))
    for byte in start + frames:
        client.send(bytes([byte]))
        world.run(asyncio.sleep(0))
    assert client.response(1).status == 0 and client.pongs == [b"12345678"]


def test_pings_and_settings_are_acknowledged(client: RawClient) -> None:
    """6.5.3 and 6.7: each of them once and in order, but not an acknowledgement."""
    bodies = [bytes([number]) * 8 for number in range(3)]
    client.send(frame(PING, ACK, 0, b"unwanted"), settings(), settings((MAX_STREAMS, 5)))
    client.send(*(frame(PING, 0xFE, 0, body) for body in bodies))
    client.until(lambda: len(client.pongs) == 3)
    assert (client.pongs, client.acknowledgements) == (bodies, 3)
    assert client.settings.get(ENABLE_PUSH, 0) == 0


def test_a_smaller_header_table_is_confirmed(client: RawClient) -> None:
    """4.3.1: nghttp2 ends the connection otherwise, and nginx asks for a table of no bytes."""
    assert client.works()
    client.change(TABLE_SIZE, 0)
    assert client.works() and client.works()


def test_late_frames_on_closed_streams(client: RawClient) -> None:
    """5.1: the client may have sent them before it saw the end. They change the header table."""
    client.send(request(1), headers(3, grpc_fields("KV/Missing")))
    assert [client.response(stream).status for stream in (1, 3)] == [0, 12]
    client.send(window_update(1, 1), frame(PRIORITY, 0, 1, bytes(5)), reset(1))
    trailers = block([("token", dict(FIELDS)["token"])], b"\x40")
    client.send(frame(DATA, 0, 3, READ), frame(HEADERS, END_HEADERS | END_STREAM, 3, trailers))
    client.send(frame(HEADERS, END_HEADERS, 5, block(FIELDS[:-1]) + b"\xbe"))
    client.send(frame(DATA, END_STREAM, 5, READ))
    assert client.response(5).status == 0 and client.responses[1].reset is None


def test_a_stream_is_not_used_twice(world: GatewayWorld, client: RawClient) -> None:
    """5.1.1: the gateway ignores the second request, or ends the connection."""
    assert client.call().status == 0
    client.send(put_with(), request(3))
    client.until(lambda: client.goaways or client.responses[3].has_ended)
    assert world.store.value(b"malformed") is None


def test_equal_blocks_can_mean_different_headers(world: GatewayWorld, client: RawClient) -> None:
    """An index names another field after each new entry, and each block adds its entries."""
    names = {"KV/Put": put(b"a", b"1"), "KV/DeleteRange": READ}
    rest = block(PUT[:2] + PUT[3:])
    stream = 1
    for name, body in list(names.items()) * 3:
        for path in (block([grpc_fields(name)[2]], b"\x40"), b"\xbe", b"\xbe"):
            client.send(frame(HEADERS, END_HEADERS, stream, path + rest))
            client.send(frame(DATA, END_STREAM, stream, body))
            assert client.response(stream).status == 0
            assert world.store.value(b"a") == (b"1" if name == "KV/Put" else None)
            stream += 2
    client.send(frame(HEADERS, END_HEADERS, stream, integer(62 + 5, 7, 0x80) + rest))
    client.send(frame(DATA, END_STREAM, stream, put(b"a", b"2")))
    assert client.response(stream).status == 0 and world.store.value(b"a") == b"2"


@pytest.mark.parametrize(
    "extra",
    [
        block([("a", "b" * ETCD_HEAD_BYTES_MAXIMUM)]),
        block([("a", "b" * 4_000)], b"\x40") + b"\xbe" * 12_000,
    ],
    ids=["long", "repeated"],
)
def test_headers_beyond_the_limit(world: GatewayWorld, client: RawClient, extra: bytes) -> None:
    """10.5.1: also if they are small before their decompression."""
    client.send(frame(HEADERS, 0, 1, block(PUT) + extra[:9_000]))
    client.send(frame(CONTINUATION, END_HEADERS, 1, extra[9_000:]))
    client.send(frame(DATA, END_STREAM, 1, WRITE))
    client.until(lambda: client.is_closed or client.responses[1].has_ended)
    assert client.responses[1].status != 0 and world.store.value(b"malformed") is None


def test_more_streams_than_allowed_before_the_settings(world: GatewayWorld, served: Served) -> None:
    """5.1.2 and 8.7: each is answered, or refused and not executed. The connection goes on."""
    streams = range(1, 2 * 1_100, 2)
    start = [PREFACE, settings(), *(headers(one, PUT) for one in streams)]
    start += [frame(DATA, END_STREAM, one, put(b"%d" % one)) for one in streams]
    client = RawClient(world, served, b"".join(start))
    for stream in streams:
        response = client.response(stream)
        is_stored = world.store.value(b"%d" % stream) == b""
        assert response.status == 0 if is_stored else response.reset == Error.REFUSED_STREAM
    assert sum(client.responses[one].status == 0 for one in streams) >= ETCD_CALLS_MAXIMUM
    client.grant(0, DEFAULT_WINDOW)
    assert client.works()


def test_the_limit_of_streams(client: RawClient) -> None:
    """5.1.2: one more is refused. A reset makes room at once."""
    count = client.settings[MAX_STREAMS]
    client.send(*(headers(2 * number + 1) for number in range(count + 1)))
    assert client.response(2 * count + 1).reset in (Error.REFUSED_STREAM, Error.PROTOCOL)
    client.send(reset(1))
    assert client.works()
    assert sum(response.reset is not None for response in client.responses.values()) == 1


def test_the_last_stream_of_a_connection(client: RawClient) -> None:
    """5.1.1: numbers may be left out."""
    client.send(request(2**31 - 1))
    assert client.response(2**31 - 1).status == 0


def test_running_calls_are_answered_after_the_client_says_goaway(
    served: Served, client: RawClient
) -> None:
    """6.8: a client would repeat them otherwise, and its puts would run twice."""
    pause = served.client.after = Pause(lambda operation: "counted" in repr(operation))
    streams = [client.begin(PUT, put(b"counted")) for _ in range(20)]
    unfinished = client.begin(PUT, put(b"counted")[:7], ends=False)
    client.until(lambda: pause.is_reached)
    client.send(goaway(), frame(PING, 0, 0, bytes(8)))
    client.until(lambda: client.pongs)
    pause.resume()
    client.send_data(unfinished, put(b"counted")[7:])
    assert [client.response(one).status for one in (*streams, unfinished)] == [0] * 21
    stored = RawClient(client.world, served).call(body=message(pb.RangeRequest(key=b"counted")))
    assert stored.messages(pb.RangeResponse)[0].kvs[0].version == 21


def test_goaway_in_one_packet_with_its_calls(client: RawClient) -> None:
    """They have not begun when the gateway reads it. It may have any text at its end."""
    client.send(request(1), request(3), frame(GOAWAY, 0, 0, bytes(8) + b"\xffbye"))
    assert [client.response(stream).status for stream in (1, 3)] == [0, 0]


def test_an_error_names_the_last_stream(client: RawClient) -> None:
    """6.8: the client repeats the calls above it, so none of those may have begun."""
    client.send(request(1), request(7))
    client.response(7)
    client.send(window_update(0, 0))
    assert client.error() == Error.PROTOCOL and client.goaways[-1][0] >= 7


def test_a_gateway_that_stops_answers_its_running_calls(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """6.8: a call that crosses GOAWAY is answered, or the client learns that it may repeat it."""
    pause = served.client.after = Pause(lambda operation: "running" in repr(operation))
    idle = RawClient(world, served)
    running = client.begin(PUT, put(b"running"))
    client.until(lambda: pause.is_reached)
    stopping = world.loop.create_task(served.connections.close(600))
    assert idle.error() == Error.NONE
    client.until(lambda: client.goaways)
    crossing = client.responses[client.begin(PUT, put(b"crossing"))]
    pause.resume()
    assert client.response(running).status == 0 and client.error() == Error.NONE
    idle.socket.close()
    client.socket.close()
    world.until(stopping.done)
    last_stream = client.goaways[-1][0]
    if world.store.value(b"crossing") is None:
        assert last_stream == 1 or crossing.reset == Error.REFUSED_STREAM
    else:
        assert last_stream >= 3 and crossing.status == 0
