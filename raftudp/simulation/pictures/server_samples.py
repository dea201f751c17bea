"""Samples the election timer and the last log entries of each server, for the timeline."""

from typing import Final, NamedTuple

from raftudp.core.consensus.state import NEVER, State
from raftudp.core.consensus.vocabulary import Role
from raftudp.simulation.pictures.labels import entry_text
from raftudp.timeline.details import LogEnd, Ramp
from raftudp.timeline.events import OBSERVED, Event, LaneRole

LOG_ENTRIES: Final = 5
"""The number of entries that are recorded from the end of each server's log. The timeline page
shows fewer.
"""


class _Timer(NamedTuple):
    """The last observed state of a server's election timer. The deadline is a time on that server's
    own clock.
    """

    at_us: int
    percent: int
    deadline_us: int
    timeout_us: int

    def percent_at(self, clock_us: int) -> int:
        if self.deadline_us == NEVER or not self.timeout_us:
            return 0

        left_us = self.deadline_us - clock_us
        elapsed_percent = 100 - 100 * left_us // self.timeout_us
        return min(max(elapsed_percent, 0), 100)


class ServerSamples:
    """The election timers, logs and voting status of all servers over time, for the timeline."""

    def __init__(self) -> None:
        self.ramps: list[Ramp] = []
        self.logs: list[LogEnd] = []
        self.events: list[Event] = []
        """The events in which a server became a voter or a learner. The core has no event for
        that.
        """
        self._learners: set[str] = set()
        self._timers: dict[str, _Timer] = {}
        self._log_positions: dict[str, tuple[int, int, int]] = {}

    def observe(self, at_us: int, server: str, state: State, clock_us: int) -> None:
        """Record a server's election timer, voting status and log at the timeline's time `at_us`.
        `clock_us` is the server's own time. A changed timer is assumed to have restarted at
        `at_us`.
        """
        if (before := self._timers.get(server)) is not None:
            percent = before.percent_at(clock_us)
            if percent and at_us > before.at_us:
                self.ramps.append(Ramp(server, before.at_us, at_us, before.percent, percent))

        timer = _Timer(at_us, 0, state.election.deadline_us, state.election.timeout_us)
        self._timers[server] = timer._replace(percent=timer.percent_at(clock_us))

        self._observe_vote(at_us, server, state)
        self._observe_log(at_us, server, state)

    def _observe_vote(self, at_us: int, server: str, state: State) -> None:
        if state.role is Role.LEARNER and server not in self._learners:
            self._learners.add(server)
            self.events.append(
                Event(at_us, server, OBSERVED, "", state.current_term, role=LaneRole.JOINING)
            )
        elif state.role is not Role.LEARNER and server in self._learners:
            self._learners.remove(server)
            if state.role is Role.FOLLOWER:
                self.events.append(
                    Event(at_us, server, OBSERVED, "", state.current_term, role=LaneRole.FOLLOWER)
                )

    def _observe_log(self, at_us: int, server: str, state: State) -> None:
        log = state.log
        position = (log.last_index, log.last_term, state.commit_index)
        if position != self._log_positions.get(server):
            self._log_positions[server] = position
            first = max(log.base.index, log.last_index - LOG_ENTRIES) + 1
            entries = log.between(first, log.last_index) if first <= log.last_index else ()
            texts = tuple((entry.term, entry_text(entry)) for entry in entries)
            self.logs.append(LogEnd(at_us, server, first, state.commit_index, texts))

    def end(self, at_us: int, server: str, *, keeps_log: bool) -> None:
        """Forget what a stopped server had in memory. Without `keeps_log`, draw an empty log."""
        self._learners.discard(server)
        self._timers.pop(server, None)
        self._log_positions.pop(server, None)
        if not keeps_log:
            self.logs.append(LogEnd(at_us, server, 1, 0, ()))
