"""Leaves jobs that this worker can't decode to workers with a newer version of the program.

During a deploy, an old worker fails such a job at once, and could use up all of its attempts while
the new workers are busy. So the old worker retries the job only when every other worker has had a
chance to claim it, and none is seen running a job that the old worker can't decode.
"""

from collections.abc import Sequence
from math import inf
from typing import Any, Final, NamedTuple

from raftudp.client.queues.queue_keys import QueueKeys, RunningPage
from raftudp.core.store.keys.records import KeyValue

PATIENCE_S_MINIMUM: Final = 1.0
SAMPLE_MAXIMUM: Final = 8
"""Maximum number of running jobs that a worker reads to see whether one does not fit its own job
type. Such a job suggests that a newer version of the program is working on the queue.
"""


class _Left(NamedTuple):
    until_s: float
    """The monotonic time, in seconds, until which the job is left to other workers. Infinite while
    a busy worker may still take it; the time is reviewed when that worker's claim ends.
    """
    revision: int
    """The revision at which the job was found without a claim."""


class UnfitJobs:
    """The unclaimed jobs that one call of `work` can't decode, and leaves to other workers for a
    time.
    """

    def __init__(self) -> None:
        self._left: dict[bytes, _Left] = {}
        self._is_anybody_busy = False

    @property
    def due_s(self) -> float:
        """When `review` must be called."""
        left_jobs = self._left.copy().values()
        return min((left.until_s for left in left_jobs), default=inf)

    @property
    def count(self) -> int:
        return len(self._left)

    async def review(self, queue: QueueKeys[Any], page: RunningPage) -> None:
        """Update how long each job is left to other workers. A worker calls this each time it
        counts the queue's keys.
        """
        for job_id in self._left.copy().keys() - page.unclaimed:
            if page.covers(job_id):
                self._left.pop(job_id, None)

        claims = page.claims
        self._is_anybody_busy = bool(claims)
        has_other_type = bool(self._left) and await _has_other_type(queue, claims)
        busy_since = min((claim.mod_revision for claim in claims), default=inf)

        # The time begins only now, because a busy worker has no claim between two of its jobs.
        end_s = _end_of_patience_s(queue)
        for job_id, left in self._left.copy().items():
            is_blocked = has_other_type or busy_since <= left.revision
            until_s = inf if is_blocked else min(left.until_s, end_s)
            self._left[job_id] = left._replace(until_s=until_s)

    def is_left(self, job_id: bytes, reviewed_s: float) -> bool:
        """Whether the job was still left to others at the time of the latest review."""
        left = self._left.get(job_id)
        return left is not None and reviewed_s < left.until_s

    def leaves(self, queue: QueueKeys[Any], job_id: bytes, job: KeyValue, revision: int) -> bool:
        """Begin to leave a job to other workers, and return True. Returns False instead if this
        worker can decode the job, or has already left it to others since the job's last attempt.
        """
        left = self._left.get(job_id)
        was_left = left is not None and job.mod_revision <= left.revision  # since its last attempt
        if was_left or queue.fits(job.key, job.value):
            return False
        until_s = inf if self._is_anybody_busy else _end_of_patience_s(queue)
        self._left[job_id] = _Left(until_s, revision)
        return True


def _end_of_patience_s(queue: QueueKeys[Any]) -> float:
    return queue.surroundings.monotonic_s() + max(queue.retry_delay_s, PATIENCE_S_MINIMUM)


async def _has_other_type(queue: QueueKeys[Any], claims: Sequence[KeyValue]) -> bool:
    sample = queue.surroundings.random.sample(claims, min(len(claims), SAMPLE_MAXIMUM))
    if not sample:
        return False

    job_keys = [queue.running_key(claim) for claim in sample]
    jobs = await queue.read(job_keys)
    return not all(queue.fits(job.key, job.value) for job in jobs)
