"""A program that writes one key, and has 100 watches of it. It also runs with the last release."""

import asyncio
import json
import time
from argparse import Namespace

from raftudp import AsyncClient
from tests.suites.performance.measuring import processor_s, program_options

WATCHERS = 100
WRITERS = 64
WATCHED = "watched"
VALUE = "v" * 64


async def follow(client: AsyncClient, started: asyncio.Semaphore) -> int:
    changes = 0
    async with client.watch(WATCHED) as watch:
        async for change in watch:
            changes += 1
            if change.value == b"first":
                started.release()
            if change.value == b"last":
                return changes
    raise AssertionError("a watch does not end by itself")


async def measure(options: Namespace) -> dict[str, float]:
    async with AsyncClient(options.servers, key_file=options.key_file) as client:
        await client.put(WATCHED, "first")
        started = asyncio.Semaphore(0)
        watches = [asyncio.create_task(follow(client, started)) for _ in range(WATCHERS)]
        for _ in watches:
            await started.acquire()
        servers_s = processor_s(options.processes)
        began = time.monotonic()

        async def write() -> None:
            while time.monotonic() - began < options.seconds:
                await client.put(WATCHED, VALUE)

        await asyncio.gather(*(write() for _ in range(WRITERS)))
        await client.put(WATCHED, "last")
        changes = sum(await asyncio.gather(*watches)) - WATCHERS
        took_s = time.monotonic() - began
        used_s = processor_s(options.processes) - servers_s
        return {"rate_per_s": changes / took_s, "servers_us": used_s * 1e6 / changes}


if __name__ == "__main__":
    print(json.dumps(asyncio.run(measure(program_options(__doc__)))))
