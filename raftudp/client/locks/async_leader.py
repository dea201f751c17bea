"""`run_as_leader` for asyncio: the function is cancelled at SIGTERM, and at a loss of the lock
unless it awaits that loss.
"""

import asyncio
import inspect
import signal
import threading
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from typing import Any

from raftudp.client.function_task import FunctionTask, cancellation_count
from raftudp.client.locks.async_lock import AsyncLock
from raftudp.client.locks.held_lock import AsyncHeld, is_client_closed
from raftudp.client.locks.leader_loop import Candidate, WrongFunction, check_function
from raftudp.client.locks.task_keeper import AsyncLostEvent, is_awaited_by
from raftudp.client.locks.termination import EARLIER_HANDLER_S, SigtermHandler


class _AsyncCandidate(Candidate[AsyncLock, AsyncHeld]):
    async def _enter(self) -> AsyncHeld:
        return await self._lock.__aenter__()

    async def _leave(self) -> None:
        await self._lock.__aexit__(None, None)

    async def _sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


async def run_as_leader_async[T](
    lock: AsyncLock, function: Callable[[AsyncHeld], Awaitable[T]]
) -> T | None:
    """See `AsyncClient.run_as_leader`."""
    check_function(function, "run_as_leader", "the held lock")

    async def work(held: AsyncHeld) -> T | None:
        started = function(held)
        if not inspect.isawaitable(started):
            raise WrongFunction(
                "the function has run, but it is no `async def` function; make it one, or use"
                " `Client.run_as_leader`"
            )

        assert isinstance(held.lost, AsyncLostEvent), "`AsyncHeld` creates it"
        awaits_loss = partial(is_awaited_by, held.lost)
        call = FunctionTask(started, lambda: held.left_s, awaits_loss)
        call.cancel_at_expiry()
        await call.wait(until=held.lost.wait())
        if call.task.cancelled() and held.lost.is_set():
            return None
        return call.task.result()

    if is_client_closed(lock):
        await asyncio.sleep(0)  # otherwise a loop around this call would stop the event loop

    candidate = _AsyncCandidate(lock)
    return await until_terminated(lambda: candidate.lead(work))


class _AsyncTermination(SigtermHandler):
    """Handles SIGTERM for all calls of `until_terminated` in the main thread: they are stopped, and
    when all have released their locks and jobs, the signal is passed on.
    """

    def __init__(self) -> None:
        super().__init__()
        self._tasks: dict[asyncio.Task[Any], Callable[[], object]] = {}
        """The tasks that SIGTERM must stop, each mapped to the function that stops it."""
        self.passed_on = asyncio.Event()
        self._has_signal = False
        self._loop = asyncio.get_running_loop()

    def install(self) -> bool:
        """Install the SIGTERM handler, and return whether that was possible. It is not installed
        over a handler from `loop.add_signal_handler`, because the loop would call that handler
        anyway.
        """
        is_of_asyncio = str(getattr(self._earlier, "__module__", "")).startswith("asyncio.")
        is_of_uvloop = getattr(self._earlier, "__self__", None) is self._loop
        return not (is_of_asyncio or is_of_uvloop) and super().install()

    def add_task(self, task: asyncio.Task[Any], stop: Callable[[], object]) -> None:
        """Make SIGTERM call `stop`, and wait for the end of `task`."""
        self._tasks[task] = stop

    def remove_task(self, task: asyncio.Task[Any]) -> None:
        """Forget a task. After the last one, the program gets its own handler back."""
        del self._tasks[task]
        if not self._tasks:
            self.remove()

    def _stop(self) -> None:
        if self._has_signal:  # a second stop does not wait
            signal.signal(signal.SIGTERM, self._earlier)
            signal.raise_signal(signal.SIGTERM)
        else:
            self._has_signal = True
            self._loop.call_soon_threadsafe(self._cancel)

    def _cancel(self) -> None:
        self.is_requested = True
        for stop in self._tasks.values():
            stop()
        asyncio.gather(*self._tasks, return_exceptions=True).add_done_callback(self._end)
        if callable(self._earlier):
            self._loop.call_later(EARLIER_HANDLER_S, self.pass_on)

    def _end(self, _: object) -> None:
        # An exit cancels the callers, and must not wake them. uvloop would still run them, and the
        # end of the main task would then stop the loop in the middle of its shutdown.
        try:
            self.pass_on()
        except Exception:
            self.passed_on.set()
            raise
        self.passed_on.set()


async def until_terminated[T](
    start: Callable[[], Coroutine[Any, Any, T]], stop: Callable[[], None] | None = None
) -> T | None:
    """Run the coroutine `start()`, and return its result. SIGTERM calls `stop`, or cancels the
    coroutine if `stop` is None. Returns None if the program continues after the signal.
    """
    termination = signal.getsignal(signal.SIGTERM)
    is_main = threading.current_thread() is threading.main_thread()
    if not (is_main and isinstance(termination, _AsyncTermination)):
        termination = _AsyncTermination()
        if not termination.install():
            return await start()
    if termination.is_requested:  # the program stops already
        return await start()

    task = asyncio.create_task(start())
    termination.add_task(task, stop or task.cancel)
    cancellations = cancellation_count()

    try:
        try:
            result = await task
            if stop is None or not termination.is_requested:
                return result
        except asyncio.CancelledError:
            if not termination.is_requested or cancellation_count() > cancellations:
                raise

        await termination.passed_on.wait()
        return None
    finally:
        termination.remove_task(task)
