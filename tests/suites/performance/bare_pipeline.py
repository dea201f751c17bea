"""A minimal replicated log in Python without Raft's checks, as a lower limit for comparison.

There are one leader, two followers, and one client with many outstanding requests. Each request and
each answer is a datagram of its own, encoded as CBOR and encrypted with AES-256-GCM. All requests
that the leader reads in one iteration are one batch, and each follower gets it in one datagram.
With a directory, a thread syncs all waiting data in one call before anything is acknowledged. The
program does only what no replicated log can leave out.

Usage: `python -m tests.suites.performance.bare_pipeline replica|client ...`.
"""

from __future__ import annotations

import argparse
import json
import os
import select
import socket
import threading
import time
from collections import deque
from contextlib import suppress
from pathlib import Path
from typing import Final

import cbor2
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from raftudp.operations.benchmark.latencies import Latencies
from tests.suites.performance.figures import Figure

HOST = "127.0.0.1"
REQUEST, APPEND, ACKNOWLEDGE, REPLY = range(4)
DRAINED_MAXIMUM = 256
BUFFER_BYTES = 8 * 1024 * 1024
NONCE_BYTES: Final = 12
WARM_UP_S = 0.3
RESEND_S = 1.0
Address = tuple[str, int]


class Seal:
    """AES-256-GCM with a counter as nonce. Its first bytes differ for each process."""

    def __init__(self, key: bytes) -> None:
        self._cipher = AESGCM(key)
        self._start = os.urandom(4)
        self._counter = 0

    def encrypt(self, body: bytes) -> bytes:
        self._counter += 1
        nonce = self._start + self._counter.to_bytes(8)
        return nonce + self._cipher.encrypt(nonce, body, None)

    def open(self, data: bytes) -> bytes:
        return self._cipher.decrypt(data[:NONCE_BYTES], data[NONCE_BYTES:], None)


class Port:
    """A socket that reads all waiting messages at once, and encrypts them."""

    def __init__(self, port: int, key: bytes = bytes(32)) -> None:
        self._seal = Seal(key)
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.setblocking(False)
        for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
            self.socket.setsockopt(socket.SOL_SOCKET, option, BUFFER_BYTES)
        self.socket.bind((HOST, port))
        self.epoll = select.epoll()
        self.epoll.register(self.socket, select.EPOLLIN)

    def drain(self) -> list[tuple[list, Address]]:
        messages = []
        for _ in range(DRAINED_MAXIMUM):
            try:
                data, address = self.socket.recvfrom(65_535)
            except BlockingIOError:
                break
            messages.append((cbor2.loads(self._seal.open(data)), address))
        return messages

    def send(self, message: list[object], address: Address) -> None:
        self.send_body(cbor2.dumps(message), address)

    def send_body(self, body: bytes, address: Address) -> None:
        self.socket.sendto(self._seal.encrypt(body), address)


class Disk:
    """Syncs in a thread of its own, all waiting data at once."""

    def __init__(self, path: Path) -> None:
        self._file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        self._waiting: deque[tuple[int, bytes]] = deque()
        self._something = threading.Semaphore(0)
        self.durable = 0
        self.event = os.eventfd(0, os.EFD_NONBLOCK)
        threading.Thread(target=self._run, daemon=True).start()

    def write(self, index: int, body: bytes) -> None:
        self._waiting.append((index, body))
        self._something.release()

    def _run(self) -> None:
        while True:
            self._something.acquire()
            taken = []
            while self._waiting:
                taken.append(self._waiting.popleft())
            if taken:
                os.write(self._file, b"".join(body for _, body in taken))
                os.fdatasync(self._file)
                self.durable = taken[-1][0]
                os.eventfd_write(self.event, 1)


class Replica:
    """The leader, which has the first port, or a follower."""

    def __init__(self, place: int, ports: list[int], key: bytes, directory: str) -> None:
        self._port = Port(ports[place], key)
        self._is_leader = place == 0
        self._others = [(HOST, port) for port in ports if port != ports[place]]
        self._disk = Disk(Path(directory) / f"log-{place}") if directory else None
        self._last = self._durable = 0
        self._acknowledged = dict.fromkeys(self._others, 0)
        self._waiting: deque[tuple[int, list[tuple[int, Address]], list[list[bytes]]]] = deque()
        self._store: dict[bytes, bytes] = {}

    def run(self) -> None:
        epoll = self._port.epoll
        if self._disk is not None:
            epoll.register(self._disk.event, select.EPOLLIN)
        while True:
            epoll.poll()
            if self._disk is not None:
                with suppress(BlockingIOError):
                    os.eventfd_read(self._disk.event)
                self._durable_up_to(self._disk.durable)
            messages = self._port.drain()
            if self._is_leader:
                self._lead(messages)
            else:
                self._follow(messages)

    def _keep(self, index: int, body: bytes) -> None:
        if self._disk is None:
            self._durable_up_to(index)
        else:
            self._disk.write(index, body)

    def _durable_up_to(self, index: int) -> None:
        if index > self._durable:
            self._durable = index
            if not self._is_leader:
                self._port.send([ACKNOWLEDGE, index], self._others[0])

    def _lead(self, messages: list[tuple[list, Address]]) -> None:
        entries, origins = [], []
        for message, address in messages:
            if message[0] == REQUEST:
                entries.append(message[2:])
                origins.append((message[1], address))
            else:
                self._acknowledged[address] = max(self._acknowledged[address], message[1])
        if entries:
            self._last += len(entries)
            self._waiting.append((self._last, origins, entries))
            body = cbor2.dumps([APPEND, self._last, entries])
            for follower in self._others:
                self._port.send_body(body, follower)
            self._keep(self._last, body)
        committed = sorted([self._durable, *self._acknowledged.values()])[1]
        while self._waiting and self._waiting[0][0] <= committed:
            _, origins, entries = self._waiting.popleft()
            for (number, address), (key, value) in zip(origins, entries, strict=True):
                self._store[key] = value
                self._port.send([REPLY, number], address)

    def _follow(self, messages: list[tuple[list, Address]]) -> None:
        for (_, index, entries), _ in messages:
            for key, value in entries:
                self._store[key] = value
            self._keep(index, cbor2.dumps(entries))


def run_client(leader: int, key: bytes, outstanding: int, seconds: float) -> Figure:
    """Send requests, `outstanding` at a time. Each is one datagram."""
    port, address = Port(0, key), (HOST, leader)
    value = os.urandom(64)
    began: dict[int, float] = {}
    number = done = 0
    latencies = Latencies()
    start = time.monotonic() + WARM_UP_S
    room = outstanding
    now = time.monotonic()
    while now < start + seconds:
        for _ in range(room):
            number += 1
            began[number] = now
            port.send([REQUEST, number, b"benchmark-%06d" % (number % 10_000), value], address)
        if not port.epoll.poll(RESEND_S):
            raise SystemExit("a datagram was lost, which the bare pipeline cannot handle")
        messages = port.drain()
        now = time.monotonic()
        for message, _ in messages:
            sent = began.pop(message[1])
            if now >= start:
                latencies.record(int((now - sent) * 1e6))
                done += 1
        room = len(messages)
    return Figure.of(done / (now - start), latencies)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("role", choices=["replica", "client"])
    parser.add_argument("--place", type=int, default=0)
    parser.add_argument("--ports", required=True)
    parser.add_argument("--key", required=True, help="hexadecimal digits, for this run only")
    parser.add_argument("--directory", default="")
    parser.add_argument("--outstanding", type=int, default=1)
    parser.add_argument("--seconds", type=float, default=2)
    options = parser.parse_args()
    ports = [int(port) for port in options.ports.split(",")]
    key = bytes.fromhex(options.key)
    if options.role == "replica":
        Replica(options.place, ports, key, options.directory).run()
    figure = run_client(ports[0], key, options.outstanding, options.seconds)
    print(json.dumps(figure._asdict()))


if __name__ == "__main__":
    main()
