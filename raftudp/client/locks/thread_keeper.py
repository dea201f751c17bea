"""Runs the keep-alive loop (the keeper) of a `Client`, in a thread that exists while there are
locks, leases or keys to keep.
"""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from math import inf
from queue import Empty, SimpleQueue
from typing import Final, Protocol

from raftudp.client.locks.keeper import Keeper, Submit
from raftudp.client.locks.keeper_job import KeeperJob
from raftudp.client.locks.own_locks import OwnLocks
from raftudp.client.uwsgi import uwsgi_will_fork
from raftudp.common.clock import monotonic_s
from raftudp.errors import ClientError, OutcomeUnknown

LINGER_S: Final = 0.1
"""Seconds for which the idle keeper thread waits for another job before it ends, so that a loop of
`with` blocks does not start a thread for each.
"""


class _SessionThread(Protocol):
    """What the keeper needs of `SessionThread`."""

    @property
    def submit_for(self) -> Submit: ...

    def new_queue(self) -> SimpleQueue[None]: ...

    def start_thread(self, function: Callable[[], None], /) -> None: ...

    def wait_for_threads(self) -> None: ...

    def require_thread(self) -> None: ...

    def wait_for_job(self, done: SimpleQueue[None], timeout_s: float) -> OutcomeUnknown | None: ...


class ThreadKeeper(Keeper):
    """The keep-alive loop for the locks, leases and keys of a `Client`. Callers take no mutex and
    wait only on queues, so Ctrl-C can safely interrupt them anywhere.
    """

    def __init__(self, thread: _SessionThread, own_locks: OwnLocks) -> None:
        # The keeper has no reference to the client. In a cycle, a dropped client would keep its
        # thread.
        super().__init__(thread.submit_for, own_locks)
        self._thread = thread
        self._woken: SimpleQueue[None] = self._thread.new_queue()
        self._running = threading.Lock()
        self._thread_id: int | None = None

    def enter(self, job: KeeperJob) -> None:
        """Start `job`, and wait until it has the lock, lease or key for its `with` block. Call
        `leave` even if this raises an error.
        """
        self._thread.require_thread()
        begun: SimpleQueue[None] = self._thread.new_queue()
        job.on_begin = partial(begun.put, None)
        job.log = self._log_in_thread
        self._post(self._start, job)

        if not self._running.locked():
            try:
                # Ctrl-C in `Thread.start` can become a RuntimeError, or block the thread for ever.
                self._thread.start_thread(self._run)
            except RuntimeError as error:  # for example while Python shuts down
                raise ClientError(f"not done: this call needs a thread: {error}") from None

        if standstill := self._thread.wait_for_job(begun, job.timeout_s):
            raise job.unanswered(standstill)
        if job.error is not None:
            raise job.take_error()

    def leave(self, job: KeeperJob, wait_s: float) -> None:
        """End a job, and wait at most `wait_s` seconds until it has ended."""
        ended: SimpleQueue[None] = self._thread.new_queue()
        job.on_end = partial(ended.put, None)
        still_runs = self._leave(job)
        # The garbage collector can end a block in the keeper, which must not wait for itself.
        if still_runs and threading.get_ident() != self._thread_id:
            with suppress(Empty):
                ended.get(timeout=wait_s)
        self._thread.wait_for_threads()

    def _wake(self) -> None:
        if self._woken.empty():
            self._woken.put(None)

    def _run(self) -> None:
        # A job that was posted just before the release has started no thread. So look again.
        while self._posted and self._running.acquire(blocking=False):
            try:
                self._thread_id = threading.get_ident()
                while self._wait(self._turn()):
                    pass
            finally:
                self._thread_id = None
                self._running.release()

    def _wait(self, wait_s: float | None) -> bool:
        """Wait for the keeper's next loop iteration. Returns whether the thread is still needed."""
        if wait_s is None and (self.own_locks.is_closed or uwsgi_will_fork()):
            return False
        try:
            self._woken.get(timeout=LINGER_S if wait_s is None else wait_s)
        except Empty:
            return wait_s is not None
        return True

    def _log_in_thread(self, write: Callable[[], None]) -> None:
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
            while not self.is_set() and (rest_s := end_s - monotonic_s()) > 0:
                with suppress(Empty):
                    waiter.get(timeout=min(rest_s, self._left_s()))
        finally:
            self._waiters.remove(waiter)
        return self.is_set()
