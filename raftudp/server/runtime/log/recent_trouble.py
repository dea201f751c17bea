"""Remembers the recent pauses and unplanned elections of a replica, for its diagnosis."""

from collections import deque
from typing import Final

from raftudp.core.consensus.trace import HANDOVER, Action, TraceEvent
from raftudp.diagnosis.measurements import RECENT_US, RecentEvents

KEPT_MAXIMUM: Final = 1_000


class RecentTrouble:
    """Counts the pauses and elections within `RECENT_US`."""

    def __init__(self) -> None:
        self._pauses: deque[tuple[int, int]] = deque(maxlen=KEPT_MAXIMUM)
        """The end time and the duration of each of the latest pauses of this process, in
        microseconds, oldest first.
        """
        self._elections_us: deque[int] = deque(maxlen=KEPT_MAXIMUM)
        self._led_term = 0
        """The latest term whose leader this instance knew."""
        self._planned_term = 0

    def note_pause(self, pause_us: int, now_us: int) -> None:
        self._pauses.append((now_us, pause_us))

    def note_event(self, event: TraceEvent, now_us: int) -> None:
        if event.detail == HANDOVER:
            self._planned_term = event.term
        elif event.action is Action.OVER:
            self._led_term = 0
        elif event.action in (Action.FOLLOW, Action.BECOME_LEADER):
            if self._led_term and event.term not in (self._led_term, self._planned_term):
                self._elections_us.append(now_us)
            self._led_term = event.term

    def events(self, now_us: int) -> RecentEvents:
        """Return the counts and times of recent pauses and elections, for a diagnosis."""
        since_us = now_us - RECENT_US
        events = RecentEvents()

        if pauses_us := [pause_us for end_us, pause_us in self._pauses if end_us > since_us]:
            latest_end_us, _ = self._pauses[-1]
            events = events._replace(
                pauses=len(pauses_us),
                longest_pause_us=max(pauses_us),
                pause_ago_us=now_us - latest_end_us,
            )

        if elections := sum(then_us > since_us for then_us in self._elections_us):
            ago_us = now_us - self._elections_us[-1]
            events = events._replace(elections=elections, election_ago_us=ago_us)
        return events
