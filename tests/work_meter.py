"""Checks the work of each iteration of a replica, and tells how long it takes.

The counted work could be wrong. So within `Events.counting()` the interpreter also counts the calls
and the rounds of loops, and an iteration must not have many more of them than its work explains.
"""

import itertools
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.store.work import BYTES_PER_KEY
from raftudp.limits import ITERATION_SHARE_WORK, ITERATION_WORK_MAXIMUM, STEP_WORK_MAXIMUM
from raftudp.server.replica.received import ReceivedRequest
from raftudp.server.replica.replica import Replica
from raftudp.server.replica.scheduling.budget import WorkBudget

WORK_US = 2
EVENTS_PER_WORK = 16
"""Most work takes 2 to 5 calls and rounds of loops for each key."""
UNCOUNTED_WORK = ITERATION_SHARE_WORK // 2
"""For the core's step, and all else that each iteration does once."""


class Events:
    """Counts calls and rounds of loops."""

    @classmethod
    @contextmanager
    def counting(cls) -> Iterator[None]:
        monitoring = sys.monitoring
        events = sys.monitoring.events
        numbers = itertools.count()
        tool = monitoring.PROFILER_ID

        def note(_code: object, _offset: int, _target: int = 0) -> None:
            next(numbers)

        monitoring.use_tool_id(tool, "costs")
        for event in (events.PY_START, events.JUMP):
            monitoring.register_callback(tool, event, note)
        monitoring.set_events(tool, events.PY_START | events.JUMP)
        cls.read = staticmethod(numbers.__next__)
        try:
            yield
        finally:
            monitoring.set_events(tool, 0)
            monitoring.free_tool_id(tool)

    @staticmethod
    def read() -> int:
        return 0


class WorkMeter:
    def __init__(self, replica_count: int) -> None:
        self.is_time_stopped = False
        self._replica_count = replica_count

    def handle(
        self,
        replica: Replica,
        messages: Sequence[AddressedMessage],
        requests: Sequence[ReceivedRequest],
        sent: Sequence[AddressedMessage],
        now_us: int,
    ) -> int:
        """Run an iteration, which adds its messages to `sent`. Returns its microseconds."""
        outgoing_bytes = replica.service.sender.large_messages.outgoing_bytes
        before = Events.read()
        replica.handle(messages, requests, now_us)
        events = Events.read() - before
        self.check(replica.budget, events, raft_work(messages) + raft_work(sent))

        # Bytes are copied without any call. A large answer is encoded when its transfer begins.
        work = replica.budget.work
        added_bytes = replica.service.sender.large_messages.outgoing_bytes - outgoing_bytes
        assert added_bytes // BYTES_PER_KEY <= work + UNCOUNTED_WORK

        if self.is_time_stopped:
            return 0
        return 20 + WORK_US * work // self._replica_count  # replicas work at the same time

    def check(self, budget: WorkBudget, events: int, of_raft: int) -> None:
        """Few rows fill all shares at once. So each share is checked too."""
        assert budget.work <= ITERATION_WORK_MAXIMUM
        assert -budget.requests <= 2 * budget.share + 3 * STEP_WORK_MAXIMUM
        assert -min(budget.commands, budget.answers, budget.reads) <= STEP_WORK_MAXIMUM
        assert max(-budget.housekeeping, budget.expiry) <= budget.share
        allowed = EVENTS_PER_WORK * (budget.work + of_raft + UNCOUNTED_WORK)
        assert events <= allowed, f"only {budget.work} were counted"


def raft_work(messages: Sequence[AddressedMessage]) -> int:
    """Raft's messages are outside the budget."""
    return sum([4 + len(getattr(one.message, "entries", ())) for one in messages])
