"""Drives the workers of `JobQueue.work`: one in the caller's thread, or several in their own."""

import contextvars
import inspect
import logging
import os
import queue
import sys
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final, NoReturn

from raftudp.client.coroutines import run_blocking
from raftudp.client.keys.leases import Lease
from raftudp.client.locks.leader_loop import WrongFunction
from raftudp.client.locks.termination import Termination
from raftudp.client.queues.job_state import JobState
from raftudp.client.queues.queue_keys import JobClaim, QueueKeys
from raftudp.client.queues.worker import QueueWorker
from raftudp.client.queues.worker_group import QueueStop, WorkerGroup
from raftudp.common.stop_signals import StopSignals

NOT_RUN: Final = (
    "`work` needs a plain function without `yield`. For an `async def` function, use `AsyncClient`"
)
_LOG: Final = logging.getLogger(__name__)


class BlockingWork[T]:
    """Runs the workers of one call of `JobQueue.work`."""

    def __init__(
        self,
        keys: QueueKeys[T],
        job_class: type[JobState[Lease, T]],
        function: Callable[[Any], object],
        concurrency: int,
        *,
        until_empty: bool,
    ) -> None:
        self.keys: Final = keys
        self.job_class: Final = job_class
        self.function: Final = function
        self.until_empty: Final = until_empty
        self.woken: Final[queue.SimpleQueue[None]] = queue.SimpleQueue()
        self.group: Final = WorkerGroup(concurrency, lambda: self.woken.put(None))
        self.termination: Final = Termination()
        self.was_function_interrupted = False
        self._close_client: Callable[[], None] = lambda: None

    def run(self, stop: QueueStop) -> None:
        """Run the workers until all have ended. `stop` lets the queue object stop them."""
        stop.add(self.group)
        self.keys.state.work.add(self)
        try:
            with self.termination:
                if self.group.size == 1:
                    self._run_here()
                else:
                    self._run_in_threads()
        finally:
            stop.remove(self.group)

    def ask_to_stop(self) -> None:
        """Tell the workers to end after their current jobs, because SIGTERM has arrived."""
        self.group.stop()

    def note_interrupted_function(self) -> None:
        """Record that Ctrl-C has interrupted the user's function, and not a wait for a job."""
        self.was_function_interrupted = True

    def delays_close(self, close: Callable[[], None]) -> bool:
        """Stop the workers for `Client.close`, and return whether closing must be postponed because
        running jobs still need their claims.

        `close` is called when the workers have ended. Waiting for them here could block for ever,
        because a job may be the caller.
        """
        group = self.group
        if group.is_forked:
            return False
        self._close_client = close
        group.interrupt("the client was closed")
        return group.has_claimants

    def _end(self) -> None:
        self.keys.state.work.discard(self)
        self._close_client()

    def _run_here(self) -> None:
        try:
            run_blocking(_OnlyWorker(self).run)
        finally:
            self._end()

    def _run_in_threads(self) -> None:
        self.termination.begin_work(self.ask_to_stop)
        errors: list[BaseException] = []
        ended: queue.SimpleQueue[None] = queue.SimpleQueue()

        def run_worker(number: int) -> None:
            try:
                run_blocking(_Worker(self).run, rests_first=number > 0)
            except BaseException as error:
                if self.group.is_forked:
                    _exit_child(error)
                errors.append(error)

        # The caller may be interrupted, so another thread starts the workers and waits for them.
        def run_all() -> None:
            threads: list[threading.Thread] = []
            try:
                for number in range(self.group.size):
                    thread = _start(run_worker, number)
                    threads.append(thread)
            except RuntimeError as error:
                errors.append(error)
                self.group.stop()

            for thread in threads:
                thread.join()
            self._end()
            ended.put(None)

        try:
            _start(run_all)
            ended.get()
        except KeyboardInterrupt, SystemExit:  # Python can't interrupt another thread
            signals = StopSignals()
            signals.accept()
            self.group.stop()
            if self.group.has_claimants:
                _LOG.warning("waiting for the running jobs. Press Ctrl-C to leave them")
                _wait_until_next_stop(ended, signals)
            raise
        finally:
            self.group.stop()

        if errors:
            raise errors[0]


def _wait_until_next_stop(ended: queue.SimpleQueue[None], signals: StopSignals) -> None:
    while True:
        try:
            return ended.get()
        except KeyboardInterrupt:
            if signals.accept():
                raise


def _exit_child(error: BaseException) -> NoReturn:
    """End a process that a job has forked. It has no main thread that could raise the error."""
    status = error.code if isinstance(error, SystemExit) else error
    if not isinstance(status, int | None):
        _LOG.error("a forked job has ended: %s", status)
        status = 1
    for stream in filter(None, (sys.stdout, sys.stderr)):
        with suppress(OSError, ValueError):
            stream.flush()
    os._exit(status or 0)


def _start(function: Callable[..., None], *arguments: object) -> threading.Thread:
    """Start a thread that has the caller's context variables, and ends with the program."""
    run = contextvars.copy_context().run
    thread = threading.Thread(target=run, args=(function, *arguments), daemon=True)
    thread.start()
    return thread


class _Worker[T](QueueWorker[Lease, T]):
    def __init__(self, work: BlockingWork[T]) -> None:
        super().__init__(work.keys, work.group, until_empty=work.until_empty)
        self._call = work
        self._termination = work.termination

    @property
    def _is_stopping(self) -> bool:
        # Another thread stops the group, perhaps only after the next job was claimed.
        return self._group.is_stopping or self._termination.is_requested

    def _is_stop(self, _error: BaseException, /) -> bool:
        return self._termination.is_requested

    async def _rest(self) -> None:
        self._call.woken.get()

    async def _work_with_new_lease(self) -> None:
        with self._queue.client.lease(self._queue.ttl_s) as lease:
            await self._work(lease)

    def _new_job(
        self, claim: JobClaim, lease: Lease
    ) -> tuple[JobState[Lease, T], Callable[[], Awaitable[None]]]:
        job = self._call.job_class(self._queue, claim, lease, self._group)

        async def call() -> None:
            try:
                result = self._call.function(job)
            except KeyboardInterrupt:
                self._call.note_interrupted_function()
                raise
            # The body of a coroutine or generator has not run, so the job must not count as
            # finished.
            if inspect.iscoroutine(result) or inspect.isgenerator(result):
                result.close()
                raise WrongFunction(NOT_RUN)
            if inspect.isasyncgen(result):
                raise WrongFunction(NOT_RUN)

        return job, call


class _OnlyWorker[T](_Worker[T]):
    """The worker for a `concurrency` of 1. It runs in the caller's thread, so SIGTERM can interrupt
    it while it waits.
    """

    async def _work_with_new_lease(self) -> None:
        self._termination.begin_wait()
        await super()._work_with_new_lease()

    async def _work(self, lease: Lease) -> None:
        self._termination.begin_work(self._call.ask_to_stop)
        await super()._work(lease)

    async def _idle(self, wait: Callable[[], Awaitable[None]]) -> None:
        self._termination.begin_wait()
        if not self._termination.is_requested:
            await wait()
        self._termination.begin_work(self._call.ask_to_stop)
