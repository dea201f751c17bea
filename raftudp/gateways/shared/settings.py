"""A gateway's settings, and the checks made before it starts. This module works without the
optional dependencies of `raftudp[http]`.
"""

import socket
from collections.abc import Mapping
from dataclasses import dataclass
from importlib.util import find_spec
from ipaddress import IPv4Network, IPv6Network, ip_network
from pathlib import Path
from typing import Final, NamedTuple

from raftudp.client import calls
from raftudp.client.connection.key_file import key_ring
from raftudp.common.extras import how_to_install
from raftudp.common.user_text import split_list
from raftudp.errors import ConfigurationError
from raftudp.gateways.shared.access.tokens import ADMINISTRATOR, NAME
from raftudp.system.network.addresses import HostPort
from raftudp.system.network.binding import bind

TIMEOUT_S: Final = calls.TIMEOUT_S
type IpNetwork = IPv4Network | IPv6Network
_PACKAGES: Final = ("httptools", "starlette", "uvloop")


class TokenLimits(NamedTuple):
    """Per-token limits on one resource, such as open watches."""

    default: int | None
    """The limit of tokens that are not in `by_name`, except the administrator's. None: no limit."""
    by_name: Mapping[str, int]

    def of(self, token_name: str) -> int | None:
        """The limit of a token. None means no limit. The default does not apply to the
        administrator.
        """
        default = None if token_name == ADMINISTRATOR else self.default
        return self.by_name.get(token_name, default)


NO_LIMITS: Final = TokenLimits(None, {})


@dataclass(frozen=True, slots=True)
class GatewaySettings:
    """The settings that the HTTP gateway and the etcd gateway have in common."""

    servers: tuple[str, ...]
    key_file: Path | None
    token_file: Path
    marker: str | None = None
    timeout_s: float = TIMEOUT_S
    """How long a request waits for the cluster."""
    allowed_hosts: frozenset[str] = frozenset()
    """Host names, each with an optional port, that are also accepted in the headers `Host` and
    `Origin` (`--allow-host`). They are in lower case.
    """
    tls_certificate_file: Path | None = None
    tls_key_file: Path | None = None
    trusted_proxies: tuple[IpNetwork, ...] = ()
    """The proxies whose header `X-Forwarded-For` is trusted to have the caller's address."""
    watches_per_token: TokenLimits = NO_LIMITS
    tls_client_ca_file: Path | None = None
    """The file with the authorities whose client certificates are accepted."""
    has_http2: bool = False
    users_file: Path | None = None
    client_crl_file: Path | None = None
    client_hostnames: tuple[str, ...] = ()
    """Host names of which a client's certificate must match one. Empty allows all names."""
    needs_tls_1_3: bool = False
    warnings: tuple[str, ...] = ()
    """Warnings about doubtful settings, which are logged at the start."""


def parse_token_limits(option: str, text: str) -> TokenLimits:
    """Parse per-token limits such as `100,reports=500`, where a bare number is the default. Raises
    ConfigurationError, which names `option`.
    """
    limits: dict[str, int] = {}
    for entry in split_list(text):
        name, _, number = entry.rpartition("=")
        is_number = number.isascii() and number.isdecimal() and len(number) < 10
        if not is_number or name in limits or (name and not NAME.fullmatch(name)):
            raise ConfigurationError(
                f"{option} {text!r} is not valid: write a number for all tokens, or NAME=NUMBER for"
                " one, each once. For example: 100,reports=500"
            )
        limits[name] = int(number)
    return TokenLimits(limits.pop("", None), limits)


def parse_networks(option: str, text: str) -> tuple[IpNetwork, ...]:
    """Parse a list of IP networks such as `10.0.0.0/8,::1`. Raises ConfigurationError, which names
    `option`.
    """
    try:
        return tuple(ip_network(entry, strict=False) for entry in split_list(text))
    except ValueError:
        raise ConfigurationError(
            f"{option} {text!r} is not valid: write IP addresses or networks, such as"
            " 127.0.0.1,10.0.0.0/8"
        ) from None


def require_cluster_key(key_file: Path | None) -> None:
    """Raise ConfigurationError unless a gateway can use the keys in this file."""
    keys = key_ring(None, key_file)
    if keys is not None and keys.is_for_applications:
        raise ConfigurationError(
            f"{key_file} has an application key, which can't read the records of tokens: give the"
            " cluster key with --key-file"
        )


def require_extra() -> None:
    """Raise ConfigurationError unless the packages of the extra `http` are installed."""
    if missing := [package for package in _PACKAGES if not find_spec(package)]:
        raise ConfigurationError(
            f"packages are missing ({', '.join(missing)}). {how_to_install('http')}"
        )


def listen_on(address: HostPort) -> socket.socket:
    """A socket on which connections wait until the gateway runs. Raises OSError."""
    listener = bind(address.host, address.port, socket.SOCK_STREAM)
    try:
        # Connections inherit this. Without it, a body waits 40 ms behind its headers.
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        listener.listen()
    except OSError:
        listener.close()
        raise
    return listener
