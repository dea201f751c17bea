"""How a worker finds its next job, with few conflicts between many workers.

This only decides which job is tried. The transaction of the claim decides who gets it.
"""

from __future__ import annotations

from contextlib import suppress
from math import ceil
from random import SystemRandom
from typing import Any, Final

from raftudp.client.client_base import keyspace_of
from raftudp.client.keys.leases import AsyncLease, Lease
from raftudp.client.queues.queue_keys import JobClaim, QueueKeys, QueueSurvey
from raftudp.common.clock import monotonic_s
from raftudp.errors import ChangesLost

SURVEY_INTERVAL_S: Final = 1.0
SURVEY_S_PER_CLAIM: Final = 0.1
SURVEY_S_MAXIMUM: Final = 10.0
"""How often a busy worker looks for jobs whose claim has ended. Many workers share that task."""
WINDOW_MAXIMUM: Final = 512
"""A worker chooses among so many of the oldest jobs at most."""
LISTED_PER_CHOICE: Final = 64
"""A long list is used for several attempts, because it costs more than a read of one job."""
SPREAD_S_PER_WORKER: Final = 0.01
SPREAD_S_MAXIMUM: Final = 2.0
"""Idle workers react to a change at random times. So the first one has the job before most others
look, and the rate of their reads does not grow with their number.
"""
_RANDOM: Final = SystemRandom()
"""It has no state that forked workers would share."""


class JobSearch:
    """The search of one worker, while it has one lease."""

    def __init__(self, queue: QueueKeys[Any], lease: Lease | AsyncLease) -> None:
        self._queue = queue
        self._lease = lease
        self._window = 1
        """It grows with conflicts, so a single worker keeps the order of the jobs."""
        self._survey: QueueSurvey | None = None
        self._survey_due_s = 0.0
        self._unclaimed: list[bytes] = []
        self._choices: list[bytes] = []
        self._missed: set[bytes] = set()
        """Waiting jobs that could not be claimed since the survey. One may stay for long, if a
        running job has the same ID.
        """
        self._is_announced = False

    @property
    def is_empty(self) -> bool:
        """Whether the latest survey found no waiting and no running job."""
        return self._survey is not None and not (self._survey.waiting or self._survey.running)

    async def claim(self) -> JobClaim | None:
        """Get a job. None if there is none now."""
        if self._survey is None or monotonic_s() >= self._survey_due_s:
            self._survey = await self._begin_survey()
        claim = await self._claim_again()
        if claim is None and self._survey.waiting:
            claim = await self._claim_waiting()
        if claim is not None:
            self._is_announced = False
        return claim

    async def _begin_survey(self) -> QueueSurvey:
        survey = await self._queue.survey()
        self._unclaimed = await self._queue.unclaimed() if survey.running > survey.claims else []
        _RANDOM.shuffle(self._unclaimed)
        self._missed.clear()
        self._choices.clear()
        longest_s = min(SURVEY_INTERVAL_S + survey.claims * SURVEY_S_PER_CLAIM, SURVEY_S_MAXIMUM)
        self._survey_due_s = monotonic_s() + _RANDOM.uniform(SURVEY_INTERVAL_S, longest_s)
        return survey

    async def _claim_again(self) -> JobClaim | None:
        if not self._unclaimed:
            return None
        claim = await self._queue.claim_again(self._unclaimed.pop(), self._lease.id)
        if claim is None:
            self._unclaimed.clear()  # another worker has the same list
        return claim

    async def _claim_waiting(self) -> JobClaim | None:
        while self._choices or await self._choose():
            job_id = self._choices.pop()
            if claim := await self._queue.claim_waiting(job_id, self._lease.id):
                self._window = max(self._window * 3 // 4, 1)
                return claim
            self._missed.add(job_id)
            self._window = min(4 * self._window, WINDOW_MAXIMUM)
        return None

    async def _choose(self) -> bool:
        """Choose some of the oldest jobs. Returns whether there are any."""
        listed = await self._queue.ids(self._queue.waiting, self._window + len(self._missed))
        self._missed.intersection_update(listed)
        oldest = [job_id for job_id in listed if job_id not in self._missed][: self._window]
        self._choices = _RANDOM.sample(oldest, ceil(len(oldest) / LISTED_PER_CHOICE))
        return bool(oldest)

    async def wait(self) -> None:
        """Wait until the queue has changed since the survey, or the lease is lost."""
        queue, survey, self._survey = self._queue, self._survey, None
        assert survey is not None, "`claim` has found nothing"
        others = max(survey.idle - self._is_announced, 0)
        if self._is_announced:
            watch = keyspace_of(queue.client).watch_prefix(queue.prefix, survey.position)
            with suppress(ChangesLost):
                while self._lease.left_s and not (await watch.read()).changes:
                    pass
        else:  # this is a change itself
            await queue.announce_idle(self._lease.id)
            self._is_announced = True
        spread_s = min(others * SPREAD_S_PER_WORKER, SPREAD_S_MAXIMUM)
        await queue.client._raftudp_sleep(_RANDOM.random() * spread_s)
