"""Resends the answer to a watch or lock wait if the client's next request is late.

A client can't tell a lost answer from a long wait. The replica can detect the loss, because each
answer makes the client ask again or try to take the lock. If that next request was lost instead,
the duplicate answer makes the client repeat it. See
raftudp/core/congestion/README.md#early-repetitions.
"""

from collections import OrderedDict
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count
from typing import Final

from raftudp.core.congestion.path import NEVER
from raftudp.core.congestion.repetitions import RepetitionBudget
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import CHANGE_WORK
from raftudp.formats.wire.client_messages import (
    Answer,
    EventsAnswer,
    LockTurn,
    LockWait,
    Watch,
    WatchPage,
)
from raftudp.limits import WATCHES_MAXIMUM
from raftudp.server.replica.received import Origin
from raftudp.server.replica.response_batcher import ResponseBatcher, encoding_work
from raftudp.server.replica.scheduling.alarms import NOW, Alarm

KEPT_US: Final = 1_500_000
"""How long the answer to a watch or lock wait is kept for resending after the client's next request
has become late. By then, the client has repeated its request by itself.
"""
ANSWER_WORK_MAXIMUM: Final = 8
"""The size limit for an answer that is kept for resending, in units of `encoding_work`. A larger
answer travels in parts, which are acknowledged.
"""
CLIENTS_MAXIMUM: Final = 1_024
"""The maximum number of client processes that have a `RepetitionBudget`; others get no resent
answers. A client that has been quiet for `KEPT_US` makes room for a new one.
"""

type _Name = tuple[bytes, bytes]
"""The identifier of a waiting request: the client's process ID, and the lock's key or the first
key of the watched range."""


@dataclass(slots=True, eq=False)
class _Sent:
    origin: Origin
    request: Watch | LockWait
    answer: Answer
    budget: RepetitionBudget
    sent_us: int
    late_us: int
    quiet_at: int | None
    """The log index of the store's latest change at the time of sending, if the answer reported
    nothing new; otherwise None. The loss of such an answer matters only after the next change.
    """


class EarlyAnswers:
    """Keeps the answers to watches and lock waits, and resends one if its client's next request
    is late. While `parked` is not empty, the caller must set `alarm` when the store changes."""

    def __init__(self, state_machine: ReplicatedState, responses: ResponseBatcher) -> None:
        self._state_machine = state_machine
        self._responses = responses
        self._sent: dict[_Name, _Sent] = {}
        self._times: list[tuple[int, int, _Name, _Sent]] = []
        """A heap of (deadline, tie-breaker, request identifier, sent answer). An answer's first
        deadline is when the client's next request is late; its second is when it is forgotten.
        """
        self._order = count()
        self.parked: OrderedDict[_Sent, None] = OrderedDict()
        """An ordered set of the answers that reported no change and whose client's next request is
        late. They are resent only after the store changes, so idle watches cost nothing.
        """
        self._budgets: OrderedDict[bytes, tuple[RepetitionBudget, int]] = OrderedDict()
        """Each client's budget for resent answers and the time of the latest answer to it, by
        process ID, oldest first.
        """
        self.alarm: Final = Alarm(self._deadline_us)
        """The alarm that says when `repeat_late` must be called."""

    def _deadline_us(self) -> int:
        if self.parked:
            oldest = next(iter(self.parked))
            if self._matters(oldest):
                return NOW
        return self._times[0][0] if self._times else NEVER

    def _matters(self, sent: _Sent) -> bool:
        return sent.quiet_at != self._state_machine.store.changed_at

    def send(
        self,
        origin: Origin,
        request: Watch | LockWait,
        answer: Answer,
        now_us: int,
        *,
        has_news: bool,
    ) -> None:
        """Send the answer to a watch or lock wait. If possible, keep the answer for resending until
        the client's next request arrives.
        """
        self._responses.add(origin, answer)
        if (
            not request.wait_ms  # then the client knows by itself when the answer is late
            or len(self._times) >= 2 * WATCHES_MAXIMUM
            or not is_repeatable(answer)
        ):
            return

        budget = self._budget_of(origin.process, now_us)
        if budget is None:
            return

        name = (origin.process, request.key)
        late_us = now_us + budget.wait_us(None, now_us)
        quiet_at = None if has_news else self._state_machine.store.changed_at

        self._forget(name)
        sent = _Sent(
            origin=origin,
            request=request,
            answer=answer,
            budget=budget,
            sent_us=now_us,
            late_us=late_us,
            quiet_at=quiet_at,
        )
        self._sent[name] = sent
        heappush(self._times, (late_us, next(self._order), name, sent))
        self.alarm.set(late_us)

    def _budget_of(self, process: bytes, now_us: int) -> RepetitionBudget | None:
        budgets = self._budgets
        known = budgets.pop(process, None)
        if len(budgets) >= CLIENTS_MAXIMUM:
            _, answered_us = next(iter(budgets.values()))
            if now_us < answered_us + KEPT_US:
                return None  # otherwise each client of a crowd would always have new credits
            budgets.popitem(last=False)

        if known:
            budget, _ = known
        else:
            budget = RepetitionBudget()
        budgets[process] = budget, now_us
        return budget

    def admit(self, origin: Origin, request: Watch | LockWait, now_us: int) -> bool:
        """Whether a watch or lock wait should be handled. Call this for every such request.

        Returns False for a retransmission of a request that was already answered. Handling it could
        queue a client for a lock although that client no longer waits.
        """
        sent = self._sent.get((origin.process, request.key))
        if sent is None or not request.wait_ms:  # a mirror's `sync` asks beside its watch
            return True
        if request[:-1] == sent.request[:-1] and request.wait_ms < sent.request.wait_ms:
            if now_us >= sent.late_us:  # otherwise the answer is on its way
                self._responses.add(origin, sent.answer)
            return False
        self.confirm(origin, request.key, now_us)
        return True

    def confirm(self, origin: Origin, key: bytes, now_us: int) -> None:
        """Forget the answer kept for this client and key, because the client's next request has
        arrived.
        """
        if sent := self._forget((origin.process, key)):
            sent.budget.note_answer(None, sent.sent_us, now_us)
            if not self._sent:  # saves a wake-up
                self._times.clear()
                self.alarm.reset()

    def _forget(self, name: _Name) -> _Sent | None:
        if sent := self._sent.pop(name, None):
            self.parked.pop(sent, None)
        return sent

    def repeat_late(self, allowance: int, now_us: int) -> int:
        """Resend the answers whose clients have not asked again in time. Returns the units of
        work used."""
        work = 0
        while work < allowance and self.parked:
            oldest = next(iter(self.parked))
            if not self._matters(oldest):
                break
            del self.parked[oldest]
            work += self._repeat(oldest, now_us)

        times = self._times
        while work < allowance and times:
            due_us, order, name, sent = times[0]
            is_open = self._sent.get(name) is sent
            if is_open and now_us < due_us:
                break

            heappop(times)
            work += 1
            if is_open and due_us > sent.late_us:
                self._forget(name)
            elif is_open:
                heappush(times, (due_us + KEPT_US, order, name, sent))
                if self._matters(sent):
                    work += self._repeat(sent, now_us)
                else:
                    self.parked[sent] = None
        return work

    def _repeat(self, sent: _Sent, now_us: int) -> int:
        if sent.budget.take(now_us):
            self._responses.add(sent.origin, sent.answer)
        return CHANGE_WORK + encoding_work(sent.answer)


def is_repeatable(answer: Answer) -> bool:
    """Whether an answer may be kept for resending. It must be small, and of a kind to which the
    client reacts with another request.
    """
    if type(answer) is WatchPage:
        is_followed = not answer.loss
    elif type(answer) is EventsAnswer:
        is_followed = not answer.failure
    else:
        is_followed = type(answer) is LockTurn
    return is_followed and encoding_work(answer) <= ANSWER_WORK_MAXIMUM
