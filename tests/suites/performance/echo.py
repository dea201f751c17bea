"""A datagram to a server and back on the loopback interface: `serve PORT`, `ask PORT N SECONDS`.

Uses plain non-blocking sockets, which are read until they are empty.
"""

from __future__ import annotations

import json
import sys
import time

from raftudp.operations.benchmark.latencies import Latencies
from tests.suites.performance.bare_pipeline import DRAINED_MAXIMUM, HOST, RESEND_S, WARM_UP_S, Port
from tests.suites.performance.figures import Figure

PAYLOAD = b"x" * 100


def serve(number: int) -> None:
    port = Port(number)
    receive, send = port.socket.recvfrom, port.socket.sendto
    while True:
        port.epoll.poll()
        for _ in range(DRAINED_MAXIMUM):
            try:
                data, address = receive(65_535)
            except BlockingIOError:
                break
            send(data, address)


def ask(number: int, outstanding: int, seconds: float) -> Figure:
    port, address = Port(0), (HOST, number)
    receive, send = port.socket.recvfrom, port.socket.sendto
    latencies = Latencies()
    done, room = 0, outstanding
    start = time.monotonic() + WARM_UP_S
    now = time.monotonic()
    while now < start + seconds:
        sent = time.perf_counter()
        for _ in range(room):
            send(PAYLOAD, address)
        room = 0
        if not port.epoll.poll(RESEND_S):
            raise SystemExit("a datagram was lost on loopback")
        while room < outstanding:
            try:
                receive(65_535)
            except BlockingIOError:
                break
            room += 1
        took_ns = (time.perf_counter() - sent) * 1e9
        now = time.monotonic()
        if now >= start:
            # the times of this iteration; exact if only one request is outstanding
            latencies.record(int(took_ns), room)
            done += room
    figure = Figure.of(done / (now - start), latencies)
    return Figure(figure.rate_per_s, *(time_ms / 1e3 for time_ms in figure[1:5]))


if __name__ == "__main__":
    role, *numbers = sys.argv[1:]
    if role == "serve":
        serve(int(numbers[0]))
    print(json.dumps(ask(int(numbers[0]), int(numbers[1]), float(numbers[2]))._asdict()))
