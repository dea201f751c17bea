"""Delays one kind of message of an `InMemoryCluster`, or the reader of a watch."""

import asyncio
from collections.abc import Callable
from typing import Any

from tests.in_memory_network import DELAY_S


def slow(kind: str, delay_s: float) -> Callable[[Any], float]:
    return lambda message: delay_s if type(message).__name__ == kind else DELAY_S


async def follow(client: Any, prefix: str, work_s: float = 0) -> None:
    async with client.watch(prefix) as watch:
        async for change in watch:
            if change.value == b"last":
                return
            await asyncio.sleep(work_s)
