"""The queue of the blocking client."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, Final, Generic, TypeVar

from raftudp.client import calls
from raftudp.client.calls import Expected
from raftudp.client.coroutines import run_blocking
from raftudp.client.keys.leases import Lease
from raftudp.client.locks.leader_loop import WrongFunction, check_function
from raftudp.client.locks.termination import Termination
from raftudp.client.queues.queue_keys import JobClaim, JobCounts, QueueKeys
from raftudp.client.queues.worker import JobState, QueueWorker
from raftudp.client.results import Transacted
from raftudp.client.typed.view import TypedView

T = TypeVar("T")
_NOT_RUN: Final = (
    "`work` needs a plain function without `yield`. For an `async def` function, use `AsyncClient`"
)


class Job(JobState[Lease, T]):
    """What the function of `JobQueue.work` gets."""

    def finish(
        self,
        expect: Mapping[Any, Expected] | None = None,
        put: Mapping[Any, str | bytes] | None = None,
        delete: Iterable[str | bytes] = (),
        *,
        timeout: float | None = None,
    ) -> Transacted:
        """Remove the job and change keys, in one transaction. So the changes are made only once,
        even if the job runs twice. The arguments are those of `Client.transact`. Raises `JobLost`.

        If the result is false, call it again with other expectations. Otherwise the attempt fails.
        """
        return run_blocking(self._finish, calls.transact(expect, put, delete), timeout)


class JobQueue(Generic[T]):
    """Gives each job to one worker at a time. `Client.queue` returns it.

        emails = client.queue("emails/", str)
        emails.put("ada@example.org")
        emails.work(lambda job: print(job.value))

    A job can run twice. See raftudp/docs/reference/queues.md.
    """

    def __init__(self, keys: QueueKeys[T], kind: object) -> None:
        self._keys = keys
        self.failed: Final[TypedView[T]] = TypedView(keys.client, keys.failed, kind)
        """The jobs that were put aside, by their IDs."""

    def put(self, value: T, *, timeout: float | None = None) -> str:
        """Add a job, and return its ID."""
        return run_blocking(self._keys.put, value, timeout)

    def work(self, function: Callable[[Job[T]], object], *, until_empty: bool = False) -> None:
        """Call `function(job)` for one job after the other, and wait if there is none.

        A job is finished when the function returns. If it raises an error, the error is logged, and
        the job is tried again or put aside.

        Returns when the client is closed; with `until_empty`, also when no job waits or runs. In
        the main thread, SIGTERM ends the program after the current job.
        """
        check_function(function, "work", "the job")
        if inspect.iscoroutinefunction(function):
            raise WrongFunction(_NOT_RUN)
        with Termination() as termination:
            run_blocking(_Worker(self._keys, function, termination, until_empty=until_empty).run)

    def counts(self, *, timeout: float | None = None) -> JobCounts:
        """How many jobs wait, run, and were put aside."""
        return run_blocking(self._keys.counts, timeout)

    def retry(self, job_id: str, *, timeout: float | None = None) -> bool:
        """Move a job from `failed` back into the queue. False if it is not there."""
        return run_blocking(self._keys.retry, job_id, timeout)


class _Worker(QueueWorker[Lease, T]):
    def __init__(
        self,
        queue: QueueKeys[T],
        function: Callable[[Job[T]], object],
        termination: Termination,
        *,
        until_empty: bool,
    ) -> None:
        super().__init__(queue, until_empty=until_empty)
        self._function = function
        self._termination = termination

    def ask_to_stop(self) -> None:
        """Called after SIGTERM."""
        self._stops = True

    @property
    def _is_stopping(self) -> bool:
        # Another thread calls `ask_to_stop`, perhaps only after the next job was claimed.
        return self._stops or self._termination.is_requested

    def _is_stop(self, _error: BaseException, /) -> bool:
        return self._termination.is_requested

    async def _work_with_new_lease(self) -> None:
        self._termination.held = None
        with self._queue.client.lease(self._queue.ttl_s) as lease:
            self._termination.held = self
            await self._work(lease)

    async def _idle(self, wait: Callable[[], Awaitable[None]]) -> None:
        self._termination.held = None  # so SIGTERM interrupts the wait
        if self._termination.is_requested:
            self.ask_to_stop()
        else:
            await wait()
        self._termination.held = self

    def _new_job(
        self, claim: JobClaim, lease: Lease
    ) -> tuple[Job[T], Callable[[], Awaitable[None]]]:
        job = Job(self._queue, claim, lease)

        async def call() -> None:
            result = self._function(job)
            # Their code has not run, so the job must not count as finished.
            if inspect.iscoroutine(result) or inspect.isgenerator(result):
                result.close()
                raise WrongFunction(_NOT_RUN)
            if inspect.isasyncgen(result):
                raise WrongFunction(_NOT_RUN)

        return job, call
