"""Builds the lines of `status --live` from the servers' answers."""

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from raftudp.client.results import ServerReport
from raftudp.core.consensus.trace import Action
from raftudp.diagnosis.cluster_rules.state_machines import differing_machines, reported_restore
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.measurements import Measurements
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, HistoryAnswer, PastEvent
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.formats.wire.replica_states import LEADER, READY, ReplicaState
from raftudp_shell.parsing.texts import visible

BOLD: Final = "1"
RED: Final = "31"
GREEN: Final = "32"
COLOURS: Final = (RED, GREEN)
"""The styles that are left out if the environment variable NO_COLOR is set."""
NARROW_COLUMNS: Final = 72
"""Terminal width below which the table leaves out some columns."""
SAME_TIME_S: Final = 2.0
"""The tolerance, in seconds, within which two reported events with the same text count as one
occurrence. It is needed because the event's time, as computed from each report, varies a little.
"""
EVENTS_KEPT: Final = 100
_EVENTS: Final[Mapping[str, str]] = {
    Action.TIMEOUT: "{server} starts an election in term {term}",
    Action.BECOME_LEADER: "{server} is the leader of term {term}",
    Action.FOLLOW: "{server} follows {other}, the leader of term {term}",
    Action.REFUSE_VOTE: "{server} refuses to vote for {other}: {detail}",
    Action.QUORUM_UNHEARD: "{server} hears no majority, and stops leading",
    Action.STEP_DOWN: "{server} no longer leads",
    Action.RESUME: "{server} started with the data on its disk",
    Action.OVER: "{server} starts again without data: {detail}",
    Action.VACATE: "{other} restarted without its data",
    Action.FILL: "{other} has the data again, and can vote",
    Action.EVICT: "{other} lost data that it had acknowledged",
    Action.ADD: "{other} is a new member",
    Action.REMOVE: "{other} is no longer a member",
    Action.QUORUM_LOST: "quorum lost: a majority of the members lost their data",
    Action.QUORUM_NOT_LOST: "the quorum is no longer lost",
    Action.ADOPT_EPOCH: "the cluster is recovered with the data of {server}",
}
"""Maps the action of a server's event to its text template in `status --live`. Reported events with
other actions are not shown.
"""


class Line(NamedTuple):
    """A line of the screen."""

    text: str
    style: str | None = None
    """The line's colour or weight as an ANSI SGR parameter, such as `RED`. None for plain text."""


class LiveView:
    """Builds the screen of `status --live`. It keeps earlier answers, to compute rates and to
    detect events that no server reports.
    """

    def __init__(self) -> None:
        self._evidence = Evidence(())
        self._served: dict[str, tuple[int, float]] = {}
        """Maps each server's name to its latest count of served reads and writes, and the Unix time
        of that report.
        """
        self._rates: dict[str, float] = {}
        self._states: dict[str, ReplicaState | None] = {}
        """The latest state of each server by name; None if the server did not answer."""
        self._events: dict[str, float] = {}
        """Maps the text of each event to the Unix time of its latest occurrence."""
        self._follows: dict[tuple[str, int], dict[str, float]] = {}
        """The events in which servers began to follow a leader, as {(leader, term): {text: Unix
        time}}. If a leader does not report its own election, the earliest of these events is shown
        instead. Later ones may only mean that a follower has restarted.
        """
        self._now_s = 0.0

    def update(
        self,
        reports: Sequence[ServerReport],
        diagnoses: Mapping[str, DiagnosisAnswer],
        histories: Mapping[str, HistoryAnswer],
        now_s: float,
    ) -> None:
        """Record the latest answers. The mappings are by server address; `now_s` is Unix time."""
        self._evidence = Evidence(reports, diagnoses=diagnoses)
        self._now_s = now_s
        self._rates.clear()

        for report in reports:
            name = report.name or report.server
            if report.server in diagnoses:
                self._measure(name, self._evidence.measurements[report.server])
            if report.server in histories:
                self._learn(name, histories[report.server].events)
            self._compare(name, report.answer)

        events = sorted(self._events.items(), key=lambda event: event[1])
        self._events = dict(events[-EVENTS_KEPT:])
        follows = sorted(self._follows.items(), key=_term_led)
        self._follows = dict(follows[-EVENTS_KEPT:])

    def _measure(self, name: str, measured: Measurements) -> None:
        """Compute the operations per second since the last answer."""
        if measured.reads_served is None and measured.writes_served is None:
            return  # the server has not counted yet

        served = (measured.reads_served or 0) + (measured.writes_served or 0)
        served_before, before_s = self._served.get(name, (served, self._now_s))
        self._served[name] = served, self._now_s
        if served >= served_before and self._now_s > before_s:
            self._rates[name] = (served - served_before) / (self._now_s - before_s)

    def _learn(self, name: str, events: Iterable[PastEvent]) -> None:
        """Record the events that a server reports. Several servers may report the same event."""
        for event in events:
            template = _EVENTS.get(event.action)
            if template is None:
                continue

            text = template.format(
                server=name, term=event.term, other=event.other, detail=event.detail
            )
            ago_s = event.ago_us / 1e6
            if event.action == Action.FOLLOW:
                follows = self._follows.setdefault((event.other, event.term), {})
                follows.setdefault(text, self._now_s - ago_s)
            else:
                self._note(text, ago_s)

    def _note(self, text: str, ago_s: float = 0.0) -> None:
        """Record an event that happened `ago_s` seconds ago. A repeated event keeps its latest
        time, but differences below `SAME_TIME_S` are ignored.
        """
        time_s = self._now_s - ago_s
        before_s = self._events.get(text, time_s)
        if abs(time_s - before_s) < SAME_TIME_S:
            time_s = before_s
        self._events[text] = max(time_s, before_s)

    def _latest(self) -> list[tuple[str, float]]:
        """Return all events with their times, the latest first. If a leader does not report its own
        election, the event of the first server that followed it is included instead.
        """
        found = dict(self._events)
        for (leader, term), follows in self._follows.items():
            election = _EVENTS[Action.BECOME_LEADER].format(server=leader, term=term)
            if election not in found:
                text = min(follows, key=lambda text: follows[text])
                found[text] = follows[text]
        return sorted(found.items(), key=lambda event: event[1], reverse=True)

    def _compare(self, name: str, answer: StatusAnswer | None) -> None:
        """Record an event if a server has stopped answering, answers again, or has become ready."""
        is_new = name not in self._states
        before = self._states.get(name)
        state = None if answer is None else answer.state
        self._states[name] = state

        if state == before and not is_new:
            return
        if state is None:
            self._note(f"{name} does not answer")
        elif before is None and not is_new:
            self._note(f"{name} answers again")
        elif state == READY and not is_new:
            self._note(f"{name} is ready again")

    def lines(self, columns: int, rows: int) -> list[Line]:
        """The contents of a screen of this size."""
        shown = [self._head(columns)]
        if found := reported_restore(self._evidence) or differing_machines(self._evidence):
            shown.append(Line(f"{visible(found.problem)} 'status' shows what to do.", RED))
        shown += [Line(""), *self._table(is_narrow=columns < NARROW_COLUMNS)]

        shown += [Line(""), Line("LATEST EVENTS", BOLD)]
        for text, time_s in self._latest():
            clock = time.strftime("%H:%M:%S", time.localtime(time_s))
            shown.append(Line(f"{clock}  {visible(text)}"))
        return [Line(line.text[:columns], line.style) for line in shown[:rows]]

    def _head(self, columns: int) -> Line:
        leader = self._evidence.leader
        if leader is None:
            text = "There is no leader. 'why' shows the reason."
            style = RED
        else:
            text = f"{visible(leader.name)} is the leader of term {leader.term}."
            style = GREEN

        clock = time.strftime("%H:%M:%S", time.localtime(self._now_s))
        right = f"{clock}  q: quit"
        left_width = max(0, columns - len(right) - 1)
        return Line(f"{text:<{left_width}} {right}", style)

    def _table(self, *, is_narrow: bool) -> list[Line]:
        """A row for each server."""
        leader = self._evidence.leader
        followers = {each.name: each for each in leader.followers} if leader else {}
        rows: list[tuple[str, ...]] = [
            ("NAME", "ROLE", "TERM", "COMMIT", "LAG", "RTT ms", "OPS/s", "STATE")
        ]
        styles: list[str | None] = [BOLD]

        for report in self._evidence.reports:
            name = report.name or report.server
            answer = report.answer
            if answer is None:
                rows.append((visible(name), "no answer", *"-" * 6))
                styles.append(RED)
                continue

            follower = None if answer.role == LEADER else followers.get(name)
            rtt_us = None if follower is None else follower.rtt_us
            lag = "-" if follower is None else str(follower.lag_entries)
            rtt = "-" if rtt_us is None else f"{rtt_us / 1000:.1f}"
            rate = f"{self._rates[name]:.0f}" if name in self._rates else "-"

            numbers = (str(answer.term), str(answer.commit_index), lag, rtt, rate)
            rows.append((visible(name), answer.role, *numbers, visible(answer.state)))
            styles.append(None)

        if is_narrow:
            rows = [
                (name, role, commit, lag, state) for name, role, _, commit, lag, _, _, state in rows
            ]
        return [Line(text, style) for text, style in zip(_aligned(rows), styles, strict=True)]


def _aligned(rows: Sequence[Sequence[str]]) -> Iterator[str]:
    """Yield the text of each row, with its cells aligned in columns."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    sides = "<<" + ">" * (len(widths) - 3) + "<"  # numbers are on the right of their column
    for row in rows:
        cells = map(_cell, row, sides, widths, strict=True)
        yield "  ".join(cells).rstrip()


def _cell(text: str, side: str, width: int) -> str:
    return f"{text:{side}{width}}"


def _term_led(follows: tuple[tuple[str, int], object]) -> int:
    (_, term), _ = follows
    return term
