"""The queue of the client for asyncio."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final

from raftudp.client import calls
from raftudp.client.calls import Expected, LeaseOrId, TransactionTtl
from raftudp.client.keys.leases import AsyncLease
from raftudp.client.locks.leader_loop import check_function
from raftudp.client.locks.termination import drop_traceback
from raftudp.client.queues.failed_jobs import FailedViewCalls, JobFailure
from raftudp.client.queues.job_state import JobState
from raftudp.client.queues.queue_keys import JobCounts, QueueKeys
from raftudp.client.queues.task_workers import AsyncWork
from raftudp.client.queues.worker_group import QueueStop
from raftudp.client.results import Transacted
from raftudp.client.typed.async_view import AsyncTypedView


class AsyncJob[T](JobState[AsyncLease, T]):
    """One attempt at a job, as passed to the function of `AsyncJobQueue.work`. See `Job`."""

    async def finish(
        self,
        expect: Mapping[Any, Expected] | None = None,
        put: Mapping[Any, str | bytes] | None = None,
        delete: Iterable[str | bytes] = (),
        *,
        ttl: TransactionTtl | None = None,
        lease: LeaseOrId | None = None,
        timeout: float | None = None,
    ) -> Transacted:
        """Remove the job and change keys, in one transaction. See `Job.finish`."""
        build = partial(calls.transact, expect, put, delete, ttl, lease)
        return await self._finish(build, lease, timeout)


class _FailedView[T](FailedViewCalls[T], AsyncTypedView[T]):
    pass


class AsyncJobQueue[T]:
    """As `JobQueue`, for asyncio."""

    def __init__(self, keys: QueueKeys[T], kind: object) -> None:
        self._keys = keys
        self._stop = QueueStop()
        self.failed: Final[AsyncTypedView[T]] = _FailedView(keys.client, keys.failed, kind)
        """A view of the jobs that have used up their attempts, by job ID. See `JobQueue.failed`."""

    async def put(self, value: T, *, timeout: float | None = None) -> str:
        """Add a job, and return its ID."""
        return await self._keys.put(value, timeout)

    async def work(
        self,
        function: Callable[[AsyncJob[T]], Awaitable[object]],
        *,
        concurrency: int = 1,
        until_empty: bool = False,
    ) -> None:
        """As `JobQueue.work`, with tasks. A function is cancelled if its job is lost. A
        cancellation of this call cancels the functions too, and returns their jobs to the queue.
        """
        check_function(function, "work", "the job")
        work = AsyncWork(self._keys, AsyncJob, function, concurrency, until_empty=until_empty)
        try:
            await work.run(self._stop)
        except asyncio.CancelledError as cancellation:  # `asyncio.run` prints it after Ctrl-C
            drop_traceback(cancellation)
            raise

    def stop(self) -> None:
        """Make this object's `work` return when its running jobs have ended. This is a plain
        method, not a coroutine. See `JobQueue.stop`.
        """
        self._stop.stop()

    async def counts(self, *, timeout: float | None = None) -> JobCounts:
        """Count the waiting, running and failed jobs."""
        return await self._keys.counts(timeout)

    async def failures(
        self, *, limit: int | None = None, timeout: float | None = None
    ) -> list[JobFailure]:
        """The jobs in `failed`, each with its reason, in the order of their IDs."""
        return await self._keys.failures(limit, timeout)

    async def retry(self, job_id: str, *, timeout: float | None = None) -> bool:
        """Move a job from `failed` back into the queue. False if it is not there."""
        return await self._keys.retry(job_id, timeout)
