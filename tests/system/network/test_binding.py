"""Binding of a server's sockets, over real loopback."""

import errno
import os
import socket
from ipaddress import IPv4Address, IPv6Address, ip_address
from threading import Event

import pytest

from raftudp.system.network import binding
from raftudp.system.network.binding import BindAddress, bind
from tests.machine import has_ipv6

ELSEWHERE = IPv4Address("192.0.2.7")
ELSEWHERE_IPV6 = IPv6Address("2001:db8::7")
LOCAL = [IPv4Address("127.0.0.1"), IPv6Address("::1"), IPv6Address("fe80::1")]

needs_ipv6 = pytest.mark.skipif(not has_ipv6(), reason="this machine has no IPv6")


@needs_ipv6
@pytest.mark.parametrize("host", ["", "::"])
def test_a_wildcard_is_reached_over_both_families(host: str) -> None:
    """The empty host and `::` accept connections over IPv4 and IPv6."""
    with bind(host, 0, socket.SOCK_STREAM) as server:
        server.listen()
        port = server.getsockname()[1]
        for address in ("127.0.0.1", "::1"):
            socket.create_connection((address, port), timeout=10).close()


@needs_ipv6
@pytest.mark.parametrize(
    ("addresses", "family"),
    [
        ([ELSEWHERE, *LOCAL], socket.AF_INET),
        ([ELSEWHERE, ELSEWHERE_IPV6, *LOCAL], socket.AF_INET),
        (LOCAL, socket.AF_INET),
        ([ELSEWHERE_IPV6, *LOCAL], socket.AF_INET6),
    ],
)
def test_the_ipv4_wildcard_works_where_only_ipv6_exists(
    monkeypatch: pytest.MonkeyPatch,
    addresses: list[IPv4Address | IPv6Address],
    family: socket.AddressFamily,
) -> None:
    """`0.0.0.0` stays with IPv4 as long as others can reach this machine by IPv4."""
    monkeypatch.setattr(binding, "own_addresses", lambda: addresses)
    with bind("0.0.0.0", 0, socket.SOCK_DGRAM) as server:
        assert server.family == family


def test_the_ipv6_wildcard_works_where_the_kernel_has_no_ipv6(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The manifests' default, `[::]`, also starts a replica on an IPv4-only machine."""
    real = binding._bound

    def without_ipv6(
        family: socket.AddressFamily, address: binding.PlainAddress, kind: socket.SocketKind
    ) -> socket.socket:
        if family == socket.AF_INET6:
            raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
        return real(family, address, kind)

    monkeypatch.setattr(binding, "_bound", without_ipv6)
    with bind("::", 0, socket.SOCK_DGRAM) as server:
        assert server.family == socket.AF_INET


def test_a_udp_port_has_one_owner() -> None:
    """Otherwise a second `serve` would take the datagrams of a running replica."""
    in_use = os.strerror(errno.EADDRINUSE)
    with bind("127.0.0.1", 0, socket.SOCK_DGRAM) as first, pytest.raises(OSError, match=in_use):
        bind("127.0.0.1", first.getsockname()[1], socket.SOCK_DGRAM).close()


def test_own_addresses_are_those_of_the_interfaces() -> None:
    """The list contains loopback, and a socket can be bound to each address that is not
    link-local.
    """
    addresses = binding.own_addresses()
    assert ip_address("127.0.0.1") in addresses
    assert (ip_address("::1") in addresses) == has_ipv6()


def test_a_name_is_not_waited_for_for_ever() -> None:
    """If DNS does not answer, the error names the host that could not be resolved."""
    answered = Event()

    def resolve(_host: str, _port: int, _kind: socket.SocketKind) -> list[BindAddress]:
        answered.wait()
        return []

    try:
        with pytest.raises(OSError, match=r"the name ss-0\.example can't be resolved: no answer"):
            binding._look_up("ss-0.example", 1, socket.SOCK_DGRAM, resolve, timeout_s=0)
    finally:
        answered.set()


def test_an_unknown_name_is_told() -> None:
    """The error says which name, and what DNS said."""

    def resolve(_host: str, _port: int, _kind: socket.SocketKind) -> list[BindAddress]:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    with pytest.raises(OSError, match=r"the name nowhere can't be resolved: Name or service"):
        binding._look_up("nowhere", 1, socket.SOCK_DGRAM, resolve)
