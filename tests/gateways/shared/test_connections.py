"""HTTP/1.1 as real clients speak it."""

import asyncio
import socket
from collections.abc import Callable
from random import Random
from typing import Any

import pytest
import uvloop

from raftudp.common.old_data.limits import VALUE_BYTES_OLD
from raftudp.core.store.commands import Put
from raftudp.gateways.shared import connections
from raftudp.limits import (
    HTTP_HEAD_BYTES_MAXIMUM,
    HTTP_IDLE_TIMEOUT_S,
    HTTP_PROGRESS_BYTES,
    HTTP_SMALL_BYTES,
    HTTP_TRANSFER_TIMEOUT_S,
)
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, NARROW_BYTES, GatewayWorld, Served
from tests.in_memory_async_client import Pause

CHUNKED = {"Content-Length": None, "Transfer-Encoding": "chunked"}
HEAD = f"Host: localhost\r\nAuthorization: Bearer {ADMINISTRATOR_TOKEN}\r\n".encode()


@pytest.mark.parametrize(
    ("token", "headers", "status"),
    [("wrong", {}, 401), ("", {}, 413), ("", {"X-Long": "x" * HTTP_HEAD_BYTES_MAXIMUM}, 431)],
)
@pytest.mark.parametrize("connection", ["keep-alive", "close"])
def test_a_refused_upload_gets_its_answer(
    http: Served, token: str, headers: dict[str, str], status: int, connection: str
) -> None:
    """The caller sends everything before it reads. The connection ends without a reset."""
    headers = {**headers, "Connection": connection}
    call = http.begin("PUT /v1/keys/a", bytes(16 * VALUE_BYTES_OLD), headers, token)
    assert call.answer().status == status
    call.until(lambda: call.is_closed)


def test_the_discarded_rest_has_a_limit(http: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    """Then the connection is reset."""
    monkeypatch.setattr(connections, "HTTP_DISCARDED_BYTES_MAXIMUM", 1)
    with pytest.raises(ConnectionError):
        http.begin("PUT /v1/keys/a", bytes(32 * VALUE_BYTES_OLD))


def test_a_body_counts_with_its_real_size(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Small chunked bodies pass while a large one has used up the memory. Large ones wait."""
    monkeypatch.setattr("raftudp.gateways.shared.gateway.HTTP_BUFFER_BYTES_MAXIMUM", 1)
    http = world.gateway()
    large = bytes(HTTP_SMALL_BYTES + 1)
    pause = http.client.before = Pause(lambda _: True)
    first = http.begin("PUT /v1/keys/large", large)
    world.until(lambda: pause.is_reached)
    calls = [http.begin("PUT /v1/keys/a", b"3\r\nabc\r\n", CHUNKED) for _ in range(40)]
    for call in calls:
        call.send(b"0\r\n\r\n")
    assert {call.answer().status for call in calls} == {200}
    second = http.begin("PUT /v1/keys/large", large)
    world.until(lambda: http.gateway.body_memory.waiting_count)
    pause.resume()
    assert first.answer().status == second.answer().status == 200
    world.until(lambda: not http.gateway.body_memory.used)


@pytest.mark.parametrize(("framing", "body"), [({}, b"abc"), (CHUNKED, b"3\r\nabc\r\n0\r\n\r\n")])
def test_an_offer_of_http_2_is_declined(
    http: Served, world: GatewayWorld, framing: Any, body: bytes
) -> None:
    """Java's client makes it in each request. The body is kept."""
    offer = {"Connection": "Upgrade, HTTP2-Settings", "Upgrade": "h2c", "HTTP2-Settings": "AA"}
    assert http("PUT /v1/keys/a", body, {**offer, **framing}).status == 200
    assert world.store.value(b"a") == b"abc"


def test_requests_that_do_not_wait_for_their_answers(http: Served) -> None:
    """They run in order, however their bytes are divided."""
    put = b"PUT /v1/keys/a HTTP/1.1\r\n" + HEAD + b"Content-Length: 1\r\n\r\n"
    get = b"GET http://localhost/v1/keys/a HTTP/1.1\r\n" + HEAD + b"\r\n"
    data = put + b"1" + get + put + b"2" + get
    for cut in range(1, len(data), 7):
        call = http.connect(data[:cut])
        http("GET /livez")
        call.send(data[cut:])
        assert [call.answer().body for _ in range(4)][1::2] == [b"1", b"2"]


def test_a_caller_that_waits_for_permission_to_send(http: Served) -> None:
    """It gets that only with a valid token."""
    expect = {"Expect": "100-continue", "Content-Length": "1"}
    assert http("PUT /v1/keys/a", b"", expect, "wrong").status == 401
    call = http.begin("PUT /v1/keys/a", b"", expect)
    assert call.answer().status == 100
    call.send(b"1")
    assert call.answer().status == 200


@pytest.mark.parametrize(
    ("body", "headers"),
    [
        (b"3\r\nabc\r\nx\r\n", CHUNKED),
        (b"3\r\nabc\r\n0\r\n\r\n", {"Transfer-Encoding": "chunked"}),
        (b"3\r\nabc\r\n0\r\n\r\n", {**CHUNKED, "Transfer-Encoding": "gzip, chunked"}),
        (b"abc", {"Content-Length": "-3"}),
        (b"abc", {"content-length": "2"}),
    ],
)
def test_a_body_whose_end_is_not_clear(
    http: Served, world: GatewayWorld, body: bytes, headers: Any
) -> None:
    """Nothing is stored."""
    assert http("PUT /v1/keys/a", body, headers).status == 400
    assert world.store.value(b"a") is None


def test_headers_after_the_body_have_no_effect(http: Served) -> None:
    """A proxy that checks headers does not see them."""
    trailer = b"1\r\na\r\n0\r\nIf-Match: *\r\n\r\n"
    assert http("PUT /v1/keys/a", trailer, CHUNKED).status == 200


def test_a_character_set_in_place_of_a_content_encoding(http: Served, world: GatewayWorld) -> None:
    """Many programs for Apache HttpClient send this. The body is not compressed."""
    assert http("PUT /v1/keys/a", b"1", {"Content-Encoding": "UTF-8"}).status == 200
    assert world.store.value(b"a") == b"1"


def test_a_head_without_an_end(http: Served) -> None:
    """It is refused before it takes much memory."""
    endless = b"GET / HTTP/1.1\r\nX: " + b"x" * 3 * HTTP_HEAD_BYTES_MAXIMUM
    assert http.connect(endless).answer().status == 431


def test_http_1_0(http: Served) -> None:
    """nginx speaks it by default. A stream has no chunks, and other answers end the connection."""
    watch = http.connect(b"GET /v1/watch HTTP/1.0\r\n" + HEAD + b"\r\n")
    assert watch.events(b"ready")[0]["event"] == "ready"
    call = http.connect(b"GET /livez HTTP/1.0\r\n\r\n")
    assert call.answer().body == b"live\n"
    call.until(lambda: call.is_closed)


def test_damaged_requests_cause_no_failure(http: Served, world: GatewayWorld) -> None:
    """Each connection ends with its caller, and the gateway still answers."""
    random = Random(1)
    offer = b"Connection: Upgrade\r\nUpgrade: h2c\r\nExpect: 100-continue\r\n"
    parts = [
        b"PUT /v1/keys/a?ttl=5 HTTP/1.1\r\n" + HEAD + offer + b"Content-Length: 1\r\n\r\na",
        b"POST /v1/locks/a HTTP/1.1\r\n" + HEAD + b"Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        b"POST /v1/codes HTTP/1.0\r\nConnection: close\r\n" + HEAD + b"\r\n",
        b"HEAD /v1/watch HTTP/1.1\r\n" + HEAD + b"\r\n",
        b"CONNECT localhost:1 HTTP/1.1\r\n\r\n",
        b"OPTIONS * HTTP/1.1\r\n\r\n",
    ]
    for _ in range(200):
        data = bytearray(b"".join(random.choices(parts, k=2)))
        at = random.randrange(len(data))
        data[at : at + random.randrange(3)] = random.choice(
            [b"", b"\r\n", b"\xff", b"[", b" ", b"9"]
        )
        call = http.connect(bytes(data))
        probe = http.begin("GET /livez")
        assert probe.answer().status == 200
        call.socket.close()
        probe.socket.close()
    world.until(lambda: not http.connections.open and not http.connections.tasks)


LARGE = bytes(range(256)) * (VALUE_BYTES_OLD // 256)
GET_LARGE = b"GET /v1/keys/large HTTP/1.1\r\n" + HEAD + b"\r\n"


def test_the_next_request_waits_until_an_answer_is_read(http: Served, world: GatewayWorld) -> None:
    """So a caller that reads nothing has only one answer in the gateway's memory."""
    world.store.write(Put(b"large", LARGE))
    put = b"PUT /v1/keys/a HTTP/1.1\r\n" + HEAD + b"Content-Length: 1\r\n\r\n1"
    slow = http.connect(GET_LARGE + put, is_narrow=True)
    world.until(http.has_full_socket)
    assert [http("GET /v1/keys/a").status for _ in range(3)] == [404] * 3
    assert slow.answer().body == LARGE
    assert slow.answer().status == 200


def test_unread_answers_have_a_limit(
    http: Served, world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The caller that has not read for the longest time loses its connection."""
    monkeypatch.setattr(connections, "HTTP_BUFFER_BYTES_MAXIMUM", 1)
    world.store.write(Put(b"large", LARGE))
    http.connect(GET_LARGE, is_narrow=True)
    world.until(http.has_full_socket)
    (first,) = http.connections.open
    second = http.connect(GET_LARGE, is_narrow=True)
    world.until(first.closed.done)
    assert second.answer().body == LARGE


def test_a_caller_that_never_reads_is_closed(
    http: Served, world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its answer does not stay in memory."""
    world.store.write(Put(b"large", LARGE))
    slow = http.connect(b"", is_narrow=True)
    world.until(lambda: http.connections.open)
    monkeypatch.setattr(connections, "HTTP_TRANSFER_TIMEOUT_S", 0)
    slow.send(GET_LARGE)
    world.until(lambda: not http.connections.open)


def test_a_stop_does_not_wait_for_a_caller_that_does_not_read(
    http: Served, world: GatewayWorld
) -> None:
    """Its connection is closed when the time is over. Later ones are closed at once."""
    world.store.write(Put(b"large", LARGE))
    http.connect(GET_LARGE, is_narrow=True)
    world.until(http.has_full_socket)
    world.run(http.connections.close(0))
    assert not http.connections.open
    late = http.connect(b"")
    late.until(lambda: late.is_closed)


def test_a_body_that_is_cut_off_is_not_stored(http: Served, world: GatewayWorld) -> None:
    """Its caller has gone."""
    call = http.begin("PUT /v1/keys/a", b"half", {"Content-Length": "8"})
    world.until(lambda: http.connections.tasks)
    call.socket.close()
    world.until(lambda: not http.connections.tasks)
    assert world.store.value(b"a") is None


def test_a_gateway_without_a_replica_is_live_but_not_ready(http: Served) -> None:
    """The answer says what to check."""
    answer = http("GET /readyz")
    assert (http("GET /livez").status, answer.status) == (200, 503)
    assert b"--servers" in answer.body


@pytest.mark.parametrize(
    "head",
    [
        b"GET /livez HTTP/1.1\r\n",
        b"GET /livez HTTP/1.1\r\nHost: localhost\r\nHost: localhost\r\n",
        b"GET /livez HTTP/1.0\r\nHost: other\r\nHost: localhost\r\n",
        b"GET /livez HTTP/1.1\r\nHost: localhost/a b\r\n",
        b"GET http://user@localhost/livez HTTP/1.1\r\nHost: localhost\r\n",
    ],
)
def test_a_request_names_exactly_one_host(http: Served, head: bytes) -> None:
    """RFC 9112, section 3.2. A proxy could check another one than the gateway."""
    answer = http.connect(head + b"\r\n").answer()
    assert answer.status == 400 and b"Host" in answer.body


def test_a_whole_url_in_place_of_a_path(http: Served) -> None:
    """Its host counts, and not the header. Its query may come right after the host."""
    assert http("PUT /v1/keys/a", b"secret").status == 200
    assert http("GET http://localhost/v1/keys/a").body == b"secret"
    assert http("GET http://localhost?x=/v1/keys/a").body == http("GET /?x=/v1/keys/a").body
    assert http("GET http://other.example/v1/keys/a").status == 403


def test_a_length_with_very_many_digits(http: Served, world: GatewayWorld) -> None:
    """Python can't convert so many, but they are zeros."""
    assert http("PUT /v1/keys/a", b"1", {"Content-Length": "0" * 5_000 + "1"}).status == 200
    assert http("PUT /v1/keys/a", b"2", {"Content-Length": "9" * 5_000}).status == 400
    assert world.store.value(b"a") == b"1"


BODY = b"a\nb\r\n\n\r\n\r\nGET /livez HTTP/1.1\n\n\r"


@pytest.mark.thorough
@pytest.mark.parametrize("line_end", [b"\n", b"\r\n"])
def test_lines_of_a_head_may_end_in_a_bare_lf(http: Served, line_end: bytes) -> None:
    """Section 2.2. Bodies stay as they are, however the bytes are divided."""

    def head(method: bytes, more: bytes = b"") -> bytes:
        lines = b"%b /v1/keys/a HTTP/1.1\r\n%b%b\r\n" % (method, HEAD, more)
        return lines.replace(b"\r\n", line_end)

    offer = b"Connection: Upgrade\r\nUpgrade: h2c\r\n"
    data = head(b"PUT", b"Content-Length: %d\r\n" % len(BODY)) + BODY + line_end + head(b"GET")
    data += head(b"PUT", offer + b"Transfer-Encoding: chunked\r\n")
    data += b"%x\r\n%b\r\n1\r\n\n\r\n0\r\nA: b\r\n\r\n" % (len(BODY), BODY) + head(b"GET")
    divisions = [[data[:cut], data[cut:]] for cut in range(len(data))]
    call = http.connect(b"")
    call.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    for parts in (*divisions, [bytes([byte]) for byte in data]):
        for part in parts:
            call.send(part)
            http.read_what_has_arrived()
        assert [call.answer().body for _ in range(4)][1::2] == [BODY, BODY + b"\n"]


@pytest.mark.parametrize(
    "rest",
    [
        b"X: a\rContent-Length: 0\n\n",
        b"X: a\r\r\n\n",
        b"X: a\n\r\r\n",
        b"X: a\0\n\n",
        b"X: a\n folded\n\n",
        b"X : a\n\n",
        b"Content-Length: +1\n\na",
        b"Content-Length: 1, 1\n\na",
        b"Content-Length: 1\nTransfer-Encoding: chunked\n\n0\r\n\r\n",
        b"Transfer-Encoding: identity\n\n",
        b"Transfer-Encoding: gzip, chunked\n\n0\r\n\r\n",
        b"Transfer-Encoding: chunked\nTransfer-Encoding: chunked\n\n0\r\n\r\n",
        b"Transfer-Encoding: chunked\n\n1\na\r\n0\r\n\r\n",
        b"Transfer-Encoding: chunked\n\n1\r\na\n0\r\n\r\n",
        b"Transfer-Encoding: chunked\n\n1;x\ny\r\na\r\n0\r\n\r\n",
        b"Transfer-Encoding: chunked\n\n0\r\n\n",
        b"Transfer-Encoding: chunked\n\n0\r\nA: b\n\r\n",
        b"Transfer-Encoding: chunked\n\n" + b"f" * 17 + b"\r\n",
    ],
)
def test_nothing_runs_after_a_request_whose_end_is_not_clear(
    http: Served, world: GatewayWorld, rest: bytes
) -> None:
    """Sections 2.2, 5, 6.3 and 7.1. A proxy could take the next request for a part of this one."""
    put = b"PUT /v1/keys/a HTTP/1.1\r\n" + HEAD
    call = http.connect(put + rest + put + b"\r\n")
    answer = call.answer()
    assert answer.status == 400 and "URL" not in answer["error"]
    call.until(lambda: call.is_closed)
    assert world.store.value(b"a") is None


@pytest.mark.parametrize(
    ("start", "status", "advice"),
    [
        (b"\r\n\nGET /livez HTTP/1.1", 200, b"live"),
        (b"GET /livez HTTP/1.2", 200, b"live"),
        (b"GET HTTP://localhost/livez HTTP/1.1", 200, b"live"),
        (b"GET /livez HTTP/2.0", 505, b"use HTTP/1.1"),
        (b"GET /a b HTTP/1.1", 400, b"%XX"),
        (b"GET /\xc3\xa9 HTTP/1.1", 400, b"%XX"),
        (b"get /livez HTTP/1.1", 400, b"method"),
        (b"GET * HTTP/1.1", 400, b"path"),
        (b"GET ftp://localhost/livez HTTP/1.1", 400, b"path"),
        (b"GET http:///livez HTTP/1.1", 400, b"path"),
        (b"GET http://localhost:x/livez HTTP/1.1", 400, b"Host"),
        (b"CONNECT localhost:1 HTTP/1.1", 400, b"proxy"),
        (b"GET /livez HTTP/1.0\r\nTransfer-Encoding: chunked", 400, b"Content-Length"),
        (b"GET /livez HTTP/1.1\r\nTransfer-Encoding: gzip", 400, b"uncompressed"),
        pytest.param(
            b"GET /%b HTTP/1.1" % (b"a" * HTTP_HEAD_BYTES_MAXIMUM), 414, b"less", id="URL"
        ),
        pytest.param(b"GET / HTTP/1.1" + b"\r\na:" * 20_000, 431, b"less", id="headers"),
    ],
)
def test_the_start_of_a_request(http: Served, start: bytes, status: int, advice: bytes) -> None:
    """Sections 2.3, 3 and 6.1. The advice fits the mistake."""
    answer = http.connect(start + b"\r\n" + HEAD + b"\r\n").answer()
    assert answer.status == status and advice in answer.body


def test_an_invalid_request_is_refused_in_its_turn(http: Served) -> None:
    """Section 9.3.2: answers have the order of their requests."""
    call = http.connect(b"GET /livez HTTP/1.1\r\n" + HEAD + b"\r\nGET /a b HTTP/1.1\r\n\r\n")
    assert [call.answer().status for _ in range(2)] == [200, 400]


def test_nothing_runs_after_connection_close(http: Served, world: GatewayWorld) -> None:
    """Section 9.6."""
    first = b"GET /livez HTTP/1.1\r\nConnection: a, close\r\n" + HEAD + b"\r\n"
    call = http.connect(first + b"PUT /v1/keys/a HTTP/1.1\r\n" + HEAD + b"\r\n")
    assert call.answer().headers["connection"] == "close"
    call.until(lambda: call.is_closed)
    assert world.store.value(b"a") is None


def test_many_requests_that_do_not_wait(http: Served) -> None:
    """The gateway stops reading while they wait, and goes on afterwards."""
    request = b"GET /livez HTTP/1.1\nHost: localhost\nX: %b\n\n" % (b"x" * 1_000)
    call = http.connect(request * 400)
    assert {call.answer().status for _ in range(400)} == {200}


def test_the_refusal_of_head_has_no_body(http: Served) -> None:
    """RFC 9110, section 9.3.2."""
    call = http.connect(b"HEAD /livez HTTP/1.1\r\n\r\n")
    call.until(lambda: call.is_closed)
    assert (call.answers[0].status, call.answers[0].body) == (400, b"")


def test_expect_is_a_list(http: Served) -> None:
    """RFC 9110, section 10.1.1."""
    expect = {"Expect": "other, 100-Continue", "Content-Length": "1"}
    assert http.begin("PUT /v1/keys/a", b"", expect).answer().status == 100


@pytest.mark.parametrize("header", [b"", b"Connection: close\r\n"])
def test_a_slow_reader_keeps_its_connection(
    http: Served, world: GatewayWorld, header: bytes
) -> None:
    """Its answer takes many times the limits for a stall and for an idle connection."""
    world.store.write(Put(b"large", LARGE))
    slow = http.connect(GET_LARGE[:-2] + header + b"\r\n", is_narrow=True)
    world.until(http.has_full_socket)
    while not (slow.answers and slow.answers[0].is_complete):
        world.skip(HTTP_TRANSFER_TIMEOUT_S / 3)
        slow.read(NARROW_BYTES)
    assert slow.answer().body == LARGE


def test_a_reader_that_stops_is_closed(http: Served, world: GatewayWorld) -> None:
    """Earlier progress does not help it."""
    world.store.write(Put(b"large", LARGE))
    slow = http.connect(GET_LARGE, is_narrow=True)
    world.until(http.has_full_socket)
    slow.read(NARROW_BYTES)
    world.until(lambda: world.skip(1) or not http.connections.open)
    assert world.skipped_s < HTTP_IDLE_TIMEOUT_S


def test_an_idle_connection_is_closed_in_time(http: Served, world: GatewayWorld) -> None:
    """Not earlier, because a proxy may still use it."""
    assert http("GET /livez").status == 200
    world.until(lambda: world.skip(1) or not http.connections.open)
    assert HTTP_IDLE_TIMEOUT_S - 10 < world.skipped_s < HTTP_IDLE_TIMEOUT_S + 10


def test_a_slow_sender_keeps_its_connection_until_it_stalls(
    http: Served, world: GatewayWorld
) -> None:
    """The limit is for each part of a body."""
    whole, half = (http.begin("PUT /v1/keys/a", b"", {"Content-Length": n}) for n in "45")
    for _ in range(4):
        http.read_what_has_arrived()
        world.skip(HTTP_TRANSFER_TIMEOUT_S / 2)
        whole.send(b"a")
        half.send(b"b")
    assert whole.answer().status == 200
    world.skip(HTTP_TRANSFER_TIMEOUT_S)
    assert half.answer().status == 408
    assert world.store.value(b"a") == b"aaaa"


def test_a_sender_without_a_token_must_not_be_very_slow(http: Served, world: GatewayWorld) -> None:
    """Otherwise anybody could hold all connections with a few bytes."""
    call = http.begin("POST /v1/session", b"", {"Content-Length": "4"})
    for _ in range(2):
        http.read_what_has_arrived()
        call.send(b" ")
        http.read_what_has_arrived()
        world.skip(HTTP_TRANSFER_TIMEOUT_S / 2)
    assert call.answer().status == 408


@pytest.mark.parametrize(("size", "status"), [(HTTP_PROGRESS_BYTES, 200), (1, 408)])
def test_a_large_body_must_grow(http: Served, world: GatewayWorld, size: int, status: int) -> None:
    """Others may wait for its memory."""
    start = bytes(HTTP_SMALL_BYTES + 1)
    call = http.begin("PUT /v1/keys/a", start, {"Content-Length": str(len(start) + 3 * size)})
    for _ in range(3):
        for _ in range(3):
            http.read_what_has_arrived()
        world.skip(HTTP_TRANSFER_TIMEOUT_S * 2 / 3)
        call.send(bytes(size))
    assert call.answer().status == status


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
def test_a_socket_that_was_just_closed_has_no_progress(
    new_loop: Callable[[], asyncio.AbstractEventLoop],
) -> None:
    """With TLS, a connection learns of its end an iteration later, and its timer may run first."""

    async def closed_socket() -> socket.socket:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            _, writer = await asyncio.open_connection(*listener.getsockname())
            tcp: socket.socket = writer.get_extra_info("socket")
            writer.close()
            await writer.wait_closed()
        return tcp

    with asyncio.Runner(loop_factory=new_loop) as runner:
        assert connections._progress_of(runner.run(closed_socket())) == (0, 0)
