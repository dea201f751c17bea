"""Decides whether a caller of `release` may release a lock object that several callers share.

A `with` block needs none of this, and neither does one lock object for each caller. The module
exists for these released promises (raftudp/docs/reference/locks.md#threads-and-interruptions):

- Any thread or task may release the lock, as with `threading.Lock`. So the caller of `release`
  can't simply be compared with the holder.
- A caller whose own `acquire` has failed releases nothing, not even in a `finally` clause. So each
  context records its latest `acquire`.
- That also holds if the error of `acquire` is raised again in another thread or task, and
  `release` then does not hide the error. So the error gets a mark.
- In a `ThreadPoolExecutor`, an `acquire` that returns False prevents a `release` only within the
  same job. Python offers no way to identify that job, so `_pool_job` walks through the stack.
"""

import inspect
import sys
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import ContextVar
from itertools import count
from types import FrameType
from typing import Final, Protocol
from weakref import ref

from raftudp.errors import ClientError

NOT_ACQUIRED: Final = (
    "nothing was released, because the caller's own `acquire` has failed. Call `release`"
    " only after `acquire` has returned True. For a task, run both with `asyncio.to_thread`. For a"
    " second attempt in another thread, get a new object from `client.lock`"
)
_FAILED_LOCK: Final = "_raftudp_failed_lock"
"""The name of the attribute that marks an exception as raised by `acquire`. Its value maps the `id`
of the `ReleaseGuard` to the `AcquireCall.order` of the failed call.
"""
_OWN_CALLS: Final[ContextVar[tuple[AcquireCall, ...]]] = ContextVar("acquire", default=())
"""The records of the current context's latest `acquire` call on each lock object. Records of
successful calls may be dropped.

This is a context variable and not a thread-local, because a pool's thread serves many callers.
"""
_ORDER: Final = count()
_POOL: Final = "concurrent.futures.thread"


class NothingToRelease(ClientError, RuntimeError):
    """The caller has no lock to release. `threading.Lock` and `asyncio.Lock` raise RuntimeError in
    this case.
    """


class HolderJob(Protocol):
    """The `LockJob` that holds a lock object."""

    caller: object


class AcquireCall:
    """The record of one call of `acquire`. It keeps a caller whose `acquire` has failed from
    releasing another caller's lock.
    """

    def __init__(self, guard: ReleaseGuard, holder: HolderJob | None) -> None:
        self.guard = ref(guard)
        self.lacks_lock = True
        """Whether the caller lacks the lock. False once the caller has the lock, by this call or a
        later one.
        """
        self.pool_job = _pool_job()
        self.is_poll = False
        """Whether this `acquire` has returned True or False instead of raising an error. In a
        thread pool, an `acquire` that has returned False prevents a `release` only within the same
        pool job. The flag is reset when a `release` by the same caller is refused.
        """
        self.holder = ref(holder) if holder else None
        """A weak reference to the `LockJob` that held this lock object when this `acquire` ended,
        or None. While the call still runs, it refers to the holder at the start of the call.
        """
        self.has_ended: Callable[[], bool] = lambda: True
        self.order = next(_ORDER)
        """A number that orders the calls of `acquire` in time. It is assigned when the call begins,
        and again if the call raises an error.
        """

    def lost_to(self, job: HolderJob | None) -> bool:
        return job is not None and self.holder is not None and self.holder() is job

    def was_in_another_job(self) -> bool:
        return self.pool_job not in (None, _pool_job())


class ReleaseGuard:
    """Tracks the calls of `acquire` on one lock object, and judges its calls of `release`."""

    def __init__(
        self,
        running_job: Callable[[], HolderJob | None],
        user: Callable[[], tuple[int, object] | None],
    ) -> None:
        """`running_job` and `user` return the job and the `LockUser` that hold the lock object."""
        self._running_job = running_job
        self._user = user

    def note_acquire(self) -> tuple[AcquireCall, AcquireCall | None]:
        """Record a call of `acquire` before it begins, because it can fail at any step. Returns the
        new record, and the record of the caller's previous call if that call failed (otherwise
        None).
        """
        call = AcquireCall(self, self._running_job())
        previous = self._failed_call()
        kept: list[AcquireCall] = [
            one for one in _OWN_CALLS.get() if one.lacks_lock and one.guard() not in (self, None)
        ]
        _OWN_CALLS.set((call, *kept))
        return call, previous

    def _own_call(self) -> AcquireCall | None:
        for call in _OWN_CALLS.get():
            if call.guard() is self:
                return call
        return None

    def _failed_call(self) -> AcquireCall | None:
        """The caller's latest `acquire`, if it has raised an error or returned False."""
        call = self._own_call()
        return call if call and call.lacks_lock and call.has_ended() else None

    def _is_holder(self) -> bool:
        job = self._running_job()
        return job is not None and job.caller is current_caller()

    def has_lost_to(self, job: HolderJob | None) -> bool:
        """Whether the caller's `acquire` has failed while another caller's `job` had the lock."""
        call = self._failed_call()
        return call is not None and call.lost_to(job) and not self._is_holder()

    def note_entered(self) -> None:
        """Record that the caller has the lock. A `with` block ends an earlier failure too."""
        if call := self._failed_call():
            call.lacks_lock = False

    async def run_acquire(
        self,
        call: AcquireCall,
        previous: AcquireCall | None,
        attempt: Callable[[], Awaitable[bool]],
    ) -> bool:
        """Run `attempt`, and record its result in the two records from `note_acquire`."""
        try:
            is_taken = await attempt()
        except BaseException as error:
            call.order = next(_ORDER)
            # The error may be raised again in another thread or task, which then calls `release`.
            vars(error)[_FAILED_LOCK] = {id(self): call.order}
            raise
        finally:
            job = self._running_job()
            call.holder = ref(job) if job else None

        call.is_poll = True
        # `threading.Condition` tries the lock that it holds.
        call.lacks_lock = not (is_taken or self._is_holder())
        if is_taken and previous:
            # After `asyncio.to_thread`, the caller's context still has the previous call.
            previous.lacks_lock = False
        return is_taken

    def may_release(self, frame: FrameType | None = None) -> bool:
        """Whether the caller may release the lock. Returns False or raises an error if this call of
        `release` belongs to an `acquire` that has failed.

        `frame` is that of `release`. It shows whether a thread pool calls that method directly, as
        after `pool.submit(lock.release)`.
        """
        is_whole_job = _is_called_by_pool(frame)
        call = self._failed_call()
        error = sys.exception()

        if call and call.is_poll and call.was_in_another_job():
            call = None  # a False counts only within the pool's job that got it
        if (
            call
            and (is_whole_job or call.was_in_another_job())
            and not call.lost_to(self._running_job())
        ):
            call = None  # it was an earlier job of this thread, and the holder has changed since

        if self._is_holder():
            if call is None or not self._is_from_acquire(error):
                return True
            call.lacks_lock = False  # its next call belongs to the `acquire` that has succeeded

        if call and error is None:
            call.is_poll = False
            raise NothingToRelease(NOT_ACQUIRED)
        # A new error would hide the one that is being handled.
        return not (call or self._is_from_acquire(error))

    def _is_from_acquire(self, error: BaseException | None) -> bool:
        """Whether this error, or its cause, comes from the caller's failed `acquire`. The cause
        counts because `asyncio.wait_for` raises TimeoutError from the cancellation.
        """
        own = self._own_call()
        _, holder = self._user() or (0, None)
        if not error:
            return False
        for one in (error, error.__cause__):
            if (order := getattr(one, _FAILED_LOCK, {}).get(id(self))) is not None:
                # After an error in a pool thread, the caller may have tried again there.
                may_be_retry = isinstance(holder, AcquireCall) and holder.order > order
                return not may_be_retry or (own is not None and own.order == order)
        return False


def current_caller() -> object:
    """The running task, or else the thread. The tasks of one thread can share a `Lock` too."""
    if "asyncio" in sys.modules:
        with suppress(RuntimeError, AttributeError):  # no loop; another thread still imports it
            return sys.modules["asyncio"].current_task() or threading.current_thread()
    return threading.current_thread()


def _is_called_by_pool(frame: FrameType | None) -> bool:
    caller = frame.f_back if frame else None
    return caller is not None and caller.f_globals.get("__name__") == _POOL


def _pool_job() -> object | None:
    """Identifies the job of a `ThreadPoolExecutor` in which the caller runs, if any. All jobs of a
    thread share one context, although they have different callers.
    """
    frame = inspect.currentframe()
    # Sentry, a decorator or a lambda puts further frames between the pool and the lock.
    while frame is not None and frame.f_globals.get("__name__") != _POOL:
        frame = frame.f_back
    if frame is None:
        return None
    # The frame gets a mark, as debuggers do it (PEP 667). The frame itself would keep the job's
    # client alive, and its `id` is used again.
    mark: object = frame.f_locals.setdefault("raftudp_job", object())
    return mark
