"""Drives the workers of `AsyncJobQueue.work`, each in a task."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import ContextVar, copy_context
from typing import Any, Final

from raftudp.client.function_task import FunctionTask, wait_for_end
from raftudp.client.keys.leases import AsyncLease
from raftudp.client.locks.async_leader import until_terminated
from raftudp.client.locks.leader_loop import WrongFunction
from raftudp.client.queues.job_search import JobSearch
from raftudp.client.queues.job_state import JobOutcome, JobState, outcome_of
from raftudp.client.queues.queue_keys import JobClaim, QueueKeys
from raftudp.client.queues.worker import QueueWorker
from raftudp.client.queues.worker_group import QueueStop, WorkerGroup
from raftudp.errors import ClientError

CANCEL_POLL_S: Final = 0.02
"""Seconds between two attempts to cancel a worker. A worker can't be cancelled while its request to
make or end a claim is pending.
"""
EXPIRED_POLL_S: Final = 0.2
EXPIRED_TIMEOUT_S: Final = 1.0
"""The timeout, in seconds, of the check whether another worker has claimed a job whose claim has
expired. The check is repeated every `EXPIRED_POLL_S`.
"""
_WORK_OF_TASK: Final[ContextVar[object]] = ContextVar("work", default=None)


class AsyncWork[T]:
    """Runs the workers of one call of `AsyncJobQueue.work`."""

    def __init__(
        self,
        keys: QueueKeys[T],
        job_class: type[JobState[AsyncLease, T]],
        function: Callable[[Any], Awaitable[object]],
        concurrency: int,
        *,
        until_empty: bool,
    ) -> None:
        self.keys: Final = keys
        self.job_class: Final = job_class
        self.function: Final = function
        self.until_empty: Final = until_empty
        self.woken: Final[asyncio.Queue[None]] = asyncio.Queue()
        self.group: Final = WorkerGroup(concurrency, self._wake)
        self._loop = asyncio.get_running_loop()
        self._workers: dict[asyncio.Task[None], _Worker[T]] = {}
        self._close_client: Callable[[], Awaitable[None]] | None = None

    def _wake(self) -> None:
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self.woken.put_nowait, None)  # for `stop`

    async def run(self, stop: QueueStop) -> None:
        """Run the workers until all have ended. `stop` lets the queue object stop them."""
        stop.add(self.group)
        self.keys.state.work.add(self)
        try:
            await until_terminated(self._run_workers, self.group.stop)
        finally:
            self.keys.state.work.discard(self)
            stop.remove(self.group)
            if self._close_client is not None:
                await self._close_client()

    async def delays_close(self, close: Callable[[], Awaitable[None]]) -> bool:
        """Cancel the running job functions before `AsyncClient.close` ends their claims. Returns
        whether closing must be postponed, because a job function is itself the caller. `close` is
        then called when all workers have ended.
        """
        group = self.group
        group.interrupt("the client was closed")
        if (
            group.is_forked
            or self._loop is not asyncio.get_running_loop()
            or not group.has_claimants
        ):
            return False
        if _WORK_OF_TASK.get() is self:
            self._close_client = close
            return True
        await self._cancel_workers()
        return False

    async def _run_workers(self) -> None:
        context = copy_context()
        context.run(_WORK_OF_TASK.set, self)
        for number in range(self.group.size):
            worker = _Worker(self)
            task = asyncio.create_task(worker.run(rests_first=number > 0), context=context.copy())
            self._workers[task] = worker

        try:
            await asyncio.wait(self._workers)
        except asyncio.CancelledError:
            self.group.interrupt("`work` was cancelled")
            try:
                await self._cancel_workers()
            finally:  # a second cancellation waits for no request
                workers = asyncio.gather(*self._workers, return_exceptions=True)
                workers.cancel()
                await wait_for_end(workers)
            raise

        errors = [task.exception() for task in self._workers if not task.cancelled()]
        if error := next(filter(None, errors), None):
            raise error

    async def _cancel_workers(self) -> None:
        """Cancel each worker as soon as it can be cancelled, and wait for all."""
        while running := [task for task in self._workers if not task.done()]:
            for task in running:
                if not task.cancelling() and self._workers[task].can_be_cancelled:
                    task.cancel()
            await asyncio.wait(running, timeout=CANCEL_POLL_S)


class _Worker[T](QueueWorker[AsyncLease, T]):
    def __init__(self, work: AsyncWork[T]) -> None:
        super().__init__(work.keys, work.group, until_empty=work.until_empty)
        self._call = work
        self._task: asyncio.Future[object] | None = None
        """The task that runs the user's function for this worker's current job, or None."""

    @property
    def can_be_cancelled(self) -> bool:
        """Whether the worker's task may be cancelled now. A pending request to make or end a claim
        must finish first, or the job would lose an attempt or run again.
        """
        if self._task is None:
            return not self._group.is_claimant(self)
        return not self._task.done()

    def _is_stop(self, error: BaseException, /) -> bool:
        return isinstance(error, asyncio.CancelledError) and not self._is_exit(error)

    def _is_exit(self, error: BaseException, /) -> bool:
        # `sys.exit` in the function ends the event loop, and `asyncio.run` then cancels the worker.
        task = self._task
        if task is not None and task.done() and not task.cancelled():
            return isinstance(task.exception(), SystemExit)
        return super()._is_exit(error)

    async def _rest(self) -> None:
        await self._call.woken.get()

    async def _work_with_new_lease(self) -> None:
        async with self._queue.client.lease(self._queue.ttl_s) as lease:
            await self._work(lease)

    async def _run_job(
        self, claim: JobClaim, lease: AsyncLease, search: JobSearch
    ) -> JobClaim | None:
        try:
            return await super()._run_job(claim, lease, search)
        finally:
            self._task = None

    def _new_job(
        self, claim: JobClaim, lease: AsyncLease
    ) -> tuple[JobState[AsyncLease, T], Callable[[], Awaitable[None]]]:
        job = self._call.job_class(self._queue, claim, lease, self._group)

        async def call() -> None:
            started = self._call.function(job)
            if not inspect.isawaitable(started):
                raise WrongFunction(
                    "`work` needs an `async def` function without `yield`. For a plain function,"
                    " use `Client`"
                )

            running = FunctionTask(started, lambda: lease.left_s)
            task = self._task = running.task
            try:
                await running.wait(until=self._wait_for_loss(claim, lease, task, outcome_of(job)))
            except asyncio.CancelledError:
                # The function can return just before the cancellation arrives. Then it is done.
                if not (self._is_stopping and running.has_succeeded):
                    raise

            try:
                task.result()
            except asyncio.CancelledError as error:  # only the job was cancelled, not the worker
                job.check()
                raise RuntimeError("the function was cancelled") from error

        return job, call

    async def _wait_for_loss(
        self, claim: JobClaim, lease: AsyncLease, task: asyncio.Future[object], outcome: JobOutcome
    ) -> None:
        """Return when the user's job function must be cancelled.

        A lost lease alone is not enough, because the function may have caused the loss by blocking
        the event loop or holding the GIL. The function may continue until another worker claims the
        job, or the check for that fails.
        """
        await lease.lost.wait()
        with suppress(ClientError):
            while await self._queue.is_untouched(claim, EXPIRED_TIMEOUT_S):
                await asyncio.wait([task], timeout=EXPIRED_POLL_S)
        if not task.done():
            outcome.note_told_of_loss()
