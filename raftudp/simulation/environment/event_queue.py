"""The event queue of the simulation.

Times are in microseconds; events with equal times run in the order in which they were added.
"""

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any, Final

from raftudp.simulation.checks.violations import Stuck

EVENTS_MAXIMUM: Final = 3_000_000
"""The largest number of events in one call of `run_until`. More events raise `Stuck`. No ordinary
run comes near this limit.
"""


class EventQueue:
    """Events ordered by time.

    The order is deterministic: each event has its own number, so callbacks are never compared.
    """

    __slots__ = ("_booked", "_events", "now_us")

    def __init__(self) -> None:
        self.now_us = 0
        self._booked = 0
        self._events: list[tuple[int, int, Callable[..., None], tuple[Any, ...]]] = []

    def at(self, when_us: int, action: Callable[..., None], *arguments: Any) -> None:
        """Schedule a call. A time in the past means now."""
        self._booked += 1
        heappush(self._events, (max(when_us, self.now_us), self._booked, action, arguments))

    def after(self, wait_us: int, action: Callable[..., None], *arguments: Any) -> None:
        """Schedule a call of `action` in `wait_us` simulated microseconds."""
        self.at(self.now_us + wait_us, action, *arguments)

    def run_until(self, end_us: int) -> int:
        """Run all events that are due by `end_us`, and advance the simulated time to `end_us`.

        Returns the number of events that ran.
        """
        events = self._events
        made = 0
        while events and events[0][0] <= end_us:
            self.now_us, _, action, arguments = heappop(events)
            action(*arguments)
            made += 1
            if made > EVENTS_MAXIMUM:
                raise Stuck(f"{made} events up to {self.now_us / 1e6:.3f} s: a storm of messages")

        self.now_us = end_us
        return made
