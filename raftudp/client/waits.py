"""The ways in which a client's calls wait, other than for an answer.

The coroutines of `methods` serve both clients. They wait only through `Waits`, so that they block
in `Client`, and suspend in `AsyncClient`.
"""

import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from random import SystemRandom
from typing import Any, Protocol

from raftudp.common.clock import monotonic_s


class Event(Protocol):
    """A `threading.Event` or an `asyncio.Event`."""

    def is_set(self) -> bool: ...

    def set(self) -> None: ...

    def clear(self) -> None: ...


class Waits(ABC):
    """The pauses and events of one kind of client, with the clock and the random numbers that
    determine how long a pause is.
    """

    def now_s(self) -> float:
        """The monotonic clock."""
        return monotonic_s()

    def random(self) -> float:
        """A random number from 0 to 1. Forked processes get different ones."""
        return SystemRandom().random()

    @abstractmethod
    async def sleep(self, seconds: float) -> None:
        """Pause."""

    @abstractmethod
    def new_event(self) -> Event:
        """Create an event for `wait`."""

    @abstractmethod
    async def wait(self, event: Any, seconds: float) -> None:
        """Pause until an event of `new_event` is set, or the time is over."""

    @abstractmethod
    async def run_slow[T](self, function: Callable[[], T]) -> T:
        """Call a blocking function, and return its result."""


class BlockingWaits(Waits):
    """The waits of `Client`. They block the caller's thread, so the coroutines never suspend."""

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def new_event(self) -> threading.Event:
        return threading.Event()

    async def wait(self, event: threading.Event, seconds: float) -> None:
        event.wait(seconds)

    async def run_slow[T](self, function: Callable[[], T]) -> T:
        return function()
