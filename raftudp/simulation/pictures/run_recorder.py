"""Records the messages, timers, logs, cut links and pauses of a random run for its timeline,
because the run's trace events lack them.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from raftudp.core.consensus.vocabulary import Role
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.network.network import Network, message_in
from raftudp.simulation.pictures.links import Links
from raftudp.simulation.pictures.server_samples import ServerSamples
from raftudp.simulation.pictures.timeline_events import violation_events
from raftudp.simulation.pictures.traffic import Traffic
from raftudp.simulation.servers.process import Process
from raftudp.timeline.details import Details
from raftudp.timeline.events import OBSERVED, Event, LaneRole

LOST_AFTER_US: Final = 300
"""The time from sending a message to its loss in the timeline. The network decides at once to lose
a message, but its arrow should be as long as a usual one.
"""
_ROLES: Final = {
    Role.FOLLOWER: LaneRole.FOLLOWER,
    Role.PRE_CANDIDATE: LaneRole.PRE_CANDIDATE,
    Role.CANDIDATE: LaneRole.CANDIDATE,
    Role.LEADER: LaneRole.LEADER,
}


class RunRecorder:
    """Records a run for its timeline. It sets no timer of its own, so a seed gives the same run
    with and without it.
    """

    def __init__(
        self, schedule: EventQueue, network: Network, processes: Mapping[str, Process]
    ) -> None:
        self._schedule = schedule
        self._network = network
        self._processes = processes
        self._traffic = Traffic()
        self._samples = ServerSamples()
        self._links = Links()
        self._paused: dict[str, Event] = {}
        """For each paused server, by name, an event with the role that it had when it was paused.
        The event is added to the timeline when the server continues.
        """
        self._faults: list[Event] = []

    def events(self) -> list[Event]:
        """Return the recorded events. The timeline shows them after the run's trace events that
        have the same time.
        """
        return [*self._faults, *self._samples.events]

    def details(self) -> Details:
        """The recorded messages, timers and logs."""
        return Details(self._traffic.arrows(), self._samples.ramps, self._samples.logs)

    def send(self, source: str, destination: str, packet: object) -> None:
        """Send a server's packet on the network, and record it if it goes to another server."""
        if addressed := message_in(packet):
            self._traffic.sent(self._schedule.now_us, addressed)
            self._observe_faults()
        self._network.send(source, destination, packet)

    def lost(self, packet: object) -> None:
        """Record that the network has dropped `packet`, if it is a message between servers."""
        if addressed := message_in(packet):
            self._traffic.lost(self._schedule.now_us + LOST_AFTER_US, addressed)

    def arrived(self, process: Process, packets: Sequence[object]) -> None:
        """Record the server-to-server messages in `packets` as arrived at `process`, or as lost if
        that process is not running.
        """
        record = self._traffic.arrived if process.is_alive else self._traffic.lost
        for addressed in filter(None, map(message_in, packets)):
            record(self._schedule.now_us, addressed)

    def observe(self, name: str) -> None:
        """Sample the election timer, voting status and log of the server `name`, if it is
        running.
        """
        process = self._processes.get(name)
        if process is not None and process.is_alive:
            self._samples.observe(self._schedule.now_us, name, process.state, process.now_us())

    def ended(self, process: Process) -> None:
        """Record the end of a server's process. Without a disk, its log is shown as empty."""
        self._paused.pop(process.name, None)
        self._samples.end(self._schedule.now_us, process.name, keeps_log=process.disk is not None)

    def violated(self, violation: Violation) -> None:
        """Record the step in which a safety check failed, and the state of that step's server."""
        self._faults += violation_events(self._schedule.now_us, violation)
        if violation.server is not None:
            self.observe(violation.server)

    def _observe_faults(self) -> None:
        now_us = self._schedule.now_us
        running = {name: process for name, process in self._processes.items() if process.is_alive}
        self._faults += self._links.changes(now_us, list(running), self._network.is_cut)

        for name, process in running.items():
            if process.is_paused and name not in self._paused:
                role = _ROLES.get(process.state.role)
                term = process.state.current_term
                observed = Event(now_us, name, OBSERVED, "", term, role=role or LaneRole.JOINING)
                self._paused[name] = observed
                self._faults.append(Event(now_us, name, "paused", "The process stands still."))
            elif not process.is_paused and name in self._paused:
                # Place these events just before those of the step with which the process continues.
                self._faults.append(Event(now_us - 1, name, "resumed", "The process continues."))
                self._faults.append(self._paused.pop(name)._replace(at_us=now_us - 1))
