"""The workers of one call of `work`, and how they are stopped."""

import logging
import threading
from collections.abc import Callable
from typing import Any, Final

from raftudp.client.client_base import ClientState
from raftudp.client.queues.endless_claims import EndlessClaims
from raftudp.client.queues.queue_keys import QueueKeys, RunningPage
from raftudp.client.queues.unfit_jobs import UnfitJobs
from raftudp.errors import InvalidRequest
from raftudp.formats.wire.forks import fork_count

CONCURRENCY_MAXIMUM: Final = 10_000
_LOG: Final = logging.getLogger(__name__)


class WorkerGroup:
    """The workers of one call of `work`. Each worker runs one job at a time. Of those without a
    job, one watches the queue. The others rest, and have no lease. So an idle process costs the
    cluster the same at any `concurrency`.
    """

    def __init__(self, size: int = 1, wake: Callable[[], None] = lambda: None) -> None:
        """Create a group of `size` workers. `wake` wakes one sleeping worker. All workers except
        the first start asleep.
        """
        if type(size) is not int or not 1 <= size <= CONCURRENCY_MAXIMUM:
            raise InvalidRequest(
                f"concurrency is an integer from 1 to {CONCURRENCY_MAXIMUM:,}, not {size!r}"
            )

        self.size: Final = size
        self.is_stopping = False
        """Whether the workers end after their present jobs."""
        self.interruption: str | None = None
        """Why the running job functions should end now, for example because the client was closed.
        If it is not None, `job.check` raises `JobLost` with this text.
        """

        self._job_ids: set[bytes] = set()
        """The IDs of the jobs that the group's workers have at present."""
        self._claimants: set[object] = set()
        """The workers that hold a claim on a job, or have sent a request to claim one."""
        self.endless: Final = EndlessClaims()
        self.unfit: Final = UnfitJobs()
        self._last_listed_retry: bytes | None = None
        """The ID after which the next listing of retries begins. None stands for the first job."""

        self._wake = wake
        self._lock = threading.Lock()
        self._searching: set[object] = set()
        self._resting = size - 1
        self._fork_count = fork_count()

    @property
    def is_forked(self) -> bool:
        """Whether this is a copy in a forked process."""
        return self._fork_count != fork_count()

    def stop(self) -> None:
        """Tell the workers to end after their present jobs. This takes no lock, so a signal handler
        can call it.
        """
        if not self.is_stopping:
            self.is_stopping = True
            for _ in range(self.size - 1):
                self._wake()

    def interrupt(self, why: str) -> None:
        self.interruption = why
        self.stop()

    def begin_search(self, worker: object) -> None:
        self._searching.add(worker)

    def end_search(self, worker: object, *, knows_more: bool) -> None:
        """Record that `worker` has found a job, and wake sleeping workers to continue the search:
        two if `knows_more`, otherwise one if no other worker is searching.
        """
        with self._lock:
            self._searching.discard(worker)
            # If each worker wakes two others, a thousand workers are awake after ten steps.
            if knows_more:
                wanted = 2
            elif self._searching:
                wanted = 0
            else:
                wanted = 1
            for _ in range(min(wanted, self._resting)):
                self._resting -= 1
                self._wake()

    def try_to_rest(self, worker: object) -> bool:
        """Count `worker`, which has found no job, as sleeping if another worker is searching.
        Returns whether it may sleep.
        """
        with self._lock:
            if len(self._searching) < 2:
                return False
            self._searching.discard(worker)
            self._resting += 1
            return True

    def begin_claim(self, worker: object) -> None:
        """Record that `worker` is about to claim a job."""
        self._claimants.add(worker)

    def end_claim(self, worker: object) -> None:
        self._claimants.discard(worker)

    def is_claimant(self, worker: object) -> bool:
        """Whether `worker` holds a claim on a job, or has sent a request to claim one."""
        return worker in self._claimants

    @property
    def has_claimants(self) -> bool:
        return bool(self._claimants)

    def begin_job(self, job_id: bytes) -> None:
        """Record that a worker has got a job."""
        self._job_ids.add(job_id)

    def end_job(self, job_id: bytes) -> None:
        self._job_ids.discard(job_id)

    def has_job(self, job_id: bytes) -> bool:
        """Whether a worker of this process has the job."""
        return job_id in self._job_ids and not self.is_forked

    async def list_retries(self, queue: QueueKeys[Any], limit: int, running: int) -> RunningPage:
        """List up to `limit` of the `running` jobs. If one page can't hold them all, the listing
        continues where the group's previous one has ended.
        """
        after = self._last_listed_retry if running > limit else None
        page = await queue.running_page(after, limit)
        self._last_listed_retry = page.last
        return page


class QueueStop:
    """Tracks the running calls of `work` on one queue object, so that the queue's `stop` can end
    them.
    """

    def __init__(self) -> None:
        self._groups: set[WorkerGroup] = set()
        self._is_stopped = False

    def add(self, group: WorkerGroup) -> None:
        self._groups.add(group)
        if self._is_stopped:  # the signal may have come just before this call
            _LOG.warning(
                "`work` runs no job, because `stop` was called on this queue object. To work"
                " again, get a new object from `client.queue`"
            )
            group.stop()

    def remove(self, group: WorkerGroup) -> None:
        self._groups.discard(group)

    def stop(self) -> None:
        self._is_stopped = True
        for group in self._groups.copy():
            group.stop()


def runs_job(state: ClientState, prefix: bytes, job_id: bytes) -> bool:
    """Whether any queue worker of a client currently has the job `job_id` of the queue at
    `prefix`.
    """
    groups = (work.group for work in state.work.copy() if work.keys.prefix == prefix)
    return any(group.has_job(job_id) for group in groups)
