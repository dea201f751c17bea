"""What a watch of a range has delivered, and what it must ask for next. It has no I/O."""

from __future__ import annotations

from typing import Final

from raftudp.client.keys import ranges
from raftudp.client.keys.types import Event, Events
from raftudp.client.requests import WAIT_MS, ReadChanges
from raftudp.client.watches.watch_progress import BUSY_WAIT_MS
from raftudp.consensus.vocabulary import Cluster
from raftudp.store.keys.changes import Place
from raftudp.store.keys.commands import StoredEvent
from raftudp.store.keys.records import KeyValue, key_value_of
from raftudp.wire.client_messages import EventsAnswer, EventsRequest


class EventProgress:
    """Of one watch."""

    def __init__(
        self, key: bytes, end: bytes, after: int, *, with_previous: bool, is_new: bool = True
    ) -> None:
        self._range: Final = ranges.bounds(key, end)
        self._with_previous = with_previous
        self._place = Place(max(after, 0))
        self._is_new = is_new
        self._wait_ms = BUSY_WAIT_MS
        self._held: list[Event] = []
        """The first changes of a revision, until the rest is read."""

    def next_request(self, cluster: Cluster, wait_ms_maximum: int) -> ReadChanges:
        """What to ask for."""
        request = EventsRequest(0, *self._range, self._place, self._with_previous, self._is_new, 0)
        wait_ms = min(self._wait_ms, wait_ms_maximum)
        return ReadChanges(b"", cluster, self._place.after, wait_ms, events=request)

    def receive(self, answer: EventsAnswer) -> Events | None:
        """Take in an answer without a failure. None if more of its revision must be read first."""
        self._is_new, self._place = False, answer.place
        self._wait_ms = BUSY_WAIT_MS if answer.events else min(2 * self._wait_ms, WAIT_MS)
        events, after = self._held, answer.place.after
        events += map(_event_of, answer.events)
        if events and events[0].item.mod_revision > after:
            return None
        self._held = [event for event in events if event.item.mod_revision > after]
        complete = tuple(events[: len(events) - len(self._held)])
        # A watch that starts in the future must not report that revision as progress.
        return Events(min(after, answer.revision), complete, after >= answer.revision)


def _event_of(stored: StoredEvent) -> Event:
    revision, key, record, previous = stored
    item = key_value_of(key, record) if record else KeyValue(key, b"", 0, revision, 0, 0)
    return Event(not record, item, key_value_of(key, previous) if previous else None)
