"""Checks whether any process listens on the UDP port of a server that does not answer."""

from __future__ import annotations

import select
import socket
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from ipaddress import ip_address
from typing import Final

from raftudp.common.clock import monotonic_s

WAIT_S: Final = 0.1


def listening(servers: Iterable[str]) -> dict[str, bool]:
    """Return whether a process listens on each `HOST:PORT`, omitting those for which this is
    unknown.

    The test sends an empty datagram, which the target's kernel refuses at once if the port is
    closed. An address with a host name is omitted, because resolving it may take long.
    """
    found: dict[str, bool] = {}
    with ExitStack() as stack:
        poll = select.poll()  # `select.select` fails in a process with over 1,024 open files
        asked: dict[int, tuple[str, socket.socket]] = {}
        for server in servers:
            host, _, port = server.rpartition(":")
            with suppress(ValueError, OSError):
                address = ip_address(host.strip("[]"))
                family = socket.AF_INET if address.version == 4 else socket.AF_INET6
                probe = stack.enter_context(socket.socket(family, socket.SOCK_DGRAM))
                probe.connect((str(address), int(port)))
                probe.send(b"")
                asked[probe.fileno()] = server, probe
                poll.register(probe, select.POLLIN)
                if address.is_loopback:
                    found[server] = True  # unless it is refused, which this machine does at once
        deadline = monotonic_s() + WAIT_S
        while asked and (remaining_s := deadline - monotonic_s()) > 0:
            for descriptor, _ in poll.poll(remaining_s * 1_000):
                poll.unregister(descriptor)
                server, probe = asked.pop(descriptor)
                try:
                    probe.recv(1)
                except ConnectionRefusedError:
                    found[server] = False
                except OSError:
                    found.pop(server, None)
    return found
