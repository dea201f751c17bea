"""Joins the events of several logs into one history, with the pauses and crashes that they show."""

from collections.abc import Iterable, Iterator
from operator import attrgetter
from typing import Final

from raftudp.timeline.crashes import with_crashes
from raftudp.timeline.events import Event, Name
from raftudp.timeline.timing import Timing

PAUSE_US: Final = 1_000_000
"""The shortest duration of `stood_still` that the timeline shows as a pause."""
_TIME: Final = attrgetter("at_us")


def history_of(logged: Iterable[Event]) -> list[Event]:
    """Return the events in order of time. Lines that several logs have count once."""
    events = sorted(dict.fromkeys(logged), key=_TIME)
    events = sorted(_with_pauses(_with_timing(events)), key=_TIME)
    return with_crashes(events)


def _with_timing(events: Iterable[Event]) -> Iterator[Event]:
    """Give each event the timing of its server's latest `started`."""
    timings: dict[str, Timing] = {}
    for event in events:
        if event.name == Name.STARTED:
            timings[event.server] = event.timing
        yield event._replace(timing=timings.get(event.server, event.timing))


def _with_pauses(events: Iterable[Event]) -> Iterator[Event]:
    latest_us: dict[str, int] = {}
    for event in events:
        server = event.server
        if event.name == Name.STOOD_STILL and event.duration_us >= PAUSE_US:
            # A long iteration of the event loop counts as a pause too, and may have logged lines.
            began_us = max(event.at_us - event.duration_us, latest_us.get(server, 0))
            yield Event(began_us, server, Name.PAUSED, f"{server} stands still.")
            yield Event(event.at_us, server, Name.RESUMED, f"{server} continues.")

        latest_us[server] = event.at_us
        yield event
