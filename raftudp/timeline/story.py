"""Summarises events as sentences: elections, failures, times without a leader, recoveries."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from typing import Final, Literal, NamedTuple

from raftudp.common.sentences import listed
from raftudp.formats.wire.replica_states import QUORUM_LOST, TOTAL_LOSS
from raftudp.timeline.events import Event
from raftudp.timeline.records import SILENT, Leadership, Record, records_of
from raftudp.timeline.timing import SILENT_US

type Severity = Literal["good", "warning", "error"]

_FAILURES: Final[Mapping[str, str]] = {
    "stopped": "{was} stopped",
    "crashed": "failed",
    "killed": "{was} killed",
    "wiped": "{was} wiped",
    "paused": "{was} paused",
    "unreachable": "stopped answering",
    "cut_off": "{was} cut off",
    SILENT: "stopped answering the leader",
}
"""Maps the name of each event that begins a server's outage to its phrase in the summary. `{was}`
becomes "was" or "were".
"""
_RETURNS: Final[Mapping[str, str]] = {
    "started": "started again",
    "resumed": "resumed",
    "reachable": "answers again",
    "healed": "is connected again",
    "follow": "hears a leader again",
    **dict.fromkeys(("member_answers", "cluster_whole"), "answers the leader again"),
    **dict.fromkeys(("timeout", "become_leader"), "reaches the others again"),
}
_UNHEARD: Final = ("paused", "unreachable", "cut_off")
"""The absences in which a process keeps its role, although the others may not hear it."""
_FACTS: Final[Mapping[str, tuple[Severity, str]]] = {
    "vacate": ("warning", "{other} lost its data, and can't vote until it has caught up"),
    "fill": ("good", "{other} has the data again, and can vote"),
    "add": ("good", "{other} has the data, and became a member"),
    "remove": ("warning", "{other} was removed from the cluster"),
    "evict": ("error", "{other} lost data that it had acknowledged"),
    "adopt_epoch": ("good", "The cluster was recovered with the data of {server}"),
    "broken": ("error", "A safety rule is broken on {server}"),
    "data_full": ("error", "The store of {server} is full"),
    "restore_interrupted": ("error", "{server} reports that a restore was interrupted"),
    "restore_finished": ("good", "{server} serves the data of a backup"),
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
    """Whether the outage may have begun later, because nobody saw the crash that began it."""

    @property
    def duration(self) -> str:
        """The duration in words, such as `4 s` or `up to 25 s`."""
        text = duration_text(self.to_us - self.from_us)
        return f"up to {text}" if self.is_upper_bound else text


class Story(NamedTuple):
    """The summary of a timeline, in order of time."""

    sentences: list[Sentence]
    outages: list[Outage]


@dataclass(slots=True)
class _Gap:
    """A time without a leader."""

    from_us: int
    to_us: int
    is_upper_bound: bool
    ending: str = ""
    """The name of the event that ended the gap, if one has."""
    needs_election: bool = False
    """Whether the leader has ended or stepped down, or the data is lost."""


def story(events: Sequence[Event], end_us: int) -> Story:
    """Summarise the events, which are in order. Outages that continue end at `end_us`."""
    records, leaderships = records_of(events)
    found = Story([], [])
    for server, record in records.items():
        _tell_absences(found, server, record, end_us)

    for leadership, following in zip_longest(leaderships, leaderships[1:]):
        found.sentences.extend(_facts(leadership))

        gaps = _gaps(records, leadership, following, end_us)
        is_handover = following is not None and following.leader == _successor(leadership)
        if following and is_handover and gaps and gaps[-1].to_us == following.from_us:
            is_handover = gaps[-1].to_us - gaps[-1].from_us < FIRST_ELECTION_US
            gaps = gaps[:-1] if is_handover else gaps
        for gap in gaps:
            _tell_gap(found, gap, records, leadership.leader)

        if following is not None:
            text = _election_text(leadership, following, records, is_handover=is_handover)
            found.sentences.append(Sentence(following.from_us, following.from_us, "good", text))

    found.sentences.sort(key=lambda sentence: sentence.from_us)
    found.outages.sort(key=lambda outage: outage.from_us)
    return found


def duration_text(duration_us: int) -> str:
    """A rounded duration: `40 ms`, `0.6 s`, `4 s`, `12 min`."""
    seconds = duration_us / 1e6
    if seconds < 0.1:
        return f"{max(1, round(seconds * 1000))} ms"
    if seconds < 120:
        return f"{round(seconds, 1 if seconds < 3 else 0):g} s"
    return f"{seconds / 60:.0f} min" if seconds < 7200 else f"{round(seconds / 3600, 1):g} h"


def _failure_text(servers: Sequence[str], name: str) -> str:
    return f"{listed(servers)} {_FAILURES[name].format(was='were' if servers[1:] else 'was')}"


def _tell_absences(found: Story, server: str, record: Record, end_us: int) -> None:
    """Absences that end together, such as a pause and a kill during it, are one outage."""
    told = set()
    for absence in record.absences:
        from_us = absence.from_us
        is_earliest = absence.evidence.is_earliest
        text = _failure_text([server], absence.evidence.name)
        when = " at this time or later" if is_earliest else ""
        found.sentences.append(Sentence(from_us, from_us, "warning", text + when))

        if (absence.to_us, absence.ending) in told:
            continue
        told.add((absence.to_us, absence.ending))

        outage = Outage(server, from_us, absence.to_us if absence.ending else end_us, is_earliest)
        found.outages.append(outage)
        if absence.ending in _RETURNS:
            text = f"{server} {_RETURNS[absence.ending]} after {outage.duration}"
            found.sentences.append(Sentence(outage.to_us, outage.to_us, "good", text))


def _loss(event: Event) -> str:
    """The sentence for an event that reports the loss of the cluster's data; empty for others."""
    return _LOSSES.get(QUORUM_LOST if event.name == "quorum_lost" else event.state, "")


def _facts(leadership: Leadership) -> Iterator[Sentence]:
    told = ""
    for event in leadership.events:
        if event.name in _FACTS:
            severity, text = _FACTS[event.name]
            text = text.format(server=event.server, other=event.other)
            yield Sentence(event.at_us, event.at_us, severity, text)
        elif _loss(event) not in {"", told}:
            told = _loss(event)
            yield Sentence(event.at_us, event.at_us, "error", told)


def _successor(leadership: Leadership) -> str:
    """The server to which the leader was handing over in the end; empty if there is none."""
    for event in reversed(leadership.events):
        if event.name == "timeout" and event.other and event.other == leadership.leader:
            return event.server  # a leader that has stopped may not have told it
        if event.name in {"transfer", "transfer_ended"} and event.server == leadership.leader:
            return event.other if event.name == "transfer" else ""
    return ""


def _election_text(
    old: Leadership, new: Leadership, records: Mapping[str, Record], *, is_handover: bool
) -> str:
    if is_handover:
        return f"{old.leader} handed over to {new.leader}, the leader of term {new.term}"
    if new.events[0].name != "become_leader":
        return f"{new.leader} leads term {new.term}"

    voters = _voters(old, new, records)
    by = f" by {listed([*sorted(voters), 'itself'])}" if voters else ""
    return f"{new.leader} was elected for term {new.term}{by}"


def _voters(old: Leadership, new: Leadership, records: Mapping[str, Record]) -> list[str]:
    """The other servers whose votes elected the new leader: the first that make a majority.

    Other servers may vote later, as one does that was paused. The winner has not waited for them.
    """
    # With differing clocks, a vote may be dated after the election.
    near = [one for one in old.events + new.events if abs(one.at_us - new.from_us) < SILENT_US]
    vote = ("grant_vote", new.leader, new.term)
    votes = [one for one in near if (one.name, one.other, one.term) == vote]
    voters = dict.fromkeys(one.server for one in votes if one.server != new.leader)

    statuses = {server: record.at(new.from_us) for server, record in records.items()}
    awake = [server for server in voters if not statuses[server].absence("paused")]
    members = [status for status in statuses.values() if not status.is_removed]
    return awake[: len(members) // 2]


def _gaps(
    records: Mapping[str, Record], leadership: Leadership, following: Leadership | None, end_us: int
) -> list[_Gap]:
    """Find the times without a leader during a leadership. README.md has the rules."""
    until_us = following.from_us if following else end_us
    leader = records.get(leadership.leader, Record(is_running=False))
    gaps: list[_Gap] = []

    def begin(noticed: Event, heard_us: int) -> _Gap:
        at_us = noticed.at_us
        absence = leader.at(at_us).absence(*_UNHEARD)
        from_us = absence.from_us if absence else min(heard_us, at_us)

        # Until shortly before, the other servers must still have heard the leader.
        earliest_us = max(at_us - noticed.timing.silent_us, leadership.from_us)
        from_us = max(from_us, earliest_us) if leadership.leader else at_us
        if not gaps or gaps[-1].to_us < from_us:
            gaps.append(_Gap(from_us, until_us, noticed.is_earliest))
        gaps[-1].to_us = until_us
        gaps[-1].ending = following.events[0].name if following else ""
        return gaps[-1]

    gap = None
    for event in leadership.events:
        statuses = [record.at(event.at_us) for record in records.values()]
        own = leader.at(event.at_us)
        pause = own.absence("paused")
        is_paused = pause is not None and min(pause.to_us, end_us) - pause.from_us >= SILENT_US
        is_led = any(s.role in {"leads", "follows"} and not s.absence(*_UNHEARD) for s in statuses)
        is_missed = any(status.role in {"misses", "campaigns"} for status in statuses)

        if _loss(event) or (own.lost and own.lost.at_us >= leadership.from_us):
            gap = gap or begin(event, own.heard_us)
            gap.is_upper_bound |= own.lost is not None and own.lost.is_earliest
            gap.needs_election = True
            break
        if is_paused or (is_missed and not is_led):
            gap = gap or begin(event, records[event.server].at(event.at_us).heard_us)
        elif gap and is_led and (following is None or event.at_us < until_us):
            gap.to_us = event.at_us
            gap.ending = event.name
            gap = None

    # An election shows that a majority had not heard the leader.
    if gap is None and following and leadership.leader:
        winner = records.get(following.leader, Record(is_running=False)).at(until_us - 1)
        if winner.campaign or leader.at(until_us).absence(*_UNHEARD):
            begin(following.events[0], winner.heard_us)
    return gaps


def _tell_gap(found: Story, gap: _Gap, records: Mapping[str, Record], leader: str) -> None:
    logged = {server: record.at(gap.to_us) for server, record in records.items() if record.events}
    is_shut_down = not gap.ending and all(status.absence("stopped") for status in logged.values())
    if (is_shut_down or not leader) and gap.to_us - gap.from_us < FIRST_ELECTION_US:
        return

    outage = Outage(None, gap.from_us, gap.to_us, gap.is_upper_bound)
    duration = outage.duration + ("" if gap.ending or is_shut_down else " so far")
    is_proven = gap.needs_election or gap.ending == "become_leader"
    if leader and leader not in logged and not is_proven:
        # The servers whose logs we have may only have been cut off.
        text = f"{leader} was not heard for {duration}. Its log is missing"
        found.sentences.append(Sentence(gap.from_us, gap.to_us, "warning", text))
        return

    reasons = ", ".join(_reasons(gap, records, leader))
    text = f"No leader for {duration}" + (f": {reasons}" if reasons else "")
    found.sentences.append(Sentence(gap.from_us, gap.to_us, "error", text))
    found.outages.append(outage)


def _reasons(gap: _Gap, records: Mapping[str, Record], leader: str) -> list[str]:
    """Name each server that was absent during the gap, and those that the network kept apart."""
    absent = defaultdict(list)
    for server, record in sorted(records.items()):
        statuses = record.during(gap.from_us, gap.to_us)
        if absences := [one for status in statuses for one in status.absences]:
            absent[absences[0].evidence.name].append(server)
    reasons = [_failure_text(servers, name) for name, servers in absent.items()]

    # A majority that runs and is connected does not campaign for so long.
    members = [one for one in records.values() if not one.at(gap.from_us).is_removed]
    apart = []
    for server, record in sorted(records.items()):
        campaign = record.at(gap.to_us - 1).campaign
        if campaign is None:
            continue
        since_us = gap.to_us - campaign.timing.silent_us
        is_present = not any(one.absences for one in record.during(since_us, gap.to_us - 1))
        if is_present and max(campaign.at_us, gap.from_us) < since_us:
            apart.append(server)
    if len(apart) > max(1, len(members) // 2):
        reasons.append(f"{listed(apart)} did not {'all ' if apart[2:] else ''}reach each other")

    if reasons or leader not in records:
        return reasons
    own = records[leader].at(gap.to_us)
    if own.lost and own.lost.name == "quorum_unheard":
        return [f"{leader} did not hear a majority"]
    if own.role == "leads" and not gap.needs_election:
        return [f"the others did not hear {leader}"]
    return []
