"""Refuses requests that a web page of another site makes a browser send."""

import re
import socket
from functools import lru_cache
from pathlib import Path
from typing import Final

from starlette.requests import Request

from raftudp.gateways.shared.proxies import ip_address_in
from raftudp.gateways.shared.responses import HttpError

HOSTS_FILE: Final = Path("/etc/hosts")
_PORT: Final = re.compile(r":[0-9]*\Z")


def read_own_names() -> frozenset[str]:
    """The names on those lines of `/etc/hosts` that have this machine's name, in lower case.

    Debian gives these names a loopback address. DNS is not asked, because it can be slow, and
    others may control its answers.
    """
    try:
        text = HOSTS_FILE.read_text("utf-8", errors="replace")
    except OSError:
        return frozenset()

    machine = socket.gethostname().lower()
    short_name = machine.partition(".")[0]

    own_names: set[str] = set()
    for line in text.lower().splitlines():
        names = line.partition("#")[0].split()[1:]
        if machine in names or short_name in names:
            own_names.update(names)
    return frozenset(own_names)


def refuse_foreign_pages(
    request: Request, allowed_hosts: frozenset[str], own_names: frozenset[str]
) -> None:
    """Raise HttpError if `Host`, `Origin` or `Sec-Fetch-Site` show another site.

    `own_names` count only for `Host`, because other sites can run on the same machine.
    """
    scope = request.scope
    headers = request.scope["state"]["headers"]
    sent = headers.get(b"host"), headers.get(b"origin"), headers.get(b"sec-fetch-site")
    _check(sent, scope.get("server"), scope["path"] == "/", allowed_hosts, own_names)


@lru_cache(maxsize=64)
def _check(
    sent: tuple[bytes | None, ...],
    own_address: tuple[str, int] | None,
    is_start_page: bool,
    allowed_hosts: frozenset[str],
    own_names: frozenset[str],
) -> None:
    """Raise HttpError if `sent`, the values of `Host`, `Origin` and `Sec-Fetch-Site`, shows another
    site. Successful checks are cached.
    """
    # Nearly all requests have the same arguments.
    host, origin, relation = (None if each is None else each.decode("latin-1") for each in sent)
    host = (host or "localhost").lower()

    # A site can point its own name to 127.0.0.1 (DNS rebinding). Then only Host shows it.
    if not _is_known(host, allowed_hosts | own_names) and _is_loopback(own_address):
        name = _PORT.sub("", host)
        site_to_allow = _site_of(origin or "") or host
        raise HttpError(
            403,
            f"the host name {name!r} is not allowed: use localhost or an IP address,"
            f" or start the gateway with --allow-host {site_to_allow}",
        )

    if origin is not None:
        site = _site_of(origin)
        default_port = 443 if origin.lower().startswith("https:") else 80
        with_port = f"{site}:{default_port}"
        is_foreign = not {site, with_port} & {host, *allowed_hosts}
    else:  # images and scripts are loaded without Origin. A link to the start page is harmless.
        is_foreign = (relation or "none") not in ("none", "same-origin") and not is_start_page

    if is_foreign:
        text = "pages of other sites can't use the gateway"
        if site := _site_of(origin or ""):
            text += (
                ". If this is its own page behind a proxy, start the gateway with --allow-host"
                f" {site}"
            )
        raise HttpError(403, text)


def _is_known(host: str, allowed_hosts: frozenset[str]) -> bool:
    """Whether `host` is `localhost`, an IP address, or one of `allowed_hosts`."""
    # The port does not matter here, and some proxies remove it.
    name = _PORT.sub("", host)
    names = {"localhost", *(_PORT.sub("", each) for each in allowed_hosts)}
    return name in names or ip_address_in(name) is not None


def _site_of(origin: str) -> str:
    """The host and port of an origin. Browsers leave out the ports 80 and 443."""
    return origin.lower().partition("://")[2]


def _is_loopback(address: tuple[str, int] | None) -> bool:
    own_host = address[0] if address else ""
    own = ip_address_in(own_host)
    return own is None or own.is_loopback
