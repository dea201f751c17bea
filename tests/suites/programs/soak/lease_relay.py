"""A relay between etcdctl and the gateways. It reads the renewals, which etcdctl does not show."""

import select
import socket
import threading
import time
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from contextlib import suppress

from hpack import Decoder

from raftudp.gateways.etcd.protocol.messages import pb
from tests.gateways.etcd.raw_http2 import DATA, HEADERS, PREFACE

KEEP_ALIVE = (":path", "/etcdserverpb.Lease/LeaseKeepAlive")


class LeaseRelay:
    def __init__(self, gateway_ports: Sequence[int]) -> None:
        self.renewed: dict[int, float] = {}
        """For each lease: when the request for its latest confirmed renewal passed."""
        self.ended: set[int] = set()
        """The leases of which etcdctl was told that they have ended."""
        self.is_open = threading.Event()
        """While it is not set, all data is held back."""
        self.is_open.set()
        self._listeners = [socket.create_server(("127.0.0.1", 0)) for _ in gateway_ports]
        self.ports = [listener.getsockname()[1] for listener in self._listeners]
        for pair in zip(self._listeners, gateway_ports, strict=True):
            threading.Thread(target=self._accept, args=pair, daemon=True).start()

    def close(self) -> None:
        for listener in self._listeners:
            listener.shutdown(socket.SHUT_RDWR)

    def _accept(self, listener: socket.socket, port: int) -> None:
        with listener, suppress(OSError):
            while True:
                caller, _ = listener.accept()
                threading.Thread(target=self._forward, args=(caller, port), daemon=True).start()

    def _forward(self, caller: socket.socket, port: int) -> None:
        renewals = RenewalReader()
        with caller, suppress(OSError), socket.create_connection(("127.0.0.1", port)) as gateway:
            for end in (caller, gateway):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                ready = select.select([caller, gateway], [], [])[0][0]
                self.is_open.wait()
                if not (data := ready.recv(65_536)):
                    return
                if ready is caller:
                    renewals.read_requests(data, time.monotonic())
                    gateway.sendall(data)
                    continue
                for lease, asked in renewals.read_answers(data):
                    if asked is None:
                        self.ended.add(lease)
                    else:
                        self.renewed[lease] = asked
                caller.sendall(data)


class RenewalReader:
    """Reads one connection of gRPC. It has one lease, and frames without padding."""

    def __init__(self) -> None:
        self._preface_bytes = len(PREFACE)
        self._headers = Decoder()
        self._sent = bytearray()
        self._received = bytearray()
        self._requests: dict[int, bytearray] = defaultdict(bytearray)
        self._answers: dict[int, bytearray] = defaultdict(bytearray)
        self._asked: dict[int, deque[float]] = {}
        """For each stream of renewals: the times of the requests without an answer."""

    def read_requests(self, data: bytes, now: float) -> None:
        self._sent += data[self._preface_bytes :]
        self._preface_bytes = max(0, self._preface_bytes - len(data))
        for kind, stream, payload in _take_frames(self._sent):
            if kind == HEADERS and KEEP_ALIVE in self._headers.decode(payload):
                self._asked[stream] = deque()
            elif kind == DATA and stream in self._asked:
                self._requests[stream] += payload
                self._asked[stream].extend(now for _ in _take_messages(self._requests[stream]))

    def read_answers(self, data: bytes) -> Iterator[tuple[int, float | None]]:
        """For each answer: its lease, and the time of the request; None if the lease has ended."""
        self._received += data
        for kind, stream, payload in _take_frames(self._received):
            if kind == DATA and stream in self._asked:
                self._answers[stream] += payload
                for message in _take_messages(self._answers[stream]):
                    answer = pb.LeaseKeepAliveResponse.FromString(message)
                    asked = self._asked[stream].popleft()
                    yield answer.ID, asked if answer.TTL > 0 else None


def _take_frames(buffer: bytearray) -> Iterator[tuple[int, int, bytes]]:
    """The type, stream and payload of each complete frame (RFC 9113, section 4.1)."""
    while len(buffer) >= (end := 9 + int.from_bytes(buffer[:3])):
        yield buffer[3], int.from_bytes(buffer[5:9]), bytes(buffer[9:end])
        del buffer[:end]


def _take_messages(buffer: bytearray) -> Iterator[bytes]:
    """A message of gRPC follows a flag and its length."""
    while len(buffer) >= (end := 5 + int.from_bytes(buffer[1:5])):
        yield bytes(buffer[5:end])
        del buffer[:end]
