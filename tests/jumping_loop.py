"""An event loop whose clock jumps to the next timer. Clients read the same clock."""

import asyncio
import selectors
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from random import Random
from types import SimpleNamespace
from typing import Protocol
from unittest import mock


class Clock(Protocol):
    now_us: int


class _JumpingSelector(selectors.DefaultSelector):
    def __init__(self, clock: Clock) -> None:
        super().__init__()
        self._clock = clock

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        events = super().select(0)
        if timeout and not events:
            self._clock.now_us += max(1, round(timeout * 1e6))
        return events


@contextmanager
def jumping_loop(clock: Clock) -> Iterator[asyncio.Runner]:
    """Clients get fixed seeds, so each run is the same. An error in a callback fails the test."""
    time = SimpleNamespace(
        clock_gettime=lambda _: clock.now_us / 1e6,
        clock_gettime_ns=lambda _: clock.now_us * 1_000,
        time_ns=lambda: clock.now_us * 1_000,
    )
    loop = asyncio.SelectorEventLoop(_JumpingSelector(clock))
    loop.time = lambda: clock.now_us / 1e6
    failures: list[object] = []
    loop.set_exception_handler(lambda _, told: failures.append(told))
    with (
        mock.patch("raftudp.common.clock.time", time),
        mock.patch("raftudp.client.connection.link.Random", side_effect=map(Random, count())),
        asyncio.Runner(loop_factory=lambda: loop) as runner,
    ):
        try:
            yield runner
        finally:
            assert not failures
