"""Runs a script, and records it for a timeline page that shows one step at a time.

The servers in a script share no clock. The times on the timeline are artificial: they only order
the events, and leave room to draw an arrow for each message.
"""

from collections.abc import Sequence
from operator import attrgetter
from typing import Final

from raftudp.core.congestion.runs import Run, cut_runs
from raftudp.core.consensus.inputs import EntriesPersisted, Input
from raftudp.core.consensus.messages import AddressedMessage, DiscoveryMessage, FirstMembership
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Role, ServerId
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.checks.figure_3 import Breach, Figure3, ServerView
from raftudp.simulation.pictures.links import Links
from raftudp.simulation.pictures.server_samples import ServerSamples
from raftudp.simulation.pictures.timeline_events import timeline_events
from raftudp.simulation.pictures.traffic import Traffic
from raftudp.simulation.schedules.script import Script, read_script
from raftudp.simulation.schedules.scripted_cluster import Machine, ScriptedCluster
from raftudp.simulation.trace_lines import Incident, IncidentKind
from raftudp.timeline.details import Details
from raftudp.timeline.events import Event
from raftudp.timeline.page import AxisUnit, Note, Timeline

FLIGHT_US: Final = 2_000
"""The shortest time on a scene's timeline from the sending of a message to its arrival or loss."""
ARRIVAL_US: Final = 250
"""The shortest time on a scene's timeline from the previous event to the arrival of a message."""
ACTION_US: Final = 1_000
"""The time that a scene's timeline adds before an action of the script, such as a start, a crash or
a proposal.
"""
WAIT_US: Final = 2_500
"""The time that a scene adds before a step without inputs, so that the page shows the election
timer running.
"""


class _NoChecks(Checks):
    """Checks that accept everything, so that a planted bug can have its consequences."""

    def after_step(self, state: State, outputs: Outputs) -> None:
        """Accept every step."""

    def after_write(self, identity: ServerId, outputs: Outputs) -> None:
        """Accept every write."""

    def before_send(self, addressed: AddressedMessage) -> None:
        """Accept every message."""


class _Recording:
    """The events, explanations, messages and server samples that a scene's timeline shows."""

    def __init__(self) -> None:
        self.now_us = 0
        self.events: list[Event] = []
        self.notes: list[Note] = []
        self.traffic = Traffic()
        self.samples = ServerSamples()
        self.breach: Breach | None = None
        """The first safety property of figure 3 of the Raft paper that was broken. None if all have
        held, and in scenes that run with the ordinary checks.
        """

    def add(self, name: str, *happened: object) -> None:
        self.events += timeline_events((self.now_us, name, each) for each in happened)


class _RecordedCluster(ScriptedCluster):
    """A scripted cluster that records each step at a time on the scene's timeline."""

    def __init__(
        self, recording: _Recording, names: Sequence[str], seed: int, **settings: int
    ) -> None:
        self._recording = recording
        self._figure_3 = None if settings.pop("checks", 1) else Figure3()
        self._steps_recorded = 0
        self._has_discovery = settings.pop("discovery", 1)
        self.arrivals_us: dict[str, int] = {}
        """The time on the scene's timeline at which each server last got a message, by name."""
        self.travelling: list[AddressedMessage] = []
        """The messages that were sent since the last call of `_record_losses`, or that were
        still on their way then.
        """

        super().__init__((), seed, **settings)
        if self._figure_3 is not None:
            self.checks = _NoChecks()
        self.names = tuple(names)
        for name in names:
            self.start(name)

    def start(self, name: str, beside: bool = False) -> Machine:
        self._recording.now_us += ACTION_US
        self._recording.add(name, Incident(IncidentKind.STARTED, "starts without data"))
        return super().start(name, beside)

    def crash(self, name: str, with_messages: bool = False) -> None:
        recording = self._recording
        recording.now_us += ACTION_US
        recording.add(name, Incident(IncidentKind.CRASHED, "crashes and loses its data"))
        self.observe()
        recording.samples.end(recording.now_us, name, keeps_log=False)
        super().crash(name, with_messages)

    def step(self, name: str, *inputs: Input) -> Outputs:
        recording = self._recording
        match inputs:
            case [AddressedMessage() as addressed]:
                for sent in self._datagrams_of(addressed):
                    sent_us = recording.traffic.sent_us(sent) or 0
                    recording.now_us = max(recording.now_us + ARRIVAL_US, sent_us + FLIGHT_US)
                    recording.traffic.arrived(recording.now_us, sent)
                self.arrivals_us[name] = recording.now_us
            case [EntriesPersisted(), *_]:
                pass  # a part of the step that wrote them
            case []:
                recording.now_us += WAIT_US
            case _:
                recording.now_us += ACTION_US

        try:
            return super().step(name, *inputs)
        finally:
            self._record_steps()

    def _datagrams_of(self, addressed: AddressedMessage) -> list[AddressedMessage]:
        """The individual messages that were sent for `addressed`: the pieces if it is a `Run`,
        otherwise the message itself. Each has its own arrow in the timeline.
        """
        if not isinstance(addressed.message, Run):
            return [addressed]
        pieces = cut_runs([addressed])
        return [sent for sent in self.travelling if sent in pieces]

    def _send(self, messages: Sequence[AddressedMessage]) -> None:
        if not self._has_discovery:
            messages = [addressed for addressed in messages if not _is_discovery(addressed)]
        super()._send(messages)
        self.travelling += messages
        for addressed in messages:
            self._recording.traffic.sent(self._recording.now_us, addressed)

    def _record_steps(self) -> None:
        recording = self._recording
        for key, outputs in self.history[self._steps_recorded :]:
            name = key.partition("'")[0]
            recording.add(name, *outputs.trace)
            if outputs.committed:
                index = outputs.first_committed + len(outputs.committed) - 1
                recording.add(
                    name, Incident(IncidentKind.COMMIT, f"commits up to index {index}", index)
                )
        self._steps_recorded = len(self.history)
        self.observe()

        if self._figure_3 is not None and recording.breach is None:
            views = {name: _view_of(machine) for name, machine in self.machines.items()}
            if breach := self._figure_3.breach(views):
                recording.breach = breach
                recording.add(breach.server, Incident(IncidentKind.BROKEN, breach.fact))

    def observe(self) -> None:
        """Record the timers and logs of all servers."""
        for name, machine in self.machines.items():
            now_us = self._recording.now_us
            self._recording.samples.observe(now_us, name, machine.state, self.clock_us(name))


def _is_discovery(addressed: AddressedMessage) -> bool:
    is_of_member = addressed.cluster is not None
    return is_of_member and isinstance(addressed.message, DiscoveryMessage | FirstMembership)


def _view_of(machine: Machine) -> ServerView:
    state = machine.state
    return ServerView(
        state.current_term, state.role is Role.LEADER, machine.log, state.commit_index
    )


class SceneStage(Script):
    """Runs a script, and records its steps and explanations as a timeline.

    The setting `checks=0` leaves only the checks of figure 3 of the Raft paper. With `discovery=0`,
    members send no discovery messages and don't repeat the first membership. These messages are not
    part of Raft.
    """

    def __init__(self, seed: int = 0, **settings: int) -> None:
        self._recording = _Recording()
        self._links = Links()
        self._is_quiet = False
        super().__init__(seed, **settings)

    @property
    def breach(self) -> Breach | None:
        """The first safety property of figure 3 of the Raft paper that was broken, or None."""
        return self._recording.breach

    def new_cluster(self, names: Sequence[str], seed: int, **settings: int) -> ScriptedCluster:
        """A cluster that records its steps."""
        return _RecordedCluster(self._recording, names, seed, **settings)

    def explain(self, text: str, verdict: str | None = None) -> None:
        """Begin a new step of the scene's page, with `text` as its explanation."""
        notes = self._recording.notes
        if not self._is_quiet:
            self._end_step()
            subject = notes[-1].subject if notes else None
            notes.append(Note(self._recording.now_us, text, subject, verdict))

    def _end_step(self) -> None:
        """Advance the timeline at the end of a step, to leave room for the captions of its last
        events. Does nothing if the step took no time.
        """
        recording = self._recording
        if not recording.notes or recording.now_us > recording.notes[-1].at_us:
            recording.now_us += ACTION_US
            assert isinstance(self.cluster, _RecordedCluster)
            self.cluster.observe()

    def command(self, verb: str, *words: str) -> list[str]:
        """Run one command, and record what it did to the network."""
        lines = super().command(verb, *words)

        recording = self._recording
        cuts = self.cluster.cut_links
        at_us = recording.now_us + ARRIVAL_US
        changes = list(self._links.changes(at_us, self.cluster.names, lambda *way: way in cuts))
        if changes:
            recording.events += changes
            recording.now_us = at_us

        self._record_losses()
        return lines

    def _record_losses(self) -> None:
        """Record the lost messages. A message is lost if it is gone from the network, and has not
        arrived.
        """
        cluster = self.cluster
        recording = self._recording
        assert isinstance(cluster, _RecordedCluster)

        held = (addressed for some in self._held.values() for addressed in some)
        remaining = {id(addressed) for addressed in (*cluster.in_flight, *held)}
        step_us = recording.notes[-1].at_us if recording.notes else 0

        for addressed in cluster.travelling:
            if id(addressed) not in remaining and recording.traffic.is_travelling(addressed):
                sent_us = recording.traffic.sent_us(addressed) or 0
                # The cross that marks the loss must not cover the head of an arrow on the same way.
                free_us = cluster.arrivals_us.get(addressed.receiver.name, 0) + ACTION_US
                lost_us = max(sent_us + FLIGHT_US, step_us + ARRIVAL_US, free_us)
                recording.traffic.lost(lost_us, addressed)
                recording.now_us = max(recording.now_us, lost_us)

        cluster.travelling = [each for each in cluster.travelling if id(each) in remaining]

    def _do_point_at(self, text: str) -> None:
        if not self._is_quiet:
            self._recording.notes[-1] = self._recording.notes[-1]._replace(subject=text)

    def _do_same_picture(self) -> None:
        if not self._is_quiet:
            self._recording.notes[-1] = self._recording.notes[-1]._replace(continues=True)

    def _do_play(self, name: str, *words: str) -> None:
        before, found, _ = read_script(name).partition(f"\n\n> {' '.join(words)}")
        assert found, f"{name} has no such explanation"
        self._is_quiet = True
        self.run(before)
        self._is_quiet = False

    def timeline(self, title: str) -> Timeline:
        """Return the timeline of all steps that were recorded so far."""
        recording = self._recording
        self._end_step()
        samples = recording.samples
        arrows = [a for a in recording.traffic.arrows() if a.ended_us > recording.notes[0].at_us]
        details = Details(arrows, samples.ramps, samples.logs)
        events = sorted([*recording.events, *samples.events], key=attrgetter("at_us"))
        return Timeline(
            title,
            events,
            notes=recording.notes,
            unit=AxisUnit.STEP,
            details=details,
            end_us=recording.now_us,
        )
