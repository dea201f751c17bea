"""Another caller: a process that makes a small write every 20 ms, and records how long each waits.

It writes through etcd's API, and with `--servers` also with raftudp's own client. A write that
fails is repeated, and its wait goes on. The process prints `ready` after the first writes. When its
input ends, it prints the waits as JSON.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import NamedTuple

from raftudp import AsyncClient
from raftudp.errors import ClientError
from raftudp.gateways.etcd.protocol.messages import pb
from tests.suites.performance.measuring import parser_for
from tests.suites.performance.stress.grpc_client import CallError, connect

INTERVAL_S = 0.02
UNFINISHED_S = 0.1
"""A write that is under way at the end counts only if it has waited longer."""
API, OWN_CLIENT = "etcd's API", "own client"


class Wait(NamedTuple):
    """One write. The times are those of `time.monotonic`, which all processes share."""

    began_s: float
    ended_s: float
    is_done: bool

    @property
    def seconds(self) -> float:
        return self.ended_s - self.began_s


async def keep_writing(write: Callable[[], Awaitable[object]], waits: list[Wait]) -> None:
    while True:
        began_s, is_done = time.monotonic(), False
        try:
            while not is_done:
                with suppress(CallError, ClientError):
                    await write()
                    is_done = True
                    break
                await asyncio.sleep(INTERVAL_S)
        finally:
            wait = Wait(began_s, time.monotonic(), is_done)
            if is_done or wait.seconds > UNFINISHED_S:
                waits.append(wait)
        await asyncio.sleep(INTERVAL_S)


async def run(ports: list[int], servers: str | None, key_file: str | None) -> None:
    connection = await connect(ports)

    async def put() -> None:
        nonlocal connection
        if connection.is_closed:
            connection = await connect(ports)
        await connection.ask("KV/Put", pb.PutRequest(key=b"small", value=b"1"))

    writes: dict[str, Callable[[], Awaitable[object]]] = {API: put}
    if servers:
        client = AsyncClient(servers.split(","), key_file=key_file)
        writes[OWN_CLIENT] = lambda: client.put("small", "1")
    for write in writes.values():
        await write()
    waits: dict[str, list[Wait]] = {way: [] for way in writes}
    tasks = [asyncio.create_task(keep_writing(writes[way], waits[way])) for way in writes]
    print("ready", flush=True)
    await asyncio.to_thread(sys.stdin.read)
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)
    print(json.dumps(waits), flush=True)


def main() -> None:
    parser = parser_for(__doc__)
    parser.add_argument("ports", type=int, nargs="+", help="of etcd's API on the loopback address")
    parser.add_argument("--servers")
    parser.add_argument("--key-file")
    options = parser.parse_args()
    asyncio.run(run(options.ports, options.servers, options.key_file))


if __name__ == "__main__":
    main()
