"""Reads the `X-Forwarded-*` headers that a proxy adds to a request.

Any caller can forge these headers, so the caller's address, which is logged, is taken only from a
trusted proxy. The other headers are accepted from anyone, because they affect only the link and the
cookie in the caller's own answer.
"""

import re
from collections.abc import Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

from starlette.requests import Request

from raftudp.gateways.shared.settings import IpNetwork
from raftudp.system.network.addresses import HostPort

_SCHEME: Final = re.compile(r"https?")
_HOST: Final = re.compile(r"([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?")
_PORT: Final = re.compile(r"[0-9]{1,5}")
_PATH: Final = re.compile(r"(/[A-Za-z0-9._~%@+-]+)*/?")
_WITH_PORT: Final = re.compile(r"\[(.*)\](?::[0-9]+)?|([0-9.]+):[0-9]+")


def caller_address(request: Request, trusted: Sequence[IpNetwork]) -> str:
    """The IP address from which the request came, before it passed trusted proxies."""
    address: str = (request.scope["client"] or ("",))[0]
    if not trusted:
        return address

    # Each proxy appends the address of its own caller. What is further left may be invented.
    hops = ",".join(request.headers.getlist("x-forwarded-for")).split(",")
    nearest = ip_address_in(address)
    while hops and nearest is not None and any(nearest in network for network in trusted):
        nearest = ip_address_in(hops.pop().strip())
        if nearest is not None:
            address = str(nearest)
    return address


def ip_address_in(text: str) -> IPv4Address | IPv6Address | None:
    """An IP address, which may have brackets and a port. None if the text is something else."""
    if match := _WITH_PORT.fullmatch(text):
        in_brackets, before_port = match.groups()
        text = in_brackets or before_port or ""

    try:
        address = ip_address(text)
    except ValueError:
        return None
    return getattr(address, "ipv4_mapped", None) or address


def public_url(request: Request) -> str:
    """The URL under which the caller reaches the gateway, without a slash at the end."""
    scheme = "https" if is_https(request) else "http"
    host = _forwarded(request, b"x-forwarded-host", _HOST) or _first(request, b"host")
    if host is None or not _HOST.fullmatch(host):
        host = str(HostPort(*request.scope["server"]))
    port = _forwarded(request, b"x-forwarded-port", _PORT)
    has_port = host.rpartition(":")[2].isdecimal() and ":" in host
    if port and not has_port and (scheme, port) not in (("http", "80"), ("https", "443")):
        host += f":{port}"
    return f"{scheme}://{host}{public_path(request)}"


def public_path(request: Request) -> str:
    """The path below which a proxy serves this gateway, such as `/store`; otherwise empty."""
    prefix = _forwarded(request, b"x-forwarded-prefix", _PATH)
    return "" if prefix is None else prefix.rstrip("/")


def is_https(request: Request) -> bool:
    """Whether the caller uses HTTPS, which may end at a proxy."""
    origin = _first(request, b"origin")
    scheme = None if origin is None else origin.partition(":")[0]
    if not scheme:
        scheme = _forwarded(request, b"x-forwarded-proto", _SCHEME) or request.scope["scheme"]
    return scheme == "https"


def _forwarded(request: Request, name: bytes, valid: re.Pattern[str]) -> str | None:
    """The first value of an `X-Forwarded-*` header; None if it is missing or not valid."""
    values = _first(request, name)
    if values is None:
        return None
    value = values.partition(",")[0].strip()
    return value if value and valid.fullmatch(value) else None


def _first(request: Request, name: bytes) -> str | None:
    """The first header with this name; None if there is none."""
    if name not in request.scope["state"]["headers"]:
        return None
    value: bytes = next(value for each, value in request.scope["headers"] if each == name)
    return value.decode("latin-1")
