"""Passes clients' datagrams on to one replica, and keeps a copy of each."""

import selectors
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager


@contextmanager
def capture(replica: str) -> Iterator[tuple[str, list[bytes]]]:
    """Yields the address for the clients, and the list of their datagrams."""
    host, port = replica.split(":")
    datagrams: list[bytes] = []
    by_client: dict[object, socket.socket] = {}
    has_ended = threading.Event()

    def open_for(client: object) -> socket.socket:
        opened = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        opened.bind((host, 0))
        selector.register(opened, selectors.EVENT_READ, client)
        return opened

    def forward() -> None:
        while not has_ended.is_set():
            for key, _ in selector.select(0.1):
                datagram, sender = key.fileobj.recvfrom(65_536)
                if key.data is not None:
                    front.sendto(datagram, key.data)
                    continue
                datagrams.append(datagram)
                if sender not in by_client:
                    by_client[sender] = open_for(sender)
                by_client[sender].sendto(datagram, (host, int(port)))

    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        front = open_for(None)
        thread = threading.Thread(target=forward)
        thread.start()
        try:
            yield f"{host}:{front.getsockname()[1]}", datagrams
        finally:
            has_ended.set()
            thread.join()


def key_and_nonce(datagram: bytes) -> tuple[bytes, bytes]:
    """What the encryption key is derived from, and the counter.

    See raftudp/formats/wire/README.md.
    """
    prefix_bytes = datagram[1]
    return datagram[3:23], datagram[prefix_bytes : prefix_bytes + 8]
