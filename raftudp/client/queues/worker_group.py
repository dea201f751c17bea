"""The workers of one call of `work`, and how they are stopped."""

import logging
import threading
from collections.abc import Callable
from typing import Final

from raftudp.client.client_base import ClientState
from raftudp.client.queues.endless_claims import EndlessClaims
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
        self.interruption = ""
        """Why the running job functions should end now, for example because the client was closed.
        If it is not empty, `job.check` raises `JobLost` with this text.
        """

        self.job_ids: set[bytes] = set()
        """The IDs of the jobs that the group's workers have at present."""
        self.claimants: set[object] = set()
        """The workers that hold a claim on a job, or have sent a request to claim one."""
        self.endless: Final = EndlessClaims()
        self.unfit: Final = UnfitJobs()
        self.last_listed_retry: bytes | None = None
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

    def may_rest(self, worker: object) -> bool:
        """Return whether `worker`, which has found no job, may sleep because another worker is
        searching. If so, count it as sleeping.
        """
        with self._lock:
            if len(self._searching) < 2:
                return False
            self._searching.discard(worker)
            self._resting += 1
            return True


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
    return any(
        work.keys.prefix == prefix and job_id in work.group.job_ids and not work.group.is_forked
        for work in state.work.copy()
    )
