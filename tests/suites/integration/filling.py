"""Writes much data quickly: many writes at a time through one client."""

import asyncio
import contextlib
import random
import time
from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass, field

from raftudp import AsyncClient, ClientError
from tests.suites.integration.replicas import RealCluster

LONG_TIMEOUT_S = 120.0
"""The time limit for one write on a busy machine."""


def key_of(number: int) -> str:
    """Keys whose order is that of their numbers."""
    return f"key-{number:08}"


def value_of(number: int, size_bytes: int) -> bytes:
    """A value that contains its number and cannot be compressed."""
    return number.to_bytes(8) + random.Random(number).randbytes(size_bytes - 8)


def client_with_long_timeout(cluster: RealCluster) -> AsyncClient:
    """A client with a long timeout."""
    servers = list(cluster.addresses.values())
    return AsyncClient(servers, key_file=cluster.key_file, timeout=LONG_TIMEOUT_S)


async def fill(
    client: AsyncClient, numbers: Iterable[int], value_bytes: int, outstanding: int
) -> float:
    """Write these keys, `outstanding` at a time. Returns the time in seconds."""
    began = time.monotonic()
    left = iter(numbers)

    async def write() -> None:
        for number in left:
            await client.put(key_of(number), value_of(number, value_bytes))

    await asyncio.gather(*(write() for _ in range(outstanding)))
    return time.monotonic() - began


@dataclass
class Load:
    """The results of continuous writes."""

    done: int = 0
    failed: list[ClientError] = field(default_factory=list)
    last_s: float = field(default_factory=time.monotonic)
    longest_pause_s: float = 0.0
    """The longest time between two acknowledgements, for all writers together."""

    def count(self) -> None:
        """Count one more acknowledgement."""
        now_s = time.monotonic()
        self.longest_pause_s = max(self.longest_pause_s, now_s - self.last_s)
        self.last_s = now_s
        self.done += 1


@contextlib.asynccontextmanager
async def loaded(
    client: AsyncClient, keys: int, value_bytes: int, outstanding: int
) -> AsyncIterator[Load]:
    """Overwrite random keys while the context is open."""
    load = Load()
    chance = random.Random(1)

    async def write() -> None:
        while True:
            number = chance.randrange(keys)
            try:
                await client.put(key_of(number), value_of(number, value_bytes))
            except ClientError as error:
                load.failed.append(error)
            else:
                load.count()

    tasks = [asyncio.create_task(write()) for _ in range(outstanding)]
    try:
        yield load
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
