"""gRPC and JSON on real sockets, with callers that are slow, divide their bytes, or break off.

No cluster answers here. The list of members needs none, and is as large as a test wants.
"""

import asyncio
import json
from contextlib import suppress
from typing import Any

import pytest

from raftudp.errors import NoAnswer
from raftudp.gateways.etcd import api
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.etcd.transport import grpc_call
from raftudp.gateways.shared import connections
from raftudp.gateways.shared.access.tokens import new_token
from raftudp.gateways.shared.settings import parse_networks
from raftudp.limits import HTTP_SMALL_BYTES, MIB
from tests.gateways.etcd.grpc_caller import EMPTY, MEMBERS, Http2, framed, serve
from tests.gateways.http.conftest import world as world  # noqa: PLC0414  # the fixture
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld
from tests.in_memory_async_client import failing

LARGE_URL = "x" * (MIB // 2)


def test_a_slow_reader_gets_all_answers(world: GatewayWorld) -> None:
    """Meanwhile they don't pile up, its next calls wait, and other callers are served."""
    served = serve(world, LARGE_URL)
    slow = Http2(world, served)
    calls = [slow.begin(MEMBERS) for _ in range(3)]
    world.until(served.has_full_socket)
    (connection,) = served.connections.open
    refused = slow.begin("KV/Put")
    fast = Http2(world, served)
    assert fast.urls(fast.begin(MEMBERS)) == [LARGE_URL]
    assert connection.transport.get_write_buffer_size() < 2 * HTTP_SMALL_BYTES
    assert not world.lines("http_refused")
    assert [slow.urls(call) for call in calls] == [[LARGE_URL]] * 3
    assert slow.status(refused) == (3, "etcdserver: user name is empty")
    assert world.lines("http_refused")


def test_a_slow_reader_that_goes_away_leaves_nothing(world: GatewayWorld) -> None:
    """The gateway does not read from its socket at that time, but notices it."""
    served = serve(world, LARGE_URL)
    served("GET /livez", headers={"Connection": "close"})
    tasks = asyncio.all_tasks(world.loop)
    slow = Http2(world, served)
    slow.begin(MEMBERS)
    world.until(served.has_full_socket)
    slow.socket.close()
    world.until(lambda: not served.connections.open and asyncio.all_tasks(world.loop) <= tasks)


def test_a_slow_reader_of_json(world: GatewayWorld) -> None:
    """It gets both of its answers."""
    served = serve(world, LARGE_URL)
    request = b"POST /v3/cluster/member/list HTTP/1.1\r\nHost: localhost\r\n\r\n"
    slow = served.connect(2 * request, is_narrow=True)
    world.until(served.has_full_socket)
    assert [slow.answer()["members"][0]["clientURLs"] for _ in range(2)] == [[LARGE_URL]] * 2


def test_bytes_may_arrive_one_by_one(world: GatewayWorld) -> None:
    """The first byte of HTTP/2 is also that of POST."""
    served = serve(world)
    caller = Http2(world, served)
    call = served.connect(b"P")
    for byte in caller.http2.data_to_send()[:30]:
        caller.socket.send(bytes([byte]))
        served("GET /livez")
    call.send(b"OST /v3/cluster/member/list HTTP/1.1\r\nHost: localhost\r\n\r\n")
    assert call.answer().status == 200
    caller.until(lambda: caller.http2.remote_settings.max_concurrent_streams < 2**30)


@pytest.mark.parametrize(
    ("body", "code", "text"),
    [
        (b"", 3, "raftudp: this call takes one request"),
        (2 * EMPTY, 3, "raftudp: this call takes one request"),
        (b"\0\0", 13, "unexpected EOF"),
        (b"\0\0\0\0\2\x08", 13, "unexpected EOF"),
        (b"\1\0\0\0\0", 13, "grpc: compressed flag set with identity encoding"),
    ],
)
def test_an_invalid_request_ends_only_its_call(
    world: GatewayWorld, body: bytes, code: int, text: str
) -> None:
    """The next call on the connection works."""
    caller = Http2(world, serve(world))
    assert caller.status(caller.begin(MEMBERS, body)) == (code, text)
    assert caller.urls(caller.begin(MEMBERS))


def test_a_request_that_stalls(world: GatewayWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its call ends after the time for a transfer."""
    monkeypatch.setattr(grpc_call, "HTTP_TRANSFER_TIMEOUT_S", 0)
    caller = Http2(world, serve(world))
    call = caller.begin(MEMBERS, b"\0\0\0\0\2\x08", ends=False)
    assert caller.status(call) == (4, "raftudp: the request stalled")


def test_json_at_a_path_of_grpc(world: GatewayWorld) -> None:
    """The status of HTTP refuses it, because such a caller does not read that of gRPC."""
    caller = Http2(world, serve(world))
    call = caller.begin(MEMBERS, b"{}", headers={"content-type": "application/json"})
    assert caller.status(call)[1].endswith("Send JSON to the paths below /v3/")
    assert caller.headers[call][b":status"] == b"415"


def test_json_and_grpc_share_a_connection(world: GatewayWorld) -> None:
    """A proxy sends both in HTTP/2."""
    caller = Http2(world, serve(world, LARGE_URL))
    headers = {"content-type": "application/json", ":path": "/v3/cluster/member/list"}
    call = caller.begin(MEMBERS, b"{}", headers=headers)
    assert caller.urls(caller.begin(MEMBERS)) == [LARGE_URL]
    caller.until(lambda: caller.bodies[call].endswith(b"\n"))
    assert json.loads(caller.bodies[call])["members"][0]["clientURLs"] == [LARGE_URL]


def test_a_wrong_method_of_http(world: GatewayWorld) -> None:
    """The answer names the right one."""
    answer = serve(world)("GET /v3/kv/range")
    assert (answer.status, answer.headers["allow"]) == (405, "POST")


def test_a_caller_that_says_goodbye(world: GatewayWorld) -> None:
    """The gateway closes the connection."""
    caller = Http2(world, serve(world))
    caller.urls(caller.begin(MEMBERS))
    caller.http2.close_connection()
    caller.socket.sendall(caller.http2.data_to_send())

    def is_closed() -> bool:
        with suppress(BlockingIOError):
            return not caller.socket.recv(MIB)
        return False

    world.until(is_closed)


def test_only_an_idle_connection_makes_room(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One with a running call stays, although it is older."""
    monkeypatch.setattr(connections, "HTTP_CONNECTIONS_MAXIMUM", 2)
    served = serve(world)
    busy = Http2(world, served)
    idle = Http2(world, served)
    call = busy.begin(MEMBERS, b"", ends=False)
    for caller in (busy, idle):
        caller.urls(caller.begin(MEMBERS))
    assert served("GET /livez").status == 200
    idle.until(lambda: idle.is_closed)
    busy.send(call, EMPTY)
    assert busy.urls(call)


@pytest.mark.parametrize(("proxy", "address"), [("127.0.0.1", "192.0.2.7"), ("::1", "127.0.0.1")])
def test_only_a_trusted_proxy_names_the_caller(
    world: GatewayWorld, proxy: str, address: str
) -> None:
    """The log has that address."""
    caller = Http2(world, serve(world, trusted_proxies=parse_networks("", proxy)))
    caller.status(caller.begin("KV/Put", headers={"x-forwarded-for": "192.0.2.7"}))
    assert [line["address"] for line in world.lines("http_refused")] == [address]


def test_a_password_is_not_called_wrong_without_a_cluster(world: GatewayWorld) -> None:
    """Clients try again after this code, but not after that of a wrong password."""
    caller = Http2(world, serve(world))
    request = pb.AuthenticateRequest(name="app", password=new_token("app"))
    call = caller.begin("Auth/Authenticate", framed(request))
    assert caller.status(call) == (14, "etcdserver: no leader")


def test_the_log_says_once_why_the_gateway_waits(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The gateway keeps asking the cluster."""
    monkeypatch.setattr(api, "INTERVAL_S", 0)
    served = serve(world)
    attempts = []
    served.client.before = failing(
        NoAnswer("no answer", "silent"), lambda _: not attempts.append(1)
    )
    world.until(lambda: len(attempts) > 3)
    assert [line["error"] for line in world.lines("etcd_waiting")] == ["no answer"]


def test_a_bug_ends_only_its_call(world: GatewayWorld) -> None:
    """Only the log has the exception."""
    served = serve(world)
    caller = Http2(world, served)
    caller.urls(caller.begin(MEMBERS))
    silent = served.client.before

    async def fail_for_the_key(operation: Any) -> None:
        await failing(KeyError("detail"), lambda each: "unlucky" in repr(each))(operation)
        await silent(operation)

    served.client.before = fail_for_the_key
    request = framed(pb.PutRequest(key=b"unlucky"))
    token = {"token": ADMINISTRATOR_TOKEN}
    status = caller.status(caller.begin("KV/Put", request, headers=token))
    assert status == (13, "raftudp: a bug. Report it with the gateway's log")
    assert "detail" in world.take_failure()
    assert caller.urls(caller.begin(MEMBERS))


def test_an_endless_object_in_a_json_stream(world: GatewayWorld) -> None:
    """It is refused before it takes much memory."""
    headers = {"Authorization": ADMINISTRATOR_TOKEN, "Content-Length": str(MIB)}
    answer = serve(world)("POST /v3/watch", b'{"a": "' + b"a" * HTTP_SMALL_BYTES, headers)
    assert json.loads(answer.body)["message"] == "etcdserver: request is too large"
