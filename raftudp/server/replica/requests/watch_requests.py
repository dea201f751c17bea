"""Handles the watches of clients.

A watch waits here until one of its keys changes, or until it times out. The client repeats a
request that gets no answer, and asks again after each answer. So a lost datagram or a crash of this
process loses no change, and a client that disappears leaves no state behind.

A watch that may have changes is queued in `WorkQueues` with the other reads. Watches of the same
prefix share all work except sending: the prefix is looked up once for each change, and the changes
are read and encoded once.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

from raftudp.core.consensus.state import NEVER
from raftudp.core.store.keys.intervals import common_prefix
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import CHANGE_WORK, PASSED_PER_KEY, Stepwise
from raftudp.formats.wire.client_messages import RefusalReason, Watch
from raftudp.limits import LIST_ITEMS_MAXIMUM, WATCHES_MAXIMUM
from raftudp.server.replica.guards.restore_refusals import refuses_read
from raftudp.server.replica.received import Origin
from raftudp.server.replica.requests.early_answers import EarlyAnswers
from raftudp.server.replica.requests.history_release import HistoryRelease
from raftudp.server.replica.requests.watch_answers import (
    Search,
    WatchResult,
    failure_of,
    find,
    index_after,
    search_before_switch,
    search_of,
)
from raftudp.server.replica.response_batcher import ResponseBatcher, encoding_work
from raftudp.server.replica.scheduling.alarms import NOW, Alarm
from raftudp.server.replica.scheduling.budget import WorkBudget
from raftudp.server.replica.scheduling.turns import WorkQueues

TICK_US: Final = 50_000
"""The granularity of the timeouts of watches and lock waits. Deadlines are rounded up to a multiple
of it, so that one iteration of the event loop ends many waits.
"""
SHARED_RESULTS_MAXIMUM: Final = 16


@dataclass(slots=True, eq=False)
class _Watch:
    """One watch that was not answered yet."""

    origin: Origin
    request: Watch
    prefix: bytes
    """A prefix that all keys in the watched range share."""
    after: int = 0
    """The log index up to which the history is known to have no new changes for this watch."""
    until_us: int = 0
    is_answered: bool = False


class Watches:
    """All watches that wait for an answer from this replica.

    While `pending` is not empty, set `alarm` when the store changes. Call `find_due` before
    `WorkQueues.run`.
    """

    def __init__(
        self,
        state_machine: ReplicatedState,
        responses: ResponseBatcher,
        turns: WorkQueues,
        budget: WorkBudget,
        release: HistoryRelease | None = None,
        *,
        refusal: Callable[[], RefusalReason | None] = lambda: None,
    ) -> None:
        """`refusal` returns a reason if this replica might currently miss new changes, and
        otherwise None. While there is a reason, watches without changes are refused, so that their
        clients ask another replica.
        """
        self._release = release
        self._state_machine = state_machine
        self._responses = responses
        self.early: Final = EarlyAnswers(state_machine, responses)
        self._turns = turns
        self._budget = budget

        self.pending: dict[tuple[bytes, int], _Watch] = {}
        """The unanswered watches, by the client's process and the number of the request."""
        self._without_changes: dict[bytes, dict[_Watch, None]] = {}
        """The watches whose keys have not changed up to the log index `_searched`, as ordered sets,
        by watched prefix.
        """
        self._lengths: dict[int, int] = {}
        """The number of prefixes in `_without_changes`, by prefix length in bytes."""
        self._searched = 0
        """The log index up to which the changed keys were compared with the watched prefixes."""
        self._woken: deque[tuple[int, dict[bytes, dict[_Watch, None]]]] = deque()
        """The watches that may have changes or have timed out, and have no job in `WorkQueues` yet.
        Each item has a log index up to which its watches have no changes, and the watches by
        prefix.
        """
        self._ends: dict[int, list[_Watch]] = {}
        """The watches by their timeout, rounded up to a multiple of `TICK_US`. Watches that were
        answered or extended since may still be listed.
        """
        self._shared: dict[Search, WatchResult] = {}
        """A cache of recent results with changes or a failure, by search, so that equal watches
        read the history only once. It is cleared when the store changes.
        """
        self._refusal = refusal
        self.alarm: Final = Alarm(self._deadline_us)
        """The alarm that says when `find_due` must be called."""

    def __len__(self) -> int:
        return len(self.pending)

    def _deadline_us(self) -> int:
        if self._woken or (self.pending and self._searched != self._state_machine.last_applied):
            return NOW
        return min(self._ends, default=NEVER)

    def receive(self, origin: Origin, request: Watch, now_us: int) -> None:
        """Register a watch request. If its keys have changed, a job in `WorkQueues` answers it."""
        if not self.early.admit(origin, request, now_us):
            return

        watch = self.pending.get((origin.process, request.request))
        if watch is not None and watch.request[:-1] == request[:-1]:
            # A repetition, perhaps from a new address. The search so far is not lost.
            watch.origin = origin
            if self._stop_waiting(watch):
                self._add_turn(watch, now_us)
            self._turns.repeat(watch, now_us)
        else:
            if watch is not None:
                self._end(watch)
            if len(self.pending) >= WATCHES_MAXIMUM:
                self._budget.count_dropped()
                self._responses.add_refused(origin, RefusalReason.OVERLOADED, request.request)
                return

            watch = _Watch(origin, request, common_prefix(request.key, request.end))
            self.pending[origin.process, request.request] = watch
            if self._has_all_changes(request):
                watch.after = self._state_machine.store.changed_at
                self._let_wait(watch)
            else:
                self._add_turn(watch, now_us)

        watch.until_us = now_us + request.wait_ms * 1_000
        if request.wait_ms:
            tick_us = -(-watch.until_us // TICK_US) * TICK_US
            self._ends.setdefault(tick_us, []).append(watch)
            self.alarm.set(tick_us)
        if self._searched != self._state_machine.last_applied:
            self.alarm.set()

    def refuse_all(self, reason: RefusalReason) -> int:
        """Refuse all watches, because this replica will not learn of further changes. Returns the
        units of work used.
        """
        watches = list(self.pending.values())
        for watch in watches:
            self._refuse(watch, reason)
        return len(watches)

    def drop_all(self) -> list[Origin]:
        """End all watches without an answer. Returns their clients."""
        watches = list(self.pending.values())
        for watch in watches:
            self._end(watch)
        return [watch.origin for watch in watches]

    def find_due(self, allowance: int, now_us: int) -> int:
        """Queue a job for each watch that may have changes or has timed out. Returns the units of
        work used.

        `allowance` limits the work of queuing. The search for changes may take twice as much.
        """
        if self._state_machine.is_half_applied:
            return 0

        work = self._find_changed(2 * allowance)
        tick_us = min(self._ends, default=NEVER)
        if tick_us <= now_us:
            work += self._end_waiting(tick_us, now_us)

        for _ in range(max(1, allowance // CHANGE_WORK)):
            if not self._woken:
                break
            since, by_prefix = self._woken[0]
            prefix, group = by_prefix.popitem()
            watch, _ = group.popitem()
            if group:
                by_prefix[prefix] = group
            elif not by_prefix:
                self._woken.popleft()

            watch.after = max(watch.after, since)  # equal for all, so that they share one search
            if not watch.is_answered:
                self._add_turn(watch, now_us)
            work += CHANGE_WORK
        return work

    # ---- waiting

    def _has_all_changes(self, request: Watch) -> bool:
        """Whether a watch that continues can wait without a search, because no key has changed
        since its position. That is the usual request after an answer.
        """
        store = self._state_machine.store
        if request.is_new or not request.wait_ms or self._state_machine.is_half_applied:
            return False
        return request.place.after == store.revision > store.revisions.before_advance

    def _find_changed(self, allowance: int) -> int:
        """Find the watches whose prefixes have changed since the last call. Returns the units of
        work used."""
        since = self._searched
        self._searched = self._state_machine.last_applied
        if since == self._searched:
            return 0

        self._shared.clear()
        if not self._without_changes:
            return 0

        lookups_maximum = allowance * PASSED_PER_KEY
        keys = self._state_machine.history.keys_after(since, lookups_maximum // len(self._lengths))
        if keys is None:  # after a snapshot, or very many changes: each watch uses the index
            self._woken.append((since, self._without_changes))
            self._without_changes = {}
            self._lengths = {}
            return 0

        work = len(keys) * len(self._lengths) // PASSED_PER_KEY
        waiting = self._without_changes
        changed = [key[:length] for length in self._lengths for key in keys]

        woken = {}
        for prefix in changed:
            if prefix in waiting:
                woken[prefix] = self._take(prefix)
        if woken:
            self._woken.append((since, woken))
        return work + len(woken) // 2

    def _end_waiting(self, tick_us: int, now_us: int) -> int:
        """Wake the watches whose wait ends at `tick_us`, like those with changes. Returns the units
        of work used.
        """
        watches = self._ends.pop(tick_us)
        ended: dict[bytes, dict[_Watch, None]] = {}
        for watch in watches:
            if watch.until_us <= now_us and self._stop_waiting(watch):
                ended.setdefault(watch.prefix, {})[watch] = None
        if ended:
            self._woken.append((0, ended))
        return len(watches) // 2

    def _let_wait(self, watch: _Watch) -> None:
        """Let a watch wait for changes."""
        prefix = watch.prefix
        if prefix not in self._without_changes:
            self._without_changes[prefix] = {}
            self._lengths[len(prefix)] = self._lengths.get(len(prefix), 0) + 1
        self._without_changes[prefix][watch] = None

    def _stop_waiting(self, watch: _Watch) -> bool:
        """End the wait of a watch. Returns False if the watch was not waiting for changes."""
        group = self._without_changes.get(watch.prefix)
        if group is None or watch not in group:
            return False
        del group[watch]
        if not group:
            self._take(watch.prefix)
        watch.after = max(watch.after, self._searched)
        return True

    def _take(self, prefix: bytes) -> dict[_Watch, None]:
        self._lengths[len(prefix)] -= 1
        if not self._lengths[len(prefix)]:
            del self._lengths[len(prefix)]
        return self._without_changes.pop(prefix)

    # ---- searching

    def _add_turn(self, watch: _Watch, now_us: int) -> None:
        caller = (watch.origin.process, _Watch)
        drop = partial(self._end, watch)
        if not self._turns.add(caller, watch, self._settle(watch), now_us, on_drop=drop):
            self._refuse(watch, RefusalReason.OVERLOADED)

    def _settle(self, watch: _Watch) -> Stepwise[int]:
        """Search the history for a watch, in steps. Answer or refuse the watch if it has changes
        or has timed out, and otherwise let it wait. Returns the units of work to encode the
        answer."""
        machine = self._state_machine
        request = watch.request
        after = max(watch.after, index_after(request, machine.store.revisions))
        yield min(machine.store.changed_at - after, LIST_ITEMS_MAXIMUM)

        while not watch.is_answered:
            answer, quiet_until, _ = yield from self._search(watch)
            if watch.is_answered:
                break

            if quiet_until is not None and self._turns.now_us < watch.until_us:
                watch.after = quiet_until
                if watch.after < machine.store.changed_at:
                    yield 1  # a search may have no steps, and this loop must not block
                    continue  # the store has changed between the steps
                self._let_wait(watch)
                break

            refusal = None if quiet_until is None else self._refusal_of_quiet(request)
            if refusal:
                self._refuse(watch, refusal)
            else:
                self._end(watch)
                answer = answer._replace(request=request.request)
                now_us = self._turns.now_us
                self.early.send(watch.origin, request, answer, now_us, has_news=quiet_until is None)
                return encoding_work(answer)
        return 0

    def _search(self, watch: _Watch) -> Stepwise[WatchResult]:
        """Search the history, in steps, for changes that a watch has not received yet."""
        machine = self._state_machine
        request = watch.request
        switched_at = machine.switched_at
        search = search_before_switch(machine, request, watch.origin, watch.after)
        search = search or search_of(request, watch.origin, machine.store.revisions, watch.after)

        found = failure_of(machine, request, search) or self._shared.get(search)
        if found is None:
            found = yield from find(machine, search, request.place)
            if machine.switched_at != switched_at:  # the replaced history is being freed
                return (yield from self._search(watch))
            if found.quiet_until is None:
                if len(self._shared) >= SHARED_RESULTS_MAXIMUM:
                    self._shared.clear()
                self._shared[search] = found

        if found.has_more and self._release is not None:
            self._release.note_watch(search.place.after)
        return found

    def _refusal_of_quiet(self, request: Watch) -> RefusalReason | None:
        """Return the reason to refuse a watch instead of reporting that nothing has changed.
        Returns None if this replica may report that."""
        machine = self._state_machine
        if (refusal := self._refusal()) is not None:
            return refusal
        if not request.for_etcd:  # a watch of etcd's API may start in the future
            if index_after(request, machine.store.revisions) > machine.last_applied:
                return RefusalReason.NOT_READY
        is_refused = machine.restore is not None and refuses_read(machine, request)
        return RefusalReason.RESTORING if is_refused else None

    # ---- ending

    def _refuse(self, watch: _Watch, reason: RefusalReason) -> None:
        self._end(watch)
        self._responses.add_refused(watch.origin, reason, watch.request.request)

    def _end(self, watch: _Watch) -> None:
        if not watch.is_answered:
            watch.is_answered = True
            self._stop_waiting(watch)
            del self.pending[watch.origin.process, watch.request.request]
            if not self.pending:
                self._ends.clear()
                self._woken.clear()
                self._shared.clear()
