"""Scripted replicas for tests of clients. They use real sockets, encryption, and one thread."""

import os
import selectors
import threading

from raftudp.core.consensus.vocabulary import ServerId
from raftudp.errors import EnvelopeError
from raftudp.formats.wire.envelope import DatagramDecryptor, DatagramEncryptor, KeyRing, Kind
from raftudp.limits import DATAGRAMS_PER_WAKEUP, IDENTIFIER_BYTES
from raftudp.system.network.udp import UdpSocket
from tests.client.world import Replica, State

KEY = bytes(range(32))


class ScriptedServers:
    """Replicas `ss-0`, `ss-1`, ... that share one state."""

    def __init__(self, count: int = 3, host: str = "127.0.0.1") -> None:
        self.state = State()
        self.replicas: dict[str, Replica] = {}
        self.sockets: dict[str, UdpSocket] = {}
        self._encryptors: dict[str, DatagramEncryptor] = {}
        self._decryptors: dict[str, DatagramDecryptor] = {}
        for number in range(count):
            name = f"ss-{number}"
            socket = UdpSocket(host, 0)
            port = socket.local_address[1]
            address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
            replica = Replica(name, address, self.state, self.replicas)
            replica.process = os.urandom(IDENTIFIER_BYTES)
            self.replicas[name] = replica
            self.sockets[name] = socket
            self._encryptors[name] = DatagramEncryptor(KeyRing([KEY]), replica.process)
            self._decryptors[name] = DatagramDecryptor(KeyRing([KEY]))
        self.receiver: ServerId | None = None
        """The client to which answers are addressed, if not the one that asked."""
        self._is_ending = False
        self._thread = threading.Thread(target=self._serve, daemon=True)

    @property
    def addresses(self) -> list[str]:
        return [replica.address for replica in self.replicas.values()]

    def replace_keys(self, keys: KeyRing) -> None:
        """Use other keys from now on."""
        for name in self.replicas:
            self._encryptors[name].replace_keys(keys)
            self._decryptors[name].replace_keys(keys)

    def __enter__(self) -> ScriptedServers:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_ending = True
        self._thread.join()
        for socket in self.sockets.values():
            socket.close()

    def _serve(self) -> None:
        with selectors.DefaultSelector() as selector:
            for name, socket in self.sockets.items():
                selector.register(socket, selectors.EVENT_READ, name)
            while not self._is_ending:
                for key, _ in selector.select(0.02):
                    self.serve_one(key.data)

    def serve_one(self, name: str) -> None:
        replica = self.replicas[name]
        socket = self.sockets[name]
        for datagram, address in socket.receive_batch(DATAGRAMS_PER_WAKEUP):
            try:
                opened = self._decryptors[name].decrypt(datagram)
            except EnvelopeError:
                continue
            if not replica.is_up:
                continue
            encrypt = self._encryptors[name].encrypt
            receiver = self.receiver or opened.sender
            answers = [
                (encrypt(Kind.ANSWER, replica.identity, receiver, replica.cluster, body), address)
                for body in replica.take(opened.body, opened.cluster)
            ]
            socket.send_batch(answers)
