"""The loop in which a queue's worker claims and runs jobs, for both `Client` and `AsyncClient`."""

import logging
import traceback
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final

from raftudp.client.keys.leases import AsyncLease, Lease, validity_of
from raftudp.client.locks.leader_loop import RETRY_S, WrongFunction
from raftudp.client.queues.job_search import JobSearch
from raftudp.client.queues.job_state import JobState, end_claim, outcome_of
from raftudp.client.queues.queue_keys import JobClaim, JobOffer, QueueKeys
from raftudp.client.queues.worker_group import WorkerGroup
from raftudp.client.typed.typed_keys import key_text
from raftudp.errors import ClientError, InvalidValue, JobLost, LeaseNotFound, StoreFull, is_passing

GIVE_BACK_S: Final = 2.0
"""The timeout for returning a job to the queue when its worker stops. If that fails, the
interrupted run counts as one of the job's attempts.
"""
_REFUSALS: Final = (LeaseNotFound, StoreFull)
"""The errors after which a worker does not retry a request, because the request would fail in the
same way.
"""
_EXITED: Final = "the worker ends, because `sys.exit` was called during %s"
_LOG: Final = logging.getLogger(__name__)


class QueueWorker[LeaseT: (Lease, AsyncLease), T](ABC):
    """A worker that claims and runs a queue's jobs, one at a time. Both clients share its
    coroutines; in the subclass for the blocking client, they never suspend.
    """

    def __init__(self, queue: QueueKeys[T], group: WorkerGroup, *, until_empty: bool) -> None:
        self._queue = queue
        self._group = group
        self._until_empty = until_empty

    @property
    def _is_stopping(self) -> bool:
        return self._group.is_stopping

    @abstractmethod
    async def _work_with_new_lease(self) -> None:
        """Grant a new lease, and keep it alive while `_work` runs jobs under it."""

    @abstractmethod
    def _new_job(
        self, claim: JobClaim, lease: LeaseT
    ) -> tuple[JobState[LeaseT, T], Callable[[], Awaitable[None]]]:
        """Return the job object for `claim`, and a coroutine function that passes it to the user's
        function. Raises InvalidValue if the job does not fit the queue's type.
        """

    @abstractmethod
    def _is_stop(self, error: BaseException, /) -> bool:
        """Whether this error has interrupted the function because the worker was told to stop."""

    def _is_exit(self, error: BaseException, /) -> bool:
        """Whether this error means that `sys.exit` was called while the function ran."""
        return isinstance(error, SystemExit)

    @abstractmethod
    async def _rest(self) -> None:
        """Wait until the group wakes a worker."""

    async def _idle(self, wait: Callable[[], Awaitable[None]]) -> None:
        """Wait while this worker has no job."""
        await wait()

    async def run(self, *, rests_first: bool = False) -> None:
        """Run jobs until the worker group stops.

        After an error, the worker can't know whether it still has a claim on a job. So it replaces
        its lease, which ends any claim under the old lease.
        """
        try:
            if rests_first:
                await self._rest()
            while not self._is_stopping:
                self._group.begin_search(self)
                may_rest = await self._work_until_error()
                if may_rest and not self._is_stopping:
                    await self._rest()
        finally:
            self._group.stop()

    async def _work_until_error(self) -> bool:
        """Run jobs under one new lease, and handle any ClientError that ends them. Returns whether
        the worker may sleep until the group wakes it.
        """
        state = self._queue.state
        try:
            await self._work_with_new_lease()
        except ClientError as error:
            if state.own_locks.is_closed or self._group.interruption is not None:
                self._group.stop()
                return False
            if self._group.is_forked or not (is_passing(error) or isinstance(error, JobLost)):
                raise

            self._group.begin_search(self)
            if not isinstance(error, JobLost) and self._group.try_to_rest(self):
                return True  # one worker is enough to log the error, and to try again
            _LOG.warning("a worker of %r will try again: %s", key_text(self._queue.prefix), error)
            if not self._is_stopping:
                await self._idle(lambda: state.waits.sleep(RETRY_S))
            return False
        return True

    async def _work(self, lease: LeaseT) -> None:
        """Find and run jobs. Returns when the worker stops, or may sleep because another worker is
        watching the queue.
        """
        search = JobSearch(self._queue, lease, self._group)
        while not self._is_stopping:
            lease.check()
            if offer := await search.find_offer():
                if self._is_stopping:
                    return
                await self._claim_and_run(offer, lease, search)
            elif self._until_empty and search.is_empty:
                self._group.stop()
            elif self._group.try_to_rest(self):
                return
            else:
                await self._idle(search.wait)

    async def _claim_and_run(self, offer: JobOffer, lease: LeaseT, search: JobSearch) -> None:
        self._group.begin_claim(self)
        try:
            claim = await self._repeat(partial(self._queue.claim, offer), offer.claim)
            search.note(offer, is_claimed=claim is not None)
            while claim is not None:
                claim = await self._run_job(claim, lease, search)
        finally:
            self._group.end_claim(self)
        self._group.begin_search(self)

    async def _run_job(self, claim: JobClaim, lease: LeaseT, search: JobSearch) -> JobClaim | None:
        """Run a job. Returns the claim of the next job, if the removal of this job has made one."""
        group = self._group
        group.begin_job(claim.id)
        try:
            group.end_search(self, knows_more=search.knows_more)
            if await self._attempt(claim, lease):
                return await self._remove(claim, lease, search)
            return None
        finally:
            group.end_job(claim.id)

    async def _attempt(self, claim: JobClaim, lease: LeaseT) -> bool:
        """Make one attempt at a job. Returns whether the job has succeeded, and is still in the
        queue.
        """
        queue = self._queue
        if claim.attempt > queue.attempts:
            await self._put_aside(claim, lease, "its last worker has died, or lost the job")
            return False

        may_retry = claim.attempt < queue.attempts
        try:
            job, call = self._new_job(claim, lease)
        except InvalidValue as error:
            failure: str | None = str(error)
            _LOG.error("%s failed: %s", self._describe_attempt(claim), failure)
        else:
            failure = await self._failure_of(job, call, claim, lease)
            outcome = outcome_of(job)
            if outcome.is_finished:
                return False
            if outcome.was_told_of_loss or self._group.is_forked:
                await self._give_back(claim, lease)
                job.check()
            if outcome.refusal is not None:  # another attempt would only repeat the job's work
                may_retry = False

        if failure is None:
            return True

        if may_retry:
            await self._end(queue.postpone, claim, lease)
        else:
            await self._put_aside(claim, lease, failure)
        return False

    async def _failure_of(
        self,
        job: JobState[LeaseT, T],
        call: Callable[[], Awaitable[None]],
        claim: JobClaim,
        lease: LeaseT,
    ) -> str | None:
        """Call the user's function. Returns why the attempt has failed, or None."""
        outcome = outcome_of(job)
        validity = validity_of(lease)
        validity.begin_job()

        try:
            try:
                job.check()
                await call()
            finally:
                validity.end_job()
        except BaseException as error:
            if isinstance(error, JobLost) and outcome.was_told_of_loss:
                return str(error)
            if isinstance(error, Exception) and not isinstance(error, WrongFunction):
                _LOG.exception("%s failed", self._describe_attempt(claim))
                return "".join(traceback.format_exception_only(error)).strip()

            # A stop is not the job's fault. But a job that calls `sys.exit` must not run for ever.
            if isinstance(error, WrongFunction | KeyboardInterrupt) or self._is_stop(error):
                await self._give_back(claim, lease)
            elif self._is_exit(error) and not self._group.is_forked:
                _LOG.warning(_EXITED, self._describe_attempt(claim))
            raise

        if outcome.was_finish_called and not outcome.is_finished:
            failure = "its call of `finish` did not succeed"
            if outcome.refusal is not None:
                failure += f": {outcome.refusal}"
            _LOG.error("%s failed: %s", self._describe_attempt(claim), failure)
            return failure
        return None

    async def _remove(self, claim: JobClaim, lease: LeaseT, search: JobSearch) -> JobClaim | None:
        """Remove a job that has succeeded, and claim the next one in the same transaction."""
        offer = None if self._is_stopping else search.take_offer()
        idle_lease = lease.id if search.expects_none and not self._is_stopping else None
        following: JobClaim | None = None

        async def remove(valid: JobClaim) -> bool:
            nonlocal following
            also = (None, None) if valid.has_expired else (offer, idle_lease)
            is_removed, following = await self._queue.remove(valid, *also)
            return is_removed

        await self._end(remove, claim, lease)
        if offer is not None:
            search.note(offer, is_claimed=following is not None)
        return following

    async def _give_back(self, claim: JobClaim, lease: LeaseT) -> None:
        if lease.left_s:
            with suppress(ClientError):
                await self._queue.give_back(claim, GIVE_BACK_S)

    async def _put_aside(self, claim: JobClaim, lease: LeaseT, why: str) -> None:
        await self._end(lambda valid: self._queue.put_aside(valid, why), claim, lease)
        _LOG.error("the job %r was put aside: %s", key_text(self._queue.failed + claim.id), why)

    async def _end(
        self, end: Callable[[JobClaim], Awaitable[bool]], claim: JobClaim, lease: LeaseT
    ) -> None:
        """End a claim by calling `end`, and retry after transient errors. Raises JobLost if the
        claim is no longer valid.
        """

        async def ended(valid: JobClaim) -> bool | None:
            return await end(valid) or None

        await self._repeat(lambda: end_claim(ended, self._queue, claim, lease), claim)

    async def _repeat[R](self, request: Callable[[], Awaitable[R]], claim: JobClaim) -> R:
        """Repeat a request about a claim after transient errors, unless the worker is stopping.
        Giving up would make the job run again, or lose an attempt.
        """
        while True:
            try:
                return await request()
            except ClientError as error:
                if self._is_stopping or not is_passing(error) or isinstance(error, _REFUSALS):
                    raise
                _LOG.warning("%s must wait: %s", self._queue.describe(claim), error)
                await self._queue.state.waits.sleep(RETRY_S)

    def _describe_attempt(self, claim: JobClaim) -> str:
        queue = self._queue
        return f"attempt {claim.attempt} of {queue.attempts} of {queue.describe(claim)}"
