"""Estimates from the logs when servers crashed, because a crash itself is not logged."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from raftudp.formats.wire.replica_states import NO_QUORUM, READY
from raftudp.timeline.events import ABOUT_MEMBER, NOTHING, Event, Name
from raftudp.timeline.lanes import ROLES
from raftudp.timeline.records import (
    BEFORE_STARTED,
    FIRST_TERM,
    NEVER,
    Leadership,
    Record,
    Role,
    Status,
    records_of,
)

_TIME: Final = attrgetter("at_us")
_LOGGED_ENDS: Final = (Name.STOPPED, Name.CRASHED)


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
    last = None
    term = FIRST_TERM
    is_voter = True
    start_us = NEVER

    for event in record.events:
        if event.name in BEFORE_STARTED:
            start_us = min(start_us, event.at_us)
            continue

        if event.name == Name.STARTED:
            if last and last.name not in _LOGGED_ENDS:
                yield _End(last, term, is_voter, min(start_us, event.at_us))
            is_voter = True
        elif event.name == Name.STATE:
            is_voter = event.state in {READY, NO_QUORUM}

        if event.term != NOTHING:
            term = event.term
        last = event
        start_us = NEVER

    if last and last.name not in _LOGGED_ENDS:
        yield _End(last, term, is_voter, NEVER)


def _last_signs_us(
    records: Mapping[str, Record], leaderships: list[Leadership]
) -> dict[int | None, int]:
    """The time of the last sign of each leader, by its `Leadership.term`."""
    signs_us: dict[int | None, int] = {}
    for leader, term, _, events in leaderships:
        for event in events:
            is_leaders = event.server == leader and event.name not in {*ROLES, *BEFORE_STARTED}
            is_leading = is_leaders and records[event.server].at(event.at_us - 1).role is Role.LEADS
            if event.name in {Name.FOLLOW, Name.BECOME_LEADER}:
                signs_us[event.term] = event.at_us
            elif is_leading or event.name.startswith(ABOUT_MEMBER):
                signs_us[term] = event.at_us
    return signs_us


def _first_campaigns(records: Mapping[str, Record]) -> Iterator[tuple[Record, Status, Event]]:
    """Each campaign that begins while a leader would expect the server to answer."""
    for record in records.values():
        for status in record.statuses:
            campaign = status.campaign
            if campaign and campaign.at_us == status.since_us and not status.is_written_off:
                yield record, status, campaign


def _vacancies(records: Mapping[str, Record], leaderships: list[Leadership]) -> Iterator[_Vacancy]:
    signs_us = _last_signs_us(records, leaderships)
    unknown_leader_us = signs_us.get(None, -NEVER)  # it may have led in any term
    by_term = {leadership.term: leadership for leadership in leaderships if leadership.leader}

    for record, status, campaign in _first_campaigns(records):
        at_us = campaign.at_us
        current = by_term.get(campaign.term)
        timing = current.events[0].timing if current else campaign.timing
        noticed_us = at_us - campaign.timing.election_us + timing.silent_us
        last_event = leaderships[-1].events[-1]
        if last_event.at_us < noticed_us:
            continue  # the logs end before a leader would have reported the server

        leader = records.get(current.leader) if current and current.leader else None
        pause = leader.at(at_us).absence(Name.PAUSED) if leader else None
        sign_us = max(signs_us.get(campaign.term, -NEVER), unknown_leader_us)
        is_long_paused = pause is not None and pause.to_us > noticed_us
        if sign_us >= at_us and not is_long_paused:
            continue  # the leader still ran

        recent = record.during(at_us - campaign.timing.silent_us, at_us)
        is_new = status.lost is not None and status.lost.name == Name.STARTED
        was_paused = any(one.absence(Name.PAUSED) for one in recent)
        can_tell = not is_new and not was_paused
        heard_us = status.heard_us if can_tell else None
        yield _Vacancy(at_us, campaign.term, heard_us)


def _alive_us(end: _End, record: Record) -> int:
    """When a process was last known to run: at its last line, or when it answered a leader."""
    statuses = record.during(end.last.at_us, end.start_us)
    ended = [one for status in statuses for one in status.absences if one.to_us < end.start_us]
    returns_us = [one.to_us for one in ended if one.ending != Name.REMOVE]
    return max([end.last.at_us, *returns_us])


def _noticed_crash(end: _End, record: Record, vacancies: list[_Vacancy]) -> Event | None:
    """The crash that a leader's report or another server's campaign shows, if any does."""
    if record.at(end.last.at_us).misses_leader:
        return None  # it may be cut off, and silent for the others although it runs

    alive_us = _alive_us(end, record)
    statuses = record.during(alive_us, end.start_us - 1)
    silences = [status.absence(Name.MEMBER_SILENT) for status in statuses]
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
    begun_count = bisect_right(leaderships, unnoticed_us, key=attrgetter("from_us"))
    current = leaderships[begun_count - 1]

    # A leader that ran before and after the restart would have reported a longer silence.
    leader = None if current.leader is None else records.get(current.leader)
    if leader:
        statuses = leader.during(unnoticed_us, end.start_us)
        has_led = all(one.role is Role.LEADS and not one.absences for one in statuses)
        later = record.during(end.start_us, current.events[-1].at_us)
        if has_led and any(one.role is Role.FOLLOWS for one in later):
            alive_us = max(alive_us, unnoticed_us)
    return _crashed(end, alive_us, is_earliest=True)


def _crashed(end: _End, at_us: int, *, is_earliest: bool) -> Event:
    when = " at this time or later" if is_earliest else ""
    text = f"{end.last.server} ended without a log line{when}: killed, crashed, paused or cut off."
    return end.last._replace(
        at_us=at_us, name=Name.CRASHED, text=text, other=None, state=None, is_earliest=is_earliest
    )
