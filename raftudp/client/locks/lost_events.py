"""The events `lost` of locks and leases. The clock sets them too, because the thread or task that
renews may be late.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Literal

from raftudp.common.clock import monotonic_s


class LostEvent(threading.Event):
    """An event that is also set when no time is left."""

    def __init__(self, left_s: Callable[[], float]) -> None:
        super().__init__()
        self._left_s = left_s

    def is_set(self) -> bool:
        """Whether it is lost."""
        return super().is_set() or not self._left_s()

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until it is lost."""
        end_s = inf if timeout is None else monotonic_s() + timeout
        while not self.is_set() and (rest_s := end_s - monotonic_s()) > 0:
            super().wait(min(rest_s, self._left_s()))
        return self.is_set()


class AsyncLostEvent(asyncio.Event):
    """The same for asyncio."""

    def __init__(self, left_s: Callable[[], float]) -> None:
        super().__init__()
        self._left_s = left_s

    def is_set(self) -> bool:
        """Whether it is lost."""
        return super().is_set() or not self._left_s()

    async def wait(self) -> Literal[True]:
        """Wait until it is lost."""
        while not self.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(self._left_s()):
                    await super().wait()
        return True
