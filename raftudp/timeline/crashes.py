"""Estimates from the logs when servers crashed, because a crash itself is not logged."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from raftudp.formats.wire.replica_states import NO_QUORUM, READY
from raftudp.timeline.events import NOTHING, Event, finds_leader, misses_leader
from raftudp.timeline.lanes import ROLES
from raftudp.timeline.timing import Timing

STARTING: Final = {"incarnation", "recovered", "resume", "data_damaged", "data_mended"}
"""The names of the log events that come before `started` in the stored logs of early releases.
They belong to the new process, not to the one that ended before it.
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
            if crash := _crash(end, between, leaders):
                found.append(crash)
    return sorted(found, key=lambda event: event.at_us)


class _End(NamedTuple):
    """The end of a process that did not say that it stopped."""

    last: Event
    """The last log line of the process."""
    first_us: int
    """When the process started; `-_NEVER` if that was before its log begins."""
    term: int
    """The latest term that the process knew."""
    is_voter: bool
    """Whether the process would have campaigned without a leader, as far as its log shows."""
    has_missed_leader: bool
    """Whether the process heard no leader at its last line. It may then be cut off, and silent for
    the others although it runs.
    """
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

    def end(first: int, begin: int) -> _End:
        """Describe the end of the process that logged the server's events from the index `first` to
        just before `begin`.
        """
        is_voter = True
        has_missed_leader = False
        for event in own[first:begin]:
            if event.name == "state":
                is_voter = event.state in {READY, NO_QUORUM}
            if finds_leader(event) or misses_leader(event):
                has_missed_leader = misses_leader(event)

        term = max(terms[begin - 1], 0)
        first_us = own[first - 1].at_us if first else -_NEVER
        last = _End(own[begin - 1], first_us, term, is_voter, has_missed_leader, _NEVER, NOTHING)
        if begin == len(own):
            return last
        return last._replace(start_us=own[begin].at_us, next_term=follows[begin])

    first = 0
    for number, event in enumerate(own):
        if event.name != "started":
            continue
        begin = number
        while begin > first and own[begin - 1].name in STARTING:
            begin -= 1
        if begin > 0 and own[begin - 1].name not in _ENDED:
            yield end(first, begin)
        first = number + 1
    if own and own[-1].name not in _ENDED:
        yield end(first, len(own))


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
    """What the logs show about each term's leader: its election, and campaigns without it."""

    def __init__(self, events: Sequence[Event]) -> None:
        self.elected_us: dict[int, int] = {}
        self._timings: dict[int, Timing] = {}
        """The timing of each term's leader, if its election is known."""
        self.report_terms: dict[Event, int] = {}
        """The term in which a leader logged each `member_silent`, if its election is known."""
        self._last_seen_us: dict[int, int] = {}
        """Maps each term to the last time at which its leader logged an event, or any server logged
        `follow` in that term. A leader from before the logs has the term `NOTHING`.
        """

        leading: dict[str, int] = {}
        for event in events:
            if event.name == "become_leader":
                leading[event.server] = event.term
                self.elected_us[event.term] = event.at_us
                self._timings[event.term] = event.timing
            elif event.name in {*ROLES, *STARTING} and event.name != "paused":
                leading.pop(event.server, None)

            if event.name == "member_silent" and event.server in leading:
                self.report_terms[event] = leading[event.server]

            if event.name == "follow":
                self._last_seen_us[event.term] = event.at_us
            elif event.server in leading or event.name.startswith("member_"):
                self._last_seen_us[leading.get(event.server, NOTHING)] = event.at_us

        self.unanswered: dict[Event, int | None] = {
            campaign: since_us
            for campaign, since_us in _first_campaigns(events)
            if not self._may_be_answered(campaign, events[-1].at_us)
        }
        """The first campaigns that no leader answered. Each has the time at which the others fell
        silent for its server, or None if that server can't tell.
        """

    def _may_be_answered(self, campaign: Event, end_us: int) -> bool:
        heard_us = campaign.at_us - campaign.timing.election_us
        leader = self._timings.get(campaign.term, campaign.timing)
        if end_us < heard_us + leader.silent_us:
            return True  # the logs end before a leader would have noticed

        terms = (campaign.term, NOTHING)
        return any(self._last_seen_us.get(term, -_NEVER) >= campaign.at_us for term in terms)


def _first_campaigns(events: Sequence[Event]) -> Iterator[tuple[Event, int | None]]:
    """Yield each campaign with which a server begins to miss a leader, and when the others fell
    silent, if it can tell. A server that its leader knows to be absent is left out, because it gets
    no answer anyway.
    """
    without_leader: set[str] = set()
    campaigning: set[str] = set()
    absent: set[str] = set()
    resumed_us: dict[str, int] = {}
    majority_heard_us: dict[str, int] = {}
    for event in events:
        server = event.server
        if event.name == "member_silent":
            absent.add(event.other)
        elif event.name == "stopped":
            absent.add(server)
        elif event.name == "resumed":
            resumed_us[server] = event.at_us
        elif event.name == "quorum_unheard":
            majority_heard_us[server] = event.at_us - event.timing.quorum_us
        elif event.name == "member_answers":
            absent.discard(event.other)
        elif event.name == "started":
            without_leader.add(server)
            campaigning.discard(server)
        elif finds_leader(event):
            majority_heard_us.pop(server, None)
            for servers in (without_leader, campaigning, absent):
                servers.discard(server)
        elif event.name == "pre_campaign" and server not in campaigning:
            campaigning.add(server)
            # A server that was paused can't tell when its leader fell silent.
            was_paused = event.at_us - resumed_us.get(server, -_NEVER) < event.timing.silent_us
            can_tell = server not in without_leader and not was_paused
            heard_us = majority_heard_us.get(server, event.at_us - event.timing.election_us)
            if server not in absent:
                yield event, heard_us if can_tell else None


def _crash(end: _End, between: Sequence[Event], leaders: _Leaders) -> Event | None:
    """Estimate when a process crashed, from the logs of the other servers. Returns None if it may
    still run. `between` has their events from its last line to the server's next start.
    """
    if end.has_missed_leader:
        between = ()

    server = end.last.server
    alive_us = end.last.at_us
    silent_us: list[int] = []
    for event in between:
        if event.name == "member_answers" and event.other == server:
            alive_us = event.at_us
            silent_us = []
        elif event.name == "member_silent" and event.other == server:
            # The report may be from a replaced leader, or about the server's previous process.
            is_current = leaders.report_terms.get(event, end.term) >= end.term
            since_us = event.at_us - event.timing.silent_us
            if is_current and since_us >= end.first_us:
                silent_us.append(since_us)
        elif end.is_voter and event.term >= end.term and event in leaders.unanswered:
            # There was no leader. A running voter would soon have followed a new one, or campaigned
            # too, and logged that.
            heard_us = leaders.unanswered[event]
            if heard_us is not None:
                silent_us.append(heard_us)
            elif not silent_us:
                return _crashed(end, alive_us, is_earliest=True)

    if silent_us:
        return _crashed(end, max(alive_us, min(silent_us)), is_earliest=False)
    if end.start_us == _NEVER:
        return None

    unnoticed_us = end.start_us - end.last.timing.silent_us
    if leaders.elected_us.get(end.next_term, _NEVER) < unnoticed_us:
        alive_us = max(alive_us, unnoticed_us)  # or the leader would have logged that it was silent
    return _crashed(end, alive_us, is_earliest=True)


def _crashed(end: _End, at_us: int, *, is_earliest: bool) -> Event:
    when = " at this time or later" if is_earliest else ""
    text = f"{end.last.server} ended without a log line{when}: killed, crashed, paused or cut off."
    return end.last._replace(
        at_us=at_us, name="crashed", text=text, other="", state="", is_earliest=is_earliest
    )
