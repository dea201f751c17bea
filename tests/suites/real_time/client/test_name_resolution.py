"""Clients that can't resolve the names of servers."""

import re
import socket
import threading
from collections.abc import Callable, Iterator

import pytest

from raftudp import Client, NoAnswer, NotDone
from raftudp.client.connection import link
from raftudp.system.network.addresses import LookUp, look_up_for
from raftudp.system.network.udp import SocketAddress
from tests.suites.integration.replicas import until_timeout
from tests.suites.integration.scripted_servers import KEY, ScriptedServers

Resolve = Callable[[str], None]
WAIT_S = 30


def resolve_names_by(monkeypatch: pytest.MonkeyPatch, resolve: Resolve) -> None:
    """This function resolves every name.

    It may raise an error or wait. IP addresses are not changed.
    """

    def look_up_with(family: int) -> LookUp:
        look_up = look_up_for(family)

        def look_up_here(host: str, port: int) -> list[SocketAddress]:
            if not host.startswith("127."):
                resolve(host)
            return look_up(host, port)

        return look_up_here

    monkeypatch.setattr(link, "look_up_for", look_up_with)


def unknown(_host: str) -> None:
    raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")


@pytest.fixture
def silent_dns(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Every look-up waits until the test has ended."""
    over = threading.Event()

    def wait(host: str) -> None:
        over.wait()
        unknown(host)

    resolve_names_by(monkeypatch, wait)
    yield
    over.set()


@pytest.mark.usefixtures("silent_dns")
def test_the_error_names_the_name_that_was_not_resolved() -> None:
    """It comes within the timeout, and advises nothing about keys and servers, which were never
    asked.
    """
    with Client("one.example:6000,two.example:6000", key=KEY) as client:
        with pytest.raises(NotDone) as failed:
            client.put("a", "1", timeout=0.1)
        assert str(failed.value) == (
            "not done: no server could be asked: can't resolve one.example (DNS did not answer),"
            " two.example (DNS did not answer). Check the spelling and the name server, or use IP"
            " addresses"
        )
        (report, _) = client.status(timeout=0.1)
        assert report.error is not None
        assert report.error.startswith("can't resolve one.example (DNS did not answer)")


@pytest.mark.usefixtures("silent_dns")
def test_a_name_that_is_not_resolved_delays_no_other_call(servers: ScriptedServers) -> None:
    """Other servers are asked at once."""
    addresses = ["one.example:6000", *servers.addresses]
    with Client(addresses, key=KEY) as client:
        client.put("a", "1")
        assert client.get("a") is not None


def name_the_leader(servers: ScriptedServers) -> list[str]:
    """From now on ss-2 leads, and the others report it by a name. Returns the address of ss-0."""
    leader = servers.replicas["ss-2"]
    numeric = leader.address
    leader.address = f"ss-2.service.example:{numeric.rpartition(':')[2]}"
    servers.state.leader = "ss-2"
    servers.state.ip_addresses[leader.address] = numeric
    return servers.addresses[:1]


def test_a_leader_whose_name_is_unknown_here_is_found(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """By the address that another server reports. The same applies to a status."""
    resolve_names_by(monkeypatch, unknown)
    known = name_the_leader(servers)
    with Client(known, key=KEY) as client:
        client.put("a", "1")
        assert client.get("a") is not None
    with Client(known, key=KEY) as client:
        assert [(r.name, r.error) for r in client.status(timeout=WAIT_S)] == [
            ("ss-0", None),
            ("ss-2", None),
        ]


def test_a_server_that_reports_no_address_is_no_help(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error names what could not be resolved."""
    resolve_names_by(monkeypatch, unknown)
    known = name_the_leader(servers)
    servers.state.ip_addresses.clear()
    told = r"ss-2 leads according to ss-0.* Can't resolve ss-2.service.example \(DNS does not know"
    for timeout in (0.5, 5, WAIT_S):  # on a busy machine, ss-0 and DNS may answer late
        with Client(known, key=KEY) as client, pytest.raises(NoAnswer) as failed:
            client.get("a", timeout=timeout)
        if re.search(told, str(failed.value)):
            break
    failed.match(told)


def let_dns_give(monkeypatch: pytest.MonkeyPatch, port: int) -> None:
    """Every name leads to this port of 127.0.0.1."""

    def look_up_with(family: int) -> LookUp:
        look_up = look_up_for(family)
        return lambda host, own: look_up("127.0.0.1", own if host == "127.0.0.1" else port)

    monkeypatch.setattr(link, "look_up_for", look_up_with)


@pytest.fixture
def silent_port() -> Iterator[int]:
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        yield silent.getsockname()[1]


@pytest.mark.parametrize("is_reused", [False, True])
def test_a_leader_is_found_while_dns_gives_its_old_address(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch, silent_port: int, is_reused: bool
) -> None:
    """The old address is silent, or belongs to another replica now."""
    name_the_leader(servers)
    let_dns_give(
        monkeypatch, servers.sockets["ss-1"].local_address[1] if is_reused else silent_port
    )
    with Client(servers.addresses, key=KEY) as client:
        client.put("a", "1")
        assert [report.name for report in client.status(timeout=WAIT_S)] == ["ss-0", "ss-1", "ss-2"]
    with Client(servers.addresses, key=KEY) as client:
        assert [report.error for report in client.status(timeout=WAIT_S)] == [None] * 3


def test_behind_nat_the_address_from_dns_stays_in_use(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch, silent_port: int
) -> None:
    name_the_leader(servers)
    leader = servers.replicas["ss-2"]
    servers.state.ip_addresses[leader.address] = f"127.0.0.1:{silent_port}"
    let_dns_give(monkeypatch, servers.sockets["ss-2"].local_address[1])
    with Client(servers.addresses, key=KEY) as client:
        leader.is_up = False
        with pytest.raises(NoAnswer):
            client.get("a", timeout=0.4)
        leader.is_up = True
        client.put("a", "1")


def test_a_silent_leader_does_not_get_the_address_of_another_replica(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """DNS gives the leader's old address, which belongs to a follower now."""
    name_the_leader(servers)
    let_dns_give(monkeypatch, servers.sockets["ss-1"].local_address[1])
    for timeout in (2, WAIT_S):  # on a busy machine, the followers may answer late
        with Client(servers.addresses, key=KEY) as client:
            servers.replicas["ss-2"].is_up = True
            client.put("a", "1")
            servers.replicas["ss-2"].is_up = False
            reports = client.status(timeout=timeout)
        if sum(one.error is None for one in reports) >= 2:
            break
    assert [(one.name, one.error is None) for one in reports] == [
        ("ss-0", True),
        ("ss-1", True),
        ("ss-2", False),
    ]


def test_a_reported_address_that_leads_to_another_cluster_is_not_used(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch, silent_port: int
) -> None:
    name_the_leader(servers)
    let_dns_give(monkeypatch, silent_port)
    other = servers.replicas["ss-2"]
    other.cluster = other.cluster._replace(cluster_id=b"x" * 16)
    with Client(servers.addresses, key=KEY) as client:
        for _ in until_timeout():
            with pytest.raises(NoAnswer):
                client.get("a", timeout=0.6)
            if other.received:
                break
    assert set(other.received) == {link.SPARE_HELLO}
