"""Queues the clients that wait for locks, in order of arrival.

When a lock is released, the leader notifies only the client that has waited longest. If the lock is
still free after a while, for example because that client has died, the leader notifies the next
client. So a release leads to few attempts, however many clients wait.

The queues are only advisory. A client gets a lock by writing its key, which succeeds only if the
key is absent. So the queues are neither stored nor passed to a new leader. Instead, clients ask
again and state their position in the queue, and the new leader waits briefly for them.
"""

from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Final

from raftudp.core.consensus.state import NEVER
from raftudp.core.store.keys.changes import Loss, Place
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import CHANGE_WORK, PASSED_PER_KEY, REFUSAL_WORK, STEP_WORK, Stepwise
from raftudp.formats.wire.client_messages import LockTurn, LockWait, RefusalReason, WatchPage
from raftudp.limits import WATCHES_MAXIMUM
from raftudp.server.replica.received import Origin
from raftudp.server.replica.requests.early_answers import EarlyAnswers
from raftudp.server.replica.requests.watch_requests import TICK_US
from raftudp.server.replica.response_batcher import ResponseBatcher
from raftudp.server.replica.scheduling.alarms import NOW, Alarm
from raftudp.server.replica.scheduling.budget import WorkBudget

ATTEMPT_US: Final = 50_000
"""How long a notified client has to take a free lock before the next client is notified."""
KEPT_US: Final = 1_000_000
"""The minimum time for which the leader remembers that it offered a lock to a client (with a
`LockTurn`). An empty queue is kept for this time after its last offer has ended.
"""
CONTENDED_US: Final = 1_000_000
"""How long a lock still counts as wanted after a client has failed to take it. That client may need
this time to join the lock's queue.
"""
REJOIN_US: Final = 300_000
"""How long a new leader waits before it offers a lock to any client. The client that was first
in the queue may still be searching for the leader."""


@dataclass(slots=True)
class _Waiting:
    """A client's request that was not answered yet."""

    origin: Origin
    request: LockWait
    until_us: int


@dataclass(slots=True)
class _Turn:
    """The record of a `LockWait` request that was answered with a `LockTurn`, which tells the
    client to try to take the lock.
    """

    wait_ms: int
    """The `wait_ms` of the answered request. A retransmission carries the remaining wait time, so
    it is recognised by its different value.
    """
    told_us: int


@dataclass(slots=True)
class _Queue:
    """The clients that wait for one lock."""

    waiting: dict[tuple[bytes, int], _Waiting] = field(default_factory=dict)
    """The requests that wait, by the client's process and the number of the request."""
    turns: OrderedDict[tuple[bytes, int], _Turn] = field(default_factory=OrderedDict)
    """The requests that were recently answered with an offer of the lock (`LockTurn`), by client
    process and request number, oldest first.
    """
    next_us: int = 0
    """The earliest time at which the lock, if it is free, is offered to the next client."""


class LockQueues:
    """The queues of all locks, while this replica is the leader.

    While there is a queue, set `alarm` when the store changes.
    """

    def __init__(
        self, state_machine: ReplicatedState, responses: ResponseBatcher, budget: WorkBudget
    ) -> None:
        self._budget = budget
        self._state_machine = state_machine
        self._responses = responses
        self.early: Final = EarlyAnswers(state_machine, responses)

        self.by_key: dict[bytes, _Queue] = {}
        """The queue of each lock, by its key."""
        self._failed_us: OrderedDict[bytes, int] = OrderedDict()
        """The time of the latest failed attempt to get each lock, by key, the oldest one first."""
        self._count = 0
        """The number of requests that wait in the queues of all locks."""
        self._due: OrderedDict[bytes, bool] = OrderedDict()
        """The keys of the locks whose queues must be checked now. The value says whether a
        request in the queue may have timed out."""
        self._searched = 0
        """The log index up to which the store's changes were checked for locks that have a
        queue."""
        self._ticks: dict[int, dict[bytes, None]] = {}
        """The keys of the locks whose queues must be checked later, as ordered sets, by the time of
        the check (a multiple of `TICK_US`).
        """
        self._rejoined_us = 0
        """The time before which this leader offers no lock, so that the clients of the previous
        leader can rejoin the queues."""
        self._work = 0
        """The units of work that were used and that `answer` has not returned yet."""
        self.alarm: Final = Alarm(self._deadline_us)
        """The alarm that says when `answer` must be called."""

    def _deadline_us(self) -> int:
        if self._due or (self.by_key and self._searched != self._state_machine.last_applied):
            return NOW
        return min(self._ticks, default=NEVER)

    def lead(self, now_us: int) -> None:
        """Delay all offers of locks by `REJOIN_US`, because this replica has just become the leader
        and clients must rejoin the queues.
        """
        self._rejoined_us = now_us + REJOIN_US

    def receive(self, origin: Origin, request: LockWait, now_us: int) -> None:
        """Queue a client's request for a lock. If the lock is free, it can be offered in this
        same iteration."""
        queue = self.by_key.get(request.key)
        place = (origin.process, request.request)
        turn = None if queue is None else queue.turns.get(place)
        if turn is not None and request.wait_ms not in (0, turn.wait_ms):
            # This copy has crossed its turn. In the queue it would get a second turn, which nobody
            # uses. The first turn may also have been lost, so the client gets it again.
            self._responses.add(origin, LockTurn(request.request))
            return

        if not self.early.admit(origin, request, now_us):
            return
        if self._count >= WATCHES_MAXIMUM:
            self._budget.count_dropped()
            self._responses.add_refused(origin, RefusalReason.OVERLOADED, request.request)
            return

        if not self.by_key:
            self._searched = self._state_machine.last_applied
        if queue is None:
            queue = self.by_key[request.key] = _Queue()

        until_us = now_us + request.wait_ms * 1_000
        if place not in queue.waiting:
            self._count += 1
        queue.waiting[place] = _Waiting(origin, request, until_us)

        self._due.setdefault(request.key, False)
        check_us = until_us if request.wait_ms else 0
        self._look_at(request.key, check_us)
        self.alarm.set()

    def expect_releases(self, keys: Sequence[bytes], now_us: int) -> None:
        """Offer each lock among `keys` to its next client in advance, because a command that
        deletes these keys is being proposed. The client's attempt will come after that command in
        the log. If the work budget is used up, the lock is offered only after its release.
        """
        for key in keys:
            queue = self.by_key.get(key)
            if queue is None:
                continue
            queue.next_us = now_us  # the client that was told last has had its turn
            if queue.waiting and 2 * self._work < self._budget.share:
                self._tell_first(key, queue, now_us)
                self.alarm.set()

    def note_failed_attempt(self, key: bytes, now_us: int) -> None:
        """Record that a client found the lock `key` taken. The lock then counts as wanted for
        `CONTENDED_US`.
        """
        failed_us = self._failed_us
        failed_us[key] = now_us
        failed_us.move_to_end(key)
        while next(iter(failed_us.values())) + CONTENDED_US <= now_us:
            failed_us.popitem(last=False)

    def is_wanted(self, key: bytes, now_us: int) -> bool:
        """Whether a client waits for this lock, was just offered it, or is about to join the
        queue."""
        queue = self.by_key.get(key)
        if queue is not None and (queue.waiting or now_us < queue.next_us):
            return True
        return key in self._failed_us and now_us < self._failed_us[key] + CONTENDED_US

    def is_reserved(self, key: bytes, now_us: int) -> bool:
        """Whether clients wait for this lock, and this newly elected leader has not offered it
        to any of them yet."""
        if now_us >= self._rejoined_us + TICK_US:
            return False

        queue = self.by_key.get(key)
        if queue is None:
            return False
        return bool(queue.waiting) and queue.next_us < self._rejoined_us

    def refuse_all(self, reason: RefusalReason) -> None:
        """Refuse all requests, because this replica is not the leader any more."""
        queues = self.by_key
        self.by_key = {}
        self._responses.add_later(self._refuse(queues, reason))
        self._due.clear()
        self._ticks.clear()
        self._count = 0

    def _refuse(self, queues: dict[bytes, _Queue], reason: RefusalReason) -> Stepwise[None]:
        for queue in queues.values():
            for each in queue.waiting.values():
                self._responses.add_refused(each.origin, reason, each.request.request)
                yield REFUSAL_WORK

    def answer(self, allowance: int, now_us: int) -> int:
        """Offer free locks to their next clients, and answer the requests that have timed out.
        Returns the units of work used, including those of `expect_releases`. The search for
        changes may take twice the allowance."""
        if not self._state_machine.is_half_applied:
            self._visit_due(allowance, now_us)
        work = self._work
        self._work = 0
        return work

    def _visit_due(self, allowance: int, now_us: int) -> None:
        due = self._due
        for key in self._changed(2 * allowance):
            if key not in due:
                due[key] = False

        passed_ticks_us = [tick_us for tick_us in self._ticks if tick_us <= now_us]
        for tick_us in passed_ticks_us:
            keys = self._ticks.pop(tick_us)
            due.update(dict.fromkeys(keys, True))

        end = self._work + allowance
        while due and self._work < end:
            key, has_ticked = due.popitem(last=False)
            self._work += CHANGE_WORK
            if has_ticked:
                self._end_waiting(key, now_us)
            elif key in self.by_key:
                self._tell_next(key, now_us)

        if not self.by_key:
            self._ticks.clear()

    def _changed(self, allowance: int) -> list[bytes]:
        """The keys of the locks that have a queue and may have changed since the last call."""
        since = self._searched
        self._searched = self._state_machine.last_applied
        history = self._state_machine.history
        if since == self._searched:
            return []

        keys = history.keys_after(since, allowance * PASSED_PER_KEY)
        if keys is None:  # any of the locks may have been released
            self._work += 2 * len(self.by_key) // PASSED_PER_KEY
            return list(self.by_key)
        self._work += len(keys) // PASSED_PER_KEY
        return [key for key in keys if key in self.by_key]

    def _look_at(self, key: bytes, when_us: int) -> None:
        """Schedule a check of this lock's queue for `when_us`, rounded up to a multiple of
        `TICK_US`."""
        tick_us = -(-when_us // TICK_US) * TICK_US
        keys = self._ticks.setdefault(tick_us, {})
        keys[key] = None

    def _tell_next(self, key: bytes, now_us: int) -> None:
        """Offer a lock to the next client, if it is free and was not just offered to another
        client."""
        queue = self.by_key[key]
        is_free = self._state_machine.store.records.get(key) is None
        if queue.waiting and now_us >= queue.next_us and is_free:
            self._tell_first(key, queue, now_us)

    def _tell_first(self, key: bytes, queue: _Queue, now_us: int) -> None:
        """Offer a lock to the client that has waited longest, by sending it a `LockTurn`."""
        if now_us < self._rejoined_us:
            self._look_at(key, self._rejoined_us)
            return

        first = min(queue.waiting.values(), key=attrgetter("request.after"))
        place = (first.origin.process, first.request.request)
        self._work += len(queue.waiting) // PASSED_PER_KEY

        del queue.waiting[place]
        queue.turns[place] = _Turn(first.request.wait_ms, now_us)
        while next(iter(queue.turns.values())).told_us + KEPT_US <= now_us:
            queue.turns.popitem(last=False)

        turn = LockTurn(first.request.request)
        self.early.send(first.origin, first.request, turn, now_us, has_news=True)
        self._count -= 1
        queue.next_us = now_us + ATTEMPT_US
        self._look_at(key, queue.next_us)

    def _end_waiting(self, key: bytes, now_us: int) -> None:
        """Answer the requests for this lock that have timed out. If the lock is free, offer it
        to the next client."""
        queue = self.by_key.get(key)
        if queue is None:
            return

        self._tell_next(key, now_us)  # first, or a client whose time ends now would miss its turn

        self._work += len(queue.waiting) // PASSED_PER_KEY
        ended = [place for place, each in queue.waiting.items() if each.until_us <= now_us]
        if len(ended) > STEP_WORK // CHANGE_WORK:
            del ended[STEP_WORK // CHANGE_WORK :]
            self._due[key] = True

        for place in ended:
            origin = queue.waiting[place].origin
            request = queue.waiting[place].request
            del queue.waiting[place]
            self._count -= 1
            self._work += CHANGE_WORK
            empty = WatchPage(place[1], Loss.NONE, request.after, Place(request.after), b"")
            self.early.send(origin, request, empty, now_us, has_news=False)

        if not queue.waiting:
            # An empty queue is kept for a moment. A new one would tell the next client at once,
            # while the attempt of the previous one is still on its way.
            if queue.next_us + KEPT_US <= now_us:
                del self.by_key[key]
            else:
                self._look_at(key, queue.next_us + KEPT_US)
