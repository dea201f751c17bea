"""Renewals in both gateways, while the leader does not get on with its committed commands."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest import mock

import pytest
from jh2.settings import SettingCodes

from raftudp.client.keys.keyspace import Keyspace
from raftudp.client.requests import ReadRange
from raftudp.core.store.commands import Operation, Put
from raftudp.core.store.keys import commands as k
from raftudp.errors import NoAnswer
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.gateways.etcd.context import open_streams
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.etcd.services import lease_service
from raftudp.server.replica.committed_entries import CommittedEntries
from tests.gateways.etcd.grpc_caller import Http2, framed
from tests.gateways.http.conftest import world as world  # noqa: PLC0414  # the fixture
from tests.gateways.http.world import GatewayWorld, Served

OWN = 1
ENDING = 2
FOREIGN = 3
ABSENT = 4
LONG = 5


@pytest.fixture
def token(world: GatewayWorld) -> str:
    """A stored token for the prefix of two leases."""
    world.store.raise_level(LEVEL_SUPPORTED)
    for lease, key in ((OWN, b"app/a"), (ENDING, b"app/b"), (FOREIGN, b"other")):
        world.store.write(k.GrantLease(lease, 60_000))
        world.store.write(k.Txn((), (k.PutKey(key, b"", lease),)))
    return world.add_token("app", ["app/"], ["app/"])


@contextmanager
def unapplied(world: GatewayWorld, operation: Operation) -> Iterator[None]:
    with mock.patch.object(CommittedEntries, "_apply"):
        world.store.write(operation)
        yield
    world.store.write(Put(b"next", b""))


def apply_after_next_answer(world: GatewayWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    """A single replica logs a renewal before it answers. In a cluster, the answer can be first."""
    renew = Keyspace.renew

    async def renew_first(space: Keyspace, leases: list[int]) -> object:
        monkeypatch.setattr(Keyspace, "renew", renew)
        with unapplied(world, Put(b"long", b"")):
            renewed = await renew(space, leases)
        assert LONG in leases and LONG not in renewed
        return renewed

    monkeypatch.setattr(Keyspace, "renew", renew_first)


class Renewing:
    """One stream."""

    def __init__(self, world: GatewayWorld, served: Served, **headers: str) -> None:
        self.caller = Http2(world, served)
        self.call = self.caller.begin("Lease/LeaseKeepAlive", b"", ends=False, headers=headers)

    def send(self, *leases: int, ends: bool = False) -> None:
        requests = b"".join(framed(pb.LeaseKeepAliveRequest(ID=one)) for one in leases)
        self.caller.send(self.call, requests, ends=ends)

    def receive(self) -> tuple[int, int]:
        bodies = self.caller.bodies
        call = self.call
        self.caller.until(lambda: bodies[call] or b"grpc-status" in self.caller.headers[call])
        end = 5 + int.from_bytes(bodies[call][1:5])
        answer = pb.LeaseKeepAliveResponse.FromString(bodies[call][5:end])
        bodies[call] = bodies[call][end:]
        return answer.ID, answer.TTL


def test_only_the_lease_that_ends_waits(world: GatewayWorld, token: str) -> None:
    """Its holder is not told the whole time to live. Rights are still checked."""
    served = world.gateway(api=etcd_api(EtcdSettings()))
    with unapplied(world, k.RevokeLease(ENDING)):
        stream, denied = (Renewing(world, served, token=token) for _ in range(2))
        stream.send(ENDING, ABSENT, OWN)
        assert [stream.receive(), stream.receive()] == [(ABSENT, 0), (OWN, 60)]
        stream.send(OWN)
        assert stream.receive() == (OWN, 60)
        denied.send(FOREIGN)
        assert denied.caller.status(denied.call) == (7, "etcdserver: permission denied")
    assert stream.receive() == (ENDING, 0)


def test_a_long_lease_is_renewed_without_a_pause(
    world: GatewayWorld, token: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a tick, it is undecided until the leader has logged the renewal."""
    monkeypatch.setattr(lease_service, "UNDECIDED_PAUSE_S", 3_600)
    world.store.write(k.GrantLease(LONG, 600_000))
    world.store.run(6_000_000)
    stream = Renewing(world, world.gateway(api=etcd_api(EtcdSettings())), token=token)
    apply_after_next_answer(world, monkeypatch)
    stream.send(LONG)
    assert stream.receive() == (LONG, 600)
    assert world.store.leader().state.store.leases.get(LONG).began_us


def test_no_answer_overtakes_that_of_a_long_lease(
    world: GatewayWorld, token: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """etcd answers in order, so a caller may match the answers to its requests by position."""
    monkeypatch.setattr(lease_service, "ORDER_WAIT_S", 3_600)
    world.store.write(k.GrantLease(LONG, 600_000))
    stream = Renewing(world, world.gateway(api=etcd_api(EtcdSettings())), token=token)
    expected = [(OWN, 60), (LONG, 600), (ABSENT, 0), (LONG, 600), (OWN, 60)]
    for _ in range(2):
        world.store.run(6_000_000)
        apply_after_next_answer(world, monkeypatch)
        stream.send(OWN, LONG, ABSENT, LONG)
        stream.send(OWN)
        assert [stream.receive() for _ in expected] == expected


def test_renewals_go_on_while_their_answers_wait(
    world: GatewayWorld, token: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise the waits for long leases would add up, and a short lease could end."""
    monkeypatch.setattr(lease_service, "ORDER_WAIT_S", 3_600)
    world.store.write(k.GrantLease(LONG, 600_000))
    world.store.run(6_000_000)
    stream = Renewing(world, world.gateway(api=etcd_api(EtcdSettings())), token=token)
    with (
        unapplied(world, Put(b"long", b"")),
        mock.patch.object(Keyspace, "renew", autospec=True, side_effect=Keyspace.renew) as renew,
    ):
        stream.send(LONG)
        world.until(lambda: renew.called)
        stream.send(OWN, ends=True)
        world.until(lambda: any(OWN in call.args[1] for call in renew.call_args_list))
        renew.reset_mock()
        world.until(lambda: renew.call_count > 10)  # the stream outlasts its last request
    assert [stream.receive(), stream.receive()] == [(LONG, 600), (OWN, 60)]
    assert stream.caller.status(stream.call)[0] == 0


def test_a_caller_that_does_not_read_is_held_back(
    world: GatewayWorld, token: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its answers must not pile up behind that of a long lease."""
    world.store.write(k.GrantLease(LONG, 600_000))
    world.store.run(6_000_000)
    monkeypatch.setattr(lease_service, "ORDER_WAIT_S", 3_600)
    stream = Renewing(world, world.gateway(api=etcd_api(EtcdSettings())), token=token)
    stream.caller.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    stream.caller.http2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 0})
    renew = mock.create_autospec(Keyspace.renew, side_effect=Keyspace.renew)
    monkeypatch.setattr(Keyspace, "renew", renew)
    apply_after_next_answer(world, monkeypatch)
    stream.send(LONG)
    world.until(lambda: renew.call_count == 2)
    for _ in range(20):
        stream.send(OWN)
        for _ in range(100):
            world.pause(0.001)
    assert renew.call_count <= 3


def test_a_renewal_over_http_does_not_wait(world: GatewayWorld, token: str) -> None:
    """The gateway checks the rights on the lease each time."""
    http = world.gateway()
    with unapplied(world, Put(b"long", b"")):
        assert http(f"PUT /v1/leases/{OWN:016x}", token=token).status == 200
        assert http(f"PUT /v1/leases/{FOREIGN:016x}", token=token).status == 403


def test_a_busy_leader_is_still_a_leader(
    world: GatewayWorld, token: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Go's client requires one for its renewals. Reads that time out must not end its stream."""
    monkeypatch.setattr(open_streams, "LEADER_INTERVAL_S", 0.01)
    served = world.gateway(api=etcd_api(EtcdSettings()))
    late = []

    async def time_out(operation: Any) -> None:
        if isinstance(operation, ReadRange) and not operation.stale:
            late.append(operation)
            raise NoAnswer("no answer", "silent")

    served.client.before = time_out
    stream = Renewing(world, served, token=token, hasleader="true")
    while len(late) < 2:
        world.skip(open_streams.LEADER_INTERVAL_S)
        stream.send(OWN)
        assert stream.receive() == (OWN, 60)
