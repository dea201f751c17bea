"""How a worker finds its next job, with few requests and few conflicts between many workers.

This only decides which job is tried. The transaction of the claim decides who gets it.
"""

from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from math import ceil, inf
from typing import Any, Final

from raftudp.client.keys.leases import AsyncLease, Lease
from raftudp.client.queues.oldest_jobs import OldestJobs
from raftudp.client.queues.queue_keys import JobOffer, QueueKeys, QueueSurvey, RunningPage
from raftudp.client.queues.worker_group import WorkerGroup, runs_job
from raftudp.core.store.keys.changes import KeyChange
from raftudp.errors import ChangesLost, JobLost

SURVEY_INTERVAL_S: Final = 1.0
SURVEY_S_PER_CLAIM: Final = 0.1
SURVEY_S_MAXIMUM: Final = 10.0
"""The longest interval, in seconds, at which a busy worker checks for unfinished jobs that no
worker claims any more. The interval grows with the number of claimed jobs, because all workers
share this check.
"""
PAGE_KEYS: Final = 1_000
"""Maximum number of keys of waiting jobs that a worker reads at a time when it scans the queue for
the oldest jobs.
"""
WINDOW_MAXIMUM: Final = 512
"""Maximum number of the oldest jobs among which a worker chooses."""
RETRY_PAGE_KEYS: Final = 512
"""Number of due retries that a worker lists at a time. Each listing continues after the previous
one, so that jobs which fail again and again don't hide the others.
"""
BATCH_MAXIMUM: Final = 32
BATCH_BYTES: Final = 64 * 1_024
"""The approximate limit on the total size of the jobs that a worker reads with one request.
`BATCH_MAXIMUM` limits their number. A batch grows only if its jobs are small and quickly done.
"""
PAUSE_S_PER_WORKER: Final = 0.01
PAUSE_S_MAXIMUM: Final = 2.0
"""The longest delay, in seconds, before an idle worker checks a queue that has changed.

A worker waits `PAUSE_S_PER_WORKER` for each idle worker ahead of it. So the first worker claims a
new job before the others look, and the rate of reads does not grow with the number of workers.
"""


class JobSearch:
    """Finds the next jobs for one worker. It is valid for one lease of that worker."""

    def __init__(
        self, queue: QueueKeys[Any], lease: Lease | AsyncLease, group: WorkerGroup
    ) -> None:
        self._queue = queue
        self._lease = lease
        self._group = group
        self._now_s = queue.surroundings.monotonic_s
        self._random = queue.surroundings.random

        self._survey: QueueSurvey | None = None
        self._surveyed_s = 0.0
        self._survey_due_s = 0.0
        self._look_again_s = inf
        """The time at which an idle worker must check the queue again, even if no key has
        changed.
        """
        self._is_announced = False
        self._lease_check_s = inf
        """When the worker must next verify that its lease has no claim for a job that it is not
        running. Infinite if no check is planned.
        """

        self._unclaimed: list[bytes] = []
        self._oldest = OldestJobs()
        self._offers: deque[JobOffer] = deque()
        self._batch = 1
        self._spread = 1.0
        """Number of jobs among which the worker picks one at random. It grows with conflicts, so a
        single worker keeps the order of the jobs.
        """

        self._has_missed = False
        """Whether this worker's latest attempt to claim a job has failed."""
        self._missed: set[bytes] = set()
        """The keys of waiting jobs that this worker has failed to claim since it last counted the
        queue's keys. The worker skips them, because a waiting job can stay unclaimable for long if
        a running job has the same ID.
        """

    @property
    def is_empty(self) -> bool:
        """Whether the latest count of the queue's keys found no waiting and no running job."""
        return self._survey is not None and not (self._survey.waiting or self._survey.running)

    @property
    def knows_more(self) -> bool:
        """Whether there probably is a job for another worker."""
        return bool(self._unclaimed) or (self._survey is not None and self._survey.waiting > 1)

    @property
    def expects_none(self) -> bool:
        """Whether the worker was idle before its present job, and will probably be so again."""
        return self._survey is None

    # ---- for a worker that wants a job

    def take_offer(self) -> JobOffer | None:
        """Remove and return the next prefetched job. Returns None if there is none, or if the queue
        is due to be checked again.
        """
        if self._offers and self._now_s() < self._survey_due_s:
            return self._offers.popleft()
        return None

    async def find_offer(self) -> JobOffer | None:
        """The next job. None if there is none now. The worker must have no claim."""
        if offer := self.take_offer():
            return offer

        if self._survey is None or self._now_s() >= self._survey_due_s:
            self._survey = await self._begin_survey()
        await self._check_lease()
        if offer := await self._offer_again(self._survey):
            return offer

        while self._survey.waiting and not self._offers:
            has_chosen_any = await self._read_batch()
            if not has_chosen_any:
                break
        return self._offers.popleft() if self._offers else None

    def note(self, offer: JobOffer, *, is_claimed: bool) -> None:
        """Adapt the search to the result of claiming `offer`. A conflict over a waiting job widens
        the random choice of jobs, and a success narrows it.
        """
        if is_claimed:
            self._is_announced = False
            self._spread = max(self._spread * 0.9, 1)
        elif offer.claim.attempt > 1:
            self._unclaimed.clear()  # another worker has the same list
        else:
            self._missed.add(self._queue.waiting + offer.claim.id)
            self._spread = min(2 * self._spread, WINDOW_MAXIMUM)
            if self._has_missed:  # another worker has the same batch
                self._offers.clear()

        self._has_missed = not is_claimed

    async def _begin_survey(self) -> QueueSurvey:
        queue = self._queue
        survey = await queue.survey(self._lease.id)
        self._is_announced = bool(survey.own_idle)
        if survey.records > survey.failed:
            await queue.drop_old_records()

        self._surveyed_s = self._now_s()
        self._look_again_s = inf
        if survey.claims and self._surveyed_s >= self._group.endless.due_s:
            await self._group.endless.drop(queue)  # the next survey finds their jobs
        elif survey.claims:
            self._look_again_s = self._group.endless.due_s

        retries = await self._list_retries(survey)
        self._unclaimed = retries.unclaimed
        self._random.shuffle(self._unclaimed)
        await self._group.unfit.review(queue, retries)
        if not retries.is_complete:  # no change of a key would announce the other retries
            self._look_again_s = self._surveyed_s

        # An old job needs only one worker that finds it, so busy workers share these reads.
        worker_count = 1 + survey.claims
        if survey.waiting > 1 and self._random.random() * worker_count < 1:
            page = await queue.waiting_page(self._oldest.next_page, PAGE_KEYS)
            self._oldest.add_next_page(page.items, is_last=not page.more)

        if self._offers:  # the jobs are too slow for this batch
            self._batch = ceil(self._batch / 4)
            self._offers.clear()
        self._missed.clear()

        now_s = self._now_s()
        longest_s = min(SURVEY_INTERVAL_S + survey.claims * SURVEY_S_PER_CLAIM, SURVEY_S_MAXIMUM)
        self._survey_due_s = now_s + self._random.uniform(SURVEY_INTERVAL_S, longest_s)
        if survey.claims:
            self._lease_check_s = min(self._lease_check_s, self._survey_due_s)
        else:
            self._lease_check_s = inf
        return survey

    async def _list_retries(self, survey: QueueSurvey) -> RunningPage:
        if survey.running <= survey.claims:
            return RunningPage([], [])

        # The page also has room for all jobs that this worker may have to skip.
        limit = RETRY_PAGE_KEYS + survey.claims + self._group.unfit.count
        return await self._group.list_retries(self._queue, limit, survey.running)

    async def _check_lease(self) -> None:
        """Raise JobLost if a job is claimed under this worker's lease, although the worker runs no
        job.

        A restore or a recovery can bring back the claim of a finished job, and a delayed request
        can create a claim. Only this worker can detect such a stale claim.
        """
        if self._now_s() < self._lease_check_s:
            return
        if await self._queue.has_claim(self._lease.id):
            raise JobLost(
                "it has the claim of a job that it does not run, for example after a restore"
            )
        self._lease_check_s = inf

    async def _offer_again(self, survey: QueueSurvey) -> JobOffer | None:
        """Return an offer for a job that is stored as running but whose claim has ended. Returns
        None if this worker finds no such job that it may take.
        """
        queue = self._queue
        unfit = self._group.unfit
        while self._unclaimed:
            job_id = self._unclaimed.pop()
            if runs_job(queue.state, queue.prefix, job_id):  # the whole process has stood still
                self._look_again_s = self._survey_due_s
                continue

            # Another worker of the group can overwrite the job's due time, from an older survey.
            self._look_again_s = min(self._look_again_s, self._surveyed_s + SURVEY_S_MAXIMUM)
            if unfit.is_left(job_id, self._surveyed_s):
                continue

            found = await queue.read([queue.running + job_id])
            if not found:
                self._unclaimed.clear()  # another worker has the same list
            elif not unfit.leaves(queue, job_id, found[0], survey.position.revision):
                return queue.offer_again(found[0], self._lease.id)
        return None

    async def _read_batch(self) -> bool:
        """Choose some of the oldest jobs, and read them. Returns whether there were any."""
        queue = self._queue
        oldest = self._oldest
        window = min(round(self._batch * self._spread), WINDOW_MAXIMUM)
        page = await queue.waiting_page(b"", window + len(self._missed))
        oldest.add_page(b"", page.items, is_last=not page.more)

        known = oldest.in_order()
        self._missed.intersection_update(known)
        keys = [key for key in known if key not in self._missed][:window]
        if not keys:
            return False

        count = min(ceil(len(keys) / self._spread), self._batch)
        positions = self._random.sample(range(len(keys)), count)
        chosen = [keys[position] for position in sorted(positions)]
        for key in chosen:
            oldest.forget(key)

        jobs = await queue.read(chosen)
        self._offers.extend(
            queue.offer_waiting(job.key, job.value, job.mod_revision, self._lease.id)
            for job in jobs
        )

        largest = max((len(job.value) for job in jobs), default=0)
        self._batch = min(2 * self._batch, BATCH_MAXIMUM, ceil(BATCH_BYTES / (largest + 1)))
        return True

    # ---- for a worker that has found none

    async def wait(self) -> None:
        """Wait until there may be a job, the lease is lost, or the worker must stop."""
        queue = self._queue
        survey = self._survey
        self._survey = None
        assert survey is not None, "`find_offer` has found nothing"

        if not self._is_announced:
            await queue.announce_idle(self._lease.id)
            return

        changes: Sequence[KeyChange] = ()
        watch = queue.state.keyspace.watch_prefix(queue.prefix, survey.position)
        due_s = min(self._group.unfit.due_s, self._look_again_s)
        with suppress(ChangesLost):
            while not changes:
                if self._group.is_stopping or not self._lease.left_s or self._now_s() >= due_s:
                    return
                await self._check_lease()
                batch = await watch.read(prefers_leader=not survey.idle_before)
                changes = batch.changes

        # Each idle worker takes the new job that has its own number, and needs no read for that.
        latest = {change.key: change for change in changes if change.key.startswith(queue.waiting)}
        new = [(key, job.value, job.revision) for key, job in latest.items() if job.version]
        if survey.idle_before < len(new):
            key, data, revision = new[survey.idle_before]
            self._offers.append(queue.offer_waiting(key, data or b"", revision, self._lease.id))
            self._survey_due_s = self._now_s() + SURVEY_INTERVAL_S
        elif survey.idle_before:
            longest_s = self._random.uniform(PAUSE_S_MAXIMUM / 2, PAUSE_S_MAXIMUM)
            pause_s = min(survey.idle_before * PAUSE_S_PER_WORKER, longest_s)
            await queue.state.waits.sleep(pause_s)
