"""The waits of `AsyncClient`. They are not in `waits`, because `Client` must not load asyncio."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from raftudp.client.waits import Waits


class AsyncWaits(Waits):
    """Waits that suspend the caller's task, and keep the event loop free."""

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def new_event(self) -> asyncio.Event:
        return asyncio.Event()

    async def wait(self, event: asyncio.Event, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await event.wait()

    async def run_slow[T](self, function: Callable[[], T]) -> T:
        return await asyncio.to_thread(function)
