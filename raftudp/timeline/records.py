"""Keeps one record for each server: its role over time, and when it was absent, by what evidence.

Only this module follows the events one by one. `crashes.py` and `story.py` read its records.
"""

from bisect import bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from operator import attrgetter
from typing import Final, NamedTuple

from raftudp.formats.wire.replica_states import NO_QUORUM, READY
from raftudp.timeline.events import Event, LaneRole, Name

NEVER: Final = 1 << 62
FIRST_TERM: Final = 0
"""The term in which each server begins. It has no leader."""
ENDS_PROCESS: Final = (Name.STOPPED, Name.CRASHED, Name.KILLED, Name.WIPED)
BEFORE_STARTED: Final = {
    Name.INCARNATION,
    Name.RECOVERED,
    Name.RESUME,
    Name.DATA_DAMAGED,
    Name.DATA_MENDED,
}
"""The names of the log events that come before `started` in the stored logs of early releases.
They belong to the new process, not to the one that ended before it.
"""
_IS_HEARD: Final = (
    Name.MEMBER_ANSWERS,
    Name.CLUSTER_WHOLE,
    Name.TIMEOUT,
    Name.BECOME_LEADER,
    Name.FOLLOW,
)
_ENDINGS: Final[Mapping[str, tuple[str, ...]]] = {
    **dict.fromkeys(ENDS_PROCESS, (Name.STARTED, Name.REMOVE)),
    Name.PAUSED: (Name.STARTED, Name.REMOVE, Name.RESUMED),
    Name.UNREACHABLE: (Name.STARTED, Name.REMOVE, Name.RESUMED, Name.REACHABLE),
    Name.CUT_OFF: (Name.REMOVE, Name.HEALED),
    Name.MEMBER_SILENT: (Name.STARTED, Name.REMOVE, *_IS_HEARD),
}
"""Maps each event that begins an absence to the events that end it, by name."""
_SINCE: Final = attrgetter("since_us")


@dataclass(slots=True)
class Absence:
    """A time in which a server did not take part."""

    evidence: Event
    from_us: int
    to_us: int = NEVER
    ending: str | None = None
    """The name of the event that ended the absence, if one has."""
    may_have_ended_earlier: bool = False


class Role(Enum):
    """A server's relation to the leader."""

    LEADS = auto()
    FOLLOWS = auto()
    WAITS = auto()
    """It has started, ended or stepped down, and has neither found nor missed a leader since."""
    MISSES = auto()
    CAMPAIGNS = auto()


class Status(NamedTuple):
    """What is known about a server from `since_us` until its next status."""

    since_us: int
    role: Role
    lost: Event | None = None
    """The event that made the server wait, if it has found no leader since."""
    campaign: Event | None = None
    """The server's first `pre_campaign` since it last waited or had a leader."""
    is_written_off: bool = False
    """Whether a leader knows that the server has stopped or is silent, and expects no answer."""
    is_removed: bool = False
    absences: tuple[Absence, ...] = ()

    @property
    def heard_us(self) -> int:
        """When the server last heard its leader, or its majority. `NEVER` if it misses neither."""
        if self.lost and self.lost.name == Name.QUORUM_UNHEARD:
            return self.lost.at_us - self.lost.timing.quorum_us
        if self.campaign:
            return self.campaign.at_us - self.campaign.timing.election_us
        return NEVER

    @property
    def misses_leader(self) -> bool:
        return self.role in {Role.MISSES, Role.CAMPAIGNS}

    def absence(self, *names: str) -> Absence | None:
        """The earliest of the absences whose evidence has one of these names."""
        return next((one for one in self.absences if one.evidence.name in names), None)


class Record:
    """One server's events, statuses and absences, each in order of time."""

    def __init__(self, *, is_running: bool) -> None:
        """A server that already runs when its log begins is assumed to follow a leader."""
        self.events: list[Event] = []
        self.statuses = [Status(-NEVER, Role.FOLLOWS if is_running else Role.WAITS)]
        self.absences: list[Absence] = []

    def at(self, at_us: int) -> Status:
        """The status after all events up to and including that time."""
        return self.during(at_us, at_us)[0]

    def during(self, from_us: int, to_us: int) -> list[Status]:
        """The status at `from_us`, and the later ones up to and including `to_us`."""
        first = bisect_right(self.statuses, from_us, key=_SINCE) - 1
        end = bisect_right(self.statuses, to_us, key=_SINCE)
        return self.statuses[first:end]

    def add(self, event: Event) -> None:
        """Record an event of this server, or what another server's event says about it."""
        before = self.statuses[-1]
        status = _role_after(event, before)._replace(absences=self._absences_after(event))
        if event.name in {Name.STOPPED, Name.MEMBER_SILENT, *_IS_HEARD}:
            status = status._replace(is_written_off=event.name not in _IS_HEARD)
        if event.name in {Name.REMOVE, Name.FOLLOW, Name.BECOME_LEADER}:
            status = status._replace(is_removed=event.name == Name.REMOVE)

        if status != before:
            self.statuses.append(status._replace(since_us=event.at_us))

    def _absences_after(self, event: Event) -> tuple[Absence, ...]:
        status = self.statuses[-1]
        for absence in status.absences:
            if event.name in _ENDINGS[absence.evidence.name]:
                absence.to_us = event.at_us
                absence.ending = event.name
                absence.may_have_ended_earlier = event.is_latest

        lasting = tuple(one for one in status.absences if one.ending is None)
        if event.name not in _ENDINGS or status.absence(event.name):
            return lasting

        from_us = event.at_us
        if event.name == Name.MEMBER_SILENT:
            from_us -= event.timing.silent_us
            if any(one.absences for one in self.during(from_us, event.at_us)):
                return lasting  # an absence that is already known explains the silence
            if status.role is Role.FOLLOWS:
                from_us = max(from_us, status.since_us)

        begun = Absence(event, from_us)
        self.absences.append(begun)
        return (*lasting, begun)


def _finds_leader(event: Event) -> bool:
    """Whether the server leads or follows after this event."""
    is_seen = event.state == READY or event.role is LaneRole.LEADER
    return is_seen or event.name in {Name.BECOME_LEADER, Name.FOLLOW}


def _misses_leader(event: Event) -> bool:
    """Whether the server hears no leader after this event."""
    is_campaigning = event.role in {LaneRole.PRE_CANDIDATE, LaneRole.CANDIDATE}
    return is_campaigning or event.name == Name.PRE_CAMPAIGN or event.state == NO_QUORUM


def _role_after(event: Event, status: Status) -> Status:
    if event.name == Name.BECOME_LEADER or event.role is LaneRole.LEADER:
        return status._replace(role=Role.LEADS, lost=None, campaign=None)
    if _finds_leader(event) and (event.name == Name.FOLLOW or status.role is not Role.LEADS):
        return status._replace(role=Role.FOLLOWS, lost=None, campaign=None)
    if event.name == Name.PRE_CAMPAIGN:
        return status._replace(role=Role.CAMPAIGNS, campaign=status.campaign or event)
    if _misses_leader(event) and status.role is not Role.CAMPAIGNS:
        return status._replace(role=Role.MISSES)

    if event.name == Name.STEP_DOWN and status.lost is not None:
        return status  # the earlier event has the reason
    if event.name in {Name.QUORUM_UNHEARD, Name.STEP_DOWN, Name.OVER, Name.STARTED, *ENDS_PROCESS}:
        return status._replace(role=Role.WAITS, lost=event, campaign=None)
    return status


class Leadership(NamedTuple):
    """The time from one leader's election to the next one's."""

    leader: str | None
    """None for the time before the first election that the events show."""
    term: int | None
    """None if the leader is not known."""
    from_us: int
    events: list[Event]
    """The events of all servers in this time. If there is a leader, the first one shows that."""


def records_of(events: Sequence[Event]) -> tuple[dict[str, Record], list[Leadership]]:
    """Return each server's record by name, and the leaderships. `events` are in order of time."""
    first_names = {event.server: event.name for event in reversed(events)}
    records = {
        server: Record(is_running=name not in {Name.STARTED, *BEFORE_STARTED})
        for server, name in sorted(first_names.items())
    }

    leaderships = _leaderships(events)
    for leader, _, _, happened in leaderships:
        for event in happened:
            records[event.server].events.append(event)

            is_report = event.name in {Name.MEMBER_SILENT, Name.MEMBER_ANSWERS, Name.CLUSTER_WHOLE}
            if is_report and leader not in {None, event.server}:
                continue  # a leader that was cut off and replaced hears nobody

            if event.name == Name.CLUSTER_WHOLE:
                concerned = list(records)
            elif is_report or event.name == Name.REMOVE:
                concerned = [event.other] if event.other else []  # a damaged line names nobody
            else:
                concerned = [event.server]
            for server in concerned:
                records.setdefault(server, Record(is_running=False)).add(event)
    return records, leaderships


def _leaderships(events: Sequence[Event]) -> list[Leadership]:
    """A leadership begins with its election or, if no event shows that, with its first sign."""
    elected = {(event.server, event.term) for event in events if event.name == Name.BECOME_LEADER}
    found = [Leadership(leader=None, term=None, from_us=-NEVER, events=[])]
    term = FIRST_TERM

    for event in events:
        leader = event.other if event.name == Name.FOLLOW else event.server
        is_sign = event.name == Name.FOLLOW or event.role is LaneRole.LEADER
        is_new = is_sign and event.term > term and (leader, event.term) not in elected
        if is_new or event.name == Name.BECOME_LEADER:
            term = event.term
            found.append(Leadership(leader, term, event.at_us, events=[]))
        found[-1].events.append(event)
    return found
