"""Waits for datagrams at a real socket."""

import selectors

from raftudp.system.network.udp import Datagram, UdpSocket

WAIT_S = 10


def take(server: UdpSocket, count: int) -> list[Datagram]:
    """Take `count` datagrams with the addresses that they came from."""
    taken: list[Datagram] = []
    with selectors.DefaultSelector() as selector:
        selector.register(server, selectors.EVENT_READ)
        while len(taken) < count and selector.select(WAIT_S):
            taken += server.receive_batch(count - len(taken))
    return taken
