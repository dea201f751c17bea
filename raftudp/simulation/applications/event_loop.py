"""An event loop of asyncio whose iterations are events of the simulation."""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import AbstractContextManager
from contextvars import Context
from heapq import heappop, heappush
from math import ceil
from typing import Any, Final

from raftudp.simulation.checks.violations import Stuck
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.environment.simulated_clock import MILLION

ITERATION_US: Final = 10
"""The simulated duration of one event-loop iteration. It keeps a program that never waits from
stopping the simulated time.
"""
LAST_ITERATIONS_MAXIMUM: Final = 10_000


class SimulatedLoop(asyncio.AbstractEventLoop):
    """An event loop in simulated time, with tasks and timers, but no sockets, threads or
    signals.
    """

    def __init__(
        self, schedule: EventQueue, isolated: Callable[[], AbstractContextManager[object]]
    ) -> None:
        """Create the loop. Each iteration runs inside the context manager that `isolated`
        returns.
        """
        self._schedule = schedule
        self._isolated = isolated
        self._ready: deque[asyncio.Handle] = deque()
        self._timers: list[tuple[int, int, asyncio.TimerHandle]] = []
        self._timers_set = 0
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._next_us: int | None = None
        self._skipped_us = 0
        self._is_closed = self._is_closing = False
        self._paused_until_us = 0

    @property
    def now_us(self) -> int:
        """The simulated time in microseconds, plus the time that `close` has skipped to end
        tasks.
        """
        return self._schedule.now_us + self._skipped_us

    def pause(self, duration_us: int) -> None:
        """Pause the loop for `duration_us` from now, in place of any earlier pause."""
        self._paused_until_us = self.now_us + duration_us
        self._wake_at(self._paused_until_us)

    def close(self) -> None:
        """Cancel all tasks, and run them to their end now. Otherwise the garbage collector would
        run their `finally` blocks at some later time.
        """
        self._is_closing = True
        for _ in range(LAST_ITERATIONS_MAXIMUM):
            if not self._tasks:
                self._is_closed = True
                return
            if not self._ready:
                for task in list(self._tasks):
                    task.cancel()
                self._skipped_us += MILLION
            self._run_due()
        raise Stuck(f"these tasks ignore their cancellation: {list(self._tasks)}")

    def _wake_at(self, when_us: int) -> None:
        if not self._is_closing and (self._next_us is None or when_us < self._next_us):
            self._next_us = when_us
            self._schedule.at(when_us, self._iterate, when_us)

    def _iterate(self, when_us: int) -> None:
        if self._is_closing or when_us != self._next_us:
            return
        if self.now_us >= self._paused_until_us:
            self._run_due()
        self._next_us = None
        if self._ready or self._timers:
            due_us = self.now_us + ITERATION_US if self._ready else self._timers[0][0]
            self._wake_at(max(due_us, self._paused_until_us))

    def _run_due(self) -> None:
        while self._timers and self._timers[0][0] <= self.now_us:
            _, _, timer = heappop(self._timers)
            self._ready.append(timer)

        outer = asyncio._get_running_loop()
        asyncio._set_running_loop(self)
        try:
            with self._isolated():
                for _ in range(len(self._ready)):
                    handle = self._ready.popleft()
                    if not handle.cancelled():
                        handle._run()
        finally:
            asyncio._set_running_loop(outer)

    # ---- what asyncio and the client call

    def time(self) -> float:
        return self.now_us / MILLION

    def call_soon[*Ts](
        self, callback: Callable[[*Ts], object], *arguments: *Ts, context: Context | None = None
    ) -> asyncio.Handle:
        self._ready.append(asyncio.Handle(callback, arguments, self, context))
        self._wake_at(self.now_us + ITERATION_US)
        return self._ready[-1]

    call_soon_threadsafe = call_soon

    def call_later[*Ts](
        self,
        delay: float,
        callback: Callable[[*Ts], object],
        *arguments: *Ts,
        context: Context | None = None,
    ) -> asyncio.TimerHandle:
        return self.call_at(self.time() + delay, callback, *arguments, context=context)

    def call_at[*Ts](
        self,
        when: float,
        callback: Callable[[*Ts], object],
        *arguments: *Ts,
        context: Context | None = None,
    ) -> asyncio.TimerHandle:
        timer = asyncio.TimerHandle(when, callback, arguments, self, context)
        when_us = max(ceil(when * MILLION), self.now_us + ITERATION_US)
        self._timers_set += 1
        heappush(self._timers, (when_us, self._timers_set, timer))
        self._wake_at(when_us)
        return timer

    def _timer_handle_cancelled(self, _timer: asyncio.TimerHandle) -> None:
        """Do nothing: a cancelled timer is skipped when it is due."""

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self)

    def create_task[T](self, coro: Coroutine[Any, Any, T], **options: Any) -> asyncio.Task[T]:
        """Create a task, and remember it for `close`."""
        task = asyncio.Task(coro, loop=self, **options)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Re-raise the exception of a callback, which ends the run, unless the loop is closing.
        Reports from the garbage collector are ignored, because the seed does not determine their
        time.
        """
        if "handle" in context and not self._is_closing:
            raise context["exception"]

    def add_reader(self, *_: object) -> None:
        """Do nothing: a simulated link wakes its client by itself."""

    def remove_reader(self, *_: object) -> bool:
        return False

    def get_debug(self) -> bool:
        return False

    def is_closed(self) -> bool:
        return self._is_closed
