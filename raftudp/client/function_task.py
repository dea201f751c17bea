"""Runs a user's `async def` function in a task that is cancelled once, and always awaited.

The task's own `cancelling()` does not show whether the function was told to end. An
`asyncio.timeout` in the function raises that count for a while, and before Python 3.13 a failed
`TaskGroup` raises it for ever.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Coroutine
from typing import Any, Final, Generic, TypeVar

SLOW_END_S: Final = 10.0
"""Seconds after which a cancelled function that still runs causes a warning."""
_STILL_RUNS: Final = (
    "a function still runs %g s after it was cancelled. It may have swallowed the CancelledError,"
    " as a failing TaskGroup does before Python 3.13: %r"
)
_LOG: Final = logging.getLogger(__name__)

T = TypeVar("T")


class FunctionTask(Generic[T]):
    """One call of a user's function: that of a leader, a job, or a mirror's `on_change`."""

    def __init__(self, started: Awaitable[T]) -> None:
        self.task: Final = asyncio.ensure_future(started)
        self._was_told_to_end = False

    @property
    def has_succeeded(self) -> bool:
        """Whether the function has returned, and was never told to end."""
        if self._was_told_to_end or not self.task.done():
            return False
        return not self.task.cancelled() and self.task.exception() is None

    async def wait(self, until: Coroutine[Any, Any, object] | None = None) -> None:
        """Wait for the end of the function. Cancel it if `until` ends first, or if the calling task
        is cancelled. Even then it is awaited, because the caller releases its lock or job next.
        """
        # Only a shutdown cancels this task. `until` can't show that: it may have a timeout.
        idle = asyncio.create_task(asyncio.Event().wait())
        helpers: list[asyncio.Task[object]] = [idle]
        if until is not None:
            helpers.append(asyncio.create_task(until))

        try:
            await asyncio.wait([self.task, *helpers], return_when=asyncio.FIRST_COMPLETED)
        finally:
            # A shutdown cancels all tasks. A second cancellation would interrupt the clean-up.
            tasks = [asyncio.current_task(), self.task, *helpers]
            is_shutdown = all(_is_cancelling(task) for task in tasks)
            self._was_told_to_end = is_shutdown or self.task.cancel()

            for helper in helpers:
                helper.cancel()
            if not self.task.done():
                await self._wait_after_cancellation()

    async def _wait_after_cancellation(self) -> None:
        loop = asyncio.get_running_loop()
        warning = loop.call_later(SLOW_END_S, _LOG.warning, _STILL_RUNS, SLOW_END_S, self.task)
        try:
            await wait_for_end(self.task)
        finally:
            warning.cancel()


def _is_cancelling(task: object) -> bool:
    return isinstance(task, asyncio.Task) and task.cancelling() > 0


async def wait_for_end(work: asyncio.Future[Any]) -> None:
    """Wait until `work` has ended. A cancellation of the calling task is raised after that."""
    cancellation = None
    while not work.done():
        try:
            await asyncio.wait([work])
        except asyncio.CancelledError as error:
            cancellation = error

    if cancellation is not None:
        raise cancellation


def cancellation_count() -> int:
    """The current task's `cancelling()`. The user's code may have raised it earlier, so only a rise
    during an `await` of raftudp shows a cancellation.
    """
    task = asyncio.current_task()
    return 0 if task is None else task.cancelling()
