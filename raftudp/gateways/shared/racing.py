"""Runs several coroutines until the first one ends."""

import asyncio
from collections.abc import Coroutine
from typing import Any


async def until_first_ends[ResultT](*works: Coroutine[Any, Any, ResultT]) -> ResultT:
    """Run the coroutines until one returns or raises an error. Then cancel the others. If several
    end together, the earliest argument gives the result.
    """
    tasks = list(map(asyncio.create_task, works))
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    return next(task for task in tasks if task in done).result()
