"""Remembers the recent pauses and unplanned elections of a replica, for its diagnosis."""

from collections import deque
from typing import Final

from raftudp.core.consensus.trace import HANDOVER, Action, TraceEvent
from raftudp.formats.wire.recent_figures import (
    ELECTION_AGO,
    ELECTIONS,
    LONGEST_PAUSE,
    PAUSE_AGO,
    PAUSES,
    RECENT_US,
)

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

    def figures(self, now_us: int) -> dict[str, int]:
        """Return the counts and times of recent pauses and elections, for a diagnosis. The figures
        for elections come last, so they are dropped first if the answer is too large; other
        replicas report the same elections.
        """
        figures: dict[str, int] = {}
        since_us = now_us - RECENT_US
        if pauses_us := [pause_us for end_us, pause_us in self._pauses if end_us > since_us]:
            figures[LONGEST_PAUSE] = max(pauses_us)
            figures[PAUSES] = len(pauses_us)
            figures[PAUSE_AGO] = now_us - self._pauses[-1][0]
        if elections := sum(then_us > since_us for then_us in self._elections_us):
            figures[ELECTIONS] = elections
            figures[ELECTION_AGO] = now_us - self._elections_us[-1]
        return figures
