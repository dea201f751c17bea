"""Lets the tasks of the event loop run, without waiting for a timer."""

import asyncio


async def settle() -> None:
    for _ in range(10):
        await asyncio.sleep(0)
