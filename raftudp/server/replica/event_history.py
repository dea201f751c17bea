"""The latest events of a replica, for clients that ask what happened."""

from typing import Final

from raftudp.core.consensus.trace import Action, TraceEvent
from raftudp.formats.wire.admin_messages import PastEvent
from raftudp.limits import EVENT_DETAIL_CHARACTERS, EVENTS_MAXIMUM

_LEFT_OUT: Final = frozenset({Action.UPDATE_TERM, Action.MEMBERSHIP, Action.TRUNCATE})
"""The events that are not remembered, because they follow from other events."""


class EventHistory:
    """Remembers the latest `EVENTS_MAXIMUM` events. An event that is repeated in the same term is
    kept once, with its latest time.
    """

    def __init__(self) -> None:
        self._times_us: dict[TraceEvent, int] = {}
        """The time at which each event last occurred, by event, oldest first."""

    def add(self, event: TraceEvent, now_us: int) -> None:
        if event.action in _LEFT_OUT:
            return

        known = TraceEvent(event.action, event.term, 0, event.other, event.detail)
        self._times_us.pop(known, None)
        self._times_us[known] = now_us
        if len(self._times_us) > EVENTS_MAXIMUM:
            oldest = next(iter(self._times_us))
            del self._times_us[oldest]

    def latest(self, now_us: int) -> tuple[PastEvent, ...]:
        """All events, the oldest one first."""
        events = []
        for event, then_us in self._times_us.items():
            age_us = now_us - then_us
            other_name = "" if event.other is None else event.other.name
            detail = event.detail[:EVENT_DETAIL_CHARACTERS]
            events.append(PastEvent(age_us, event.action, event.term, other_name, detail))
        return tuple(events)
