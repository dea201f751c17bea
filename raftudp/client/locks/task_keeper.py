"""Runs the keep-alive loop (the keeper) of an `AsyncClient` in callbacks of the event loop.

A task would not do: `asyncio.run` cancels all tasks when it ends, and `async with` blocks may still
need the keeper after that.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from math import inf
from typing import Any, Literal
from weakref import WeakSet

from raftudp.client.locks.keeper import Keeper, Submit
from raftudp.client.locks.keeper_job import GIVEN_UP_S, KeeperJob
from raftudp.client.locks.own_locks import OwnLocks


class TaskKeeper(Keeper):
    """The keep-alive loop for the locks, leases and keys of an `AsyncClient`. A cancelled caller
    waits briefly until its lock, lease or key is released, because the event loop may end next.
    """

    def __init__(
        self,
        submit: Submit,
        own_locks: OwnLocks,
        *,
        require_open: Callable[[], None],
        settle: Callable[[KeeperJob], Awaitable[None]],
    ) -> None:
        """Create the keeper. `settle` waits for the release after a caller was cancelled."""
        super().__init__(submit, own_locks)
        self._require_open = require_open
        self._settle = settle
        self._woken_in: asyncio.AbstractEventLoop | None = None
        """The event loop in which the keeper's next iteration is already scheduled with
        `call_soon`, or None.
        """
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due_s = inf

    async def enter(self, job: KeeperJob) -> None:
        """Start `job`, and wait until it has the lock, lease or key for its `async with` block."""
        self._require_open()
        self._loop = asyncio.get_running_loop()
        begun = asyncio.Event()
        self._start(job, begun.set)
        self._wake()
        await self._wait(job, begun)
        if job.error is not None:
            await self.leave(job, GIVEN_UP_S)
            raise job.error

    async def leave(self, job: KeeperJob, wait_s: float) -> None:
        """End a job, and wait at most `wait_s` seconds until it has ended."""
        ended = asyncio.Event()
        if self._leave(job, ended.set) and wait_s and not self._loop.is_closed():
            timer = self._loop.call_later(wait_s, ended.set)
            await self._wait(job, ended)
            timer.cancel()

    def leave_soon(self, job: KeeperJob) -> None:
        """End a job in the background."""
        self._leave(job)

    async def _wait(self, job: KeeperJob, event: asyncio.Event) -> None:
        try:
            await event.wait()
        except asyncio.CancelledError:
            self._leave(job)
            await self._settle(job)
            raise

    def _log(self, write: Callable[[], None]) -> None:
        write()

    def _wake(self) -> None:
        has_work = self._posted or self._jobs
        if has_work and self._woken_in is not self._loop and not self._loop.is_closed():
            self._loop.call_soon(self._timed_turn)
            self._woken_in = self._loop

    def _timed_turn(self) -> None:
        """Run one iteration of the keeper's loop, and set the timer for the next one."""
        self._woken_in = None
        wait_s = self._turn()
        due_s = inf if wait_s is None else self._loop.time() + wait_s

        if self._timer is not None:
            if self._timer_due_s <= due_s < inf:
                return  # the earlier timer sets a new one
            self._timer.cancel()
        self._timer_due_s = due_s
        self._timer = None if wait_s is None else self._loop.call_later(wait_s, self._timer_ended)

    def _timer_ended(self) -> None:
        self._timer = None
        self._wake()


class AsyncLostEvent(asyncio.Event):
    """An `asyncio.Event` that also counts as set once its lock or lease has no time left."""

    def __init__(self, left_s: Callable[[], float]) -> None:
        super().__init__()
        self._left_s = left_s
        self._listeners: WeakSet[asyncio.Task[Any]] = WeakSet()
        """The tasks in which a call of `wait` is running, or has returned."""

    def is_set(self) -> bool:
        """Whether the lock or lease is lost."""
        return super().is_set() or not self._left_s()

    async def wait(self) -> Literal[True]:
        """Wait until the lock or lease is lost."""
        task = asyncio.current_task()
        assert task is not None, "a coroutine of asyncio runs in a task"

        if task in self._listeners:  # otherwise a loop around this call would stop the event loop
            await asyncio.sleep(0)

        self._listeners.add(task)
        try:
            await self._wait_for_loss()
        except BaseException:
            self._listeners.discard(task)
            raise
        return True

    async def _wait_for_loss(self) -> None:
        while not self.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(self._left_s()):
                    await super().wait()


def is_awaited_by(lost: AsyncLostEvent, task: asyncio.Future[Any]) -> bool:
    """Whether `task` learns of a loss from its own call of `lost.wait`."""
    return task in lost._listeners
