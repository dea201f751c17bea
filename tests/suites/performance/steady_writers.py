"""Clients that write at random moments, far below the highest rate. Others watch all their keys.

This shows what group commit saves, and what it adds to the time of a write.
"""

import asyncio
import json
import random
import statistics
import time
from argparse import Namespace
from contextlib import AsyncExitStack

from raftudp import AsyncClient
from tests.suites.performance.measuring import processor_s, program_options

WRITERS = 48
WATCHERS = 3
PAUSE_S = 0.09
"""The average pause of each writer. Together they write about 500 times a second."""
PREFIX = "steady/"
VALUE = "v" * 64


async def measure(options: Namespace) -> dict[str, float]:
    times_s: list[float] = []

    async def write(number: int, client: AsyncClient) -> None:
        while (pause_s := random.expovariate(1 / PAUSE_S)) < end_s - time.monotonic():
            await asyncio.sleep(pause_s)
            began_s = time.monotonic()
            await client.put(f"{PREFIX}{number}", VALUE)
            times_s.append(time.monotonic() - began_s)

    async with AsyncExitStack() as stack:
        clients = [AsyncClient(options.servers, key_file=options.key_file) for _ in range(WRITERS)]
        for client in clients:
            await stack.enter_async_context(client)
            await client.put(PREFIX, VALUE)
        for client in clients[:WATCHERS]:
            await stack.enter_async_context(client.mirror(PREFIX))
        servers_s = processor_s(options.processes)
        end_s = time.monotonic() + options.seconds
        await asyncio.gather(*(write(*each) for each in enumerate(clients)))
        return {
            "rate_per_s": len(times_s) / options.seconds,
            "servers_us": (processor_s(options.processes) - servers_s) * 1e6 / len(times_s),
            "p50_ms": statistics.median(times_s) * 1e3,
        }


if __name__ == "__main__":
    print(json.dumps(asyncio.run(measure(program_options(__doc__)))))
