"""Runs the keep-alive loop (the keeper) of a `Client`, in the thread of its session."""

import queue
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from math import inf
from queue import Empty, SimpleQueue
from typing import Protocol

from raftudp.client.locks.keeper import Keeper, Submit
from raftudp.client.locks.keeper_job import KeeperJob
from raftudp.client.locks.own_locks import OwnLocks
from raftudp.common.clock import monotonic_s
from raftudp.errors import OutcomeUnknown


class _SessionThread(Protocol):
    """What the keeper needs of `SessionThread`."""

    is_closed: bool
    thread_id: int | None
    is_keeper_due: bool

    def wake(self) -> None: ...

    def new_queue(self) -> SimpleQueue[None]: ...

    def start_thread(self, function: Callable[[], None], /) -> None: ...

    def wait_for_threads(self) -> None: ...

    def require_thread(self) -> None: ...

    def wait_for_job(self, done: SimpleQueue[None], timeout_s: float) -> OutcomeUnknown | None: ...


class ThreadKeeper(Keeper):
    """The keep-alive loop for the locks, leases and keys of a `Client`. Callers take no mutex and
    wait only on queues, so Ctrl-C can safely interrupt them anywhere.
    """

    def __init__(self, thread: _SessionThread, submit: Submit, own_locks: OwnLocks) -> None:
        super().__init__(submit, own_locks)
        self._thread = thread
        self._woken: SimpleQueue[None] | None = None
        """The queue on which `run_alone` waits. None while the session runs."""

    @property
    def has_work(self) -> bool:
        return bool(self._posted or self._jobs)

    def enter(self, job: KeeperJob) -> None:
        """Start `job`, and wait until it has the lock, lease or key for its `with` block. Call
        `leave` even if this raises an error.
        """
        self._thread.require_thread()
        begun: SimpleQueue[None] = self._thread.new_queue()
        self._post(self._start, job, partial(begun.put, None))
        if self._thread.is_closed:  # the thread may have ended before it saw the job
            self._thread.require_thread()

        if standstill := self._thread.wait_for_job(begun, job.timeout_s):
            raise job.unanswered(standstill)
        if job.error is not None:
            raise job.take_error()

    def leave(self, job: KeeperJob, wait_s: float) -> None:
        """End a job, and wait at most `wait_s` seconds until it has ended."""
        ended: SimpleQueue[None] = self._thread.new_queue()
        still_runs = self._leave(job, partial(ended.put, None))
        # The garbage collector can end a block in the keeper, which must not wait for itself.
        if still_runs and threading.get_ident() != self._thread.thread_id:
            with suppress(Empty):
                ended.get(timeout=wait_s)
        self._thread.wait_for_threads()

    def _wake(self) -> None:
        if self._woken is not None:
            self._woken.put(None)
        elif not self._thread.is_keeper_due:
            self._thread.wake()

    def run(self) -> float | None:
        """Run one iteration of the keeper's loop, in the session's thread. Returns the seconds
        until the next one, or None if there is no work.
        """
        if not (self._posted or self._jobs):
            return None
        return self._turn()

    def run_alone(self) -> None:
        """Run the jobs that outlast the session, until their `with` blocks have ended."""
        woken = self._woken = self._thread.new_queue()
        while (wait_s := self.run()) is not None:
            with suppress(Empty):
                woken.get(timeout=wait_s)

    def _log(self, write: Callable[[], None]) -> None:
        """Log in another thread, because the user's log handlers may block."""
        with suppress(RuntimeError):  # no thread can start; the renewals matter more
            self._thread.start_thread(write)


class LostEvent(threading.Event):
    """An event that also counts as set once its lock or lease has no time left, because the thread
    that sets it may be late.

    It uses no mutex. Ctrl-C in `wait` could leave a mutex locked, and `set` would block the keeper.
    """

    def __init__(self, left_s: Callable[[], float]) -> None:
        super().__init__()
        self._left_s = left_s
        self._is_set = False
        self._waiters: list[SimpleQueue[None]] = []

    def is_set(self) -> bool:
        """Whether the lock or lease is lost."""
        return self._is_set or not self._left_s()

    def set(self) -> None:
        """Wake all threads that wait."""
        self._is_set = True
        for waiter in self._waiters.copy():
            waiter.put(None)

    def clear(self) -> None:
        """Undo `set`."""
        self._is_set = False

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until the lock or lease is lost."""
        end_s = inf if timeout is None else monotonic_s() + timeout
        waiter: SimpleQueue[None] = queue.SimpleQueue()  # gevent may have replaced it by now
        self._waiters.append(waiter)

        try:
            while not self.is_set():
                rest_s = end_s - monotonic_s()
                if not rest_s > 0:  # a timeout of NaN ends too
                    break
                with suppress(Empty):
                    waiter.get(timeout=min(rest_s, self._left_s()))
        finally:
            self._waiters.remove(waiter)
        return self.is_set()
