"""The loop of `work`, and the job that its function gets: the logic of both clients."""

from __future__ import annotations

import logging
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, Generic, TypeVar

from raftudp.client import calls
from raftudp.client.keys.failures import error_of
from raftudp.client.keys.leases import LeaseT
from raftudp.client.keys.transactions import as_txn
from raftudp.client.locks.leader_loop import RETRY_S, WrongFunction
from raftudp.client.not_copied import NotCopied
from raftudp.client.queues.job_search import JobSearch
from raftudp.client.queues.queue_keys import JobClaim, QueueKeys
from raftudp.client.results import Executed, Transacted
from raftudp.client.typed.typed_keys import key_text
from raftudp.core.store.commands import Transaction
from raftudp.errors import (
    ClientError,
    InvalidRequest,
    InvalidValue,
    JobLost,
    LeaseNotFound,
    NoAnswer,
    NotDone,
    OutcomeUnknown,
)
from raftudp.formats.wire.forks import fork_count

GIVE_BACK_S: Final = 2.0
"""How long a worker that stops tries to return its job. Otherwise the attempt counts."""
_PASSING: Final = (NoAnswer, NotDone, OutcomeUnknown)
_LOG: Final = logging.getLogger(__name__)

T = TypeVar("T")


class JobState(NotCopied, Generic[LeaseT, T]):
    """One attempt to run a job."""

    def __init__(self, queue: QueueKeys[T], claim: JobClaim, lease: LeaseT) -> None:
        self.value: Final[T] = queue.values.decode(queue.running + claim.id, claim.data)
        """What was given to `put`."""
        self.id: Final[str] = key_text(claim.id)
        """What `put` has returned. It is the same in each attempt."""
        self.attempt: Final[int] = claim.attempt
        """1 for the first attempt."""
        self._queue = queue
        self._claim = claim
        self._lease: LeaseT = lease
        self._was_finish_called = False
        self._is_finished = False

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id} attempt={self.attempt}>"

    def check(self) -> None:
        """Raise `JobLost` if another worker may have this job. Nothing is sent."""
        try:
            self._lease.check()
        except LeaseNotFound as error:
            raise _lost(self._queue, self._claim, str(error)) from None

    async def _finish(self, changes: Transaction, timeout: float | None) -> Transacted:
        if self._is_finished:
            raise InvalidRequest("this job is finished already")
        self._was_finish_called = True
        self.check()
        txn = self._queue.removal(self._claim, as_txn(changes, 0, "`finish`"))
        receipt, _, _, request_id = await calls.run(self._queue.client, txn, Executed, timeout)
        if receipt.failure:
            raise error_of(receipt.failure)
        if not receipt.succeeded[0]:
            raise _lost(self._queue, self._claim)
        self._is_finished = all(receipt.succeeded)
        return Transacted(self._is_finished, receipt.revision, request_id)


def _lost(queue: QueueKeys[T], claim: JobClaim, why: str = "its claim has ended") -> JobLost:
    return JobLost(f"this worker no longer has {queue.describe(claim)}: {why}")


class QueueWorker(ABC, Generic[LeaseT, T]):
    """Runs one job after the other. The coroutines of the blocking driver never suspend."""

    def __init__(self, queue: QueueKeys[T], *, until_empty: bool) -> None:
        self._queue = queue
        self._until_empty = until_empty
        self._stops = False
        self._fork_count = fork_count()

    @property
    def _is_stopping(self) -> bool:
        return self._stops

    @abstractmethod
    async def _work_with_new_lease(self) -> None:
        """Run `_work` in the block of a lease."""

    @abstractmethod
    def _new_job(
        self, claim: JobClaim, lease: LeaseT
    ) -> tuple[JobState[LeaseT, T], Callable[[], Awaitable[None]]]:
        """A job, and the call of the user's function with it. Raises InvalidValue."""

    @abstractmethod
    def _is_stop(self, error: BaseException, /) -> bool:
        """Whether this error has interrupted the function because the worker was told to stop."""

    async def _idle(self, wait: Callable[[], Awaitable[None]]) -> None:
        """Wait while this worker has no job."""
        await wait()

    async def run(self) -> None:
        """Work until the client is closed. After an error, the worker can't know which claim it
        has. So it takes a new lease, which ends that claim.
        """
        client = self._queue.client
        while not self._is_stopping:
            try:
                await self._work_with_new_lease()
            except ClientError as error:
                if client._own_locks.is_closed:
                    return
                is_forked = self._fork_count != fork_count()
                if is_forked or not isinstance(error, (*_PASSING, JobLost)):
                    raise
                _LOG.warning(
                    "a worker of %r will try again: %s", key_text(self._queue.prefix), error
                )
                await self._idle(lambda: client._raftudp_sleep(RETRY_S))

    async def _work(self, lease: LeaseT) -> None:
        search = JobSearch(self._queue, lease)
        while not self._is_stopping:
            lease.check()
            if claim := await search.claim():
                await self._attempt(claim, lease)
            elif self._until_empty and search.is_empty:
                self._stops = True
            else:
                await self._idle(search.wait)

    async def _attempt(self, claim: JobClaim, lease: LeaseT) -> None:
        queue = self._queue
        if claim.attempt > queue.attempts:
            await self._put_aside(claim, lease, "its last worker has died, or lost the job")
            return
        try:
            job, call = self._new_job(claim, lease)
        except InvalidValue as error:
            await self._put_aside(claim, lease, str(error))
            return
        job.check()
        has_failed = await self._fails(job, call)
        if job._is_finished:
            return
        job.check()  # the function may have ended early because of the loss
        if not has_failed:
            await self._end(queue.remove, claim, lease)
        elif claim.attempt < queue.attempts:
            await self._end(queue.postpone, claim, lease)
        else:
            await self._put_aside(claim, lease, "its last attempt has failed")

    async def _fails(self, job: JobState[LeaseT, T], call: Callable[[], Awaitable[None]]) -> bool:
        """Call the user's function. Returns whether the attempt has failed."""
        queue, claim = self._queue, job._claim
        attempt = f"attempt {claim.attempt} of {queue.attempts} of {queue.describe(claim)}"
        try:
            await call()
        except BaseException as error:
            if isinstance(error, Exception) and not isinstance(error, WrongFunction):
                _LOG.exception("%s failed", attempt)
                return True
            # A stop is not the job's fault. But a job that calls `sys.exit` must not run for ever.
            is_stop = isinstance(error, WrongFunction | KeyboardInterrupt) or self._is_stop(error)
            if job._lease.left_s and is_stop:
                with suppress(ClientError):
                    await queue.give_back(claim, GIVE_BACK_S)
            raise
        if job._was_finish_called and not job._is_finished:
            _LOG.error("%s failed: its call of `finish` did not succeed", attempt)
            return True
        return False

    async def _put_aside(self, claim: JobClaim, lease: LeaseT, why: str) -> None:
        await self._end(self._queue.put_aside, claim, lease)
        _LOG.error("the job %r was put aside: %s", key_text(self._queue.failed + claim.id), why)

    async def _end(
        self, end: Callable[[JobClaim], Awaitable[bool]], claim: JobClaim, lease: LeaseT
    ) -> None:
        """End a claim. This is repeated while the lease lives, or the job would run again."""
        while True:
            try:
                if not await end(claim):
                    raise _lost(self._queue, claim)
            except _PASSING as error:
                if self._is_stopping or not lease.left_s:
                    raise
                _LOG.warning("can't end %s yet: %s", self._queue.describe(claim), error)
                await self._queue.client._raftudp_sleep(RETRY_S)
            else:
                return
