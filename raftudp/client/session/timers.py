"""Timers and deadlines of a session. The caller passes the time."""

import heapq
from collections.abc import Callable, Iterator
from itertools import count
from random import Random
from typing import Final

RETRY_US_MINIMUM: Final = 100_000
"""The lower limit of a request's timeout, before random variation. The timeout doubles with each
retry.
"""
RETRY_US_MAXIMUM: Final = 1_000_000
"""The upper limit of a request's timeout, before random variation. A replica drops a queued request
that is not repeated within twice this time.
"""
NEGLIGIBLE_US: Final = RETRY_US_MINIMUM // 10
"""The time below which round trips and their estimate are too short to affect the timeout. While
both are below it, `note_unless_lost` leaves the estimate as it is.
"""
UNUSED_TIMES_MAXIMUM: Final = 1_024
"""How far the heap of `Deadlines` may grow beyond twice the number of deadlines in use. A larger
heap is rebuilt without the deadlines of ended operations.
"""

type TimerAction = Callable[[int], None]
"""A timer's callback. Its argument is the current time in microseconds."""


def retry_us(
    tries: int,
    random: Random,
    maximum_us: int = RETRY_US_MAXIMUM,
    minimum_us: int = RETRY_US_MINIMUM,
) -> int:
    """How long to wait for an answer after `tries` unanswered requests.

    The time grows exponentially and is random within a quarter, so that many clients of a lost
    leader do not repeat their requests at the same moment.
    """
    interval_us = min(minimum_us << min(tries, 10), maximum_us)
    return int(interval_us * (0.75 + random.random() / 2))


class RoundTrips:
    """Estimates how long answers take (RFC 6298, section 2).

    A busy leader answers later than an idle one. With a fixed timeout, its clients would repeat
    their requests, which would double its work.
    """

    def __init__(self) -> None:
        self._smoothed_us: int | None = None
        self._variation_us = 0
        self.timeout_us = RETRY_US_MINIMUM
        """How long to wait for an answer after the first transmission of a request, before random
        variation.
        """
        self.soonest_us = RETRY_US_MINIMUM * 3 // 4
        """The shortest time that random variation can make of `timeout_us`."""
        self._was_late = False
        self._wanted_us = RETRY_US_MINIMUM
        """The timeout that the round trips call for, before its limits apply."""

    def note_unless_lost(self, round_trip_us: int) -> None:
        """Record a round-trip time, measured from the first transmission of a request. A time above
        the timeout is ignored, unless the previous one was above it too.

        A single late answer probably means a lost datagram, and a longer timeout would only delay
        the next repetition. Consecutive late answers must count, or the timeout would never adapt
        to a slow server.
        """
        if round_trip_us < NEGLIGIBLE_US and self._wanted_us < NEGLIGIBLE_US:
            self._was_late = False
            return

        was_late = self._was_late
        self._was_late = round_trip_us > self.timeout_us
        if was_late or not self._was_late:
            self.note(round_trip_us)

    def note(self, round_trip_us: int) -> None:
        """Record a round-trip time, measured from the first transmission of a request."""
        round_trip_us = min(round_trip_us, RETRY_US_MAXIMUM)  # so an overload is soon forgotten
        if self._smoothed_us is None:
            self._smoothed_us = round_trip_us
            self._variation_us = round_trip_us // 2
        else:
            difference_us = round_trip_us - self._smoothed_us
            self._variation_us += (abs(difference_us) - self._variation_us) // 4
            self._smoothed_us += difference_us // 8
        margin_us = max(4 * self._variation_us, self._smoothed_us // 4)
        # `retry_us` subtracts up to a quarter. Adding a third makes up for that.
        self._wanted_us = (self._smoothed_us + margin_us) * 4 // 3
        self.timeout_us = min(max(self._wanted_us, RETRY_US_MINIMUM), RETRY_US_MAXIMUM)
        self.soonest_us = self.timeout_us * 3 // 4


class Deadlines:
    """The deadlines of operations, by handle.

    Operations that are submitted together have the same deadline, and most end before it. So an
    operation costs two dictionary entries, and the heap has each time only once.
    """

    def __init__(self) -> None:
        self._times: list[int] = []
        self._handles: dict[int, dict[int, None]] = {}
        """The handles of the unfinished operations, as ordered sets, by deadline. The heap `_times`
        may also contain deadlines that are no longer keys here.
        """
        self._time_of: dict[int, int] = {}

    def __iter__(self) -> Iterator[int]:
        """Iterate over the handles of the operations, in the order in which their deadlines were
        added.
        """
        return iter(self._time_of)

    def __contains__(self, handle: int) -> bool:
        return handle in self._time_of

    def add(self, handle: int, deadline_us: int) -> None:
        self._time_of[handle] = deadline_us
        handles = self._handles.get(deadline_us)
        if handles is None:
            heapq.heappush(self._times, deadline_us)
            self._handles[deadline_us] = {handle: None}
        else:
            handles[handle] = None

    def remove(self, handle: int) -> None:
        time_us = self._time_of.pop(handle)
        handles = self._handles[time_us]
        del handles[handle]
        if not handles:
            del self._handles[time_us]
            if len(self._times) > 2 * len(self._handles) + UNUSED_TIMES_MAXIMUM:
                self._times = sorted(self._handles)

    def postpone(self, handle: int, deadline_us: int) -> None:
        """Give an operation that has not ended a new deadline."""
        self.remove(handle)
        self.add(handle, deadline_us)

    def time_of(self, handle: int) -> int:
        """The deadline of an operation that has not ended."""
        return self._time_of[handle]

    def next_us(self) -> int | None:
        """The earliest deadline, or None."""
        times = self._times
        while times:
            if times[0] in self._handles:
                return times[0]
            heapq.heappop(times)
        return None

    def due(self, now_us: int) -> list[int]:
        """The operations whose deadline has passed, earliest first. They stay until they are
        removed.
        """
        due: dict[int, None] = {}
        times = self._times
        places = [0]
        for place in places:  # visits only the top of the heap
            if place < len(times) and times[place] <= now_us:
                due[times[place]] = None
                places += (2 * place + 1, 2 * place + 2)
        return [handle for time_us in sorted(due) for handle in self._handles.get(time_us, ())]


class Timer:
    """One scheduled action."""

    __slots__ = ("action",)

    def __init__(self, action: TimerAction) -> None:
        self.action: TimerAction | None = action

    def cancel(self) -> None:
        self.action = None


class Timers:
    """All scheduled actions, in order of time. Actions for the same time run in the order of
    scheduling.
    """

    def __init__(self) -> None:
        self._heap: list[tuple[int, int, Timer]] = []
        self._numbers = count()
        self.fired_us = 0
        """The time of the latest `fire`."""

    def schedule(self, when_us: int, action: TimerAction) -> Timer:
        """Run `action` at `when_us`."""
        timer = Timer(action)
        heapq.heappush(self._heap, (when_us, next(self._numbers), timer))
        return timer

    def wake_up_at(self, when_us: int) -> Timer:
        """Schedule a timer without an action, so that the session's caller wakes up at `when_us`
        and sends the outgoing messages.
        """
        return self.schedule(when_us, lambda _: None)

    def next_us(self) -> int | None:
        """When the next action is due, or None."""
        while self._heap:
            when_us, _, timer = self._heap[0]
            if timer.action is not None:
                return when_us
            heapq.heappop(self._heap)
        return None

    def fire(self, now_us: int) -> None:
        """Run all actions that are due."""
        self.fired_us = now_us
        heap = self._heap
        while heap and heap[0][0] <= now_us:
            timer = heapq.heappop(heap)[2]
            action = timer.action
            timer.action = None
            if action is not None:
                action(now_us)
