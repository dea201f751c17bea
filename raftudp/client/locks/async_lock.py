"""What `AsyncClient.lock` returns."""

import asyncio
import inspect
from collections.abc import Callable, Coroutine, Generator
from functools import cached_property, partial
from math import inf
from typing import Any
from weakref import ref

from raftudp.client.locks.held_lock import AsyncHeld, LockJob, LockObject, LockUser
from raftudp.client.locks.keeper_job import GIVEN_UP_S, JobSteps, Pause
from raftudp.client.locks.release_guard import current_caller
from raftudp.client.locks.task_keeper import TaskKeeper


class _HandoverJob(LockJob[TaskKeeper, AsyncHeld]):
    """Acquires a lock on behalf of a client of the HTTP gateway. The job never renews the lock, and
    releases it only if the caller gives up before the handover.
    """

    _is_handed_over = False

    def hand_over(self) -> None:
        """Leave the lock to the gateway's client, so that the end of this job keeps it."""
        self._is_handed_over = True

    def _note_own(self) -> None:
        """Do nothing, because the lock is not this client's own."""

    def keep(self) -> JobSteps:
        while not self.has_left:
            yield Pause(inf)

    def end(self) -> JobSteps:
        if not self._is_handed_over:
            yield from super().end()


class _Optional(Coroutine[Any, Any, None]):
    """A coroutine that the caller may drop without Python's warning that it was never awaited."""

    def __init__(self, start: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._start = start

    @cached_property
    def _started(self) -> Coroutine[Any, Any, None]:
        return self._start()

    def __await__(self) -> Generator[Any]:
        return self._started.__await__()

    def send(self, value: Any, /) -> Any:
        return self._started.send(value)

    def throw(self, *error: Any) -> Any:
        return self._started.throw(*error)

    def close(self) -> None:
        self._started.close()


def _has_ended(coroutine: Callable[[], Any]) -> bool:
    """Whether a weakly referenced coroutine has ended. Also true after a cancellation before its
    start, which runs none of its code.
    """
    alive = coroutine()
    return alive is None or inspect.getcoroutinestate(alive) == inspect.CORO_CLOSED


def _current_task() -> object:
    try:
        return asyncio.current_task()
    except RuntimeError:  # a forked process leaves its parent's block, and has no event loop
        return None


class AsyncLock(LockObject[TaskKeeper, AsyncHeld]):
    """Holds a lock during an `async with` block, as `Lock` does for `with`. Several tasks can use
    one object.
    """

    _current = staticmethod(_current_task)

    @inspect.markcoroutinefunction
    def acquire(
        self, blocking: bool = True, timeout: float | None = None
    ) -> Coroutine[Any, Any, bool]:
        """Get the lock without an `async with` block. See `Lock.acquire`."""
        # An `async def` would not know its caller if `wait_for` or `gather` ran it in another task.
        call, previous = self._guard.note_acquire()
        enter = partial(self._enter, current_caller())
        attempt = partial(self._try, call, enter, blocking, timeout)
        started = self._guard.run_acquire(call, previous, attempt)
        call.has_ended = partial(_has_ended, ref(started))
        return started

    @inspect.markcoroutinefunction
    def release(self) -> Coroutine[Any, Any, None]:
        """Release the lock after `acquire`. See `Lock.release`.

        As for `asyncio.Lock`, the call need not be awaited. Awaiting it also waits for the release
        to finish.
        """
        if not self._guard.may_release():
            return _Optional(partial(asyncio.sleep, 0))
        try:
            asyncio.get_running_loop()
        except RuntimeError:  # another thread passes the result to `run_coroutine_threadsafe`
            return self.__aexit__(None, self._interruption())

        who, job = self._find(self._user())
        try:
            self._end(who, job, self._interruption())
        finally:
            job.keeper.leave_soon(job)
        return _Optional(partial(job.keeper.leave, job, job.end_s))

    async def __aenter__(self) -> AsyncHeld:
        return await self._enter(self._current(), self._user(), None)

    async def _enter(self, caller: object, who: LockUser, timeout: float | None) -> AsyncHeld:
        job = self._new_job(AsyncHeld, caller, timeout)
        try:
            self._add(who, job)
            await job.keeper.enter(job)
            return self._begin(who, job)
        except BaseException:
            self._remove(who, job)
            if not job.has_left:
                await job.keeper.leave(job, GIVEN_UP_S)
            raise

    async def __aexit__(self, _: object, error: BaseException | None, *__: object) -> None:
        who, job = self._find(self._user())
        try:
            self._end(who, job, error)
        finally:
            await job.keeper.leave(job, job.end_s)

    def _handover_job(self) -> _HandoverJob:
        keeper = self._keeper()
        wanted = self._wanted(keeper.own_locks)
        return _HandoverJob(keeper, wanted, AsyncHeld)


class LockHandover:
    """One attempt to acquire a lock on behalf of a client of the HTTP gateway, which must then
    renew and release it.
    """

    def __init__(self, lock: AsyncLock) -> None:
        self._lock = lock
        self.may_be_taken = False
        """Whether `take` has acquired the lock, or may have. It can be True even if `take` raised
        an error.
        """

    async def take(self) -> AsyncHeld:
        """Acquire the lock, and leave it held."""
        job = self._lock._handover_job()
        try:
            await job.keeper.enter(job)
        finally:
            self.may_be_taken = job.attempt.may_have_lock

        job.hand_over()
        await job.keeper.leave(job, 0)
        assert job.held is not None, "the job has begun"
        return job.held
