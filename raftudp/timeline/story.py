"""Summarises events as sentences: elections, failures, times without a leader, recoveries."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple, TypeAlias

from raftudp.common.sentences import listed
from raftudp.formats.wire.replica_states import QUORUM_LOST, TOTAL_LOSS
from raftudp.timeline.crashes import STARTING
from raftudp.timeline.events import OBSERVED, Event, finds_leader, misses_leader
from raftudp.timeline.lanes import LEADER
from raftudp.timeline.timing import SILENT_US

Severity: TypeAlias = Literal["good", "warning", "error"]

FAILURES: Final[Mapping[str, str]] = {
    "stopped": "{was} stopped",
    "crashed": "failed",
    "killed": "{was} killed",
    "wiped": "{was} wiped",
    "paused": "{was} paused",
    "unreachable": "stopped answering",
    "cut_off": "{was} cut off",
    "member_silent": "stopped answering the leader",
}
"""Maps the name of each event that begins a server's outage to its phrase in the summary. `{was}`
becomes "was" or "were".
"""
ENDS_PROCESS: Final = ("stopped", "crashed", "killed", "wiped")
_UNHEARD: Final = ("paused", "unreachable", "cut_off")
"""The failures in which a process keeps its role, although the others may not hear it."""
_RETURNS: Final[Mapping[str, tuple[str, tuple[str, ...]]]] = {
    "started": ("started again", (*ENDS_PROCESS, "paused", "unreachable", "member_silent")),
    "resumed": ("resumed", ("paused", "unreachable")),
    "reachable": ("answers again", ("unreachable",)),
    "healed": ("is connected again", ("cut_off",)),
    "member_answers": ("answers the leader again", ("member_silent",)),
    "follow": ("hears a leader again", ("member_silent",)),
}
"""The events that end an outage, by name. Each has its phrase in the summary, and the names of the
failure events that it ends.
"""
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


def story(events: Sequence[Event], end_us: int) -> Story:
    """Summarise the events, which are in order. Outages that continue end at `end_us`."""
    found = Story([], [])
    servers = _Servers(found)
    leadership = _Leadership(found, servers, events)

    for event in events:
        if event.name == "member_silent" and leadership.has_other_leader(event.server):
            continue  # a leader that was cut off and replaced hears nobody

        servers.handle(event)
        leadership.handle(event)
        if event.name in _FACTS:
            severity, text = _FACTS[event.name]
            text = text.format(server=event.server, other=event.other)
            found.sentences.append(Sentence(event.at_us, event.at_us, severity, text))

    leadership.finish(end_us)
    servers.finish(end_us)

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


def _failures_text(failures: Iterable[tuple[str, str]]) -> str:
    """Describe failures as in `ss-0 and ss-1 were stopped, ss-2 failed`. Each failure is a pair of
    a server's name and an event's name.
    """
    servers: dict[str, list[str]] = defaultdict(list)
    for server, failure in sorted(failures):
        servers[failure].append(server)
    return ", ".join(
        f"{listed(names)} {FAILURES[failure].format(was='was' if len(names) == 1 else 'were')}"
        for failure, names in servers.items()
    )


class _Servers:
    """Tracks which servers have failed."""

    def __init__(self, found: Story) -> None:
        self._found = found
        self.failed: dict[tuple[str, str], Event] = {}
        """Maps (server name, name of the failure event) to the event with which that outage began.
        Only outages that have not ended are included.
        """
        self._returned_us: dict[str, int] = {}

    def handle(self, event: Event) -> None:
        server = event.other if event.name.startswith("member_") else event.server
        if event.name in FAILURES:
            if event.name == "member_silent" and self._is_explained(server, event.at_us):
                return
            self.failed.setdefault((server, event.name), event)
            when = " at this time or later" if event.is_earliest else ""
            self._add(event, "warning", _failures_text([(server, event.name)]) + when)
        elif event.name in _RETURNS:
            text, ended = _RETURNS[event.name]
            began = [
                self.failed.pop((server, one)) for one in ended if (server, one) in self.failed
            ]
            if began:
                self._returned_us[server] = event.at_us
                outage = self._end(server, min(began), event.at_us)
                self._add(event, "good", f"{server} {text} after {outage.duration}")
        elif event.name == "remove":
            for key in [key for key in self.failed if key[0] == event.other]:
                self._end(event.other, self.failed.pop(key), event.at_us)

    def has_failed(self, server: str, failures: Iterable[str]) -> bool:
        return any((server, failure) in self.failed for failure in failures)

    def _end(self, server: str, failure: Event, to_us: int) -> Outage:
        outage = Outage(server, failure.at_us, to_us, failure.is_earliest)
        self._found.outages.append(outage)
        return outage

    def _is_explained(self, server: str, at_us: int) -> bool:
        """Whether a leader's report that `server` is silent needs no sentence, because the server
        is known to have failed or has only just returned.
        """
        has_just_returned = at_us - self._returned_us.get(server, -SILENT_US) < SILENT_US
        return has_just_returned or any(server == name for name, _ in self.failed)

    def _add(self, event: Event, severity: Severity, text: str) -> None:
        self._found.sentences.append(Sentence(event.at_us, event.at_us, severity, text))

    def finish(self, end_us: int) -> None:
        """Add the outages that have not ended to the summary, with `end_us` as their end."""
        for (server, _), failure in self.failed.items():
            self._end(server, failure, end_us)


class _Contacts:
    """Tracks which servers lead or follow, and which hear no leader."""

    def __init__(self, servers: _Servers, events: Sequence[Event]) -> None:
        self._servers = servers
        first_events = {event.server: event.name for event in reversed(events)}
        self._with_leader = {
            server for server, name in first_events.items() if name not in {"started", *STARTING}
        }
        """The servers that lead or follow. One that started before its log began is assumed to."""
        self.missing_us: dict[str, int] = {}
        """Maps each server that hears no leader to the time at which it first said so."""

    def handle(self, event: Event) -> None:
        if finds_leader(event):
            self._with_leader.add(event.server)
            self.missing_us.pop(event.server, None)
        elif misses_leader(event):
            self._with_leader.discard(event.server)
            self.missing_us.setdefault(event.server, event.at_us)
        elif event.name == "step_down":
            self._with_leader.discard(event.server)
        elif event.name in {"over", "started", *ENDS_PROCESS}:
            self._with_leader.discard(event.server)
            self.missing_us.pop(event.server, None)

    def is_missed_since(self, at_us: int) -> bool:
        """Whether a server has lost its leader since that time, and still has none."""
        return any(missing_us >= at_us for missing_us in self.missing_us.values())

    def has_leader(self) -> bool:
        """Whether a running server leads or follows."""
        return not all(self._servers.has_failed(server, _UNHEARD) for server in self._with_leader)


@dataclass(slots=True)
class _Gap:
    """A time without a leader."""

    from_us: int
    is_upper_bound: bool = False
    is_certain: bool = False
    """Whether the cluster is known to have no leader. False if the leader is only paused,
    unreachable or cut off, so that other servers may still follow it.
    """
    needs_election: bool = False
    """Whether the leader has ended or stepped down. Otherwise it may return."""
    failures: dict[str, str] = field(default_factory=dict)
    """The name of each server's first failure event during this time without a leader, by
    server.
    """


class _Leadership:
    """Tracks the leader, and adds elections and periods without a leader to the summary."""

    def __init__(self, found: Story, servers: _Servers, events: Sequence[Event]) -> None:
        self._found = found
        self._servers = servers
        self._contacts = _Contacts(servers, events)
        self._names = {event.server for event in events}
        self._elected = {(e.server, e.term) for e in events if e.name == "become_leader"}

        self._votes: dict[tuple[str, int], list[Event]] = defaultdict(list)
        """The `grant_vote` events of other servers, by (candidate, term). They are collected in
        advance, because with differing clocks a vote may be dated after the election's end.
        """
        for event in events:
            if event.name == "grant_vote" and event.other != event.server:
                self._votes[event.other, event.term].append(event)

        self._leader = ""
        self._term = 0
        self._is_paused = False
        """Whether the leader was paused at the latest event."""
        self._gap: _Gap | None = None
        self._successor = ""
        """The name of the server to which the current leader is transferring leadership; empty if
        there is no transfer.
        """
        self._reason = ""
        """The cause that the summary gives for a period without a leader in which no server failed,
        such as "NAME did not hear a majority". Empty if none is known.
        """
        self._loss = ""

    def handle(self, event: Event) -> None:
        self._judge_pause(event.at_us)
        if event.name == "become_leader":
            self._new_leader(event.server, event)
        elif event.name == "follow" or (event.name == OBSERVED and event.state == LEADER):
            leader = event.other or event.server
            if event.term > self._term and (leader, event.term) not in self._elected:
                self._new_leader(leader, event)
        elif event.name == "quorum_lost" or event.state in _LOSSES:
            self._data_lost(event)
        elif event.name == "timeout" and event.other and event.other == self._leader:
            self._successor = event.server  # a leader that has stopped may not have told it
        elif event.server == self._leader:
            self._handle_leader(event)

        self._is_paused = self._servers.has_failed(self._leader, ["paused"])
        self._contacts.handle(event)
        self._judge_contacts(event)
        if self._gap is not None:
            for server, failure in self._servers.failed:
                self._gap.failures.setdefault(server, failure)

    def has_other_leader(self, server: str) -> bool:
        return self._leader not in {"", server}

    def _handle_leader(self, event: Event) -> None:
        if event.name in {"transfer", "transfer_ended"}:
            self._successor = event.other if event.name == "transfer" else ""
        elif event.name == "quorum_unheard":
            self._reason = f"{event.server} did not hear a majority"
            self._gap = self._gap or _Gap(event.at_us - event.timing.quorum_us)
            self._begin_gap(event).needs_election = True
        elif event.name in {"step_down", "over", "started", *ENDS_PROCESS}:
            self._begin_gap(event).needs_election = True
        elif event.name in _UNHEARD:
            self._gap = self._gap or _Gap(event.at_us)

    def _judge_contacts(self, event: Event) -> None:
        """There is no leader while a server hears none, and no running server leads or follows."""
        gap = self._gap
        if not self._contacts.has_leader():
            if gap is None and self._leader and event.name == "pre_campaign":
                self._gap = _Gap(event.at_us - event.timing.election_us)
            if self._contacts.missing_us:
                self._begin_gap(event)
            return

        if gap is None or gap.needs_election or self._is_paused:
            return
        if gap.is_certain:
            self._end_gap(event.at_us, "", has_election=False)
        elif not self._servers.has_failed(self._leader, _UNHEARD):
            # The leader is back. A campaign that its absence has caused may still replace it.
            if not self._contacts.is_missed_since(gap.from_us):
                self._gap = None

    def _judge_pause(self, at_us: int) -> None:
        """A leader that stays paused leads nobody, even if no server is left to say so."""
        if self._is_paused and self._gap is not None and at_us - self._gap.from_us >= SILENT_US:
            self._gap.is_certain = True

    def _data_lost(self, event: Event) -> None:
        self._begin_gap(event).needs_election = True
        loss = _LOSSES[event.state or QUORUM_LOST]
        if loss != self._loss:
            self._loss = loss
            self._found.sentences.append(Sentence(event.at_us, event.at_us, "error", loss))

    def _begin_gap(self, event: Event) -> _Gap:
        """Record that there is no leader at this event, and return that period."""
        gap = self._gap = self._gap or _Gap(event.at_us)
        if not gap.is_certain:
            # Until shortly before this event, the other servers must still have heard the leader.
            gap.from_us = max(gap.from_us, event.at_us - event.timing.silent_us)
            gap.is_upper_bound = event.is_earliest
            gap.is_certain = True
        return gap

    def _new_leader(self, leader: str, event: Event) -> None:
        if self._gap is None and self._leader and leader in self._contacts.missing_us:
            # A majority had stopped hearing a leader whose failure no event shows.
            self._gap = _Gap(self._contacts.missing_us[leader] - event.timing.election_us)
            self._reason = f"the others did not hear {self._leader}"
        if self._gap is not None:
            self._begin_gap(event)

        gap_us = 0 if self._gap is None else event.at_us - self._gap.from_us
        is_handover = leader == self._successor and gap_us < FIRST_ELECTION_US
        if is_handover:
            text = f"{self._leader} handed over to {leader}, the leader of term {event.term}"
        elif event.name == "become_leader":
            text = f"{leader} was elected for term {event.term}"
            votes = self._votes[leader, event.term]  # a later cluster has the same terms again
            if voters := {v.server for v in votes if abs(v.at_us - event.at_us) < SILENT_US}:
                text += f" by {listed([*sorted(voters), 'itself'])}"
        else:
            text = f"{leader} leads term {event.term}"

        if not is_handover:
            self._end_gap(event.at_us, "", has_election=event.name == "become_leader")
        self._found.sentences.append(Sentence(event.at_us, event.at_us, "good", text))

        self._leader = leader
        self._term = event.term
        self._gap = None
        self._successor = self._reason = self._loss = ""

    def _end_gap(self, to_us: int, suffix: str, *, has_election: bool) -> None:
        gap = self._gap
        self._gap = None
        if gap is None or (not self._leader and to_us - gap.from_us < FIRST_ELECTION_US):
            return

        outage = Outage(None, gap.from_us, to_us, gap.is_upper_bound)
        lacks_log = self._leader and self._leader not in self._names
        if lacks_log and not (has_election or gap.needs_election):
            # The servers whose logs we have may only have been cut off.
            text = f"{self._leader} was not heard for {outage.duration}{suffix}. Its log is missing"
            self._found.sentences.append(Sentence(gap.from_us, to_us, "warning", text))
            return

        text = f"No leader for {outage.duration}{suffix}"
        if reason := _failures_text(gap.failures.items()) or self._reason:
            text += f": {reason}"
        self._found.sentences.append(Sentence(gap.from_us, to_us, "error", text))
        self._found.outages.append(outage)

    def finish(self, end_us: int) -> None:
        """Add the period without a leader that lasts until `end_us`, if any, to the summary. It is
        omitted if the others may still follow the leader, or if it is short and all servers were
        stopped.
        """
        self._judge_pause(end_us)
        gap = self._gap
        if gap is None:
            return

        is_isolated = self._servers.has_failed(self._leader, ["paused", "cut_off"])
        if not (gap.is_certain or (is_isolated and self._contacts.is_missed_since(gap.from_us))):
            return

        is_shut_down = all((name, "stopped") in self._servers.failed for name in self._names)
        if not is_shut_down or end_us - gap.from_us >= FIRST_ELECTION_US:
            self._end_gap(end_us, "" if is_shut_down else " so far", has_election=False)
