"""Names are resolved without blocking the session."""

import socket
from collections.abc import Callable
from typing import Any

import pytest

from raftudp.client.connection.server_addresses import (
    LOOK_UP_US,
    SERVERS_REMEMBERED_MAXIMUM,
    ServerAddresses,
    parse_servers,
)
from raftudp.errors import ConfigurationError
from raftudp.system.network.addresses import look_up_for
from raftudp.system.network.udp import SocketAddress

Work = Callable[[], None]


class ScriptedAddresses(ServerAddresses):
    """Its look-ups end when the test says so."""

    def __init__(self, answers: dict[str, list[SocketAddress]] | None = None) -> None:
        self.answers = answers or {}
        self.started: list[Work] = []
        self.wakes = 0
        super().__init__(self.look_up, self.wake, self.started.append)

    def look_up(self, host: str, port: int) -> list[SocketAddress]:
        if host not in self.answers:
            raise OSError(f"no such host: {host}")
        return self.answers[host]

    def wake(self) -> None:
        self.wakes += 1

    def end_all(self) -> None:
        while self.started:
            self.started.pop()()
        self.refresh()


def test_a_name_is_looked_up_in_the_background() -> None:
    """Asking for an address starts a look-up and returns at once."""
    addresses = ScriptedAddresses({"one": [("10.0.0.1", 6000)]})
    assert addresses.address_of("one:6000", 0) is None
    assert addresses.address_of("one:6000", 0) is None
    assert len(addresses.started) == 1
    addresses.end_all()
    assert addresses.wakes == 1
    assert addresses.address_of("one:6000", 0) == ("10.0.0.1", 6000)
    assert addresses.server_of(("10.0.0.1", 6000)) == "one:6000"
    assert addresses.server_of(("10.0.0.2", 6000)) == ""


def test_a_name_without_an_address_is_reported() -> None:
    """With the reason, also while DNS does not answer. Not if an earlier address is in use."""
    addresses = ScriptedAddresses()
    addresses.address_of("one:6000", 0)
    assert addresses.resolution_problem("one:6000") == "DNS did not answer"
    addresses.end_all()
    assert addresses.resolution_problem("one:6000") == "no such host: one"
    addresses.answers["one"] = [("10.0.0.1", 6000)]
    addresses.look_up_again(["one:6000"], LOOK_UP_US)
    addresses.end_all()
    assert addresses.resolution_problem("one:6000") is None
    addresses.answers.clear()
    addresses.look_up_again(["one:6000"], 2 * LOOK_UP_US)
    addresses.end_all()
    assert addresses.resolution_problem("one:6000") is None


def test_an_address_that_the_socket_cannot_reach_is_no_unknown_name() -> None:
    """On a machine without IPv6."""
    addresses = ServerAddresses(look_up_for(socket.AF_INET), lambda: None, pytest.fail)
    assert addresses.address_of("[::1]:6000", 0) is None
    assert addresses.resolution_problem("[::1]:6000") is None
    assert addresses.send_error("[::1]:6000", {})


def test_an_ip_address_needs_no_look_up() -> None:
    """For both families."""
    addresses = ServerAddresses(look_up_for(socket.AF_INET6), lambda: None, pytest.fail)
    assert addresses.address_of("127.0.0.1:6000", 0) == ("::ffff:127.0.0.1", 6000, 0, 0)
    assert addresses.address_of("[::1]:6000", 0) == ("::1", 6000, 0, 0)
    assert addresses.is_loopback("127.0.0.1:6000")
    assert addresses.is_loopback("[::1]:6000")
    assert addresses.address_of("192.0.2.1:6000", 0) is not None
    assert not addresses.is_loopback("192.0.2.1:6000")


FIRST = ("10.0.0.1", 6000)
SECOND = ("10.0.0.2", 6000)
THIRD = ("10.0.0.3", 6000)


def resolved_to(*found: SocketAddress) -> ScriptedAddresses:
    """The addresses of a client that has resolved the name `one`."""
    addresses = ScriptedAddresses({"one": list(found)})
    addresses.address_of("one:6000", 0)
    addresses.end_all()
    return addresses


def test_a_silent_server_is_looked_up_again() -> None:
    """There is a shortest time between two look-ups."""
    addresses = resolved_to(FIRST, SECOND)
    addresses.look_up_again(["one:6000"], LOOK_UP_US - 1)
    assert not addresses.started
    addresses.look_up_again(["one:6000"], LOOK_UP_US)
    addresses.answers["one"] = [THIRD]
    addresses.end_all()
    addresses.use_spare([SECOND])  # a late answer
    assert addresses.address_of("one:6000", 0) == THIRD
    assert addresses.server_of(FIRST) == ""


def test_a_silent_server_gets_the_first_of_its_other_addresses_that_answers() -> None:
    addresses = resolved_to(FIRST, SECOND, THIRD)
    assert not addresses.spares_to_try
    addresses.look_up_again(["one:6000"], 1)
    assert addresses.spares_to_try == {"one:6000": [SECOND, THIRD]}
    assert addresses.address_of("one:6000", 1) == FIRST
    addresses.use_spare([THIRD])
    addresses.use_spare([SECOND])
    assert addresses.address_of("one:6000", 1) == THIRD and addresses.moved == {"one:6000"}


def test_an_address_stays_in_use_if_its_name_gets_further_ones() -> None:
    addresses = resolved_to(SECOND)
    addresses.answers["one"] = [FIRST, SECOND]
    addresses.look_up_again(["one:6000"], LOOK_UP_US)
    addresses.end_all()
    assert addresses.all_addresses_of("one:6000") == [SECOND, FIRST]


def test_a_send_error_counts_only_if_all_addresses_have_one() -> None:
    """Many machines have no route for IPv6, and that does not explain a silent server."""
    addresses = resolved_to(FIRST, SECOND)
    assert addresses.send_error("one:6000", {FIRST: "no route"}) is None
    assert addresses.send_error("one:6000", {FIRST: "no route", SECOND: "no route"}) == "no route"


@pytest.mark.parametrize("later", [{}, {"one": [("10.0.0.1", 6000)]}], ids=["fails", "same"])
def test_a_look_up_without_news_changes_nothing(later: dict[str, list[SocketAddress]]) -> None:
    """The last known address stays in use."""
    addresses = ScriptedAddresses({"one": [("10.0.0.1", 6000)]})
    addresses.address_of("one:6000", 0)
    addresses.end_all()
    addresses.answers = later
    addresses.look_up_again(["one:6000"], LOOK_UP_US)
    addresses.end_all()
    assert addresses.address_of("one:6000", 0) == ("10.0.0.1", 6000)


def test_an_invalid_hint_is_ignored() -> None:
    """It comes from another server."""
    addresses = ScriptedAddresses()
    assert addresses.address_of("nonsense", 0) is None
    assert addresses.started == []


@pytest.mark.parametrize("servers", ["", [], "a", ["a:b"], ["a:0"], "a:1,b", ["a:70000"]])
def test_a_malformed_list_of_servers_is_refused(servers: str | list[str]) -> None:
    """The error shows the format."""
    with pytest.raises(ConfigurationError, match=r"HOST:PORT|port"):
        parse_servers(servers)


def test_servers_are_given_as_a_list_or_with_commas() -> None:
    """Each server once, in the given order."""
    assert parse_servers("a:1, b:2,a:1") == ["a:1", "b:2"]
    assert parse_servers(["b:2", "[::1]:6000"]) == ["b:2", "[::1]:6000"]


def test_the_list_of_the_replicas_is_read_too() -> None:
    """A program can pass on RAFTUDP_SERVERS in the format of replicas, or a pasted list."""
    assert parse_servers("ss-0=a:1,ss-1=[::1]:2") == ["a:1", "[::1]:2"]
    assert parse_servers({"ss-0": "a:1", "ss-1": "[::1]:2"}) == ["a:1", "[::1]:2"]
    assert parse_servers(["\ufeffss-0 = a:1\xa0", "b:2\r"]) == ["a:1", "b:2"]


@pytest.mark.parametrize("servers", [None, 6000, b"a:1", [None], [("a", 1)]])
def test_servers_of_a_wrong_type_are_refused(servers: Any) -> None:
    """For example None, if a variable is not set."""
    with pytest.raises(ConfigurationError, match="HOST:PORT, not"):
        parse_servers(servers)


def test_an_address_is_looked_up_once() -> None:
    """An IP address can't change as a name's can, even if its server is silent."""
    addresses = ScriptedAddresses({"10.0.0.1": [("10.0.0.1", 6000)]})
    assert addresses.address_of("10.0.0.1:6000", 0) == ("10.0.0.1", 6000)
    addresses.answers["10.0.0.1"] = [("10.0.0.2", 6000)]
    addresses.look_up_again(["10.0.0.1:6000"], 10 * LOOK_UP_US)
    assert addresses.address_of("10.0.0.1:6000", 10 * LOOK_UP_US) == ("10.0.0.1", 6000)


def test_a_reported_address_is_used_until_the_name_is_resolved() -> None:
    """A result of DNS is never replaced by a reported address."""
    addresses = ScriptedAddresses()
    addresses.answers["10.0.0.1"] = [("10.0.0.1", 6000)]
    addresses.answers["10.0.0.2"] = [("10.0.0.2", 6000)]
    addresses.address_of("one:6000", 0)
    addresses.take_report("one:6000", "10.0.0.1:6000", "other:6000")
    assert addresses.refresh()
    assert addresses.address_of("one:6000", 0) == ("10.0.0.1", 6000)
    assert addresses.is_reported("one:6000")
    addresses.take_report("one:6000", "10.0.0.2:6000", "other:6000")
    addresses.refresh()
    assert addresses.address_of("one:6000", 0) == ("10.0.0.2", 6000)
    addresses.answers["one"] = [("10.0.0.3", 6000)]
    addresses.end_all()
    addresses.take_report("one:6000", "10.0.0.1:6000", "other:6000")
    addresses.refresh()
    assert addresses.address_of("one:6000", 0) == ("10.0.0.3", 6000)
    assert not addresses.is_reported("one:6000")


def test_a_loopback_address_of_another_machine_is_not_used() -> None:
    """Here it would mean this machine."""
    addresses = ScriptedAddresses({"127.0.0.1": [("127.0.0.1", 6001)]})
    for server in ("one:6000", "far:6000", "127.0.0.1:6001"):
        addresses.address_of(server, 0)
    addresses.take_report("one:6000", "127.0.0.1:6001", "far:6000")
    assert not addresses.refresh()
    addresses.take_report("one:6000", "127.0.0.1:6001", "127.0.0.1:6001")
    assert addresses.refresh()


def test_a_look_up_that_can_not_start_is_an_error() -> None:
    """Python starts no threads after the end of the main program."""

    def refuse(_work: Work) -> None:
        raise RuntimeError("can't create new thread")

    addresses = ServerAddresses(look_up_for(socket.AF_INET), lambda: None, refuse)
    assert addresses.address_of("one:6000", 0) is None
    assert addresses.resolution_problem("one:6000") == "can't create new thread"


def test_the_oldest_of_very_many_servers_is_forgotten() -> None:
    """So hints can't fill the memory. It is looked up again when it is needed."""
    addresses = ScriptedAddresses({"one": [("10.0.0.1", 6000)]})
    addresses.address_of("one:6000", 0)
    addresses.end_all()
    for port in range(1, SERVERS_REMEMBERED_MAXIMUM + 1):
        assert addresses.server_of(("10.0.0.1", 6000)) == "one:6000"
        addresses.address_of(f"other:{port}", 0)
    assert addresses.server_of(("10.0.0.1", 6000)) == ""
    assert addresses.address_of("one:6000", 0) is None
    addresses.end_all()
    assert addresses.address_of("one:6000", 0) == ("10.0.0.1", 6000)


def test_a_reported_address_replaces_that_of_dns_only_if_it_answers() -> None:
    """DNS keeps giving the old address. That one is tried again when the server falls silent."""
    old = ("10.0.0.1", 6000)
    new = ("10.0.0.2", 6000)
    addresses = ScriptedAddresses({"one": [old], "10.0.0.1": [old], "10.0.0.2": [new]})
    addresses.address_of("one:6000", 0)
    addresses.end_all()
    addresses.take_report("one:6000", "10.0.0.2:6000", "other:6000")
    addresses.take_report("one:6000", "10.0.0.1:6000", "one-that-knows-only-dns:6000")
    addresses.refresh()
    assert addresses.address_of("one:6000", 0) == old and not addresses.moved
    addresses.use_spare(addresses.spares_to_try.pop("one:6000"))
    assert addresses.server_of(new) == "one:6000" and addresses.moved == {"one:6000"}
    addresses.look_up_again(["one:6000"], LOOK_UP_US)
    addresses.end_all()
    assert addresses.address_of("one:6000", 0) == new
    addresses.use_spare(addresses.spares_to_try.pop("one:6000"))
    assert addresses.address_of("one:6000", 0) == old
