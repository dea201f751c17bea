"""The workers of one call of `work`, and how they are stopped. It has no I/O."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection
from typing import Final

from raftudp.errors import InvalidRequest
from raftudp.formats.wire.forks import fork_count

CONCURRENCY_MAXIMUM: Final = 10_000


class WorkerGroup:
    """Each worker runs one job at a time. Of those without a job, one watches the queue. The others
    rest, and have no lease. So an idle process costs the cluster the same at any `concurrency`.
    """

    def __init__(self, size: int = 1, wake: Callable[[], None] = lambda: None) -> None:
        """`wake` ends the rest of one worker. All but the first worker begin with a rest."""
        if type(size) is not int or not 1 <= size <= CONCURRENCY_MAXIMUM:
            raise InvalidRequest(
                f"concurrency is an integer from 1 to {CONCURRENCY_MAXIMUM:,}, not {size!r}"
            )
        self.size: Final = size
        self.is_stopping = False
        """Whether the workers end after their present jobs."""
        self.is_closing = False
        """Whether the reason for that is `close` of the client."""
        self.job_ids: set[bytes] = set()
        """The jobs that the workers have."""
        self.unfit_until_s: dict[bytes, float] = {}
        """Jobs that do not fit the type. Until this time, they are left to other programs."""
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
        """It takes no lock, so a signal handler can call it."""
        if not self.is_stopping:
            self.is_stopping = True
            for _ in range(self.size - 1):
                self._wake()

    def begin_search(self, worker: object) -> None:
        self._searching.add(worker)

    def end_search(self, worker: object, *, knows_more: bool) -> None:
        """Called when a worker has got a job. Another one takes over the search."""
        with self._lock:
            self._searching.discard(worker)
            # With two for one, a thousand workers are awake after ten steps.
            wanted = 2 if knows_more else 0 if self._searching else 1
            for _ in range(min(wanted, self._resting)):
                self._resting -= 1
                self._wake()

    def may_rest(self, worker: object) -> bool:
        """Called when a worker has found no job. True if another one searches."""
        with self._lock:
            if len(self._searching) < 2:
                return False
            self._searching.discard(worker)
            self._resting += 1
            return True

    def forget_unfit_except(self, unclaimed: Collection[bytes]) -> None:
        """A job that is claimed, also by this group, begins its time again."""
        for job_id in self.unfit_until_s.copy().keys() - unclaimed:
            self.unfit_until_s.pop(job_id, None)


class QueueStop:
    """The calls of `work` of one queue object, for its method `stop`."""

    def __init__(self) -> None:
        self._groups: set[WorkerGroup] = set()
        self._has_worked = False
        self._is_early = False

    def add(self, group: WorkerGroup) -> None:
        self._groups.add(group)
        self._has_worked = True
        if self._is_early:
            self._is_early = False
            group.stop()

    def remove(self, group: WorkerGroup) -> None:
        self._groups.discard(group)

    def stop(self) -> None:
        # The thread or task that calls `work` may not have begun yet.
        self._is_early = not self._has_worked
        for group in self._groups.copy():
            group.stop()
