"""Converts events to the JSON that `web/chart.js` draws."""

from collections.abc import Sequence

from raftudp.timeline.events import OBSERVED, Event, kind_of
from raftudp.timeline.lanes import cuts, spans
from raftudp.timeline.story import Outage, duration_text, story


def chart_data(
    events: Sequence[Event], servers: Sequence[str], zero_us: int, end_us: int, margin_us: int = 0
) -> dict[str, object]:
    """Build the chart's JSON data: each server's roles, events and outages, and the summary's
    sentences. Times are in microseconds after `zero_us`.

    `servers` has the order of the lanes, and the servers of all events. Lanes continue for
    `margin_us` after `end_us`, so that the last roles can be seen.
    """
    lane = {server: place for place, server in enumerate(servers)}
    sentences, outages = story(events, end_us)

    def other_lane(event: Event) -> int:
        return -1 if event.other is None else lane.get(event.other, -1)

    def outage_row(outage: Outage) -> tuple[object, ...]:
        place = None if outage.server is None else lane[outage.server]
        from_us = outage.from_us - zero_us
        to_us = outage.to_us - zero_us
        return place, from_us, to_us, outage.is_upper_bound, outage.duration

    return {
        "duration": end_us + margin_us - zero_us,
        "servers": servers,
        "spans": [
            (
                *(lane[server], from_us - zero_us, to_us - zero_us),
                *(role, term, duration_text(to_us - from_us)),
            )
            for server, from_us, to_us, role, term in spans(events, end_us + margin_us)
        ],
        "cuts": [
            (lane[server], from_us - zero_us, to_us - zero_us, label)
            for server, from_us, to_us, label in cuts(events, end_us + margin_us)
        ],
        "events": [
            (
                *(event.at_us - zero_us, lane[event.server], kind_of(event), event.term),
                *(event.log_index, other_lane(event), event.text),
            )
            for event in events
            if event.name != OBSERVED
        ],
        "outages": [
            outage_row(outage)
            for outage in outages
            if outage.server is None or outage.server in lane
        ],
        "without_leader": _total_without_leader(outages),
        "story": [
            (from_us - zero_us, to_us - zero_us, severity, text)
            for from_us, to_us, severity, text in sentences
        ],
    }


def _total_without_leader(outages: Sequence[Outage]) -> str | None:
    """The sum of the times without a leader, in words. None if there was no such time."""
    gaps = [outage for outage in outages if outage.server is None]
    if not gaps:
        return None

    total_us = sum(gap.to_us - gap.from_us for gap in gaps)
    is_upper_bound = any(gap.is_upper_bound for gap in gaps)
    return Outage(server=None, from_us=0, to_us=total_us, is_upper_bound=is_upper_bound).duration
