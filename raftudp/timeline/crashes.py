"""Estimates from the logs when servers crashed, because a crash itself is not logged."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from raftudp.formats.wire.replica_states import NO_QUORUM, READY
from raftudp.timeline.events import NOTHING, Event
from raftudp.timeline.lanes import ROLES
from raftudp.timeline.records import NEVER, SILENT, STARTING, Leadership, Record, records_of

_TIME: Final = attrgetter("at_us")


class _End(NamedTuple):
    """The end of a process that did not say that it stopped."""

    last: Event
    """The last log line of the process."""
    term: int
    """The latest term that the process knew."""
    is_voter: bool
    """Whether the process would have campaigned without a leader, as far as its log shows."""
    start_us: int
    """When the same server's next process started; `NEVER` if the server was not restarted."""


class _Vacancy(NamedTuple):
    """A first campaign that no leader answered."""

    at_us: int
    term: int
    heard_us: int | None
    """When the others fell silent for the campaigning server. None if it can't tell."""


def with_crashes(events: Sequence[Event]) -> list[Event]:
    """Return the events with a `crashed` event added for each process that appears to have ended
    without logging a stop.

    A killed process logs nothing. So its end lies between its last line and its next start, and the
    other servers' logs narrow that period down. `events` must be in order of time.
    """
    records, leaderships = records_of(events)
    vacancies = sorted(_vacancies(records, leaderships), key=_TIME)

    found = list(events)
    for record in records.values():
        for end in _ends(record):
            if crash := _noticed_crash(end, record, vacancies):
                found.append(crash)
            elif end.start_us != NEVER:
                found.append(_unnoticed_crash(end, record, records, leaderships))
    return sorted(found, key=_TIME)


def _ends(record: Record) -> Iterator[_End]:
    end = None
    start_us = NEVER
    for event in record.events:
        if event.name in {"started", *STARTING}:
            start_us = min(start_us, event.at_us)
        if event.name in STARTING:
            continue

        if end and event.name == "started" and end.last.name not in {"stopped", "crashed"}:
            yield end._replace(start_us=start_us)

        term = end.term if end and event.term == NOTHING else max(event.term, 0)
        is_voter = end is None or event.name == "started" or end.is_voter
        if event.name == "state":
            is_voter = event.state in {READY, NO_QUORUM}
        end = _End(event, term, is_voter, NEVER)
        start_us = NEVER

    if end and end.last.name not in {"stopped", "crashed"}:
        yield end


def _vacancies(records: Mapping[str, Record], leaderships: list[Leadership]) -> Iterator[_Vacancy]:
    signs_us: dict[int, int] = {}
    """The time of the last sign of each term's leader. One from before the logs has the term 0."""
    for leader, term, _, events in leaderships:
        for event in events:
            is_leaders = event.server == leader and event.name not in {*ROLES, *STARTING}
            is_leading = is_leaders and records[leader].at(event.at_us - 1).role == "leads"
            if event.name in {"follow", "become_leader"}:
                signs_us[event.term] = event.at_us
            elif is_leading or event.name.startswith("member_"):
                signs_us[term] = event.at_us

    by_term = {leadership.term: leadership for leadership in leaderships if leadership.leader}
    for record in records.values():
        for status in record.statuses:
            campaign = status.campaign
            if campaign is None or campaign.at_us != status.since_us or status.is_written_off:
                continue

            at_us = campaign.at_us
            current = by_term.get(campaign.term)
            timing = (current.events[0] if current else campaign).timing
            noticed_us = at_us - campaign.timing.election_us + timing.silent_us
            if leaderships[-1].events[-1].at_us < noticed_us:
                continue  # the logs end before a leader would have reported the server

            known = records.get(current.leader) if current else None
            pause = known.at(at_us).absence("paused") if known else None
            sign_us = max(signs_us.get(term, -NEVER) for term in (campaign.term, 0))
            if sign_us >= at_us and not (pause and pause.to_us > noticed_us):
                continue  # the leader still ran

            recent = record.during(at_us - campaign.timing.silent_us, at_us)
            is_new = status.lost is not None and status.lost.name == "started"
            can_tell = not is_new and not any(one.absence("paused") for one in recent)
            yield _Vacancy(at_us, campaign.term, status.heard_us if can_tell else None)


def _alive_us(end: _End, record: Record) -> int:
    """When a process was last known to run: at its last line, or when it answered a leader."""
    statuses = record.during(end.last.at_us, end.start_us)
    ended = [one for status in statuses for one in status.absences if one.to_us < end.start_us]
    return max([end.last.at_us, *(one.to_us for one in ended if one.ending != "remove")])


def _noticed_crash(end: _End, record: Record, vacancies: list[_Vacancy]) -> Event | None:
    """The crash that a leader's report or another server's campaign shows, if any does."""
    if record.at(end.last.at_us).role in {"misses", "campaigns"}:
        return None  # it may be cut off, and silent for the others although it runs

    alive_us = _alive_us(end, record)
    silences = [status.absence(SILENT) for status in record.during(alive_us, end.start_us - 1)]
    silent_us = min((silence.from_us for silence in silences if silence), default=NEVER)

    # Without a leader, a running voter would soon have campaigned or followed, and logged that.
    first = bisect_right(vacancies, alive_us, key=_TIME)
    last = bisect_left(vacancies, end.start_us, key=_TIME)
    for at_us, term, heard_us in vacancies[first:last]:
        if not end.is_voter or term < end.term:
            continue
        if heard_us is not None:
            silent_us = min(silent_us, heard_us)
        elif at_us < silent_us:
            return _crashed(end, alive_us, is_earliest=True)

    if silent_us == NEVER:
        return None
    return _crashed(end, max(alive_us, silent_us), is_earliest=False)


def _unnoticed_crash(
    end: _End, record: Record, records: Mapping[str, Record], leaderships: list[Leadership]
) -> Event:
    """The earliest time of a crash that only the server's next start shows."""
    alive_us = _alive_us(end, record)
    unnoticed_us = end.start_us - end.last.timing.silent_us
    current = leaderships[bisect_right(leaderships, unnoticed_us, key=attrgetter("from_us")) - 1]

    # A leader that ran before and after the restart would have reported a longer silence.
    if leader := records.get(current.leader):
        statuses = leader.during(unnoticed_us, end.start_us)
        has_led = all(one.role == "leads" and not one.absences for one in statuses)
        later = record.during(end.start_us, current.events[-1].at_us)
        if has_led and any(one.role == "follows" for one in later):
            alive_us = max(alive_us, unnoticed_us)
    return _crashed(end, alive_us, is_earliest=True)


def _crashed(end: _End, at_us: int, *, is_earliest: bool) -> Event:
    when = " at this time or later" if is_earliest else ""
    text = f"{end.last.server} ended without a log line{when}: killed, crashed, paused or cut off."
    return end.last._replace(
        at_us=at_us, name="crashed", text=text, other="", state="", is_earliest=is_earliest
    )
