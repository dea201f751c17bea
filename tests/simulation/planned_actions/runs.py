"""Runs in which an operator overlaps planned actions at random, and their checks."""

from collections.abc import Callable
from dataclasses import replace
from random import Random
from typing import Final

from raftudp.diagnosis import advice
from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.reports import ServerReport
from raftudp.diagnosis.scaled_down import with_missing_pods
from raftudp.simulation.checks.violations import Stuck, Violation
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.network.transport import address_of
from raftudp.simulation.results import Counts
from raftudp.simulation.servers.process import Environment, Process
from raftudp.simulation.settings import DrawnFaults
from raftudp.simulation.trace_lines import Incident, IncidentKind
from raftudp.simulation.world import SLICE_US
from tests.simulation.planned_actions.expiry_probe import ExpiryProbe
from tests.simulation.planned_actions.stateful_set import (
    STOP_TIMEOUT_US,
    StatefulSet,
    ordinal_of,
)
from tests.simulation.planned_actions.stop_checks import StopChecks
from tests.simulation.schedules.world_schedules import ScriptedWorld

REPLICAS_MINIMUM: Final = 3
REPLICAS_MAXIMUM: Final = 7
ACTIONS: Final = ("rollout", "deletion", "drain", "drain", "scale", "scale", "loss", "crash")
PAUSES_US_MAXIMUM: Final = (100_000, MILLION, 2 * STOP_TIMEOUT_US)
"""The limits of the pause after an action. Each pause draws one of them."""
PENDING_US: Final = (2 * STOP_TIMEOUT_US, 5 * STOP_TIMEOUT_US)
"""The shortest and the longest time for which a drained pod stays Pending."""
EXTRA_DELAYS_US: Final = (0, 30_000)
"""The possible delays that are added to the messages of one distant pod."""
PATIENCE_US: Final = 30 * MILLION
"""How long the operator waits for the pods before the run counts as stuck."""
REPAIR_DELAY_US: Final = 2 * STOP_TIMEOUT_US
"""How long the operator leaves a stopping pod beside members without pods."""
SPARE_ELECTIONS: Final = 2
"""The number of elections that a run may have besides one for each stop or crash."""


def random_planned_run(seed: int) -> Counts:
    """Run the actions that `seed` draws. Raises Violation or Stuck."""
    random = Random(f"planned actions {seed}")
    replicas = random.randint(REPLICAS_MINIMUM, REPLICAS_MAXIMUM)
    has_volumes = seed % 3 == 2

    with PlannedWorld(replicas, seed, has_volumes=has_volumes) as world:
        world.begin()
        distant_name = random.choice(world.names)
        world.network.extra_delay_us[distant_name] = random.choice(EXTRA_DELAYS_US)

        for _ in range(random.randint(2, 8)):
            world.act_at_random(random)
        return world.finish(removes_members=random.choice((False, True)))


class PlannedWorld(ScriptedWorld):
    """A simulated StatefulSet and its operator. Each stopping process ends exactly when its
    `GracefulShutdown` says so.
    """

    def __init__(self, replicas: int, seed: int, *, has_volumes: bool = False) -> None:
        self._has_volumes = has_volumes
        super().__init__(replicas, seed, rate=10)
        interval_us = self._random.choice((100_000, MILLION))
        self.stateful_set = StatefulSet(self.schedule, self.pods, interval_us)
        self.stop_checks = StopChecks(self.schedule, self.checks, self.pods, self.stateful_set)
        self._lost_pod: str | None = None
        self._leaders_at_start = 0
        self._probe: ExpiryProbe

    def _draw_faults(self, random: Random) -> DrawnFaults:
        drawn = super()._draw_faults(random)
        if self._has_volumes:
            drawn = drawn._replace(disks=1.0)

        return drawn._replace(
            loss=random.choice((0.0, 0.01)), delay_us=random.choice((2_000, 20_000))
        )

    def _environment_of_processes(self, random: Random) -> Environment:
        # Other runs keep a process alive while the cluster needs it.
        return replace(super()._environment_of_processes(random), may_lose=lambda _: True)

    def _peers_of(self, name: str) -> tuple[tuple[str, str], ...]:
        """The servers of the installation, because `kubectl scale` changes no settings."""
        return tuple((peer, address_of(peer)) for peer in dict.fromkeys((*self.names, name)))

    def begin(self) -> None:
        """Create the cluster, and start its clients."""
        self.create_cluster()
        self._wait_for(self._has_wanted_members)
        self._leaders_at_start = self.checks.leaders
        self.stop_checks.observe()

        self.start_clients()
        environment = self._new_environment(self.names)
        self._probe = ExpiryProbe("probe", environment, self.stop_checks.had_outage_since)
        self._callers[self._probe.name] = self._probe
        self._watch_elections()

    # ---- actions

    def act_at_random(self, random: Random) -> None:
        """Begin one action, and pause. The action may last longer than the pause."""
        name = random.choice(self.pods.wanted)
        match random.choice(ACTIONS):
            case "rollout":
                self.begin_rollout()
            case "deletion":
                self.delete_pod(name)
            case "loss":
                self.lose_pod(random.choice(self.pods.wanted[-2:]))
            case "crash":
                self.crash_if_tolerable(name)
            case "drain":
                self.drain(name, random.randint(*PENDING_US))
            case _:
                self.scale(random.randint(REPLICAS_MINIMUM, REPLICAS_MAXIMUM))

        pause_us = random.randrange(random.choice(PAUSES_US_MAXIMUM))
        self.run_us(pause_us)

    def run_us(self, duration_us: int) -> None:
        self.schedule.run_until(self.schedule.now_us + duration_us)

    def delete_pod(self, name: str) -> None:
        self._note_action(f"deletes {name}")
        self.stateful_set.delete_pod(name)

    def begin_rollout(self) -> None:
        self._note_action("begins a rollout")
        self.stateful_set.begin_rollout()

    def scale(self, replicas: int) -> None:
        self._note_action(f"scales to {replicas}")
        self.stateful_set.scale(replicas)

    def drain(self, name: str, pending_us: int) -> None:
        """Delete a pod, and let no new one with its name start for `pending_us`."""
        if name in self.pods.pending:
            return

        self._note_action(f"drains {name}")
        self.pods.pending.add(name)
        self.stateful_set.delete_pod(name)
        self.schedule.after(pending_us, self._uncordon, name)

    def lose_pod(self, name: str) -> None:
        """Delete a pod that never returns. A run loses at most one pod, and only one that the
        operator can scale away.
        """
        if self._lost_pod or name in self.pods.pending or ordinal_of(name) < REPLICAS_MINIMUM:
            return

        self._note_action(f"loses {name}")
        self._lost_pod = name
        self.pods.pending.add(name)
        self.stateful_set.delete_pod(name)

    def crash_if_tolerable(self, name: str) -> None:
        """Crash a member that is not stopping, if the cluster should tolerate that. A run has at
        most one crash.
        """
        process = self.stop_checks.running_members().get(name)
        if self.pods.crashes or process is None or process.shutdown is not None:
            return

        if self.stop_checks.tolerates_crash(process):
            self._note_action(f"kills {name}")
            process.crash()

    def _uncordon(self, name: str) -> None:
        self._note_action(f"lets {name} start")
        self.pods.pending.remove(name)
        if name in self.pods.wanted:
            self.pods.start(name)

    def _note_action(self, text: str) -> None:
        self.recent_events.append(
            (self.schedule.now_us, "operator", Incident(IncidentKind.ACTION, text))
        )

    # ---- the end of a run

    def finish(self, *, removes_members: bool = False) -> Counts:
        """Let the actions end, do what `why` says, and scale the healthy cluster down. Then make
        the final checks of an ordinary run.

        The operator starts members without pods again, or with `removes_members` removes them.
        """
        self._wait_for(lambda: self.pods.pending <= {self._lost_pod})
        if self._lost_pod is not None and self._lost_pod in self.pods.wanted:
            self.scale(ordinal_of(self._lost_pod))
        self._go_on_without_repair()

        if self._lost_pod is not None:
            self._give_up_pod(self._lost_pod)
        while missing := self._wait_for_diagnosis():
            if removes_members and self.stop_checks.has_quorum():
                self.remove_member(missing[0])
            else:
                self._start_missing_members(missing)

        if self.stateful_set.replicas == REPLICAS_MINIMUM:
            self.scale(REPLICAS_MINIMUM + 2)
            self._wait_for(self._has_wanted_members)
        self._scale_healthy_cluster_down(REPLICAS_MINIMUM)

        self._probe.end()
        self._heal()
        return self._judge().counts

    def _go_on_without_repair(self) -> None:
        """Let the cluster meet a crash and a further stop in the state that the actions have left.
        An early repair would hide the faults of that state.
        """
        self._wait_for(lambda: not self.stop_checks.is_removal_due())
        self._wait_for_diagnosis()
        self.crash_if_tolerable(self._random.choice(self.pods.wanted))

        if self._wait_for_diagnosis():
            self.delete_pod(self._random.choice(self.pods.wanted))
            self.run_us(REPAIR_DELAY_US)

    def _give_up_pod(self, name: str) -> None:
        """Remove the member of a lost pod. A later pod with its name starts empty."""
        members = self.stop_checks.members()
        if name in members:
            # The quorum may need the volumes of pods that were scaled away.
            if not self.stop_checks.has_quorum():
                self.scale(max(map(ordinal_of, members)) + 1)
                self._wait_for(self.stop_checks.has_quorum)
            self.remove_member(name)

        self._wait_for(lambda: not self.pods.latest[name].is_alive)
        self.pods.discard_data(name)
        self._uncordon(name)

    def remove_member(self, name: str) -> None:
        """Run `member remove`, and then `member add` to free the name. Both must succeed."""
        self._note_action(f"removes the member {name}")
        self.administrators.change_member(name, removes=True)
        self._wait_for(lambda: not self.administrators.running)
        if name in self.stop_checks.members():
            raise Stuck(f"`member remove {name}` has failed. `why` says: {self._ask_why().text}")

        self.administrators.change_member(name, removes=False)
        self._wait_for(lambda: not self.administrators.running)
        if name in self.administrators.dismissed():
            raise Stuck(f"`member add {name}` has failed. `why` says: {self._ask_why().text}")

    def _start_missing_members(self, missing: tuple[str, ...]) -> None:
        """Start all members, wait until they are Ready, and scale down again, as `why` advises."""
        wanted = self.stateful_set.replicas

        # A pod that is still stopping may become a member without a pod meanwhile.
        while missing:
            self.scale(max(map(ordinal_of, missing)) + 1)
            missing = self._wait_for_diagnosis()

        self._scale_healthy_cluster_down(wanted)

    def _scale_healthy_cluster_down(self, replicas: int) -> None:
        """Check that the pods leave the cluster without a timeout, and without further steps."""
        self.scale(replicas)
        self._wait_for(self._has_wanted_members, STOP_TIMEOUT_US)

    def _has_wanted_members(self) -> bool:
        return self.stop_checks.members() == set(self.pods.wanted) and self.stateful_set.is_ready

    def _wait_for_diagnosis(self) -> tuple[str, ...]:
        """Wait until the cluster is healthy or has members without pods, and return those."""
        self._wait_for(lambda: self._has_wanted_members() or bool(self._members_without_pods()))
        return self._members_without_pods()

    def _members_without_pods(self) -> tuple[str, ...]:
        """The members of which `why` says that the StatefulSet has no pods for them."""
        found = self._ask_why()
        return found.servers if found.cause == advice.MEMBERS_WITHOUT_PODS.cause else ()

    def _ask_why(self) -> Finding:
        reports = []
        without_pod = []
        for name, process in self.pods.latest.items():
            if process.is_alive:
                answer = process.replica.self_report.describe(0, process.now_us())
                reports.append(ServerReport(address_of(name), name, answer, None))
                continue

            reports.append(ServerReport(address_of(name), name, None, "no answer"))
            if name not in self.pods.wanted:
                without_pod.append(name)

        return diagnose_cluster(with_missing_pods(Evidence(reports, has_waited=True), without_pod))

    def _wait_for(self, is_so: Callable[[], bool], timeout_us: int = PATIENCE_US) -> None:
        deadline_us = self.schedule.now_us + timeout_us
        while not is_so():
            if self.schedule.now_us > deadline_us:
                stopping = [one.name for one in self.pods.running() if one.shutdown is not None]
                raise Stuck(
                    f"the pods {self.pods.wanted} are not the Ready members after {timeout_us} us."
                    f" These are stopping: {stopping}. `why` says: {self._ask_why().text}"
                )
            self.run_us(SLICE_US)

    # ---- checks during a run

    def _crashed(self, process: Process) -> None:
        # Other runs restart a server that has left if the quorum needs its disk. Kubernetes won't.
        wanted = list(self.pods.wanted)
        super()._crashed(process)
        self.pods.wanted[:] = wanted

        if self.checks.newest is not None:
            self.stop_checks.check_end(process)

    def _watch_elections(self) -> None:
        self.schedule.after(SLICE_US, self._watch_elections)

        elections = self.checks.leaders - self._leaders_at_start
        stops = self.stateful_set.terminations + self.pods.crashes
        if elections > stops + SPARE_ELECTIONS:
            raise Violation("calm", f"{stops} stops and crashes have caused {elections} elections")
