"""Ports for the replicas of a cluster on this machine."""

import random
import socket
from typing import Final

from raftudp.errors import ConfigurationError, RaftudpError

HOST: Final = "127.0.0.1"
_FREE_PORTS: Final = range(10_000, 30_000)
"""The range from which the replicas' ports are chosen. It is below the usual ephemeral ports, so
that a client does not get the port of a replica that is not running.
"""


class ReservedPorts:
    """Free UDP ports that no other test cluster takes, also while their replicas are not running.

    A reservation is a TCP socket that is bound to the same port and never used. The kernel releases
    it when the process ends.
    """

    def __init__(self, count: int) -> None:
        """Reserve `count` ports. Raises RaftudpError if there are not enough free ports."""
        self._sockets: list[socket.socket] = []
        self.ports: list[int] = []
        for port in (random.choice(_FREE_PORTS) for _ in _FREE_PORTS):  # noqa: S311  # no secret
            if len(self.ports) == count:
                return
            self._try(port)
        self.release()
        raise RaftudpError(f"no {count} UDP ports of {HOST} are free; close some programs")

    def _try(self, port: int) -> None:
        reservation = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        try:
            reservation.bind((HOST, port))
            require_free(port)
        except OSError, ConfigurationError:
            reservation.close()
        else:
            self._sockets.append(reservation)
            self.ports.append(port)

    def release(self) -> None:
        """Let other clusters use the ports."""
        for reservation in self._sockets:
            reservation.close()


def consecutive(base_port: int, count: int) -> range:
    """The ports from `base_port`. Raises ConfigurationError if they would exceed 65535."""
    if base_port + count - 1 > 65_535:
        raise ConfigurationError(
            f"--base-port {base_port} leaves no room for {count} ports below 65536; "
            "choose a lower one"
        )
    return range(base_port, base_port + count)


def require_free(port: int) -> None:
    """Raise ConfigurationError if the port is in use."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((HOST, port))
        except OSError as error:
            raise ConfigurationError(
                f"UDP port {port} of {HOST} can't be used ({error.strerror}); "
                "is another `raftudp up` running? Choose other ports with --base-port"
            ) from None
