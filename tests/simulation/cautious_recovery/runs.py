"""Runs in which the members change while one is down, and a cautious operator tries `recover`."""

from collections.abc import Callable
from dataclasses import replace
from random import Random
from typing import Final

from raftudp.core.consensus.vocabulary import Cluster, Role
from raftudp.server.runtime.marker_file.marker_updater import _wanted
from raftudp.simulation.checks.violations import Stuck, Violation
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.network.transport import address_of
from raftudp.simulation.servers.process import Environment, Process
from raftudp.simulation.settings import DrawnFaults
from raftudp.simulation.users.administrators import _log_of
from raftudp.simulation.users.operators import SimulatedMarker, recovery
from raftudp.simulation.world import SLICE_US
from raftudp.system.marker.content import MarkerContent, MarkerState
from tests.simulation.cautious_recovery.writes import (
    AcknowledgedWrite,
    Writer,
    check_kept,
    writes_on_disks,
)
from tests.simulation.schedules.world_schedules import ScriptedWorld

SERVERS: Final = (3, 5, 7)
MACHINES: Final = tuple(f"ss-{number}" for number in range(10))
MEMBERS_MINIMUM: Final = 3
MEMBERS_MAXIMUM: Final = 7
CHANGES: Final = ("leave", "leave", "leave", "move", "join", "refill")
FATES: Final = ("stay", "lose disk", "lose disk", "switch off", "cut off", "cut off")
HEARTBEAT_MS: Final = 200
"""Heartbeats are rarer than usual, because they take most of the processor time."""
CHANGE_US_MAXIMUM: Final = 3 * MILLION
PATROL_US: Final = MILLION
NOTICE_S: Final = 3
"""The time in which a replica reports a lost quorum, and the operator notices that."""
WRITING_S: Final = 2
"""The time that the writers get after the operator's command."""


def random_cautious_run(seed: int) -> CautiousWorld:
    """Run the actions that `seed` draws, and return the ended world. Raises Violation or Stuck."""
    with CautiousWorld(SERVERS[seed % len(SERVERS)], seed) as world:
        try:
            world.act_at_random()
        except (Violation, Stuck) as failure:
            failure.add_note("\n".join(world.actions))
            raise

    return world


class CautiousWorld(ScriptedWorld):
    """Machines with disks at two sites, and an operator who never declares a server gone."""

    def __init__(self, servers: int, seed: int) -> None:
        super().__init__(servers, seed)
        # The usual marker file has a check of its own, which would hide the checks of these runs.
        self.administrators.marker = SimulatedMarker(self._marker_changed)
        self.network.start_intercepting(self._crosses_sites)
        self.actions: list[str] = []
        """What happened, one line for each action. A violation shows these lines."""
        self.attempts = 0
        """The number of times that the operator ran `recover`."""
        self.acknowledged: list[AcknowledgedWrite] = []

        self._choices = Random(f"cautious recovery {seed}")
        self._peers: dict[str, tuple[str, ...]] = {}
        self._cut_off: set[str] = set()
        """The hosts that are at the other site than the operator, while the link is broken."""
        self._on_silent_disks: dict[Cluster, dict[AcknowledgedWrite, str]] = {}
        """For each recovery epoch, the writes that silent servers had when it began."""
        self._writers: list[Writer] = []

    def _draw_faults(self, random: Random) -> DrawnFaults:
        return super()._draw_faults(random)._replace(disks=1.0, heartbeat_ms=HEARTBEAT_MS)

    def _environment_of_processes(self, random: Random) -> Environment:
        # Other runs keep a process alive while the cluster needs it.
        return replace(super()._environment_of_processes(random), may_lose=lambda _: True)

    def _peers_of(self, name: str) -> tuple[tuple[str, str], ...]:
        """The servers that were wanted at the machine's first start. Its settings never change."""
        peers = self._peers.setdefault(name, tuple(self.pods.wanted))
        return tuple((peer, address_of(peer)) for peer in peers)

    def _crashed(self, process: Process) -> None:
        """Leave the machine off until an action boots it."""

    def _crosses_sites(self, source: str, destination: str, _packet: object) -> bool:
        return (source in self._cut_off) != (destination in self._cut_off)

    def end_all(self) -> None:
        super().end_all()
        for writer in self._writers:
            writer.end()

    # ---- the run

    def act_at_random(self) -> None:
        """Change the members while one is down, cause mishaps, repair them, and check the run."""
        self._begin()

        down = self._choices.choice(self.names)
        self._switch_off(down)
        self.run_s(1)
        for _ in range(self._choices.randint(2, 6)):
            self._change_members(down)

        self._cause_mishaps()
        self._let_operator_work()

        self._note_action("the link works")
        self._cut_off.clear()
        for name in self.pods.latest:
            self._boot(name)
        self._let_operator_work()

        for epoch in self.checks.epoch_records[1:]:
            if epoch.is_open:
                check_kept(epoch, self._on_silent_disks[epoch.cluster])

    def _begin(self) -> None:
        self.create_cluster()
        self._update_marker()
        self._patrol()

        for name in ("near-writer", "far-writer"):
            writer = Writer(name, self._new_environment(MACHINES), self.checks, self.acknowledged)
            self._callers[name] = writer
            self._writers.append(writer)

    def _change_members(self, down: str) -> None:
        """Make one change of the membership, or two for a move to a new machine."""
        name = self._choices.choice([one for one in self.pods.wanted if one != down])

        match self._choices.choice(CHANGES):
            case "refill" if len(self.pods.wanted) > MEMBERS_MINIMUM:
                self._lose_disk(name)
                self._wait_for(lambda: self._is_ready(name))
            case "join":
                self._join(down)
            case "leave" if len(self.pods.wanted) > MEMBERS_MINIMUM:
                self._leave(name)
            case _:
                self._join(down)
                self._leave(name)

    def _join(self, down: str) -> None:
        """Add a new machine. The leader does that only after the member `down` was removed."""
        if down in self.pods.wanted:
            self._note_action(f"member remove {down}")
            self.pods.wanted.remove(down)
            self.administrators.change_member(down, removes=True)
            self._wait_for(lambda: not self.administrators.running)

        unused = [name for name in MACHINES if name not in self.pods.latest]
        if unused and len(self.pods.wanted) < MEMBERS_MAXIMUM:
            self._note_action(f"{unused[0]} joins")
            self.pods.add(unused[0])
            self._wait_for(lambda: self._is_ready(unused[0]))

    def _leave(self, name: str) -> None:
        self._note_action(f"{name} leaves")
        self.pods.wanted.remove(name)
        process = self.pods.latest[name]
        process.stop(leaves=True)
        self._wait_for(lambda: not process.is_alive)

    def _cause_mishaps(self) -> None:
        """Give each running machine a fate, and boot most of the machines that were off."""
        choices = self._choices
        old_machines = [name for name, one in self.pods.latest.items() if not one.is_alive]
        common_fate = choices.choice(FATES)
        self._cut_off.add("far-writer")

        for process in self.pods.running():
            match choices.choice((common_fate, choices.choice(FATES))):
                case "lose disk":
                    self._lose_disk(process.name)
                case "switch off":
                    self._switch_off(process.name)
                case "cut off":
                    self._note_action(f"{process.name} is cut off")
                    self._cut_off.add(process.name)

            self.schedule.run_until(self.schedule.now_us + choices.randrange(200_000))

        for name in old_machines:
            if choices.random() < 0.9:
                self._boot(name)

    def _switch_off(self, name: str) -> None:
        self._note_action(f"{name} is switched off")
        self.pods.latest[name].crash()

    def _lose_disk(self, name: str) -> None:
        self._note_action(f"{name} loses its disk, and starts empty")
        self.pods.latest[name].wipe()
        self.pods.start(name)

    def _boot(self, name: str) -> None:
        if not self.pods.latest[name].is_alive:
            self._note_action(f"{name} boots")
            self.pods.start(name)

    def _is_ready(self, name: str) -> bool:
        return _state_of(self.pods.latest[name]) == "ready"

    def _wait_for(self, is_so: Callable[[], bool]) -> None:
        """Wait for the end of a change. The run goes on if the change takes too long."""
        deadline_us = self.schedule.now_us + CHANGE_US_MAXIMUM
        while not is_so() and self.schedule.now_us < deadline_us:
            self.schedule.run_until(self.schedule.now_us + SLICE_US)

    def _note_action(self, text: str) -> None:
        self.actions.append(f"{self.schedule.now_us / MILLION:7.3f} s: {text}")

    # ---- the operator and the marker file

    def _reachable(self) -> list[Process]:
        return [one for one in self.pods.running() if one.name not in self._cut_off]

    def _let_operator_work(self) -> None:
        """Change nothing until an attempt has ended. Silent servers make it take many seconds."""
        self.run_s(NOTICE_S)
        self.run_until(lambda: not self.administrators.running, step_us=SLICE_US)
        self.run_s(WRITING_S)

    def _patrol(self) -> None:
        """Try `recover` from the newest replica in reach if any of them reports a lost quorum."""
        self.schedule.after(PATROL_US, self._patrol)

        reachable = self._reachable()
        if self.administrators.running or "quorum-lost" not in map(_state_of, reachable):
            return

        survivor = max(reachable, key=_log_of).name
        listed = self._choices.choice((self.names, self._peers[survivor], self.pods.wanted))
        servers = tuple(dict.fromkeys((*listed, survivor)))

        self._note_action(f"recover --from {survivor} --servers {','.join(servers)}")
        self.attempts += 1
        self.start_operator(recovery(servers, survivor, gone=()))

    def _update_marker(self) -> None:
        """Let each leader record its members, under the conditions of `MarkerUpdater`."""
        self.schedule.after(SLICE_US, self._update_marker)

        marker = self.administrators.marker
        for process in self.pods.running():
            if process.state.role is not Role.LEADER:
                continue

            status = process.replica.status(process.now_us())
            if status.is_open and status.is_caught_up and status.membership_committed:
                marker.content = _wanted(marker.content, status, is_own=False) or marker.content

    def _marker_changed(self, _before: MarkerContent | None, content: MarkerContent) -> None:
        for process in self.pods.running():
            process.replica.note_marker(tells_of_cluster=content.state is not MarkerState.CREATING)
        if content.state is not MarkerState.RECOVERING:
            return

        self._note_action(f"the recovery from {content.survivor.name} begins")
        reachable = self._reachable()
        disks = [one.disk for one in self.pods.latest.values() if one not in reachable]
        instances = [disk.holds for disk in disks if disk is not None and disk.holds is not None]
        writes = writes_on_disks(self.checks, self.acknowledged, instances)
        self._on_silent_disks[content.cluster] = writes


def _state_of(process: Process) -> str:
    return process.replica.state(process.now_us())
