"""Decides when to create the cluster, to recover it, and to remove and re-admit members.

The simulated administrators run the real commands, and choose them from the marker file and the
state of the simulated processes.
"""

from collections.abc import Callable
from random import Random
from typing import Final, NamedTuple

from raftudp.core.consensus.vocabulary import Cluster, ServerId
from raftudp.errors import ConfigurationError
from raftudp.server.runtime.marker_file.superseded import is_superseded
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.checks.epoch_record import EpochRecord
from raftudp.simulation.checks.member_calls import MemberCalls
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.servers.pods import Pods
from raftudp.simulation.servers.process import Process
from raftudp.simulation.users.operators import (
    TIMEOUT_S,
    Interruptions,
    Operator,
    OperatorWork,
    SimulatedMarker,
    creation,
    init_after_total_loss,
    recovery,
)
from raftudp.system.marker.content import MarkerContent, MarkerState

PATROL_US_MAXIMUM: Final = 4_000_000
OPERATORS_MAXIMUM: Final = 2
type StartOperator = Callable[[OperatorWork, SimulatedMarker, Interruptions], Operator]


class Administrators:
    """All administrators of a run, and the marker file that they share."""

    def __init__(
        self,
        *,
        schedule: EventQueue,
        random: Random,
        checks: Checks,
        pods: Pods,
        start_operator: StartOperator,
    ) -> None:
        """Start without a marker file or running commands. `start_operator` starts an `Operator`,
        the process of one command, on the simulated network.
        """
        self._schedule = schedule
        self._random = random
        self._checks = checks
        self._pods = pods
        self._start_operator = start_operator
        self.marker = SimulatedMarker(self._marker_changed)
        self._operators: list[Operator] = []
        self._is_patrolling = False
        self.member_calls = MemberCalls(checks)

    @property
    def running(self) -> list[Operator]:
        """The operators whose commands are still running."""
        self._operators = [operator for operator in self._operators if not operator.has_ended]
        return self._operators

    def end_all(self) -> None:
        """End all operators, because the run is over."""
        for operator in self._operators:
            operator.kill()

    def stop_patrols(self) -> None:
        """Stop the random inspections of the cluster that `disaster` has started."""
        self._is_patrolling = False

    def start_operator(self, work: OperatorWork, *, is_bad: bool = False) -> Operator:
        """Start an operator that runs `work`. With `is_bad`, it may end or pause at any step."""
        interruptions = Interruptions(self._random, is_bad=is_bad)
        self._operators.append(self._start_operator(work, self.marker, interruptions))
        return self._operators[-1]

    # ---- what the nemesis has them do

    def disaster(self) -> None:
        """Let an administrator inspect the cluster at random times, and run the repair that it
        needs. These commands may be interrupted, or choose the wrong surviving replica.
        """
        if not self._is_patrolling:
            self._is_patrolling = True
            self._patrol_later()

    def _patrol_later(self) -> None:
        self._schedule.after(self._random.randrange(PATROL_US_MAXIMUM), self._patrol)

    def _patrol(self) -> None:
        if self._is_patrolling:
            if len(self.running) < OPERATORS_MAXIMUM:
                self.run_needed_command(is_bad=True)
            self._patrol_later()

    def change_member(self, name: str, *, removes: bool) -> None:
        """Remove a member, or allow its name to join again."""

        def work(operator: Operator) -> None:
            with self.member_calls.watching(name, removes=removes):
                operator.change_member(name, removes=removes)

        if len(self.running) < OPERATORS_MAXIMUM:
            self.start_operator(work)

    def raise_level(self, level: int) -> None:
        """Start a command that raises the log's feature level to `level`, if all members support
        that level. Does nothing while another command is running.
        """
        if not self.running:
            self.start_operator(lambda operator: operator.raise_level(level, timeout=TIMEOUT_S))

    def dismissed(self) -> tuple[str, ...]:
        """Names that were removed from the cluster."""
        newest = self._checks.newest
        return () if newest is None else newest.membership.dismissed

    # ---- creating the cluster

    def create_cluster(self) -> None:
        """One or two administrators create the cluster at the same time.

        Each may stop at any step.
        """
        names = tuple(self._pods.wanted)
        for _ in range(self._random.choice((1, 1, 2))):
            self.start_operator(creation(names), is_bad=True)

    # ---- repairing the cluster

    def run_needed_command(self, *, is_bad: bool) -> None:
        """Start `init` or `recover` if the state of the cluster requires it. With `is_bad`, the
        command may be interrupted, or choose the wrong surviving replica.
        """
        work = self._command(is_bad=is_bad)
        if work is not None:
            self.start_operator(work, is_bad=is_bad)

    def is_superseded(self, identity: ServerId, cluster: Cluster) -> bool:
        """Whether the data on a disk belongs to an earlier recovery epoch, according to the marker
        file.

        Half of the calls simulate a process that cannot read the marker file, and return False.
        Data of another cluster always counts as superseded, because an administrator would move it
        away.
        """
        try:
            over = is_superseded(self.marker.content, identity, cluster)
        except ConfigurationError:
            return True
        return over and self._random.random() < 0.5

    def _command(self, *, is_bad: bool) -> OperatorWork | None:
        if self._pods.stopped_with_data():
            # The replicas that are down may have disks with newer data. Waiting loses the least.
            return None

        content = self.marker.content
        if content is None:
            return creation(tuple(self._pods.wanted))
        cluster_id = content.cluster.cluster_id
        if content.state is MarkerState.CREATING:
            return self._finish_creation(content)

        bound = self._bound(cluster_id)
        if not any(process.state.membership.members for process in bound):
            for process in bound:  # Learners that have received nothing yet.
                process.wipe()
            return init_after_total_loss(tuple(self._pods.wanted), cluster_id)

        newest = self._checks.newest
        is_open = newest is not None and newest.cluster == content.cluster
        if content.state is MarkerState.RECOVERING or self._is_lost(content.cluster):
            return self._recovery(content, is_bad=is_bad)
        if is_open:
            return None
        if content.state is MarkerState.CREATED:
            return creation(tuple(self._pods.wanted))
        return recovery(self._names(), content.membership.members[0].name, ())

    def _finish_creation(self, content: MarkerContent) -> OperatorWork:
        """Continue an interrupted creation of the cluster.

        If too many of the first members lost their data, it cannot finish. Then wipe the others and
        create a new cluster, as the command advises.
        """
        for process in self._pods.running():
            if self._is_of_abandoned_creation(process, content):
                process.wipe()

        identities = content.membership.identities()
        running = {process.identity for process in self._pods.running()}
        count = sum(identity in running for identity in identities)
        bound = self._bound(content.cluster.cluster_id)
        majority = len(identities) // 2 + 1
        needed = majority if bound else len(identities)
        if count >= needed:
            return creation(tuple(member.name for member in content.membership.members))

        for process in bound:
            process.wipe()
        return init_after_total_loss(tuple(self._pods.wanted), content.cluster.cluster_id)

    def _is_of_abandoned_creation(self, process: Process, content: MarkerContent) -> bool:
        """Whether the replica belongs to a cluster that was never opened and is not the cluster in
        the marker file. This happens if an `init` initialises the replica after another command has
        replaced the marker file.
        """
        epoch_record = self._checks.epoch_record(process.state.cluster)
        return (
            epoch_record is not None
            and epoch_record.cluster != content.cluster
            and not epoch_record.is_open
        )

    def _recovery(self, content: MarkerContent, *, is_bad: bool) -> OperatorWork:
        holding = [
            process
            for process in self._bound(content.cluster.cluster_id)
            if process.state.membership.members
        ]

        begun = content.membership.members[0]
        if content.state is MarkerState.RECOVERING:
            identity = ServerId(begun.name, begun.instance_id or b"")
            if any(p.identity == identity or p.state.cluster == content.cluster for p in holding):
                return recovery(self._names(), begun.name, self._gone())

        best = max(holding, key=_log_of, default=None)
        if best is None or (is_bad and self._random.random() < 0.2):
            survivor = self._random.choice(self._pods.running())
        else:
            survivor = best
        return recovery(self._names(), survivor.name, self._gone())

    def _names(self) -> tuple[str, ...]:
        """All running replicas, and all members that they or the marker file know."""
        known = dict.fromkeys(self._pods.wanted)
        if self.marker.content is not None:
            known.update((member.name, None) for member in self.marker.content.membership.members)
            known.update((name, None) for name, _ in self.marker.content.servers)
        for process in self._pods.running():
            known[process.name] = None
            known.update((member.name, None) for member in process.state.membership.members)
        return tuple(known)

    def _gone(self) -> tuple[str, ...]:
        """Return the known server names that have no running replica, and empty their disks.

        The disks are emptied because the administrator declares their data lost.
        """
        running = {process.name for process in self._pods.running()}
        gone = tuple(name for name in self._names() if name not in running)
        for name in gone:
            self._pods.discard_data(name)
        return gone

    def _bound(self, cluster_id: bytes) -> list[Process]:
        return [
            process
            for process in self._pods.running()
            if process.state.cluster is not None and process.state.cluster.cluster_id == cluster_id
        ]

    def _is_lost(self, cluster: Cluster) -> bool:
        """Whether the recovery epoch `cluster` has lost its quorum, or has no running replica."""
        entered = any(process.state.cluster == cluster for process in self._pods.running())
        return not entered or self._pods.is_lost(cluster)

    # ---- the healed phase

    def is_recovery_due(self) -> bool:
        """Whether the cluster in the marker file cannot continue without an administrator."""
        content = self.marker.content
        return (
            content is None
            or content.state in (MarkerState.CREATING, MarkerState.RECOVERING)
            or self._is_lost(content.cluster)
        )

    def restore_cluster(self) -> None:
        """Take the next step toward a serving cluster whose members are `Pods.wanted`. The run
        calls this repeatedly after its faults have ended.
        """
        self._pods.end_unwanted()
        if self.running:
            return

        self.run_needed_command(is_bad=False)
        newest = self._checks.newest
        if self.running or newest is None:
            return

        self._restart_isolated(newest)
        running = {process.name for process in self._pods.running()}
        wanted = self._pods.wanted
        for name in newest.membership.dismissed:
            if name in wanted:
                self.change_member(name, removes=False)
                return

        members = newest.membership.members
        left = [member.name for member in members if member.name not in {*wanted, *running}]
        if left:
            self.change_member(left[0], removes=True)

    def _restart_isolated(self, newest: EpochRecord) -> None:
        """Restart replicas that cannot find the cluster, empty and with the current names.

        Such a replica knows no current member, neither from its settings nor from the old epoch in
        its data.
        """
        members = {member.name for member in newest.membership.members}
        for process in self._pods.running():
            state = process.state
            known = {name for name, _ in state.configuration.peers}
            known |= {member.name for member in state.membership.members}
            known.discard(process.name)

            if state.cluster != newest.cluster and members and known.isdisjoint(members):
                process.wipe()

    # ---- checks of the marker file

    def _marker_changed(self, before: MarkerContent | None, content: MarkerContent) -> None:
        tells = content.state is not MarkerState.CREATING
        for process in self._pods.all_running():
            process.replica.note_marker(tells_of_cluster=tells)

        if content.state is MarkerState.CREATING:
            if before is not None:
                bound = self._bound(before.cluster.cluster_id)
                if bound:
                    raise Violation("founding", f"{bound[0].identity} still holds {before.cluster}")
            self._checks.allow_creation(content.cluster.cluster_id)

        if content.state is MarkerState.RECOVERING and before is not None:
            if not self._is_lost(before.cluster):
                raise Violation("recovery", f"{before.cluster} has not lost its quorum")


class _LogEnd(NamedTuple):
    """The end of a server's log. The log with the greater end is the newer one."""

    epoch: int
    term: int
    last_index: int


def _log_of(process: Process) -> _LogEnd:
    state = process.state
    epoch = 0 if state.cluster is None else state.cluster.epoch
    return _LogEnd(epoch, state.log.last_term, state.log.last_index)
