"""Checks whether any process listens on the UDP port of a server that does not answer."""

import errno
import selectors
import socket
from collections.abc import Iterable, Mapping
from contextlib import ExitStack, suppress
from typing import Final

from raftudp.common.clock import monotonic_s
from raftudp.system.network.addresses import is_loopback, is_numeric

WAIT_S: Final = 0.1


def listening(servers: Iterable[str]) -> dict[str, bool]:
    """Return whether a process listens on each `HOST:PORT`, omitting those for which this is
    unknown. Host names other than `localhost` are omitted, because resolving them may take long.
    """
    ips: dict[str, list[str]] = {}
    for server in servers:
        host = server.rpartition(":")[0].strip("[]")
        if is_numeric(server) or is_loopback(host):
            with suppress(OSError):
                found = socket.getaddrinfo(host, None, 0, socket.SOCK_DGRAM)
                ips[server] = [str(address[0]) for *_, address in found]
    return listening_at(ips)


def listening_at(ips: Mapping[str, Iterable[str]]) -> dict[str, bool]:
    """Like `listening`, given the IP addresses of each `HOST:PORT`.

    The test sends an empty datagram, which the target's kernel refuses at once if the port is
    closed. A port counts as closed if each address to which this machine can send refuses.
    """
    found: dict[str, bool] = {}
    with ExitStack() as stack:
        # eventlet removes `select.poll`, and `select.select` fails with over 1,024 open files.
        selector = stack.enter_context(selectors.DefaultSelector())
        asked: dict[int, tuple[str, str, socket.socket]] = {}
        for server, addresses in ips.items():
            for ip in addresses:
                with suppress(ValueError, OSError):
                    family = socket.AF_INET6 if ":" in ip else socket.AF_INET
                    probe = stack.enter_context(socket.socket(family, socket.SOCK_DGRAM))
                    _, _, port = server.rpartition(":")
                    probe.connect((ip, int(port)))
                    probe.send(b"")

                    asked[probe.fileno()] = server, ip, probe
                    selector.register(probe, selectors.EVENT_READ)

        deadline_s = monotonic_s() + WAIT_S
        while asked:
            remaining_s = deadline_s - monotonic_s()
            if remaining_s <= 0:
                break

            for key, _ in selector.select(remaining_s):
                selector.unregister(key.fd)
                server, _, probe = asked.pop(key.fd)
                if probe.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == errno.ECONNREFUSED:
                    found[server] = False

    for server, ip, _ in asked.values():
        if is_loopback(ip):
            found[server] = True  # this machine would have refused the datagram at once
        else:
            found.pop(server, None)  # a firewall may have dropped it
    return found
