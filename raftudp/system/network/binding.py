"""Binds the sockets of a server: to wildcard addresses on machines with IPv4, IPv6 or both, and to
host names.
"""

import array
import errno
import fcntl
import socket
import struct
import threading
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import Final

from raftudp.common.system import IS_LINUX

type PlainAddress = tuple[str, int] | tuple[str, int, int, int]
"""An address in the form that sockets use: host and port, and for IPv6 also flow and scope."""
type BindAddress = tuple[socket.AddressFamily, PlainAddress]

ALL_IPV4: Final = "0.0.0.0"  # noqa: S104  # compared, and bound only where the user asked for it
ALL_IPV6: Final = "::"
WILDCARDS: Final = frozenset({"", ALL_IPV4, ALL_IPV6})
"""Hosts that mean all addresses of the machine."""
RESOLVE_TIMEOUT_S: Final = 5.0
"""How long a server waits at its start for DNS, if it must listen on a host name."""

_SIOCGIFCONF: Final = 0x8912
_REQUEST_BYTES: Final = 16 + struct.calcsize("LLHBBB3x")
"""The size of `struct ifreq`: the interface's name, then a union whose largest member is
`struct ifmap`.
"""
_REQUESTS_MAXIMUM: Final = 1_024


def own_addresses(
    ipv6_table: str = "/proc/net/if_inet6",
) -> list[IPv4Address | IPv6Address]:
    """The addresses of this machine's network interfaces, as far as the system reports them."""
    found: list[IPv4Address | IPv6Address] = []
    if not IS_LINUX:
        return found

    with suppress(OSError):
        found += _ipv4_addresses()
    with suppress(OSError):
        for line in Path(ipv6_table).read_text("ascii").splitlines():
            hexadecimal = line.split()[0]
            found.append(IPv6Address(int(hexadecimal, 16)))
    return found


def _ipv4_addresses() -> list[IPv4Address]:
    answers = array.array("B", bytes(_REQUESTS_MAXIMUM * _REQUEST_BYTES))
    request = struct.pack("iP", len(answers), answers.buffer_info()[0])
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        answered = fcntl.ioctl(any_socket, _SIOCGIFCONF, request)
    (length,) = struct.unpack_from("i", answered)
    return [
        IPv4Address(answers[start + 20 : start + 24].tobytes())
        for start in range(0, length, _REQUEST_BYTES)
    ]


def has_several_addresses(addresses: Iterable[IPv4Address | IPv6Address]) -> bool:
    """Whether others can reach this machine at more than one address of the same family."""
    versions = Counter(one.version for one in addresses if is_reachable_from_elsewhere(one))
    return any(count > 1 for count in versions.values())


def is_reachable_from_elsewhere(address: IPv4Address | IPv6Address) -> bool:
    """Whether machines on other links can use this address."""
    return not (address.is_loopback or (address.version == 6 and address.is_link_local))


def bind(host: str, port: int, kind: socket.SocketKind) -> socket.socket:
    """Create a socket of this kind, bound to `host` and `port`. Raises OSError.

    `::` and the empty host bind to all addresses of both families. `0.0.0.0` binds to all IPv4
    addresses, or to all addresses if the machine can only be reached by IPv6. A host name is
    resolved for at most RESOLVE_TIMEOUT_S.
    """
    problem: OSError | None = None
    for family, address in _places(host, port, kind):
        try:
            return _bound(family, address, kind)
        except OSError as error:
            if problem is None or problem.errno in (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL):
                problem = error
    assert problem is not None, "there is at least one place"
    raise problem


def bound_host(host: str) -> str:
    """The address that `bind` tries first for a host, or the host if it can't be resolved."""
    try:
        _, address = _places(host, 0, socket.SOCK_DGRAM)[0]
    except OSError:
        return host
    return address[0]


def _bound(
    family: socket.AddressFamily, address: PlainAddress, kind: socket.SocketKind
) -> socket.socket:
    made = socket.socket(family, kind)
    try:
        if family == socket.AF_INET6:
            made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        if kind == socket.SOCK_STREAM:  # closing connections must not block the port
            made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        made.bind(address)
    except BaseException:
        made.close()
        raise
    return made


def _places(host: str, port: int, kind: socket.SocketKind) -> list[BindAddress]:
    """The addresses to which the socket can be bound, best first."""
    if host in WILDCARDS:
        ipv4: BindAddress = (socket.AF_INET, (ALL_IPV4, port))
        ipv6: BindAddress = (socket.AF_INET6, (ALL_IPV6, port, 0, 0))
        return [ipv4] if host == ALL_IPV4 and not _has_only_ipv6() else [ipv6, ipv4]
    try:
        ip_address(host)
    except ValueError:
        return _look_up(host, port, kind)
    return _resolve(host, port, kind, socket.AI_NUMERICHOST)


def _has_only_ipv6() -> bool:
    """Whether others can reach this machine by IPv6 only."""
    versions = {one.version for one in own_addresses() if is_reachable_from_elsewhere(one)}
    return versions == {6}


def _resolve(host: str, port: int, kind: socket.SocketKind, flags: int = 0) -> list[BindAddress]:
    found = socket.getaddrinfo(host, port, type=kind, flags=flags)
    return [(family, address) for family, _, _, _, address in found]  # type: ignore[misc]  # of these two families


def _look_up(
    host: str,
    port: int,
    kind: socket.SocketKind,
    resolve: Callable[[str, int, socket.SocketKind], list[BindAddress]] = _resolve,
    timeout_s: float = RESOLVE_TIMEOUT_S,
) -> list[BindAddress]:
    """Resolve a name on another thread, because DNS may take longer than the timeout."""
    found: list[BindAddress] = []
    problems: list[str] = []

    def work() -> None:
        try:
            found.extend(resolve(host, port, kind))
        except (OSError, UnicodeError) as error:
            reason = getattr(error, "strerror", None) or error
            problems.append(str(reason))

    thread = threading.Thread(target=work, name="resolver", daemon=True)
    thread.start()
    thread.join(timeout_s)
    if found:
        return found
    why = problems[0] if problems else f"no answer from DNS within {timeout_s:g} s"
    raise OSError(errno.EADDRNOTAVAIL, f"the name {host} can't be resolved: {why}")
