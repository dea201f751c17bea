"""The program behind a `Switch`. It forwards Ethernet frames, and may lose, repeat,
delay and reorder those with UDP.

It runs as a process of its own in the namespace where the interfaces of all hosts end (`python -m
tests.suites.live.wire INTERFACE...`). Unlike a relay between sockets it keeps the addresses, so
that iptables rules still see the senders. Each line of standard input sets new faults. At the end
of its input it prints its statistics.
"""

import heapq
import json
import os
import random
import selectors
import socket
import sys
import time
from collections import Counter

from tests.suites.integration.relay import RECEIVE_BUFFER_BYTES, DrawnFaults

ETHERTYPE_ALL = 0x0003
SOL_PACKET = 263
PACKET_IGNORE_OUTGOING = 23
"""Linux 4.20: frames that this process sends do not return to it (`man 7 packet`)."""
FRAME_BYTES_MAXIMUM = 65_600
FRAMES_PER_TURN = 256
GROUP_BIT = 1
IPV4 = b"\x08\x00"
UDP = 17


class Wire:
    """A switch. It learns from each frame behind which interface its sender is."""

    def __init__(self, interfaces: list[str]) -> None:
        self._weather = DrawnFaults()
        self._random = random.Random(0)
        self._cables = [self._cable(interface) for interface in interfaces]
        self._hosts: dict[bytes, socket.socket] = {}
        self._held: list[tuple[float, int, socket.socket, bytes]] = []
        self._number = 0
        self._latest = 0
        self.counts: Counter[str] = Counter()

    def run(self) -> None:
        """Forward frames until standard input ends."""
        selector = selectors.DefaultSelector()
        for cable in self._cables:
            selector.register(cable, selectors.EVENT_READ)
        selector.register(sys.stdin.fileno(), selectors.EVENT_READ, "weather")
        while True:
            timeout = max(0.0, self._held[0][0] - time.monotonic()) if self._held else None
            for key, _ in selector.select(timeout):
                if key.data is None:
                    self._drain(key.fileobj)
                elif not self._read_faults():
                    return
            now = time.monotonic()
            while self._held and self._held[0][0] <= now:
                _, number, cable, frame = heapq.heappop(self._held)
                self._send(cable, frame, number)

    @staticmethod
    def _cable(interface: str) -> socket.socket:
        cable = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETHERTYPE_ALL))
        cable.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
        cable.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
        cable.bind((interface, ETHERTYPE_ALL))
        cable.setblocking(False)
        return cable

    def _read_faults(self) -> bool:
        """Read the latest line with faults. Returns False at the end of the input."""
        lines = os.read(sys.stdin.fileno(), 65_536).splitlines()
        if lines:
            self._weather = DrawnFaults(**json.loads(lines[-1]))
        return bool(lines)

    def _drain(self, cable: socket.socket) -> None:
        for _ in range(FRAMES_PER_TURN):
            try:
                frame = cable.recv(FRAME_BYTES_MAXIMUM)
            except OSError:
                return
            self._hosts[frame[6:12]] = cable
            target = self._hosts.get(frame[:6])
            if target is None or frame[0] & GROUP_BIT:
                targets = [other for other in self._cables if other is not cable]
            else:
                targets = [target]
            for each in targets:
                self._forward(each, frame)

    def _forward(self, cable: socket.socket, frame: bytes) -> None:
        if frame[12:14] != IPV4 or frame[23] != UDP:
            self._transmit(cable, frame)
            return
        self.counts["forwarded"] += 1
        delays = self._weather.copies(self._random)
        if not delays:
            self.counts["lost"] += 1
        if len(delays) > 1:
            self.counts["doubled"] += 1
        for delay_s in delays:
            self._number += 1
            if delay_s:
                self.counts["delayed"] += 1
                due = time.monotonic() + delay_s
                heapq.heappush(self._held, (due, self._number, cable, frame))
            else:
                self._send(cable, frame, self._number)

    def _send(self, cable: socket.socket, frame: bytes, number: int) -> None:
        if number < self._latest:
            self.counts["overtaken"] += 1
        self._latest = max(self._latest, number)
        self._transmit(cable, frame)

    def _transmit(self, cable: socket.socket, frame: bytes) -> None:
        try:
            cable.send(frame)
        except OSError:
            self.counts["failed"] += 1  # the frame is lost


if __name__ == "__main__":
    wire = Wire(sys.argv[1:])
    wire.run()
    print(json.dumps(wire.counts))
