"""One client writes one key after the other, while another process has a steady load.

This shows what group commit costs a caller that waits for each answer.
"""

import asyncio
import json
import multiprocessing
import random
import time
from argparse import Namespace
from itertools import count
from multiprocessing.synchronize import Event

from raftudp import AsyncClient, Client
from tests.suites.performance.measuring import program_options

OTHERS = 50
INTERVAL_S = 1 / 20
START_S = 30
VALUE = "v" * 64


def write_steadily(options: Namespace, all_write: Event) -> None:
    """Runs until the process is ended."""
    begun = set()

    async def write(key: str) -> None:
        async with AsyncClient(options.servers, key_file=options.key_file) as client:
            await client.put(key, VALUE)
            begun.add(key)
            if len(begun) == OTHERS:
                all_write.set()
            for due_s in count(time.monotonic() + random.uniform(0, INTERVAL_S), INTERVAL_S):
                await asyncio.sleep(due_s - time.monotonic())
                await client.put(key, VALUE)

    async def write_all() -> None:
        await asyncio.gather(*(write(f"steady/{number}") for number in range(OTHERS)))

    asyncio.run(write_all())


def measure(options: Namespace) -> dict[str, float]:
    context = multiprocessing.get_context("fork")
    all_write = context.Event()
    others = context.Process(target=write_steadily, args=(options, all_write), daemon=True)
    others.start()
    with Client(options.servers, key_file=options.key_file) as client:
        client.put("serial", VALUE)
        if not all_write.wait(START_S):
            raise SystemExit("the other clients did not begin to write")
        writes = 0
        began_s = time.monotonic()
        while (took_s := time.monotonic() - began_s) < options.seconds:
            client.put("serial", VALUE)
            writes += 1
    if not others.is_alive():
        raise SystemExit("the other clients have failed")
    return {"rate_per_s": writes / took_s}


if __name__ == "__main__":
    print(json.dumps(measure(program_options(__doc__))))
