"""The programs that run on the test hosts. Each prints its results as lines of JSON.

Usage: `python -m tests.suites.performance.links.tasks NAME JSON`, with the arguments in one object.
"""

import asyncio
import json
import os
import select
import socket
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from itertools import count, islice
from pathlib import Path
from typing import Any

from raftudp import AsyncClient, Client
from raftudp.client.steps import AdminSteps

TIMEOUT_S = 60.0
TCP_PORT = 5001
CHUNK = bytes(256 * 1024)
FILL_VALUE_BYTES = 10_000
SMALL_VALUE = "v" * 64
WARM_UP = 10

type Task = Iterator[object]
type Place = dict[str, Any]
"""The arguments of a client: `servers` and `key_file`."""


def leader(place: Place) -> Task:
    """Wait until all replicas are ready. The result is the leader's place in `servers`."""
    with Client(**place) as client:
        while True:
            answers = {one.server: one.answer for one in client.status() if one.answer}
            ready = [one for one, answer in answers.items() if answer.state == "ready"]
            leaders = [one for one in ready if answers[one].role == "leader"]
            if leaders and len(ready) == len(place["servers"]):
                yield place["servers"].index(leaders[0])
                return
            time.sleep(0.05)


def fill(place: Place, size_bytes: int, value_bytes: int = FILL_VALUE_BYTES) -> Task:
    """Write so much data."""

    async def write(client: AsyncClient, numbers: Iterator[int]) -> None:
        for number in numbers:
            await client.put(f"fill-{number:08}", os.urandom(value_bytes))

    async def run() -> None:
        numbers = iter(range(size_bytes // value_bytes))
        async with AsyncClient(**place, timeout=TIMEOUT_S) as client:
            await asyncio.gather(*(write(client, numbers) for _ in range(640_000 // value_bytes)))

    asyncio.run(run())
    yield "done"


def backup(place: Place, file: str) -> Task:
    """The time of a backup. The client knows the leader already."""
    from raftudp.operations.administration.administrative_command import CommandSettings
    from raftudp.operations.administration.backup import back_up

    with Client(**place) as client:
        client.get("first")
        yield _time_of(lambda: back_up(AdminSteps(client), Path(file), CommandSettings(TIMEOUT_S)))


def small_writes(system: str, place: Place, clients: int) -> Task:
    """Report when all clients are connected. Each then writes one key after the other, from one
    line of input until the next. The result has the time of each write.
    """
    connect = _etcd_writer if system == "etcd" else _raftudp_writer

    def work(write: Callable[[str], object]) -> list[float]:
        times_s = []
        for number in count():
            if select.select([sys.stdin], [], [], 0)[0]:
                break
            began_s = time.monotonic()
            write(f"key-{number % 1000}")
            times_s.append(time.monotonic() - began_s)
        return times_s

    with ExitStack() as stack, ThreadPoolExecutor(clients) as threads:
        writers = [connect(place, stack) for _ in range(clients)]
        list(threads.map(lambda write: write("first"), writers))
        yield "connected"
        os.read(sys.stdin.fileno(), 1)
        yield sorted(time_s for times_s in threads.map(work, writers) for time_s in times_s)


def one_caller(system: str, place: Place, operation: str, times: int) -> Task:
    """Report when the clients have warmed up. After a line of input, the result has the times."""
    from tests.suites.performance.links.one_caller import CALLERS, OPERATIONS

    with ExitStack() as stack:
        one, other = (CALLERS[system](place, f"key-{os.getpid()}", stack) for _ in range(2))
        one.put()
        times_s = OPERATIONS[operation](one, other)
        yield len(list(islice(times_s, WARM_UP)))
        os.read(sys.stdin.fileno(), 1)
        yield sorted(islice(times_s, times))


def _raftudp_writer(place: Place, stack: ExitStack) -> Callable[[str], object]:
    client = stack.enter_context(Client(**place, timeout=TIMEOUT_S))
    return lambda key: client.put(key, SMALL_VALUE)


def _etcd_writer(place: Place, stack: ExitStack) -> Callable[[str], object]:
    """A connection of its own to the leader."""
    import grpc

    from tests.suites.performance.python_program import PUT, field

    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
    channel = stack.enter_context(grpc.insecure_channel(place["leader"], options))
    put = channel.unary_unary(PUT)
    return lambda key: put(field(1, key) + field(2, SMALL_VALUE), wait_for_ready=True)


def etcd_leader(servers: list[str]) -> Task:
    """Wait until one of these members leads. The result is its address."""
    from tests.suites.performance.etcd_members import find_leader

    yield find_leader(servers)


def tcp_sender() -> Task:
    """Send as many bytes as one receiver asks for, with BBR."""
    with socket.create_server(("", TCP_PORT)) as server:
        server.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"bbr")
        # The usual limit of 4 MiB would be lower than that of a long and fast link.
        Path("/proc/sys/net/ipv4/tcp_wmem").write_text("4096 16384 134217728")
        yield "listening"
        connection, _ = server.accept()
        with connection, suppress(ConnectionError):
            left = int(connection.recv(100))
            while left:
                left -= connection.send(CHUNK[:left])


def tcp_receiver(sender: str, size_bytes: int) -> Task:
    """The time from the request to the last byte, on a connection that is open already."""
    Path("/proc/sys/net/ipv4/tcp_rmem").write_text("4096 131072 134217728")
    with socket.create_connection((sender, TCP_PORT)) as connection:
        began_s = time.monotonic()
        connection.sendall(str(size_bytes).encode())
        while connection.recv(len(CHUNK)):
            pass
        yield time.monotonic() - began_s


def _time_of(function: Callable[[], object]) -> float:
    began_s = time.monotonic()
    function()
    return time.monotonic() - began_s


if __name__ == "__main__":
    for result in globals()[sys.argv[1]](**json.loads(sys.argv[2])):
        print(json.dumps(result), flush=True)
