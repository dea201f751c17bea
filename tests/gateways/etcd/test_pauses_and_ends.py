"""A gateway's pause costs its callers nothing. The log tells of closed connections, not of
stops.
"""

import asyncio
import gc

import pytest

from raftudp.core.store.commands import Put
from raftudp.core.store.keys.commands import Txn
from raftudp.errors import NoAnswer
from raftudp.gateways.etcd.transport.http2.floods import Credit
from raftudp.gateways.etcd.transport.http2.frames import ProtocolViolation
from raftudp.gateways.etcd.transport.http2.sender import Sender
from raftudp.gateways.shared import connections
from raftudp.limits import HTTP_IDLE_TIMEOUT_S, MIB
from tests.gateways.etcd import raw_http2 as raw
from tests.gateways.etcd.lock_calls import begin
from tests.gateways.etcd.raw_http2 import RawClient
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import Pause

LIVE = b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"


def long_pause(world: GatewayWorld, served: Served) -> None:
    for _ in range(5):
        served.read_what_has_arrived()
    world.pause(2 * HTTP_IDLE_TIMEOUT_S)
    served.read_what_has_arrived()


def test_calls_that_were_cancelled_during_a_pause(world: GatewayWorld, client: RawClient) -> None:
    """They arrive together with their resets, and are no flood."""
    world.pause(5)
    client.send(*(raw.request(stream) + raw.reset(stream) for stream in range(1, 8_000, 2)))
    assert client.works()


def test_a_steady_flood_of_resets_is_no_pause() -> None:
    """If many connections flood, the gateway reads only some thousand per second from each."""
    credit = Credit(Sender({}))
    credit.begin(0)
    with pytest.raises(ProtocolViolation):  # noqa: PT012  # any round may raise it
        for number in range(5_000):
            credit.spend_on_cancel(number / 2_000)


def test_a_pause_during_a_request(world: GatewayWorld, served: Served, client: RawClient) -> None:
    """The request has not stalled."""
    stream = client.begin(body=raw.READ[:-1], ends=False)
    long_pause(world, served)
    client.send_data(stream, raw.READ[-1:])
    assert client.response(stream).status == 0


def test_a_pause_during_an_answer(world: GatewayWorld, served: Served, client: RawClient) -> None:
    """The caller has not stopped reading."""
    client.change(raw.INITIAL_WINDOW, 0)
    stream = client.begin()
    client.until(lambda: client.responses[stream].headers)
    long_pause(world, served)
    client.grant(stream, MIB)
    assert client.response(stream).status == 0


@pytest.mark.parametrize("part", ["head", "body"])
def test_a_pause_during_a_request_in_http_1(world: GatewayWorld, part: str) -> None:
    """The connection was not idle, and the body was not slow."""
    http = world.gateway()
    if part == "head":
        call = http.connect(LIVE[:-1])
    else:
        call = http.begin("PUT /v1/keys/a", b"", {"Content-Length": "1"})
    long_pause(world, http)
    call.send(b"\n")
    assert call.answer().status == 200


def assert_reported(world: GatewayWorld, served: Served, reason: str, count: int = 1) -> None:
    line = world.lines("connection_closed")[0]
    assert (line["reason"], line["address"]) == (reason, "127.0.0.1") and line["error"]
    series = f'raftudp_http_closed_connections_total{{reason="{reason}"}} {count}.0'
    assert series.encode() in served("GET /metrics").body


@pytest.mark.parametrize("reason", ["protocol", "flood"])
def test_closed_connections_of_http_2(world: GatewayWorld, served: Served, reason: str) -> None:
    """The metric counts all, and the log has only some."""
    for _ in range(10):
        client = RawClient(world, served)
        client.send(raw.settings() * 1_000 if reason == "flood" else raw.reset(1))
        assert client.error()
    assert_reported(world, served, reason, 10)
    assert len(world.lines("connection_closed")) < 10


@pytest.mark.parametrize(
    ("data", "reason"), [(b"?\r\n\r\n", "protocol"), (LIVE[:20], "stalled"), (LIVE, None)]
)
def test_closed_connections_of_http_1(world: GatewayWorld, data: bytes, reason: str | None) -> None:
    """The end of an idle one is ordinary."""
    http = world.gateway()
    http.connect(data)
    world.until(lambda: http.connections.open)
    world.until(lambda: world.skip(1) or not http.connections.open)
    if reason:
        assert_reported(world, http, reason)
    else:
        assert not world.lines("connection_closed")


@pytest.mark.parametrize("reason", ["stalled", "memory", "connections"])
def test_connections_that_are_closed_for_a_limit(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch, reason: str
) -> None:
    """Each limit has its reason."""
    http = world.gateway()
    world.store.write(Put(b"a", bytes(MIB)))
    limits = {"memory": "HTTP_BUFFER_BYTES_MAXIMUM", "connections": "HTTP_CONNECTIONS_MAXIMUM"}
    if reason in limits:
        monkeypatch.setattr(connections, limits[reason], 0)
    head = f"Host: localhost\r\nAuthorization: Bearer {raw.ADMINISTRATOR_TOKEN}"
    http.connect(f"GET /v1/keys/a HTTP/1.1\r\n{head}\r\n\r\n".encode(), is_narrow=True)
    world.until(lambda: http.has_full_socket() or world.lines("connection_closed"))
    world.skip(HTTP_IDLE_TIMEOUT_S)
    monkeypatch.undo()
    assert_reported(world, http, reason)


def test_a_stop_during_the_write_of_a_lock(
    world: GatewayWorld, served: Served, client: RawClient
) -> None:
    """No task stays behind whose error nobody reads."""
    pause = Pause(lambda operation: isinstance(operation, Txn))

    async def fail_later(operation: object) -> None:
        await pause(operation)
        if pause.is_reached:
            raise NoAnswer("no answer", "silent")

    served.client.before = fail_later
    begin(client, "Lock", name=b"n")
    client.until(lambda: pause.is_reached)
    world.run(served.stop())
    pause.resume()
    world.until(lambda: not asyncio.all_tasks(world.loop))
    gc.collect()
    assert not world.lines("http_failed")


def test_no_task_starts_after_the_stop(world: GatewayWorld, served: Served) -> None:
    """It would use a client that is closed."""

    async def start_late() -> bool:
        await served.stop()
        task = served.gateway.start_task(asyncio.sleep(0))
        await asyncio.wait([task])
        return task.cancelled()

    assert world.run(start_late())
