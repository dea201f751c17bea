"""Finds the places where a test lets real time pass.

It sees sleeps, and waits that end by their timeout. It does not see other threads, other processes,
the timers that raftudp sets in an event loop, or a `time.sleep` that was bound during an import.
"""

import asyncio
import select
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from raftudp.client.connection.session_thread import SessionThread
from raftudp.errors import NoAnswer, OutcomeUnknown

WAITS: dict[tuple[Any, str], Callable[..., object]] = {
    (time, "sleep"): lambda _, seconds: seconds,
    # Events, semaphores, queues and futures use this one.
    (threading.Condition, "wait"): lambda woken, _, timeout=None: timeout and not woken,
    (threading.Thread, "join"): lambda _, thread, timeout=None: timeout and thread.is_alive(),
    (select, "select"): lambda ready, *given: any(given[3:]) and not any(ready),
    (SessionThread, "wait"): lambda result, thread, *_: (
        isinstance(result, NoAnswer | OutcomeUnknown) and not hasattr(thread.link, "skips_waits")
    ),
}
"""For each function: whether a call with this result and these arguments has slept."""


@contextmanager
def recorded_sleeps() -> Iterator[list[str]]:
    """Yields a list, which gets a line for each sleep of this thread."""
    sleeps: list[str] = []
    thread = threading.get_ident()
    asyncio_sleep = asyncio.sleep

    def recording(wait: Callable[..., Any], has_slept: Callable[..., object]) -> Any:
        def call(*arguments: Any, **options: Any) -> Any:
            result = wait(*arguments, **options)
            if threading.get_ident() == thread and has_slept(result, *arguments, **options):
                if _caller() != "subprocess":  # it polls for the end of a process
                    sleeps.append(f"{wait.__qualname__} in {_caller()}")
            return result

        return call

    async def sleep(delay: float, result: Any = None) -> Any:
        has_own_clock = "time" in getattr(asyncio.get_running_loop(), "__dict__", ())
        is_recorded = delay > 0 and not has_own_clock and not _caller().startswith("raftudp")
        await asyncio_sleep(delay)
        if is_recorded:
            sleeps.append("asyncio.sleep")
        return result

    with pytest.MonkeyPatch.context() as patch:
        for (owner, name), has_slept in WAITS.items():
            patch.setattr(owner, name, recording(getattr(owner, name), has_slept))
        patch.setattr(asyncio, "sleep", sleep)
        yield sleeps


def _caller() -> str:
    return sys._getframe(2).f_globals.get("__name__", "")
