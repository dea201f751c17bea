"""Summarises events as sentences: elections, failures, times without a leader, recoveries."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum, auto
from itertools import takewhile, zip_longest
from typing import Final, NamedTuple

from raftudp.common.sentences import listed
from raftudp.formats.wire.replica_states import QUORUM_LOST, TOTAL_LOSS
from raftudp.timeline.events import Event, Name
from raftudp.timeline.records import NEVER, Leadership, Record, Role, Status, records_of
from raftudp.timeline.timing import SILENT_US


class Severity(StrEnum):
    """How good or bad the news of a sentence is. The page selects its colour by this."""

    GOOD = auto()
    WARNING = auto()
    ERROR = auto()


_FAILURES: Final[Mapping[str, str]] = {
    Name.STOPPED: "{was} stopped",
    Name.CRASHED: "failed",
    Name.KILLED: "{was} killed",
    Name.WIPED: "{was} wiped",
    Name.PAUSED: "{was} paused",
    Name.UNREACHABLE: "stopped answering",
    Name.CUT_OFF: "{was} cut off",
    Name.MEMBER_SILENT: "stopped answering the leader",
}
"""Maps the name of each event that begins a server's outage to its phrase in the summary. `{was}`
becomes "was" or "were".
"""
_RETURNS: Final[Mapping[str, str]] = {
    Name.STARTED: "started again",
    Name.RESUMED: "resumed",
    Name.REACHABLE: "answers again",
    Name.HEALED: "is connected again",
    Name.FOLLOW: "hears a leader again",
    **dict.fromkeys((Name.MEMBER_ANSWERS, Name.CLUSTER_WHOLE), "answers the leader again"),
    **dict.fromkeys((Name.TIMEOUT, Name.BECOME_LEADER), "reaches the others again"),
}
_UNHEARD: Final = (Name.PAUSED, Name.UNREACHABLE, Name.CUT_OFF)
"""The absences in which a process keeps its role, although the others may not hear it."""
_FACTS: Final[Mapping[str, tuple[Severity, str]]] = {
    Name.VACATE: (Severity.WARNING, "{other} lost its data, and can't vote until it has caught up"),
    Name.FILL: (Severity.GOOD, "{other} has the data again, and can vote"),
    Name.ADD: (Severity.GOOD, "{other} has the data, and became a member"),
    Name.REMOVE: (Severity.WARNING, "{other} was removed from the cluster"),
    Name.EVICT: (Severity.ERROR, "{other} lost data that it had acknowledged"),
    Name.ADOPT_EPOCH: (Severity.GOOD, "The cluster was recovered with the data of {server}"),
    Name.BROKEN: (Severity.ERROR, "A safety rule is broken on {server}"),
    Name.DATA_FULL: (Severity.ERROR, "The store of {server} is full"),
    Name.RESTORE_INTERRUPTED: (Severity.ERROR, "{server} reports that a restore was interrupted"),
    Name.RESTORE_FINISHED: (Severity.GOOD, "{server} serves the data of a backup"),
}
_LOSSES: Final[Mapping[str, str]] = {
    QUORUM_LOST: "Quorum lost: a majority of the members lost their data",
    TOTAL_LOSS: "Total loss: all servers lost their data",
}
FIRST_ELECTION_US: Final = 2_000_000
"""The duration below which an expected period without a leader is not reported as an outage. Such a
period is expected before the first election, during a handover of leadership, and at the shutdown
of the whole cluster.
"""


class Sentence(NamedTuple):
    """One sentence of the summary, with its severity and the period of the chart that it
    describes.
    """

    from_us: int
    to_us: int
    severity: Severity
    text: str


class Outage(NamedTuple):
    """A time in which a server did not take part, or the cluster had no leader."""

    server: str | None
    """The server that did not take part. None if the cluster had no leader."""
    from_us: int
    to_us: int
    is_upper_bound: bool = False
    """Whether the outage may have been shorter, because nobody saw its beginning or its end."""

    @property
    def duration(self) -> str:
        """The duration in words, such as `4 s` or `up to 25 s`."""
        text = duration_text(self.to_us - self.from_us)
        return f"up to {text}" if self.is_upper_bound else text


class Story(NamedTuple):
    """The summary of a timeline, in order of time."""

    sentences: list[Sentence]
    outages: list[Outage]


class _Gap(NamedTuple):
    """A time without a leader."""

    from_us: int
    is_upper_bound: bool
    to_us: int = NEVER
    ending: str | None = None
    """The name of the event that ended the gap, if one has."""
    needs_election: bool = False
    """Whether the leader has ended or stepped down, or the data is lost."""


class _Period(NamedTuple):
    """A leadership, with all that is needed to find its gaps."""

    leadership: Leadership
    following: Leadership | None
    records: Mapping[str, Record]
    end_us: int
    """The end of the whole story."""

    def status(self, server: str | None, at_us: int) -> Status:
        """The status of a server, whose name may be unknown and whose log may be missing."""
        record = None if server is None else self.records.get(server)
        return (record or Record(is_running=False)).at(at_us)

    def leader_status(self, at_us: int) -> Status:
        return self.status(self.leadership.leader, at_us)


def story(events: Sequence[Event], end_us: int) -> Story:
    """Summarise the events, which are in order. Outages that continue end at `end_us`."""
    records, leaderships = records_of(events)
    told: list[Sentence | Outage] = []
    for server, record in records.items():
        told += _tell_absences(server, record, end_us)
    for leadership, following in zip_longest(leaderships, leaderships[1:]):
        told += _tell_period(_Period(leadership, following, records, end_us))

    told.sort(key=lambda one: one.from_us)
    return Story(
        sentences=[one for one in told if isinstance(one, Sentence)],
        outages=[one for one in told if isinstance(one, Outage)],
    )


def _tell_period(period: _Period) -> Iterator[Sentence | Outage]:
    old, new, records, _ = period
    yield from _facts(old)

    gaps = _gaps(period)
    election_gap = gaps[-1] if new and gaps and gaps[-1].to_us == new.from_us else None
    is_quick = not election_gap or election_gap.to_us - election_gap.from_us < FIRST_ELECTION_US
    is_handover = is_quick and new is not None and new.leader == _successor(old)
    if is_handover and election_gap:
        gaps.pop()
    for gap in gaps:
        yield from _tell_gap(gap, records, old.leader)

    if new is not None:
        text = _election_text(old, new, records, is_handover=is_handover)
        yield Sentence(new.from_us, new.from_us, Severity.GOOD, text)


def duration_text(duration_us: int) -> str:
    """A rounded duration: `40 ms`, `0.6 s`, `4 s`, `11 min 40 s`, `2 h 30 min`."""
    seconds = duration_us / 1e6
    if seconds < 0.1:
        return f"{max(1, round(seconds * 1000))} ms"
    if seconds < 120:
        digits = 1 if seconds < 3 else 0
        return f"{round(seconds, digits):g} s"

    if seconds < 7200:
        minutes, rest_s = divmod(round(seconds), 60)
        return f"{minutes} min {rest_s} s" if rest_s else f"{minutes} min"

    hours, minutes = divmod(round(seconds / 60), 60)
    return f"{hours} h {minutes} min" if minutes else f"{hours} h"


def _failure_text(servers: Sequence[str], name: str) -> str:
    verb = "were" if len(servers) > 1 else "was"
    failure = _FAILURES[name].format(was=verb)
    return f"{listed(servers)} {failure}"


def _tell_absences(server: str, record: Record, end_us: int) -> Iterator[Sentence | Outage]:
    """Absences that end together, such as a pause and a kill during it, are one outage."""
    told = set()
    for absence in record.absences:
        from_us = absence.from_us
        is_earliest = absence.evidence.is_earliest
        text = _failure_text([server], absence.evidence.name)
        when = " at this time or later" if is_earliest else ""
        yield Sentence(from_us, from_us, Severity.WARNING, text + when)

        if (absence.to_us, absence.ending) in told:
            continue
        told.add((absence.to_us, absence.ending))

        to_us = absence.to_us if absence.ending else end_us
        outage = Outage(server, from_us, to_us, is_earliest or absence.may_have_ended_earlier)
        yield outage
        if absence.ending is not None and absence.ending in _RETURNS:
            text = f"{server} {_RETURNS[absence.ending]} after {outage.duration}"
            yield Sentence(outage.to_us, outage.to_us, Severity.GOOD, text)


def _loss_text(event: Event) -> str | None:
    """The sentence for an event that reports the loss of the cluster's data; None for others."""
    state = QUORUM_LOST if event.name == Name.QUORUM_LOST else event.state
    return None if state is None else _LOSSES.get(state)


def _facts(leadership: Leadership) -> Iterator[Sentence]:
    told_loss = None
    for event in leadership.events:
        if event.name in _FACTS:
            severity, text = _FACTS[event.name]
            text = text.format(server=event.server, other=event.other or "")
            yield Sentence(event.at_us, event.at_us, severity, text)
            continue

        loss = _loss_text(event)
        if loss and loss != told_loss:
            told_loss = loss
            yield Sentence(event.at_us, event.at_us, Severity.ERROR, loss)


def _successor(leadership: Leadership) -> str | None:
    """The server to which the leader was handing over in the end; None if there is none."""
    for event in reversed(leadership.events):
        if event.name == Name.TIMEOUT and event.other and event.other == leadership.leader:
            return event.server  # a leader that has stopped may not have told it
        if event.name in {Name.TRANSFER, Name.TRANSFER_ENDED} and event.server == leadership.leader:
            return event.other if event.name == Name.TRANSFER else None
    return None


def _election_text(
    old: Leadership, new: Leadership, records: Mapping[str, Record], *, is_handover: bool
) -> str:
    leader = new.leader or ""  # a damaged line names nobody
    if is_handover:
        return f"{old.leader or ''} handed over to {leader}, the leader of term {new.term}"
    if new.events[0].name != Name.BECOME_LEADER:
        return f"{leader} leads term {new.term}"

    text = f"{leader} was elected for term {new.term}"
    if voters := _voters(old, new, records):
        names = [*sorted(voters), "itself"]
        text += f" by {listed(names)}"
    return text


def _voters(old: Leadership, new: Leadership, records: Mapping[str, Record]) -> list[str]:
    """The other servers whose votes elected the new leader: the first that make a majority.

    Other servers may vote later, as one does that was paused. The winner has not waited for them.
    """
    # With differing clocks, a vote may be dated after the election.
    near = [one for one in old.events + new.events if abs(one.at_us - new.from_us) < SILENT_US]
    vote = (Name.GRANT_VOTE, new.leader, new.term)
    votes = [one for one in near if (one.name, one.other, one.term) == vote]
    voters = dict.fromkeys(one.server for one in votes if one.server != new.leader)

    statuses = {server: record.at(new.from_us) for server, record in records.items()}
    awake = [server for server in voters if not statuses[server].absence(Name.PAUSED)]
    members = [status for status in statuses.values() if not status.is_removed]
    return awake[: len(members) // 2]


def _gaps(period: _Period) -> list[_Gap]:
    """Find the times without a leader during a leadership. README.md has the rules."""
    old, new, _, end_us = period
    fall = next((event for event in old.events if _needs_election(period, event)), None)

    before_fall = takewhile(lambda event: event is not fall, old.events)
    gaps = list(_silences(period, before_fall))
    if fall:
        heard_us = period.leader_status(fall.at_us).heard_us
        gaps.append(_noticed_gap(period, fall, heard_us))
    if new and old.leader:
        # An election shows that a majority had not heard the leader.
        winner = period.status(new.leader, new.from_us - 1)
        if winner.campaign or period.leader_status(new.from_us).absence(*_UNHEARD):
            gaps.append(_noticed_gap(period, new.events[0], winner.heard_us))
    gaps = _joined(gaps)

    if fall:
        lost = period.leader_status(fall.at_us).lost
        is_upper_bound = gaps[-1].is_upper_bound or (lost is not None and lost.is_earliest)
        gaps[-1] = gaps[-1]._replace(is_upper_bound=is_upper_bound, needs_election=True)
    if gaps and gaps[-1].to_us == NEVER:
        ending = new.events[0].name if new else None
        to_us = new.from_us if new else end_us
        gaps[-1] = gaps[-1]._replace(to_us=to_us, ending=ending)
    return gaps


def _needs_election(period: _Period, event: Event) -> bool:
    """Whether the leader has ended or stepped down at this event, or the data is lost."""
    lost = period.leader_status(event.at_us).lost
    has_fallen = lost is not None and lost.at_us >= period.leadership.from_us
    return has_fallen or _loss_text(event) is not None


def _silences(period: _Period, events: Iterable[Event]) -> Iterator[_Gap]:
    """The gaps in which the leader keeps its role, but is not heard. The last may have no end."""
    election_us = period.following.from_us if period.following else NEVER
    gap = None
    for event in events:
        at_us = event.at_us
        pause = period.leader_status(at_us).absence(Name.PAUSED)
        pause_us = min(pause.to_us, period.end_us) - pause.from_us if pause else 0
        statuses = [record.at(at_us) for record in period.records.values()]
        is_led = any(map(_has_leader, statuses))
        is_missed = any(status.misses_leader for status in statuses)

        if pause_us >= SILENT_US or (is_missed and not is_led):
            if gap is None:
                heard_us = period.status(event.server, at_us).heard_us
                gap = _noticed_gap(period, event, heard_us)
        elif gap and is_led and at_us < election_us:
            yield gap._replace(to_us=at_us, ending=event.name)
            gap = None

    if gap:
        yield gap


def _has_leader(status: Status) -> bool:
    """Whether a server leads or follows, and the others can hear it."""
    return status.role in {Role.LEADS, Role.FOLLOWS} and not status.absence(*_UNHEARD)


def _noticed_gap(period: _Period, noticed: Event, heard_us: int) -> _Gap:
    """The gap that an event shows, without an end. The leader was last heard at `heard_us`."""
    at_us = noticed.at_us
    if not period.leadership.leader:
        return _Gap(at_us, noticed.is_earliest)

    absence = period.leader_status(at_us).absence(*_UNHEARD)
    from_us = absence.from_us if absence else min(heard_us, at_us)
    is_unseen = absence is not None and absence.evidence.is_earliest

    # Until shortly before, the other servers must still have heard the leader.
    earliest_us = max(at_us - noticed.timing.silent_us, period.leadership.from_us)
    return _Gap(max(from_us, earliest_us), noticed.is_earliest or is_unseen)


def _joined(gaps: Iterable[_Gap]) -> list[_Gap]:
    """Join the gaps that overlap or touch."""
    joined: list[_Gap] = []
    for gap in gaps:
        if joined and joined[-1].to_us >= gap.from_us:
            joined[-1] = joined[-1]._replace(to_us=gap.to_us, ending=gap.ending)
        else:
            joined.append(gap)
    return joined


def _tell_gap(
    gap: _Gap, records: Mapping[str, Record], leader: str | None
) -> Iterator[Sentence | Outage]:
    logged = {server: record.at(gap.to_us) for server, record in records.items() if record.events}
    are_all_stopped = all(status.absence(Name.STOPPED) for status in logged.values())
    is_shut_down = gap.ending is None and are_all_stopped
    is_expected = is_shut_down or not leader
    if is_expected and gap.to_us - gap.from_us < FIRST_ELECTION_US:
        return

    outage = Outage(None, gap.from_us, gap.to_us, gap.is_upper_bound)
    duration = outage.duration
    if not gap.ending and not is_shut_down:
        duration += " so far"

    is_proven = gap.needs_election or gap.ending == Name.BECOME_LEADER
    if leader and leader not in logged and not is_proven:
        # The servers whose logs we have may only have been cut off.
        text = f"{leader} was not heard for {duration}. Its log is missing"
        yield Sentence(gap.from_us, gap.to_us, Severity.WARNING, text)
        return

    text = f"No leader for {duration}"
    if reasons := _reasons(gap, records, leader):
        text += f": {', '.join(reasons)}"
    yield Sentence(gap.from_us, gap.to_us, Severity.ERROR, text)
    yield outage


def _reasons(gap: _Gap, records: Mapping[str, Record], leader: str | None) -> list[str]:
    """Name each server that was absent during the gap, and those that the network kept apart."""
    absent = defaultdict(list)
    for server, record in sorted(records.items()):
        statuses = record.during(gap.from_us, gap.to_us)
        if absences := [one for status in statuses for one in status.absences]:
            first_evidence = absences[0].evidence
            absent[first_evidence.name].append(server)
    reasons = [_failure_text(servers, name) for name, servers in absent.items()]

    # A majority that runs and is connected does not campaign for so long.
    members = [one for one in records.values() if not one.at(gap.from_us).is_removed]
    apart = [server for server in sorted(records) if _has_campaigned_long(records[server], gap)]
    if len(apart) > max(1, len(members) // 2):
        failure = "did not all reach" if len(apart) > 2 else "did not reach"
        reasons.append(f"{listed(apart)} {failure} each other")

    if reasons or leader is None or leader not in records:
        return reasons

    own = records[leader].at(gap.to_us)
    if own.lost and own.lost.name == Name.QUORUM_UNHEARD:
        return [f"{leader} did not hear a majority"]
    if own.role is Role.LEADS and not gap.needs_election:
        return [f"the others did not hear {leader}"]
    return []


def _has_campaigned_long(record: Record, gap: _Gap) -> bool:
    """Whether a server was present and campaigned for more than `Timing.silent_us` until the gap
    ended.
    """
    campaign = record.at(gap.to_us - 1).campaign
    if campaign is None:
        return False

    since_us = gap.to_us - campaign.timing.silent_us
    statuses = record.during(since_us, gap.to_us - 1)
    is_present = not any(status.absences for status in statuses)
    return is_present and max(campaign.at_us, gap.from_us) < since_us
