"""The check that unit tests don't sleep finds each kind of sleep."""

from __future__ import annotations

import asyncio
import select
import threading
import time
from collections.abc import Callable

import pytest

from tests.sleep_check import recorded_sleeps


def join_too_early(seconds: float) -> None:
    thread = threading.Timer(600, print)
    thread.start()
    thread.join(seconds)
    thread.cancel()


def sleep(seconds: float) -> None:
    time.sleep(seconds)


@pytest.mark.parametrize("seconds", [0, 0.001])
@pytest.mark.parametrize(
    "wait",
    [
        sleep,
        join_too_early,
        threading.Event().wait,
        lambda seconds: select.select([], [], [], seconds),
        lambda seconds: asyncio.run(asyncio.sleep(seconds)),
    ],
)
def test_a_sleep_is_found(wait: Callable[[float], object], seconds: float) -> None:
    """A call that returns at once is no sleep."""
    with recorded_sleeps() as sleeps:
        wait(seconds)
    assert bool(sleeps) == bool(seconds)
