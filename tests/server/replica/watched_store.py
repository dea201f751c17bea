"""A store with requests that wait for its changes."""

from raftudp.core.store.commands import Operation
from raftudp.core.store.keys.changes import Place
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.formats.wire.client_messages import (
    Answer,
    ChangesRequest,
    LeaderHint,
    RefusalReason,
    watch_of,
)
from raftudp.limits import PENDING_READS_MAXIMUM
from raftudp.server.replica.received import Origin
from raftudp.server.replica.requests.watch_requests import Watches
from raftudp.server.replica.response_batcher import ResponseBatcher
from raftudp.server.replica.scheduling.budget import WorkBudget
from raftudp.server.replica.scheduling.turns import WorkQueues
from tests.core.store.applying import execute, machine_with_session

SECOND = 1_000_000


class WatchedStore:
    """A state machine with watches, and a clock."""

    def __init__(self, limits: HistoryLimits | None = None) -> None:
        self.machine = machine_with_session(limits)
        self.responses = ResponseBatcher(lambda _: 944)
        self.budget = WorkBudget(0)
        self.turns = WorkQueues(self.budget, PENDING_READS_MAXIMUM)
        self.watches = Watches(
            self.machine, self.responses, self.turns, self.budget, refusal=lambda: self.unable
        )
        self.now_us = SECOND
        self.unable: RefusalReason | None = None

    def change(self, *operations: Operation) -> list[Answer]:
        """Apply some writes in one iteration."""
        execute(self.machine, *operations)
        self.watches.alarm.set()
        return self.answer()

    def watch(self, number: int, prefix: bytes, after: int, wait_ms: int = 1_000) -> list[Answer]:
        """A client, known by the number, asks once."""
        return self.ask(watch_of(number, prefix, Place(after), wait_ms))

    def ask(self, request: ChangesRequest, *, is_application: bool = False) -> list[Answer]:
        """The same for any kind of request."""
        process = request.request.to_bytes(16)
        if is_application:
            process += b"key"
        self.watches.receive(Origin(("10.0.0.9", 1), process), request, self.now_us)
        return self.answer()

    def answer(self) -> list[Answer]:
        """One iteration of the event loop."""
        if self.now_us >= self.watches.alarm.due_us:
            self._answer_requests()
            self.watches.alarm.reset()
        self.turns.run(self.budget.share, self.now_us)
        taken = self.responses.take_answers(LeaderHint("", ""))
        return [answer for _, answer in taken]

    def _answer_requests(self) -> None:
        self.watches.find_due(self.budget.share // 4, self.now_us)

    def run_for(self, duration_us: int) -> list[Answer]:
        """Iterate at each deadline."""
        end_us = self.now_us + duration_us
        answers: list[Answer] = []
        while (due_us := 0 if self.turns else self.watches.alarm.due_us) <= end_us:
            self.now_us = max(self.now_us, due_us)
            answers += self.answer()
        self.now_us = end_us
        return answers
