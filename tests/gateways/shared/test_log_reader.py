"""While the reader of a gateway's log is behind, changes wait and reads go on."""

import json
import os
import socket
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from raftudp import AsyncLock
from raftudp.common.system import IS_LINUX
from raftudp.core.store.commands import Delete
from raftudp.core.store.keys.commands import GrantLease
from raftudp.gateways.shared import known_caller, log_backlog
from raftudp.gateways.shared.access.tokens import record_key
from raftudp.gateways.shared.audit_words import Operation, Outcome
from raftudp.gateways.shared.gateway_log import STALLED, GatewayLog
from raftudp.gateways.shared.log_backlog import LogBacklog
from raftudp.limits import MIB
from raftudp.server.runtime.setting import LogFormat
from tests.gateways.etcd.lock_calls import begin, error
from tests.gateways.etcd.raw_http2 import RawClient, reset, serve
from tests.gateways.http.world import GatewayWorld, Served

ETCD_CHANGES = [
    ("Put", {"key": b"a"}),
    ("LeaseGrant", {"TTL": 60}),
    ("Lock", {"name": b"n", "lease": 1}),
    ("Unlock", {"key": b"n/1"}),
]


class Reader:
    """The reader of a pipe that is the log of the world's next gateways."""

    def __init__(self, world: GatewayWorld, descriptor: int) -> None:
        self._world = world
        self._descriptor = descriptor
        self.text = b""

    def pause(self) -> None:
        """Fill the pipe, so that a line waits."""
        while not self._world.log._backlog.size_bytes:
            self._world.log.info("filler", message="x" * 3_000)

    def read(self) -> None:
        with suppress(BlockingIOError):
            self.text += os.read(self._descriptor, MIB)

    def catch_up(self) -> None:
        """Read until the writing thread has ended, and so has woken the requests that wait."""
        writer = self._world.log._backlog._writer
        while writer is not None and writer.is_alive():
            self.read()
        self.read()


@pytest.fixture
def reader(world: GatewayWorld) -> Iterator[Reader]:
    reading, writing = os.pipe()
    for descriptor in (reading, writing):
        world.stack.callback(os.close, descriptor)
    os.set_blocking(reading, False)
    world.log = GatewayLog(LogFormat.JSON, "info", writing)
    world.store.write(GrantLease(1, 60_000))
    reader = Reader(world, reading)
    yield reader
    reader.catch_up()
    assert b"http_failed" not in reader.text


def let_pass(world: GatewayWorld, seconds: float) -> None:
    """Let time pass in enough iterations for a request to get as far as it can."""
    for _ in range(100):
        world.pause(seconds / 100)


def fails_readiness(http: Served) -> bool:
    """Whether `/readyz` fails because of the log."""
    return STALLED.encode() in http("GET /readyz").body


def test_a_pause_refuses_nothing(world: GatewayWorld, reader: Reader) -> None:
    http = world.gateway()
    token = http("POST /v1/locks/job?ttl=60")["token"]
    reader.pause()
    calls = [http.begin("PUT /v1/keys/a"), http.begin(f"DELETE /v1/locks/job?token={token}")]
    let_pass(world, 5)
    assert http("GET /v1/keys/a").status == 404
    assert not fails_readiness(http)
    reader.catch_up()
    assert [call.answer().status for call in calls] == [200, 200]


def test_a_request_is_refused_when_its_time_is_over(world: GatewayWorld, reader: Reader) -> None:
    http = world.gateway()
    reader.pause()
    put = http.begin("PUT /v1/keys/a")
    lock = http.begin("POST /v1/locks/job?wait=30")
    let_pass(world, 15)
    assert put.answer().status == 503
    assert fails_readiness(http)
    reader.catch_up()
    assert lock.answer().status == 200
    assert not fails_readiness(http)
    assert http("GET /v1/keys/a").status == 404


@pytest.mark.parametrize(("pause_s", "status"), [(0.5, 200), (1.5, 503)])
def test_a_stop_shortens_the_wait(
    world: GatewayWorld, reader: Reader, pause_s: float, status: int
) -> None:
    http = world.gateway()
    reader.pause()
    calls = [http.begin("PUT /v1/keys/a")]
    let_pass(world, 2)
    http.gateway.stopping.set()
    let_pass(world, pause_s)
    calls.append(http.begin("PUT /v1/keys/b"))
    let_pass(world, 0.2)
    reader.catch_up()
    assert [call.answer().status for call in calls] == [status, status]
    reader.catch_up()
    assert reader.text.count(b'"audit"') == (2 if status == 200 else 0)


def test_the_wait_for_the_log_is_part_of_the_wait_for_a_lock(
    world: GatewayWorld, reader: Reader, monkeypatch: pytest.MonkeyPatch
) -> None:
    http = world.gateway()
    http("POST /v1/locks/job?ttl=600")
    new_lock = http.client.lock
    deadlines_s = []

    def lock_without_waiting(name: str, *, timeout: float, **options: Any) -> AsyncLock:
        """Record the deadline, and don't wait for it."""
        deadlines_s.append(world.loop.time() + timeout)
        return new_lock(name, timeout=0, **options)

    monkeypatch.setattr(http.client, "lock", lock_without_waiting)
    reader.pause()
    began_s = world.loop.time()
    lock = http.begin("POST /v1/locks/job?wait=50")
    let_pass(world, 20)
    reader.catch_up()
    assert lock.answer().status == 409
    (deadline_s,) = deadlines_s
    assert 50 <= deadline_s - began_s < 55  # the request takes some simulated time to arrive


def test_the_waits_of_one_call_share_its_timeout(world: GatewayWorld, reader: Reader) -> None:
    client = RawClient(world, serve(world))
    reader.pause()
    lock = begin(client, "Lock", name=b"n")  # it waits before the grant and before the put
    let_pass(world, 7)
    world.log.info("filler", message="x" * MIB)
    while world.log._backlog.delay_s() > 1:
        reader.read()
    let_pass(world, 7)
    reader.catch_up()
    assert error(client, lock) == f"raftudp: {STALLED}"
    assert b'"grant"' in reader.text


def test_a_change_does_not_wait_for_later_lines(world: GatewayWorld, reader: Reader) -> None:
    http = world.gateway()
    reader.pause()
    put = http.begin("PUT /v1/keys/a")
    let_pass(world, 1)
    world.log.info("filler", message="x" * 4 * MIB)
    reader.read()
    assert put.answer().status == 200


def test_a_token_that_ends_during_the_wait_changes_nothing(
    world: GatewayWorld, reader: Reader, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(known_caller, "CHECK_AGE_US_MAXIMUM", 0)
    http = world.gateway()
    reader.pause()
    token = world.add_token("app", ["a"], ["a"])
    put = http.begin("PUT /v1/keys/a", token=token)
    let_pass(world, 1)
    world.store.write(Delete(record_key("app")))
    world.until(lambda: http("GET /v1/keys/a", token=token).status == 401)
    reader.catch_up()
    assert put.answer().status == 401


@pytest.mark.parametrize(("call", "fields"), ETCD_CHANGES)
def test_an_etcd_change_waits(
    world: GatewayWorld, reader: Reader, call: str, fields: dict[str, Any]
) -> None:
    client = RawClient(world, serve(world))
    reader.pause()
    refused = begin(client, call, **fields)
    let_pass(world, 7)
    answered = begin(client, call, **fields)
    let_pass(world, 7)
    assert error(client, refused) == f"raftudp: {STALLED}"
    assert client.works()
    reader.catch_up()
    assert error(client, answered) is None


@pytest.mark.parametrize(("call", "fields"), ETCD_CHANGES)
def test_a_cancelled_etcd_change_never_begins(
    world: GatewayWorld, reader: Reader, call: str, fields: dict[str, Any]
) -> None:
    client = RawClient(world, serve(world))
    reader.pause()
    stream = begin(client, call, **fields)
    let_pass(world, 1)
    client.send(reset(stream))
    let_pass(world, 1)
    reader.catch_up()
    assert error(client, begin(client, "Put", key=b"later")) is None
    let_pass(world, 1)
    reader.catch_up()
    assert reader.text.count(b'"audit"') == 1


@pytest.mark.skipif(not IS_LINUX, reason="the journal is Linux's")
def test_a_stop_leaves_the_last_lines_in_a_hung_socket(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_backlog, "END_S", 60)
    journal, output = socket.socketpair()
    with journal, output, journal.makefile() as received:
        output.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 8 * MIB)  # as systemd does
        backlog = LogBacklog(output.fileno(), LogFormat.JSON)
        while not backlog.size_bytes:
            backlog.write("early\n")
        for _ in range(50):
            backlog.write("late\n")
        backlog.finish()
        output.shutdown(socket.SHUT_WR)
        assert received.read().count("late\n") == 50


def test_lines_that_a_large_backlog_drops_are_counted(world: GatewayWorld, reader: Reader) -> None:
    reader.pause()
    for _ in range(100):
        world.log.info("chatter", message="x" * 3_000)
    world.log.audit("app", "::1", Operation.PUT, Outcome.DONE)

    reader.catch_up()

    *_, loss, last = map(json.loads, reader.text.splitlines())
    assert loss["lost_lines"] == 100 - reader.text.count(b"chatter") > 0
    assert last["event"] == "audit"
