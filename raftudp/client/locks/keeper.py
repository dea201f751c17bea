"""The *keeper* is a client's keep-alive loop for all its locks, leases and keys of `present`.

For example, `with client.lock("report", ttl=9):` gives the keeper a job. The keeper takes the lock,
renews it every 3 s while the block runs, and releases it afterwards.

The keeper never waits for one request, so a request that hangs delays no other job. Safety does not
depend on the keeper: a holder learns of its loss from the clock. `thread_keeper` runs the keeper
for `Client`, and `task_keeper` for `AsyncClient`.
"""

import logging
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final

from raftudp.client.calls import FORKED
from raftudp.client.locks.keeper_job import AskCluster, JobStep, JobSteps, KeeperJob, Pause, Renew
from raftudp.client.locks.own_locks import OwnLocks
from raftudp.client.requests import ClientOperation, Question
from raftudp.client.results import Value
from raftudp.common.clock import boot_us
from raftudp.core.store.keys.leases import lease_name
from raftudp.errors import ClientError
from raftudp.formats.wire.client_messages import RENEWALS_MAXIMUM, RenewalAnswer, renewal_of
from raftudp.formats.wire.forks import fork_count

CHECK_S: Final = 1.0
"""The longest time between two iterations of the keeper's loop while it has jobs, in seconds. The
keeper must check the clock regularly, because timers stand still in a suspended machine.
"""
SEARCH_INTERVAL_US: Final = 25_000
"""The shortest time between two scans for paused jobs that are due, unless a newly added pause
ends sooner.
"""

type JobReceiver = Callable[[Value | ClientError], None]
type Cancel = Callable[[], None]
type Submit = Callable[[ClientOperation, float, JobReceiver], Cancel]
"""A function that starts a request. It takes the operation, a timeout in seconds and a callback,
and returns a function that cancels the request. The callback gets an outcome even after a
cancellation.
"""


class _Pauses:
    """The keeper's paused jobs, each with the time at which its pause ends."""

    def __init__(self) -> None:
        self._by_job: dict[KeeperJob, Pause] = {}
        self.due_us = inf

    def add(self, job: KeeperJob, pause: Pause) -> None:
        self._by_job[job] = pause
        self.due_us = min(self.due_us, pause.until_us)

    def remove(self, job: KeeperJob) -> None:
        del self._by_job[job]

    def take_due(self, now_us: int) -> list[tuple[KeeperJob, Pause]]:
        """Remove and return the pauses that may end now."""
        due = [job for job, one in self._by_job.items() if one.until_us - one.slack_us <= now_us]
        taken = [(job, self._by_job.pop(job)) for job in due]
        next_us = min([one.until_us for one in self._by_job.values()], default=inf)
        self.due_us = max(next_us, now_us + SEARCH_INTERVAL_US)
        return taken


class Keeper(ABC):
    """Runs the jobs that keep locks, leases and keys alive. Its state belongs to one thread. Other
    threads, and the session, use `_post`.
    """

    def __init__(self, submit: Submit, own_locks: OwnLocks) -> None:
        self.own_locks: Final = own_locks
        self._submit = submit
        self._fork_count = fork_count()
        self._posted: deque[Callable[[], None]] = deque()

        self._jobs: dict[KeeperJob, JobSteps] = {}
        self._current: dict[KeeperJob, JobStep] = {}
        """The step that each job is waiting for: a request, a renewal or a pause."""
        self._cancels: dict[KeeperJob, Cancel] = {}

        self._exact = _Pauses()
        self._with_slack = _Pauses()
        self._renewals: list[tuple[KeeperJob, Renew]] = []
        """The lease renewals, each with its job, that are sent together at the end of the current
        loop iteration.
        """

    @abstractmethod
    def _wake(self) -> None:
        """Schedule the next iteration of the keeper's loop (`_turn`)."""

    @abstractmethod
    def _log(self, write: Callable[[], None]) -> None:
        """Make a logging call for the keeper or one of its jobs."""

    def _post(self, function: Callable[..., None], *arguments: object) -> None:
        """Have the keeper call a function in its next loop iteration."""
        self._posted.append(partial(function, *arguments))
        self._wake()

    def _leave(self, job: KeeperJob, on_end: Callable[[], None] | None = None) -> bool:
        """Tell `job` that its `with` block has ended or could not be entered. Returns whether the
        job is still running. If so, `on_end` is called when it has ended.
        """
        job.leave(on_end)
        if job.is_forked or job not in self._jobs:  # if it starts later, it does nothing
            return False
        self._post(self._interrupt, job)
        return True

    def _client_closed(self, job: KeeperJob) -> None:
        job.client_closed()
        self._post(self._interrupt, job)

    def _turn(self) -> float | None:
        """Run one iteration of the keeper's loop. Returns the seconds until the next one, or None
        if there is no work.
        """
        for _ in range(len(self._posted)):
            self._posted.popleft()()

        now_us = boot_us()
        for pauses in (self._exact, self._with_slack):
            if pauses.due_us <= now_us:
                for job, pause in pauses.take_due(now_us):
                    self._resume(job, pause, None)

        while self._renewals:
            self._renew(self._renewals[:RENEWALS_MAXIMUM])
            del self._renewals[:RENEWALS_MAXIMUM]

        if not (self._jobs or self._posted):
            return None
        wait_us = min(self._exact.due_us, self._with_slack.due_us) - boot_us()
        return min(max(wait_us / 1_000_000, 0), CHECK_S)

    def _start(self, job: KeeperJob, on_begin: Callable[[], None]) -> None:
        self._jobs[job] = job.run(on_begin, self._log)
        self.own_locks.add(job, partial(self._client_closed, job))
        self._advance(job, None)

    def _resume(self, job: KeeperJob, step: JobStep, result: object) -> None:
        """Continue `job` with the result of a finished step, unless the job no longer waits for
        that step.
        """
        if self._current.get(job) is step:
            del self._current[job]
            self._cancels.pop(job, None)
            self._advance(job, result)

    def _advance(self, job: KeeperJob, result: object) -> None:
        """Begin the next step of a job."""
        try:
            step = self._current[job] = self._jobs[job].send(result)
            if isinstance(step, Pause):
                self._pauses_for(step).add(job, step)
            elif isinstance(step, Renew):
                self._renewals.append((job, step))
            else:
                receive = partial(self._post, self._resume, job, step)
                self._cancels[job] = self._ask(step.operation, step.timeout_s, receive)
        except StopIteration:
            self._finish(job)
        except Exception as bug:  # it must not end the other jobs
            text = "a lock, lease or key is not renewed any more"
            self._log(partial(logging.getLogger(__name__).error, text, exc_info=bug))
            job.fail(bug)
            self._finish(job)

    def _finish(self, job: KeeperJob) -> None:
        del self._jobs[job]
        self._current.pop(job, None)
        self.own_locks.remove(job)
        job.finish()

    def _interrupt(self, job: KeeperJob) -> None:
        """Interrupt a job's current step if possible, because its caller has left the `with` block
        or the client was closed.
        """
        step = self._current.get(job)
        if isinstance(step, AskCluster):
            # The job still gets the outcome: a write may have taken a lock at this moment.
            if job.has_left and step.is_cancellable:
                self._cancels[job]()
        elif step is not None:
            if isinstance(step, Pause):
                self._pauses_for(step).remove(job)
            self._resume(job, step, None)

    def _pauses_for(self, pause: Pause) -> _Pauses:
        return self._with_slack if pause.slack_us else self._exact

    def _ask(self, operation: ClientOperation, timeout_s: float, receive: JobReceiver) -> Cancel:
        if self._fork_count != fork_count():  # a task or a greenlet can survive a fork
            receive(ClientError(FORKED))
            return lambda: None
        try:
            return self._submit(operation, timeout_s, receive)
        except ClientError as error:  # the request is not valid, or the client is closed
            receive(error)
            return lambda: None

    def _renew(self, batch: list[tuple[KeeperJob, Renew]]) -> None:
        names = [lease_name(step.lease) for _, step in batch]
        renewal = renewal_of(b"".join(names))
        timeout_s = min([step.timeout_s for _, step in batch])
        receive = partial(self._post, self._renewed, batch)
        self._ask(Question(renewal), timeout_s, receive)

    def _renewed(
        self, batch: list[tuple[KeeperJob, Renew]], answer: RenewalAnswer | ClientError
    ) -> None:
        for at, (job, step) in enumerate(batch):
            if isinstance(answer, ClientError):
                self._resume(job, step, answer)
            else:
                self._resume(job, step, answer.ttls_ms[at])
