"""A client finds the address of a server within the timeout of a status. Time is simulated.

The tests of name resolution with real sockets must allow for a busy machine, so they miss a result
that comes late.
"""

import socket
from collections.abc import Sequence
from functools import partial

import pytest

from raftudp import NoAnswer
from raftudp.client.connection import link
from raftudp.client.requests import ClientOperation, Get, Question
from raftudp.client.results import Written
from raftudp.core.store.commands import Put
from raftudp.diagnosis.places import NOWHERE
from raftudp.formats.wire.client_messages import Status
from raftudp.system.network.udp import Datagram, SocketAddress
from tests.suites.integration import scripted_servers

LEADER = "ss-2.example:6000"
DEAD = ("127.0.0.1", 9)


class MemorySocket:
    """A replacement for `UdpSocket` that delivers datagrams at once, to the others in `network`."""

    family = socket.AF_INET
    has_broken_blocks = False

    def __init__(self, network: dict[SocketAddress, MemorySocket], *_: object) -> None:
        self.local_address = ("127.0.0.1", 7000 + len(network))
        self.send_errors: dict[SocketAddress, str] = {}
        self.destinations: set[SocketAddress] = set()
        self.arrived: list[Datagram] = []
        self._network = network
        network[self.local_address] = self

    def send_batch(self, batch: Sequence[Datagram]) -> None:
        for data, address in batch:
            self.destinations.add(address)
            if address in self._network:
                self._network[address].arrived.append((data, self.local_address))

    def receive_batch(self, _maximum: int) -> list[Datagram]:
        arrived = self.arrived
        self.arrived = []
        return arrived


class NamedLeader:
    """A client's link, and three replicas. ss-2 leads, and is known by the host name `LEADER`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now_us = 5_000_000
        self.dns: list[SocketAddress] = []
        """What DNS gives for the leader."""
        new_socket = partial(MemorySocket, {})
        for module in (link, scripted_servers):
            monkeypatch.setattr(module, "UdpSocket", new_socket)
        monkeypatch.setattr(link, "monotonic_us", lambda: self.now_us)
        monkeypatch.setattr(link, "start_thread", lambda work: work())
        monkeypatch.setattr(link, "look_up_for", lambda _: self._look_up)
        self.servers = scripted_servers.ScriptedServers()
        self.leader = self.servers.replicas["ss-2"]
        self.reported = self.servers.state.ip_addresses
        self.reported[LEADER] = self.leader.address
        self.leader.address = LEADER
        self.servers.state.leader = "ss-2"
        followers = self.servers.addresses[:2]
        self.link = link.Link(followers, scripted_servers.KEY, NOWHERE, lambda: None, print)

    def _look_up(self, host: str, port: int) -> list[SocketAddress]:
        if host == "127.0.0.1":
            return [(host, port)]
        if not self.dns:
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return self.dns

    def address_of(self, name: str) -> SocketAddress:
        return self.servers.sockets[name].local_address

    def ask(self, operation: ClientOperation, timeout_ms: int = 500) -> object:
        self.link.submit(operation, self.now_us, self.now_us + 1_000 * timeout_ms)
        while not (completions := self.link.turn()):
            for name in self.servers.replicas:
                self.servers.serve_one(name)
            self.now_us += 1_000
        ((_, outcome),) = completions
        return outcome


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> NamedLeader:
    return NamedLeader(monkeypatch)


@pytest.mark.parametrize("dns", ["nothing", "a dead address", "a follower", "a dead address first"])
@pytest.mark.parametrize("is_status", [False, True])
def test_the_leader_is_found_in_time(world: NamedLeader, dns: str, is_status: bool) -> None:
    world.dns = {
        "nothing": [],
        "a dead address": [DEAD],
        "a follower": [world.address_of("ss-1")],
        "a dead address first": [DEAD, world.address_of("ss-2")],
    }[dns]
    if len(world.dns) > 1:
        world.reported.clear()
    if is_status:
        assert world.ask(Question(Status(0), LEADER)).name == "ss-2"
    else:
        assert isinstance(world.ask(Put(b"a", b"1")), Written)


def test_a_name_is_soon_resolved_again(world: NamedLeader) -> None:
    world.dns = [DEAD]
    world.reported.clear()
    assert isinstance(world.ask(Get(b"a")), NoAnswer)
    world.dns = [world.address_of("ss-2")]
    assert isinstance(world.ask(Put(b"a", b"1"), 1_500), Written)


def test_further_addresses_get_nothing_while_the_first_one_answers(world: NamedLeader) -> None:
    world.dns = [world.address_of("ss-2"), DEAD]
    assert isinstance(world.ask(Put(b"a", b"1")), Written)
    assert DEAD not in world.link.socket.destinations


def test_the_first_error_names_what_was_not_resolved(world: NamedLeader) -> None:
    world.reported.clear()
    error = str(world.ask(Get(b"a")))
    assert "ss-2 leads according to" in error and "Can't resolve ss-2.example" in error


def test_a_silent_leader_does_not_get_the_address_of_a_follower(world: NamedLeader) -> None:
    world.dns = [world.address_of("ss-1")]
    assert isinstance(world.ask(Put(b"a", b"1")), Written)
    world.leader.is_up = False
    assert isinstance(world.ask(Question(Status(0), LEADER), 2_000), NoAnswer)
    for name in ("ss-0", "ss-1"):
        status = Question(Status(0), world.servers.replicas[name].address)
        assert world.ask(status, 10).name == name


def test_an_address_of_another_cluster_is_tested_in_time_and_not_used(world: NamedLeader) -> None:
    world.dns = [DEAD]
    world.leader.cluster = world.leader.cluster._replace(cluster_id=b"x" * 16)
    assert isinstance(world.ask(Get(b"a")), NoAnswer)
    assert set(world.leader.received) == {link.SPARE_HELLO}
