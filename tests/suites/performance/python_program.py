"""An ordinary Python program that uses raftudp or etcd: one process, with threads or with asyncio.

Each thread or task does one operation after the other. All share one client, or one connection to
etcd's leader. etcd is called with grpcio. Its requests are encoded here and its answers are not
decoded, so etcd has a small advantage over a program with a complete client package.

Usage: `python -m tests.suites.performance.python_program --system etcd --style threads --servers
...`.
"""

import argparse
import asyncio
import json
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from pathlib import Path
from typing import Any

from raftudp import AsyncClient, Client
from raftudp.operations.benchmark.latencies import Latencies
from tests.suites.performance.figures import Figure
from tests.suites.performance.measuring import AbsentError, processor_s

KEYS = [f"benchmark-{number:06}" for number in range(10_000)]
VALUE = "v" * 64
WARM_UP_S = 0.2
PUT = "/etcdserverpb.KV/Put"
RANGE = "/etcdserverpb.KV/Range"


class Measurement:
    """The figures of one process: times, and processor time, after the warm-up."""

    def __init__(self, seconds: float, servers: list[int]) -> None:
        self._seconds = seconds
        self._servers = servers
        self._latencies = Latencies()
        self._lock = threading.Lock()
        self._start = self.end = 0.0
        self._servers_s = self._own_s = 0.0

    def begin(self) -> None:
        """Called when the program is connected."""
        self._start = time.monotonic() + WARM_UP_S
        self.end = self._start + self._seconds

    def wait_for_start(self) -> None:
        """Called by one thread that does nothing else."""
        time.sleep(max(0, self._start - time.monotonic()))
        self._servers_s = processor_s(self._servers)
        self._own_s = time.process_time()

    def record(self, times: list[tuple[float, float]]) -> None:
        """When each operation of a thread or task began and ended."""
        with self._lock:
            for began, ended in times:
                if self._start <= ended < self.end:
                    self._latencies.record(int((ended - began) * 1e6))

    def figure(self) -> Figure:
        """Called as soon as the time is over."""
        servers_s = processor_s(self._servers) - self._servers_s
        own_s = time.process_time() - self._own_s
        if not (count := self._latencies.count):
            raise AbsentError("no call was answered in time: give more --seconds")
        figure = Figure.of(count / (self.end - self._start), self._latencies)
        return figure.with_processor_time(servers_s, own_s, count)


def run_threads(call: Callable[[int], object], workers: int, measurement: Measurement) -> Figure:
    """Each thread calls and waits."""

    def work(first: int) -> None:
        times = []
        number = first
        now = time.monotonic()
        while now < measurement.end:
            call(number % len(KEYS))
            began = now
            now = time.monotonic()
            times.append((began, now))
            number += workers
        measurement.record(times)

    measurement.begin()
    threads = [threading.Thread(target=work, args=(place,)) for place in range(workers)]
    for thread in threads:
        thread.start()
    measurement.wait_for_start()
    for thread in threads:
        thread.join()
    return measurement.figure()


async def run_tasks(
    call: Callable[[int], Awaitable[object]], workers: int, measurement: Measurement
) -> Figure:
    """Each task calls and waits."""

    async def work(first: int) -> None:
        times = []
        number = first
        now = time.monotonic()
        while now < measurement.end:
            await call(number % len(KEYS))
            began = now
            now = time.monotonic()
            times.append((began, now))
            number += workers
        measurement.record(times)

    measurement.begin()
    start = asyncio.get_running_loop().run_in_executor(None, measurement.wait_for_start)
    await asyncio.gather(start, *(work(place) for place in range(workers)))
    return measurement.figure()


def with_raftudp(options: argparse.Namespace, measurement: Measurement) -> Figure:
    servers = options.servers.split(",")
    is_read = options.kind == "read"
    value = "v" * options.value_bytes
    if options.style == "threads":
        with (
            Client(servers, key_file=options.key_file) as client,
            client.mirror(options.mirror) if options.mirror else nullcontext(),
        ):
            client.put(KEYS[0], value)

            def call(number: int) -> object:
                return (
                    client.get(KEYS[0])
                    if is_read
                    else client.put(KEYS[number % options.keys], value)
                )

            return run_threads(call, options.outstanding, measurement)

    async def run() -> Figure:
        async with (
            AsyncClient(servers, key_file=options.key_file) as client,
            client.mirror(options.mirror) if options.mirror else nullcontext(),
        ):
            await client.put(KEYS[0], value)

            def call(number: int) -> Awaitable[object]:
                return (
                    client.get(KEYS[0])
                    if is_read
                    else client.put(KEYS[number % options.keys], value)
                )

            return await run_tasks(call, options.outstanding, measurement)

    return asyncio.run(run())


def field(number: int, text: str) -> bytes:
    """A text in the encoding of protobuf."""
    head = [number << 3 | 2]
    length = len(text)
    while length > 0x7F:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*head, length]) + text.encode()


def with_etcd(options: argparse.Namespace, measurement: Measurement) -> Figure:
    import grpc  # only here, because it takes a tenth of a second

    is_read = options.kind == "read"
    value = field(2, "v" * options.value_bytes)

    def request(number: int) -> bytes:
        return field(1, KEYS[0]) if is_read else field(1, KEYS[number % options.keys]) + value

    def method(channel: Any) -> Any:
        return channel.unary_unary(RANGE if is_read else PUT)

    if options.style == "threads":
        with grpc.insecure_channel(options.servers) as channel:
            channel.unary_unary(PUT)(field(1, KEYS[0]) + value)
            ask = method(channel)
            return run_threads(
                lambda number: ask(request(number)), options.outstanding, measurement
            )

    async def run() -> Figure:
        async with grpc.aio.insecure_channel(options.servers) as channel:
            await channel.unary_unary(PUT)(field(1, KEYS[0]) + value)
            ask = method(channel)
            return await run_tasks(
                lambda number: ask(request(number)), options.outstanding, measurement
            )

    return asyncio.run(run())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--system", choices=["raftudp", "etcd"], required=True)
    parser.add_argument("--style", choices=["threads", "asyncio"], required=True)
    parser.add_argument("--kind", choices=["read", "write"], default="write")
    parser.add_argument("--servers", required=True)
    parser.add_argument("--key-file", type=Path)
    parser.add_argument("--processes", required=True, help="the servers' process IDs")
    parser.add_argument("--outstanding", type=int, default=1)
    parser.add_argument("--value-bytes", type=int, default=len(VALUE))
    parser.add_argument("--keys", type=int, default=len(KEYS))
    parser.add_argument("--mirror", help="a prefix that raftudp's client mirrors meanwhile")
    parser.add_argument("--seconds", type=float, default=2)
    options = parser.parse_args()
    servers = [int(process) for process in options.processes.split(",")]
    measurement = Measurement(options.seconds, servers)
    run = with_etcd if options.system == "etcd" else with_raftudp
    print(json.dumps(run(options, measurement)._asdict()))


if __name__ == "__main__":
    main()
