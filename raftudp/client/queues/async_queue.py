"""The queue of the client for asyncio."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, Final, Generic, TypeVar

from raftudp.client import calls
from raftudp.client.calls import Expected
from raftudp.client.keys.leases import AsyncLease
from raftudp.client.locks.async_leader import run_until_lost, until_terminated
from raftudp.client.locks.leader_loop import WrongFunction, check_function
from raftudp.client.queues.queue_keys import JobClaim, JobCounts, QueueKeys
from raftudp.client.queues.worker import JobState, QueueWorker
from raftudp.client.results import Transacted
from raftudp.client.typed.async_view import AsyncTypedView

T = TypeVar("T")


class AsyncJob(JobState[AsyncLease, T]):
    """As `Job`, for asyncio."""

    async def finish(
        self,
        expect: Mapping[Any, Expected] | None = None,
        put: Mapping[Any, str | bytes] | None = None,
        delete: Iterable[str | bytes] = (),
        *,
        timeout: float | None = None,
    ) -> Transacted:
        """Remove the job and change keys, in one transaction. See `Job.finish`."""
        return await self._finish(calls.transact(expect, put, delete), timeout)


class AsyncJobQueue(Generic[T]):
    """As `JobQueue`, for asyncio."""

    def __init__(self, keys: QueueKeys[T], kind: object) -> None:
        self._keys = keys
        self.failed: Final[AsyncTypedView[T]] = AsyncTypedView(keys.client, keys.failed, kind)
        """The jobs that were put aside, by their IDs."""

    async def put(self, value: T, *, timeout: float | None = None) -> str:
        """Add a job, and return its ID."""
        return await self._keys.put(value, timeout)

    async def work(
        self, function: Callable[[AsyncJob[T]], Awaitable[object]], *, until_empty: bool = False
    ) -> None:
        """As `JobQueue.work`, but the function is cancelled if the job is lost. SIGTERM and a
        cancellation of this call cancel it too, and return the job to the queue.
        """
        check_function(function, "work", "the job")
        await until_terminated(_Worker(self._keys, function, until_empty=until_empty).run)

    async def counts(self, *, timeout: float | None = None) -> JobCounts:
        """How many jobs wait, run, and were put aside."""
        return await self._keys.counts(timeout)

    async def retry(self, job_id: str, *, timeout: float | None = None) -> bool:
        """Move a job from `failed` back into the queue. False if it is not there."""
        return await self._keys.retry(job_id, timeout)


class _Worker(QueueWorker[AsyncLease, T]):
    def __init__(
        self,
        queue: QueueKeys[T],
        function: Callable[[AsyncJob[T]], Awaitable[object]],
        *,
        until_empty: bool,
    ) -> None:
        super().__init__(queue, until_empty=until_empty)
        self._function = function
        self._task: asyncio.Future[object] | None = None
        """The latest call of the function."""

    def _is_stop(self, error: BaseException, /) -> bool:
        # `sys.exit` in the function ends the event loop, and `asyncio.run` then cancels the worker.
        task = self._task
        if task is not None and task.done() and not task.cancelled():
            if isinstance(task.exception(), SystemExit):
                return False
        return isinstance(error, asyncio.CancelledError)

    async def _work_with_new_lease(self) -> None:
        async with self._queue.client.lease(self._queue.ttl_s) as lease:
            await self._work(lease)

    def _new_job(
        self, claim: JobClaim, lease: AsyncLease
    ) -> tuple[AsyncJob[T], Callable[[], Awaitable[None]]]:
        job = AsyncJob(self._queue, claim, lease)

        async def call() -> None:
            started = self._function(job)
            if not inspect.isawaitable(started):
                raise WrongFunction(
                    "`work` needs an `async def` function without `yield`. For a plain function,"
                    " use `Client`"
                )
            task = self._task = asyncio.ensure_future(started)
            await run_until_lost(task, lease.lost)
            try:
                task.result()
            except asyncio.CancelledError as error:  # only the job was cancelled, not the worker
                job.check()
                raise RuntimeError("the function was cancelled") from error

        return job, call
