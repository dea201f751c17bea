"""`run_as_leader`: wait for a lock, run a function, and wait again if the lock is lost.

`Candidate` has the loop. Its driver for asyncio is in `async_leader`.
"""

import inspect
import logging
import time
from abc import ABC, abstractmethod
from annotationlib import Format
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from functools import partial
from typing import Any, Final

from raftudp.client.coroutines import StoppedIteration, run_blocking
from raftudp.client.locks.held_lock import (
    AsyncHeld,
    Held,
    Lock,
    LockObject,
    ask_to_end,
    is_client_closed,
    progress_of,
    why_lost,
)
from raftudp.client.locks.termination import Termination
from raftudp.errors import ClientError, InvalidRequest, LockHeld, LockLost, is_passing

RETRY_S: Final = 1.0
"""Seconds between a failed attempt to get the lock and the next attempt."""
BLOCKED_RUNS_MAXIMUM: Final = 3
"""The number of consecutive losses of the lock, caused by a stalled event loop, at which
`AsyncClient.run_as_leader` raises `LockLost`. One loss can be a pause of the process. Several
suggest that the user's function blocks the loop, and would do so for ever.
"""
STEADY_RUN_US: Final = 600_000_000
"""How long `run_as_leader` must have kept renewing its lock for the count towards
`BLOCKED_RUNS_MAXIMUM` to be reset. Otherwise three pauses of a machine, weeks apart, would end a
healthy worker.
"""
_LOST: Final = "the lock %r was lost; waiting for it again. The reason: %s"
_NEEDS_ASYNC: Final = "an `async def` function needs `AsyncClient.run_as_leader`"
_LOG: Final = logging.getLogger(__name__)


class WrongFunction(InvalidRequest):
    """The user's function is of the wrong kind for this client, for example an `async def` for
    `Client`. It is not started again, even if the lock was lost.
    """


class Candidate[LockT: LockObject[Any, Any], HeldT: (Held, AsyncHeld)](ABC):
    """The loop of `run_as_leader`, which competes for a lock. Both clients share its coroutines; in
    the subclass for the blocking client, they never suspend.
    """

    def __init__(self, lock: LockT, warn: Callable[[str], None] = _LOG.warning) -> None:
        self._lock = lock
        self._warn = warn

    @abstractmethod
    async def _enter(self) -> HeldT:
        """Try to get the lock."""

    @abstractmethod
    async def _leave(self) -> None:
        """Release the lock. Raises LockLost."""

    @abstractmethod
    async def _sleep(self, seconds: float) -> None:
        """Pause."""

    async def wait(self) -> HeldT | None:
        """Acquire the lock, however long that takes. Returns None if the client was closed.
        Transient errors are retried, and other errors are raised.
        """
        while not is_client_closed(self._lock):
            try:
                return await self._enter()
            except LockHeld:
                await self._sleep(0)
            except ClientError as error:
                if is_client_closed(self._lock):
                    break
                if not is_passing(error):
                    raise

                self._warn(f"can't ask for the lock, and will try again: {error}")
                await self._sleep(RETRY_S)
        return None

    async def leave(self) -> None:
        """Release the lock."""
        with suppress(LockLost):  # the caller has seen `held.lost`
            await self._leave()

    async def lead[T](
        self, work: Callable[[HeldT], Awaitable[T]], stops: Callable[[], bool] = lambda: False
    ) -> T | None:
        """Acquire the lock, run `work`, and return its result. If the lock was lost meanwhile,
        start again. Returns None if the client was closed, or if `stops()` is true after a loss.
        """
        blocked_runs = 0
        while held := await self.wait():
            first_end_us = progress_of(held).until_us
            try:
                result = await work(held)
                if not held.lost.is_set():
                    return result
            except ClientError as error:  # it may be a consequence of the loss
                if not held.lost.is_set() or isinstance(error, WrongFunction):
                    raise
            finally:
                await self.leave()

            if held.is_forked:  # the parent process is the candidate, and still leads
                held.check()
            if stops() or is_client_closed(self._lock):
                break

            blocked_runs = blocked_runs + 1 if _has_blocked_loop(held, first_end_us) else 0
            if blocked_runs == BLOCKED_RUNS_MAXIMUM:
                raise LockLost(
                    f"the lock {held.name!r} was lost {blocked_runs} times in a row, so the"
                    f" function is not started again: {why_lost(held)}"
                )
            _LOG.warning(_LOST, held.name, why_lost(held))
        return None


def _has_blocked_loop(held: Held | AsyncHeld, first_end_us: int) -> bool:
    progress = progress_of(held)
    is_steady = progress.until_us - first_end_us >= STEADY_RUN_US
    return isinstance(held, AsyncHeld) and progress.has_missed_renewal and not is_steady


def check_function(function: Callable[..., object], caller: str, argument: str) -> None:
    """Raise InvalidRequest unless `function` can be called with one argument. Without this early
    check, a standby process would fail only when it takes over.
    """
    try:
        with suppress(ValueError):  # some built-in functions have no signature
            # An annotation may name a class that is imported only for type checkers.
            signature = inspect.signature(
                function, follow_wrapped=False, annotation_format=Format.FORWARDREF
            )
            signature.bind(None)
    except TypeError:
        raise InvalidRequest(
            f"{caller} needs a function with one argument, {argument}, not {function!r}"
        ) from None


class _BlockingCandidate(Candidate[Lock, Held]):
    async def _enter(self) -> Held:
        return self._lock.__enter__()

    async def _leave(self) -> None:
        self._lock.__exit__(None, None)

    async def _sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # there is no event loop


def wait_for(lock: Lock, stack: ExitStack, warn: Callable[[str], None]) -> Held | None:
    """Get the lock, however long that takes; `stack` releases it. None if the client was closed."""
    candidate = _BlockingCandidate(lock, warn)
    if held := run_blocking(candidate.wait):
        stack.callback(lambda: run_blocking(candidate.leave))
    return held


def run_as_leader[T](lock: Lock, function: Callable[[Held], T]) -> T | None:
    """See `Client.run_as_leader`."""
    check_function(function, "run_as_leader", "the held lock")
    if inspect.iscoroutinefunction(function):
        raise WrongFunction(_NEEDS_ASYNC)

    async def work(held: Held) -> T:
        ask_to_stop = partial(ask_to_end, held, "the program stops")
        termination.begin_work(ask_to_stop)

        try:
            result = function(held)
        except StopIteration as stop:
            raise StoppedIteration(stop) from None
        if inspect.iscoroutine(result):  # for example from a lambda
            result.close()
            raise WrongFunction(_NEEDS_ASYNC)
        return result

    def stops() -> bool:
        termination.begin_wait()
        return termination.is_requested

    with Termination() as termination:
        try:
            return run_blocking(_BlockingCandidate(lock).lead, work, stops)
        finally:
            with suppress(ClientError):  # it is still held only if a signal interrupted the loop
                lock.__exit__(None, None)
    return None  # after SIGTERM, if the program's own handler does not end it
