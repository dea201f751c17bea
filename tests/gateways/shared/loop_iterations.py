"""Counts the iterations of an event loop."""

import asyncio


class Iterations:
    """Counts the iterations of the running event loop."""

    def __init__(self) -> None:
        self.count = -1
        self._next()

    def _next(self) -> None:
        self.count += 1
        asyncio.get_running_loop().call_soon(self._next)
