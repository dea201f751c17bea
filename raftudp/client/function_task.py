"""Runs a user's `async def` function in a task of its own, and cancels it when it must end.

The task's own `cancelling()` does not show whether the function was told to end. An
`asyncio.timeout` in the function raises that count for a while.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final

SLOW_END_S: Final = 10.0
"""Seconds after which a function that was told to end, and still runs, causes a warning."""
CLEAN_UP_S: Final = 60.0
"""Seconds after which a function that was told to end, and still runs, is cancelled if its lock or
job is lost. This leaves room for a clean-up with the usual timeouts of 10 or 30 seconds.
"""
CANCEL_AGAIN_S: Final = 1.0
"""Seconds between two further cancellations."""
_STILL_RUNS: Final = (
    "a function still runs %g s after it was cancelled. It may have swallowed the CancelledError,"
    " or replaced it by another error: %r"
)
_GOES_ON: Final = (
    "a function still runs %g s after the loss of its lock. It has awaited `held.lost.wait()`, so"
    " it must cancel its own tasks and return: %r"
)
_LOG: Final = logging.getLogger(__name__)


class FunctionTask[T]:
    """One call of a user's function: that of a leader, a job, or a mirror's `on_change`."""

    def __init__(
        self,
        started: Awaitable[T],
        left_s: Callable[[], float] | None = None,
        awaits_loss: Callable[[asyncio.Future[T]], bool] = lambda _: False,
    ) -> None:
        """Start the call. The caller must call `wait` next.

        `left_s` returns for how long the function's lock or job is still held. It is None if the
        function holds nothing. `awaits_loss` gets the function's task, and returns whether that
        task learns of a loss by itself. Such a function is not cancelled for the loss.
        """
        # Only a shutdown cancels this task. `until` can't show that: it may have a timeout.
        # It comes first, because an eager task can begin a shutdown as soon as it is created.
        idle = asyncio.create_task(asyncio.Event().wait())
        self._helpers: list[asyncio.Task[object]] = [idle]
        self._caller = asyncio.current_task()

        self.task: Final = asyncio.ensure_future(started)
        self._left_s = left_s
        self._awaits_loss = awaits_loss
        self._was_told_to_end = False
        self._slow_end_warning = _STILL_RUNS
        self._timer: asyncio.TimerHandle | None = None

    @property
    def has_succeeded(self) -> bool:
        """Whether the function has returned, and was never told to end."""
        if self._was_told_to_end or not self.task.done():
            return False
        return not self.task.cancelled() and self.task.exception() is None

    def cancel_at_expiry(self) -> None:
        """Tell the function to end as soon as `left_s` is over.

        After a pause of the process, a timer does that before the function wakes. A task that waits
        for the loss would need several turns of the loop, in which the function would go on.
        """
        assert self._left_s is not None, "only a lock or job can expire"
        if left_s := self._left_s():
            self._set_timer(left_s, self.cancel_at_expiry)
        else:
            self._tell_to_end(is_lost=True)

    async def wait(self, until: Coroutine[Any, Any, object] | None = None) -> None:
        """Wait for the end of the function. Tell it to end if `until` ends first, or if the calling
        task is cancelled. Even then it is awaited, because its lock or job is released next.
        """
        loss = None
        if until is not None:
            loss = asyncio.create_task(until)
            self._helpers.append(loss)

        try:
            await asyncio.wait([self.task, *self._helpers], return_when=asyncio.FIRST_COMPLETED)
        finally:
            # A function that a shutdown has spared may be running that shutdown, and waiting for
            # the caller. The caller need not wait in turn if it has nothing to release.
            is_spared = self._is_shutdown and not _is_cancelling(self.task)
            is_awaited = self._left_s is not None or not is_spared
            if is_awaited:
                is_lost = loss is not None and loss.done() and not loss.cancelled()
                self._tell_to_end(is_lost=is_lost)

            self._cancel_timer()
            for helper in self._helpers:
                helper.cancel()
            if is_awaited and not self.task.done():
                await self._wait_for_clean_up()

    @property
    def _is_shutdown(self) -> bool:
        """Whether the caller and its helpers were cancelled from outside."""
        return all(_is_cancelling(task) for task in (self._caller, *self._helpers))

    def _tell_to_end(self, *, is_lost: bool) -> None:
        """Cancel the function, unless the cause is a loss that it awaits. Only the first call
        decides, because the function may be in its clean-up at the next one.
        """
        if self._was_told_to_end:
            return

        if is_lost and self._awaits_loss(self.task):
            self._was_told_to_end = True
            self._slow_end_warning = _GOES_ON
            return

        # A shutdown cancels all tasks. A second cancellation would interrupt the clean-up.
        is_cancelled = self._is_shutdown and _is_cancelling(self.task)
        self._was_told_to_end = is_cancelled or self.task.cancel()

    def _cancel_again(self) -> None:
        """Cancel the function each second, from the time at which its lock or job is lost. Correct
        programs can lose a cancellation, and would then go on beside the next holder.
        """
        if self._left_s is not None and not self._left_s():
            self.task.cancel()
        self._set_timer(CANCEL_AGAIN_S, self._cancel_again)

    async def _wait_for_clean_up(self) -> None:
        loop = asyncio.get_running_loop()
        text = self._slow_end_warning
        warning = loop.call_later(SLOW_END_S, _LOG.warning, text, SLOW_END_S, self.task)
        self._set_timer(CLEAN_UP_S, self._cancel_again)
        try:
            await wait_for_end(self.task)
        finally:
            warning.cancel()
            self._cancel_timer()

    def _set_timer(self, seconds: float, callback: Callable[[], None]) -> None:
        self._timer = asyncio.get_running_loop().call_later(seconds, callback)

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()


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
