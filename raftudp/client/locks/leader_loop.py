"""`run_as_leader`: wait for a lock, run a function, and wait again if the lock is lost."""

from __future__ import annotations

import asyncio
import inspect
import logging
import time
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from typing import Any, Final, TypeVar

from raftudp.client.locks.held_lock import AsyncHeld, AsyncLock, Held, Lock, why_lost
from raftudp.client.locks.termination import Termination, until_terminated
from raftudp.errors import (
    ClientError,
    InvalidRequest,
    LockHeld,
    LockLost,
    NoAnswer,
    NotDone,
    OutcomeUnknown,
)

RETRY_S: Final = 1.0
"""From a failed attempt to the next one."""
BLOCKED_RUNS_MAXIMUM: Final = 3
"""How often in a row an asyncio function may lose the lock because the event loop stood still. Once
can be a pause of the process. More often, the function blocks the loop, and would do so for ever.
"""
STEADY_RUN_US: Final = 600_000_000
"""After the lock was renewed for so long, the count begins again. Otherwise three pauses of a
machine, weeks apart, would end a healthy worker.
"""
_LOST: Final = "the lock %r was lost; waiting for it again. The reason: %s"
_NEEDS_ASYNC: Final = "an `async def` function needs `AsyncClient.run_as_leader`"
_LOG: Final = logging.getLogger(__name__)

T = TypeVar("T")


def wait_for(lock: Lock, stack: ExitStack, warn: Callable[[str], None]) -> Held | None:
    """Get the lock, however long that takes; `stack` releases it. None if the client was closed."""
    while not lock.is_client_closed:
        try:
            held = lock.__enter__()
        except ClientError as error:
            time.sleep(_pause_after(error, lock, warn))
        else:
            stack.callback(_leave, lock)
            return held
    return None


def _leave(lock: Lock) -> None:
    with suppress(LockLost):  # the caller has seen `held.lost`
        lock.__exit__(None, None)


def _pause_after(error: ClientError, lock: Lock | AsyncLock, warn: Callable[[str], None]) -> float:
    """The seconds until the next attempt. Raises the error if waiting does not help."""
    if isinstance(error, LockHeld) or lock.is_client_closed:
        return 0.0
    if not isinstance(error, NoAnswer | NotDone | OutcomeUnknown):
        raise error
    warn(f"can't ask for the lock, and will try again: {error}")
    return RETRY_S


def run_as_leader(lock: Lock, function: Callable[[Held], T]) -> T | None:
    """See `Client.run_as_leader`."""
    _check_function(function)
    if inspect.iscoroutinefunction(function):
        raise InvalidRequest(_NEEDS_ASYNC)
    with Termination() as termination:
        while True:
            with ExitStack() as stack:
                held = termination.held = wait_for(lock, stack, _LOG.warning)
                if held is None:
                    return None
                try:
                    result = function(held)
                    if inspect.iscoroutine(result):  # for example from a lambda
                        result.close()
                        raise InvalidRequest(_NEEDS_ASYNC)
                    if not held.lost.is_set():
                        return result
                except ClientError:
                    if not held.lost.is_set():
                        raise
            termination.held = None
            if termination.is_requested or lock.is_client_closed:
                return None
            _LOG.warning(_LOST, held.name, why_lost(held))
    return None  # after SIGTERM, if the program's own handler does not end it


def _check_function(function: Callable[..., object]) -> None:
    """Refuse a wrong function now. Otherwise a standby would fail only when it takes over."""
    try:
        with suppress(ValueError):  # some built-in functions have no signature
            inspect.signature(function, follow_wrapped=False).bind(None)
    except TypeError:
        raise InvalidRequest(
            f"run_as_leader needs a function with one argument, the held lock, not {function!r}"
        ) from None


# ---- asyncio


async def run_as_leader_async(
    lock: AsyncLock, function: Callable[[AsyncHeld], Awaitable[T]]
) -> T | None:
    """See `AsyncClient.run_as_leader`."""
    _check_function(function)
    return await until_terminated(lambda: _lead(lock, function))


async def _lead(lock: AsyncLock, function: Callable[[AsyncHeld], Awaitable[T]]) -> T | None:
    blocked_runs = 0
    while not lock.is_client_closed:
        try:
            held = await lock.__aenter__()
        except ClientError as error:
            await asyncio.sleep(_pause_after(error, lock, _LOG.warning))
            continue
        first_end_us = held.progress.until_us
        try:
            started = function(held)
            if not inspect.isawaitable(started):
                raise InvalidRequest(
                    "the function has run, but it is no `async def` function; make it one, or use"
                    " `Client.run_as_leader`"
                )
            work = asyncio.ensure_future(started)
            await _run_until_lost(work, held)
            if not held.lost.is_set():
                return work.result()
            with suppress(ClientError, asyncio.CancelledError):  # consequences of the loss
                work.result()
        finally:
            with suppress(LockLost):
                await lock.__aexit__(None, None)
        if lock.is_client_closed:
            break
        is_steady = held.progress.until_us - first_end_us >= STEADY_RUN_US
        is_blocked = held.progress.has_missed_renewal and not is_steady
        blocked_runs = blocked_runs + 1 if is_blocked else 0
        if blocked_runs == BLOCKED_RUNS_MAXIMUM:
            raise LockLost(
                f"the lock {held.name!r} was lost {blocked_runs} times in a row, so the function is"
                f" not started again: {why_lost(held)}"
            )
        _LOG.warning(_LOST, held.name, why_lost(held))
    return None


async def _run_until_lost(work: asyncio.Future[Any], held: AsyncHeld) -> None:
    """Cancel the work if the lock is lost or this task is cancelled. Always wait for its end,
    because the lock is released next.
    """
    lost = asyncio.ensure_future(held.lost.wait())
    try:
        await asyncio.wait([work, lost], return_when=asyncio.FIRST_COMPLETED)
    finally:
        lost.cancel()
        if not (isinstance(work, asyncio.Task) and work.cancelling()):
            work.cancel()
        cancellation = None
        while not work.done():
            try:
                await asyncio.wait([work])
            except asyncio.CancelledError as error:
                cancellation = error
        if cancellation is not None:
            raise cancellation
