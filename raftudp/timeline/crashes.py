"""Estimates from the logs when servers crashed, because a crash itself is not logged."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from raftudp.timeline.events import NOTHING, Event
from raftudp.timeline.lanes import ROLES

STARTING: Final = {"incarnation", "recovered", "resume", "data_damaged", "data_mended"}
"""The names of the log events that replicas of earlier raftudp versions write before `started`.
They belong to the new process, not to the one that ended before it.
"""
SILENT_US: Final = 2_000_000
"""The time for which a member has not answered when its leader logs `member_silent`. It is
subtracted from that line's time to estimate when the member crashed.
"""
ELECTION_US: Final = 300_000
"""The assumed time that a follower has been without a leader when it logs `pre_campaign`. It is
subtracted from that line's time to estimate when another server crashed.
"""
_ENDED: Final = {"stopped", "crashed"}
_NEVER: Final = 1 << 62


def with_crashes(events: Sequence[Event]) -> list[Event]:
    """Return the events with a `crashed` event added for each process that appears to have ended
    without logging a stop.

    A killed process logs nothing. So its end lies between its last line and its next start, and the
    other servers' logs narrow that period down. `events` must be in order of time.
    """
    found = list(events)
    leaders = _Leaders(events)
    for server in sorted({event.server for event in events}):
        own = [event for event in events if event.server == server]
        others = [event for event in events if event.server != server]
        times_us = [event.at_us for event in others]
        for end in _ends(own):
            first = bisect_right(times_us, end.last.at_us)
            between = others[first : bisect_left(times_us, end.start_us)]
            at_us = _crash_us(end, between, leaders)
            if at_us is not None:
                text = f"{server} ended without a log line: killed, crashed or cut off."
                found.append(end.last._replace(at_us=at_us, name="crashed", text=text, other=""))
    return sorted(found, key=lambda event: event.at_us)


class _End(NamedTuple):
    """The end of a process that did not say that it stopped."""

    last: Event
    """The last log line of the process."""
    term: int
    """The latest term that the process knew."""
    start_us: int
    """When the same server's next process started; `_NEVER` if the server was not restarted."""
    next_term: int
    """The term in which the server first followed a leader after its restart; `NOTHING` if it never
    did.
    """


def _ends(own: Sequence[Event]) -> Iterator[_End]:
    terms = _latest_terms(event.term for event in own)
    """The term that the server knew after each event."""
    follows = _latest_terms(
        event.term if event.name == "follow" else NOTHING for event in reversed(own)
    )[::-1]
    """For each of the server's events, the term of the first `follow` event at or after it;
    `NOTHING` if there is none.
    """

    def end(begin: int) -> _End:
        """Describe the end of the process that logged the event just before index `begin` in the
        server's events.
        """
        last = own[begin - 1]
        term = max(terms[begin - 1], 0)
        if begin == len(own):
            return _End(last, term, _NEVER, NOTHING)
        return _End(last, term, own[begin].at_us, follows[begin])

    first = 0
    for number, event in enumerate(own):
        if event.name != "started":
            continue
        begin = number
        while begin > first and own[begin - 1].name in STARTING:
            begin -= 1
        if begin > 0 and own[begin - 1].name not in _ENDED:
            yield end(begin)
        first = number + 1
    if own and own[-1].name not in _ENDED:
        yield end(len(own))


def _latest_terms(terms: Iterable[int]) -> list[int]:
    """Return `terms` with each `NOTHING` replaced by the nearest preceding term, if there is
    one.
    """
    found = []
    latest = NOTHING
    for term in terms:
        latest = latest if term == NOTHING else term
        found.append(latest)
    return found


class _Leaders:
    """The times at which each term's leader was elected and was last seen."""

    def __init__(self, events: Sequence[Event]) -> None:
        self.elected_us: dict[int, int] = {}
        self.last_seen_us: dict[int, int] = {}
        """Maps each term to the last time at which its leader logged an event, or any server logged
        `follow` or `commit` in that term.
        """

        leading: dict[str, int] = {}
        for event in events:
            if event.name == "become_leader":
                leading[event.server] = event.term
                self.elected_us[event.term] = event.at_us
            elif event.name in ROLES or event.name in STARTING:
                leading.pop(event.server, None)

            if event.name in {"follow", "commit"}:
                self.last_seen_us[event.term] = event.at_us
            elif event.server in leading:
                self.last_seen_us[leading[event.server]] = event.at_us


def _crash_us(end: _End, between: Sequence[Event], leaders: _Leaders) -> int | None:
    """Estimate when a process crashed, from the logs of the other servers. Returns None if it may
    still run. `between` has their events from its last line to the server's next start.
    """
    server = end.last.server
    alive_us = end.last.at_us
    silent_us: list[int] = []
    for event in between:
        if event.name == "member_answers" and event.other == server:
            alive_us = event.at_us
            silent_us = []
        elif event.name == "member_silent" and event.other == server:
            silent_us.append(event.at_us - SILENT_US)
        elif (
            event.name == "pre_campaign"
            and event.term >= end.term
            and event.at_us > leaders.last_seen_us.get(event.term, 0)
        ):
            # There was no leader. A running server would soon have followed a new one, or
            # campaigned too, and logged that.
            silent_us.append(event.at_us - ELECTION_US)

    if silent_us:
        return max(alive_us, min(silent_us))
    if end.start_us == _NEVER:
        return None

    unnoticed_us = end.start_us - SILENT_US
    if leaders.elected_us.get(end.next_term, _NEVER) < unnoticed_us:
        return max(alive_us, unnoticed_us)  # or the leader would have logged that it was silent
    return alive_us
