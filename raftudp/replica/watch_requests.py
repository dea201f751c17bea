"""Handles the watches of clients. A watch waits here until a key with its prefix changes, or until
its time is up.

The client repeats a request that gets no answer, and asks again after each answer. So nothing is
lost if a datagram or this process is, and a client that disappears leaves nothing behind.

Many watches of one prefix share all work except the datagrams: the prefix is looked up once for
each change, and the changes are read and encoded once.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import Final, TypeAlias

from raftudp.encoding.changes import encode_changes
from raftudp.limits import (
    MESSAGE_BYTES_MAXIMUM,
    WATCH_ANSWER_BYTES,
    WATCHES_MAXIMUM,
)
from raftudp.replica.application_rights import is_visible
from raftudp.replica.keyspace_requests import next_events
from raftudp.replica.received import Origin
from raftudp.replica.response_batcher import ANSWER_OVERHEAD_BYTES, ResponseBatcher
from raftudp.store.change_history import ChangesMissing
from raftudp.store.changes import Place
from raftudp.store.key_intervals import common_prefix
from raftudp.store.state_machine import ReplicatedState
from raftudp.wire.client_messages import (
    EventsAnswer,
    EventsRequest,
    RefusalReason,
    WatchAnswer,
    WatchRequest,
)

NEVER_US: Final = 2**62
TICK_US: Final = 50_000
"""Waiting ends at multiples of this time, so that many watches need few iterations of the loop."""
ANSWERS_PER_ITERATION: Final = 256
"""More are sent in the next iterations, so that other messages do not wait for them."""
BYTES_PER_ANSWER: Final = 8 * 1024
"""Larger answers count as several."""
PAUSE_US_PER_ANSWER: Final = 200
"""After a batch of answers, the next batch begins later. So while keys change all the time, watches
take a limited part of the processor, and each answer has more changes.
"""

_Found: TypeAlias = tuple[int, bytes]
"""The revision up to which the changes are complete, and the encoded changes."""


@dataclass(slots=True, eq=False)
class _Waiting:
    """One watch that was not answered yet."""

    origin: Origin
    request: int
    prefix: bytes
    after: int
    """There are no changes up to this revision that the client does not have."""
    until_us: int
    is_answered: bool = False
    events: EventsRequest | None = None
    """For a watch of etcd's API: its request. The prefix is then one that its whole range has."""
    offset: int = 0
    """For such a watch: what made log indexes into revisions when it arrived."""


class Watches:
    """All watches that wait for an answer from this replica.

    Call `answer` once in each iteration while `is_active`.
    """

    def __init__(self, state_machine: ReplicatedState, responses: ResponseBatcher) -> None:
        self._state_machine = state_machine
        self._responses = responses
        self._waiting: dict[tuple[bytes, int], _Waiting] = {}
        """By the client's process and the number of the request."""
        self._without_changes: dict[bytes, dict[_Waiting, None]] = {}
        """By prefix: watches without changes up to `_searched`."""
        self._lengths: dict[int, int] = {}
        """The lengths of these prefixes, and how many prefixes have each."""
        self._searched = 0
        """The revision up to which changes were compared with the prefixes."""
        self._due: deque[_Waiting] = deque()
        """Watches that may have changes, for the next batch."""
        self._batch: deque[_Waiting] = deque()
        """Watches of the current batch."""
        self._batch_size = 0
        self._next_batch_us = 0
        self._ends: dict[int, list[_Waiting]] = {}
        """By time: watches whose waiting ends then."""
        self.next_deadline_us = NEVER_US
        """When `answer` must be called at the latest."""

    def __len__(self) -> int:
        return len(self._waiting)

    @property
    def is_active(self) -> bool:
        """Whether any watch waits."""
        return bool(self._waiting)

    def receive(self, origin: Origin, request: WatchRequest | EventsRequest, now_us: int) -> None:
        """Handle a request. It is answered in this iteration if there are changes."""
        key = (origin.process, request.request)
        if key in self._waiting:  # a repetition, perhaps from a new address
            self._end(self._waiting[key])
        if len(self._waiting) >= WATCHES_MAXIMUM:
            self._responses.add_refused(origin, RefusalReason.OVERLOADED, request.request)
            return
        until_us = now_us + request.wait_ms * 1_000
        if isinstance(request, WatchRequest):
            watch = _Waiting(origin, request.request, request.prefix, request.after, until_us)
        else:
            prefix = common_prefix(request.key, request.end)
            offset = self._state_machine.store.revisions.offset
            after = request.place.after - offset
            watch = _Waiting(
                origin, request.request, prefix, after, until_us, False, request, offset
            )
        self._waiting[key] = watch
        self._due.append(watch)
        if request.wait_ms:
            self._ends.setdefault(-(-until_us // TICK_US) * TICK_US, []).append(watch)

    def refuse_all(self, reason: RefusalReason) -> None:
        """Refuse all watches: what they wait for will not come from this replica."""
        for watch in list(self._waiting.values()):
            self._refuse(watch, reason)
        self._set_deadline(0)

    def answer(self, now_us: int, refusal: RefusalReason | None) -> None:
        """Answer watches that have changes, or whose time is up.

        `refusal` is the reason why this replica may not learn of changes now. Watches without
        changes are refused then, so that their clients ask another replica.
        """
        self._find_changed()
        for time_us in [time_us for time_us in self._ends if time_us <= now_us]:
            for watch in self._ends.pop(time_us):
                if watch in self._without_changes.get(watch.prefix, ()):
                    self._remove_unchanged(watch)
                    watch.after = max(watch.after, self._searched)
                if not watch.is_answered:
                    self._due.append(watch)
        if not self._batch and self._due and now_us >= self._next_batch_us:
            self._batch, self._due = self._due, self._batch
            self._batch_size = 0
        if self._batch:
            self._answer_batch(now_us, refusal)
        self._set_deadline(now_us)

    def _find_changed(self) -> None:
        """Find the watches whose prefixes have changed since the last call."""
        since, self._searched = self._searched, self._state_machine.last_applied
        if since == self._searched or not self._without_changes:
            return
        history = self._state_machine.history
        if not history.knows_keys_after(since):  # after a snapshot, or a large deletion
            for prefix in list(self._without_changes):
                self._wake(prefix, since)
            return
        for key in history.keys_after(since):
            if not self._without_changes:
                return
            for length in list(self._lengths):
                if key[:length] in self._without_changes:
                    self._wake(key[:length], since)

    def _wake(self, prefix: bytes, since: int) -> None:
        """A key with this prefix has changed after the revision `since`, and none before."""
        for watch in list(self._without_changes[prefix]):
            self._remove_unchanged(watch)
            watch.after = max(watch.after, since)  # equal for all, so that they share one search
            self._due.append(watch)

    def _answer_batch(self, now_us: int, refusal: RefusalReason | None) -> None:
        """Answer some watches of the current batch."""
        found: dict[tuple[bytes, int, bool], _Found] = {}
        size = 0
        while self._batch and size < ANSWERS_PER_ITERATION:
            watch = self._batch.popleft()
            if watch.is_answered:
                continue
            if watch.events is not None:
                size += self._settle_events(watch, watch.events, now_us, refusal)
                continue
            try:
                size += self._settle(watch, found, now_us, refusal)
            except ChangesMissing as missing:
                self._answer(watch, watch.after, b"", missing.index)
                size += ANSWERS_PER_ITERATION
        self._batch_size += size
        if not self._batch:
            self._next_batch_us = now_us + self._batch_size * PAUSE_US_PER_ANSWER

    def _settle(
        self,
        watch: _Waiting,
        found: dict[tuple[bytes, int, bool], _Found],
        now_us: int,
        refusal: RefusalReason | None,
    ) -> int:
        """Answer a watch, or let it wait. Returns how much work that was, in small answers."""
        applied = self._state_machine.last_applied
        if watch.after < self._state_machine.history.begins_after:
            self._answer(watch, watch.after, b"")
            return 1
        if watch.after <= applied:
            place = (watch.prefix, watch.after, watch.origin.is_application)
            if place not in found:
                found[place] = self._read(*place)
            revision, changes = found[place]
            if changes:
                self._answer(watch, revision, changes)
                return 1 + len(changes) // BYTES_PER_ANSWER
            watch.after = revision
            if revision < applied:
                self._due.append(watch)  # the rest of a long history is searched later
                return 1
        if now_us < watch.until_us:
            self._let_wait(watch)
            return 0
        if watch.after > applied:
            refusal = refusal or RefusalReason.NOT_READY
        if refusal is None:
            self._answer(watch, watch.after, b"")
        else:
            self._refuse(watch, refusal)
        return 1

    def _settle_events(
        self, watch: _Waiting, request: EventsRequest, now_us: int, refusal: RefusalReason | None
    ) -> int:
        """The same for a watch of etcd's API."""
        store = self._state_machine.store
        searched = min(watch.after, store.changed_at) + watch.offset
        if searched > request.place.after and watch.offset == store.revisions.offset:
            request = request._replace(place=Place(searched), is_new=False)
        answer = next_events(self._state_machine, request)
        is_quiet = not answer.failure and not answer.events
        if is_quiet and answer.place.after >= answer.revision:
            if now_us < watch.until_us and watch.offset == store.revisions.offset:
                watch.events = request._replace(place=answer.place, is_new=False)
                self._let_wait(watch)
                return 0
            if refusal is not None:
                self._refuse(watch, refusal)
                return 1
        self._end(watch)
        self._responses.add(watch.origin, answer)
        return 1 + _size_of(answer) // BYTES_PER_ANSWER

    def _read(self, prefix: bytes, after: int, is_application: bool) -> _Found:
        machine = self._state_machine
        changes, revision = machine.history.read(
            prefix, after, WATCH_ANSWER_BYTES, machine.last_applied
        )
        if is_application:
            changes = [change for change in changes if is_visible(change.key)]
        encoded = encode_changes(changes) if changes else b""
        if (
            len(encoded) > MESSAGE_BYTES_MAXIMUM - ANSWER_OVERHEAD_BYTES
        ):  # one deletion of long keys
            raise ChangesMissing(revision)
        return revision, encoded

    def _let_wait(self, watch: _Waiting) -> None:
        """There are no changes yet."""
        prefix = watch.prefix
        if prefix not in self._without_changes:
            self._without_changes[prefix] = {}
            self._lengths[len(prefix)] = self._lengths.get(len(prefix), 0) + 1
        self._without_changes[prefix][watch] = None

    def _remove_unchanged(self, watch: _Waiting) -> None:
        prefix = watch.prefix
        del self._without_changes[prefix][watch]
        if not self._without_changes[prefix]:
            del self._without_changes[prefix]
            self._lengths[len(prefix)] -= 1
            if not self._lengths[len(prefix)]:
                del self._lengths[len(prefix)]

    def _answer(self, watch: _Waiting, revision: int, changes: bytes, missing: int = 0) -> None:
        self._end(watch)
        begins_after = max(self._state_machine.history.begins_after, missing)
        more = revision < self._state_machine.last_applied
        answer = WatchAnswer(watch.request, begins_after, revision, more, changes)
        self._responses.add(watch.origin, answer)

    def _refuse(self, watch: _Waiting, reason: RefusalReason) -> None:
        self._end(watch)
        self._responses.add_refused(watch.origin, reason, watch.request)

    def _end(self, watch: _Waiting) -> None:
        watch.is_answered = True
        if watch in self._without_changes.get(watch.prefix, ()):
            self._remove_unchanged(watch)
        del self._waiting[watch.origin.process, watch.request]

    def _set_deadline(self, now_us: int) -> None:
        if not self._waiting:
            self._ends.clear()
            self._due.clear()
            self._batch.clear()
        deadline_us = min(self._ends, default=NEVER_US)
        if self._batch:
            deadline_us = now_us
        elif self._due:
            deadline_us = min(deadline_us, max(now_us, self._next_batch_us))
        self.next_deadline_us = deadline_us


def _size_of(answer: EventsAnswer) -> int:
    return sum(len(event.key) + len(event.record) + len(event.previous) for event in answer.events)
