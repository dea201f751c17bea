"""`run_as_leader`: wait for a lock, run a function, and wait again if the lock is lost."""

from __future__ import annotations

import _thread
import asyncio
import inspect
import logging
import signal
import sys
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from typing import Any, Final, TypeVar

from raftudp.client.locks.held_lock import AsyncHeld, AsyncLock, Held, Lock
from raftudp.errors import (
    ClientError,
    InvalidRequest,
    LockHeld,
    LockLost,
    NoAnswer,
    NotDone,
    OutcomeUnknown,
)
from raftudp.wire.forks import fork_count

RETRY_S: Final = 1.0
"""From a failed attempt to the next one."""
_LOST: Final = "the lock %r was lost; waiting for it again"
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


def _would_sigterm_kill() -> bool:
    """Whether the program has no handler for SIGTERM, and this thread may set one."""
    is_main = threading.current_thread() is threading.main_thread()
    return is_main and signal.getsignal(signal.SIGTERM) is signal.SIG_DFL


class _Termination:
    """Handles SIGTERM during a block: the function is asked to stop, then the program exits."""

    def __init__(self) -> None:
        self.held: Held | None = None
        """The lock, while the function runs."""
        self.is_requested = False

    def __enter__(self) -> _Termination:
        if _would_sigterm_kill():
            signal.signal(signal.SIGTERM, self)
        return self

    def __exit__(self, _: object, error: BaseException | None, *__: object) -> None:
        if signal.getsignal(signal.SIGTERM) is self:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if self.is_requested and error is None:
            sys.exit()

    def __call__(self, *_: object) -> None:
        if self.held is not None and self.held.is_forked:  # for example by multiprocessing
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            signal.raise_signal(signal.SIGTERM)
        if self.held is None or self.is_requested:
            sys.exit()
        self.is_requested = True
        # The interrupted code may be inside `held.lost`, so setting it here could deadlock.
        _thread.start_new_thread(self.held.ask_to_stop, ())


def run_as_leader(lock: Lock, function: Callable[[Held], T]) -> T | None:
    """See `Client.run_as_leader`."""
    _check_function(function)
    if inspect.iscoroutinefunction(function):
        raise InvalidRequest(_NEEDS_ASYNC)
    with _Termination() as termination:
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
            _LOG.warning(_LOST, held.name)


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


class _AsyncTermination:
    """Handles SIGTERM for all calls in the main thread: they are cancelled, and when all have
    released their locks, the program exits.
    """

    def __init__(self) -> None:
        self.tasks: set[asyncio.Task[Any]] = set()
        self.is_requested = False
        self._loop = asyncio.get_running_loop()
        self._fork_count = fork_count()

    def __call__(self, *_: object) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if self._fork_count != fork_count():
            signal.raise_signal(signal.SIGTERM)
        self._loop.call_soon_threadsafe(self._stop)

    def _stop(self) -> None:
        self.is_requested = True
        for task in self.tasks:
            task.cancel()
        asyncio.gather(*self.tasks, return_exceptions=True).add_done_callback(lambda _: sys.exit())


async def run_as_leader_async(
    lock: AsyncLock, function: Callable[[AsyncHeld], Awaitable[T]]
) -> T | None:
    """See `AsyncClient.run_as_leader`."""
    _check_function(function)
    if _would_sigterm_kill():
        signal.signal(signal.SIGTERM, _AsyncTermination())
    termination = signal.getsignal(signal.SIGTERM)
    is_main = threading.current_thread() is threading.main_thread()
    if not (is_main and isinstance(termination, _AsyncTermination)):
        return await _lead(lock, function)
    task = asyncio.create_task(_lead(lock, function))
    termination.tasks.add(task)
    try:
        return await task
    except asyncio.CancelledError:
        if termination.is_requested:
            await asyncio.Future()  # the exit cancels this task
        raise
    finally:
        termination.tasks.discard(task)
        if not termination.tasks and signal.getsignal(signal.SIGTERM) is termination:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)


async def _lead(lock: AsyncLock, function: Callable[[AsyncHeld], Awaitable[T]]) -> T | None:
    while not lock.is_client_closed:
        try:
            held = await lock.__aenter__()
        except ClientError as error:
            await asyncio.sleep(_pause_after(error, lock, _LOG.warning))
            continue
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
        if not lock.is_client_closed:
            _LOG.warning(_LOST, held.name)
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
