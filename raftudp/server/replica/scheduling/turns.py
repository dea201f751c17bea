"""Shares a replica's time between callers by running their jobs in small steps (fair queuing).

Each caller has a queue. The next step comes from the queue that has received the least work so far,
so light callers go before heavy ones. A caller's expensive jobs have a second queue. This keeps
them from blocking its cheap jobs, which matters when one process, such as a gateway, serves many
users.

A client repeats a request until it is answered. So a job whose request is no longer repeated is
dropped, because its caller has gone.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count
from typing import Final

from raftudp.core.consensus.state import NEVER
from raftudp.core.store.keys.range_reads import SEEK_WORK
from raftudp.core.store.work import COMMAND_WORK, Stepwise
from raftudp.limits import REPEATED_WITHIN_US, SMALL_WORK, WAITING_PER_CALLER_DIVISOR
from raftudp.server.replica.scheduling.alarms import NOW, Alarm
from raftudp.server.replica.scheduling.budget import WorkBudget


@dataclass(eq=False, slots=True)
class _Job:
    """The work for one request."""

    name: object
    steps: Stepwise[int]
    size: int
    on_drop: Callable[[], None] | None
    added_us: int
    asked_us: int
    has_begun: bool = False


class _Queue:
    """Jobs that are done one after the other."""

    __slots__ = ("jobs", "size")

    def __init__(self) -> None:
        self.jobs: deque[_Job] = deque()
        self.size = 0


class WorkQueues:
    """Runs the jobs of several callers in steps, with fair queuing. A job is a generator that first
    yields an estimate of its work, and then the work of each step. It returns the work of its last
    step, including the encoding of its answer.
    """

    def __init__(self, budget: WorkBudget, size_maximum: int) -> None:
        """`size_maximum` limits the sum of the sizes of all jobs."""
        self._budget = budget
        self._size_maximum = size_maximum
        self._size = 0

        self.jobs: dict[object, _Job] = {}
        """All unfinished jobs, by the `name` given to `add`, which identifies the request."""
        self._queues: dict[tuple[object, bool], _Queue] = {}
        """The job queues, by (caller, whether the queue is for jobs estimated above `SMALL_WORK`).
        """
        self._order: list[tuple[int, int, tuple[object, bool]]] = []
        """A heap of (work count, tie-breaker, key in `_queues`). A queue's count grows with the
        work done for it, and the queue with the lowest count runs next.
        """
        self._done = 0
        """The virtual time of fair queuing: the work count in `_order` of the queue that ran
        last. The counts of new queues are based on it."""
        self._numbers = count()
        self.now_us = 0
        """The time given to the latest call of `run`. Jobs read it as the current time."""
        self.alarm: Final = Alarm(self._deadline_us)
        """The alarm that says when `run` must be called."""

    def _deadline_us(self) -> int:
        return NOW if self.jobs else NEVER

    def __len__(self) -> int:
        return len(self.jobs)

    def repeat(self, name: object, now_us: int) -> bool:
        """Record that the request for the job `name` was repeated, so that the job is not dropped
        as abandoned. Returns False if there is no such job.
        """
        job = self.jobs.get(name)
        if job is not None:
            job.asked_us = now_us
        return job is not None

    def add(
        self,
        caller: object,
        name: object,
        steps: Stepwise[int],
        now_us: int,
        *,
        size: int = 1,
        on_drop: Callable[[], None] | None = None,
    ) -> bool:
        """Add a job, unless there is one with this name. Returns False if there is no room.

        Each caller may use only a fraction of `size_maximum`. A caller without a job is admitted
        until the total size is 1.5 times `size_maximum`.
        """
        if self.repeat(name, now_us):
            return True

        own_sizes = []
        for is_long in (False, True):
            queue = self._queues.get((caller, is_long))
            if queue:
                own_sizes.append(queue.size)

        most = self._size_maximum
        total_maximum = most if own_sizes else most + most // 2
        is_full = self._size >= total_maximum
        if is_full or sum(own_sizes) >= most // WAITING_PER_CALLER_DIVISOR:
            self._budget.count_dropped()
            return False

        job = self.jobs[name] = _Job(name, steps, size, on_drop, added_us=now_us, asked_us=now_us)
        self._size += size
        self._enqueue((caller, False), job, COMMAND_WORK)
        self.alarm.set()
        return True

    def run(self, allowance: int, now_us: int) -> int:
        """Do steps until their work reaches `allowance`. Returns the units of work used."""
        done = 0
        order = self._order
        self.now_us = now_us

        while order and done < allowance:
            self._done, _, key = heappop(order)
            queue = self._queues[key]
            _, is_long = key
            # A small job must end in its turn, or it waits for all other queues a second time. Its
            # estimate does not have the work to find its keys.
            turn = min(SMALL_WORK, allowance - done) if is_long else 2 * SMALL_WORK
            work = self._take_turn(key, queue, turn, now_us)
            done += work

            if queue.jobs:
                heappush(order, (self._done + work, next(self._numbers), key))
            else:
                del self._queues[key]

        self.alarm.reset()
        return done

    def clear(self) -> None:
        """Drop all jobs. Their callers will ask again."""
        jobs = self.jobs
        self.jobs = {}
        self._size = 0
        self._queues.clear()
        self._order.clear()
        for job in jobs.values():
            if job.on_drop is not None:
                job.on_drop()

    def _take_turn(
        self, key: tuple[object, bool], queue: _Queue, allowance: int, now_us: int
    ) -> int:
        """Continue the first job of a queue. Returns the units of work used."""
        job = queue.jobs[0]
        work = 0
        if now_us - job.asked_us > REPEATED_WITHIN_US:
            self._budget.count_dropped()
            self._end(queue, now_us)
            if job.on_drop is not None:
                job.on_drop()
            return 1

        try:
            if not job.has_begun:
                job.has_begun = True
                work = COMMAND_WORK
                estimate = next(job.steps)
                if estimate > SMALL_WORK:
                    caller, _ = key
                    queue.size -= queue.jobs.popleft().size
                    self._enqueue((caller, True), job, estimate)
                    return work + 2 * SEEK_WORK  # an estimate may count the keys of two blocks
                work += next(job.steps)
            while work < allowance:
                work += next(job.steps)
        except StopIteration as end:
            work += end.value
            self._end(queue, now_us)
        return max(work, 1)

    def _enqueue(self, key: tuple[object, bool], job: _Job, work: int) -> None:
        """Add a job to its queue, and create the queue if necessary.

        A new queue starts as if it had already received `work` units of work, at most
        `WorkBudget.share`. Otherwise a caller that sends one request at a time would get a new
        queue each time, and would always run first.
        """
        queue = self._queues.get(key)
        if queue is None:
            queue = self._queues[key] = _Queue()
            turn = self._done + min(work, self._budget.share)
            heappush(self._order, (turn, next(self._numbers), key))
        queue.jobs.append(job)
        queue.size += job.size

    def _end(self, queue: _Queue, now_us: int) -> None:
        job = queue.jobs.popleft()
        del self.jobs[job.name]
        queue.size -= job.size
        self._size -= job.size
        self._budget.longest_wait.note(now_us - job.added_us, now_us)
