"""Checks the end of each pod against the committed membership and the pods that really run."""

from collections.abc import Collection
from typing import Final

from raftudp.core.consensus.vocabulary import Membership
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.servers.pods import Pods
from raftudp.simulation.servers.process import Process
from raftudp.simulation.world import SLICE_US
from tests.simulation.planned_actions.stateful_set import STOP_TIMEOUT_US, StatefulSet

CHECK: Final = "planned actions"
SETTLING_US: Final = STOP_TIMEOUT_US // 2
"""The time that a quorum gets to elect a leader and to remove a member."""


def has_majority(members: set[str], present: Collection[str]) -> bool:
    return 2 * len(members.intersection(present)) > len(members)


def is_leaving(process: Process) -> bool:
    """Whether the process has learned that it leaves, and has not begun to end."""
    return process.shutdown is not None and process.shutdown.leaves and not process.is_ending


class StopChecks:
    """Knows which members run, and raises Violation if a pod ends when it must not."""

    def __init__(
        self, schedule: EventQueue, checks: Checks, pods: Pods, stateful_set: StatefulSet
    ) -> None:
        self._schedule = schedule
        self._checks = checks
        self._pods = pods
        self._stateful_set = stateful_set
        self._member_since_us: dict[Process, int] = {}
        self._last_outage_us = -SETTLING_US
        """The last time at which no quorum ran. Only pods with volumes may cause that."""

    def observe(self) -> None:
        """Record which members run, now and at intervals."""
        self._schedule.after(SLICE_US, self.observe)

        for process in self.running_members().values():
            self._member_since_us.setdefault(process, self._schedule.now_us)
        self._note_outage()

    def _note_outage(self) -> None:
        if not self.has_quorum():
            self._last_outage_us = self._schedule.now_us

    # ---- the state of the cluster

    @property
    def membership(self) -> Membership:
        """The latest committed membership."""
        assert self._checks.newest is not None, "the cluster was created"
        return self._checks.newest.membership

    def members(self) -> set[str]:
        return {member.name for member in self.membership.members}

    def running_members(self) -> dict[str, Process]:
        """The running processes that can vote, by name."""
        running = self._pods.running()
        return {one.name: one for one in running if self.membership.is_filled_by(one.identity)}

    def has_quorum(self) -> bool:
        return has_majority(self.members(), self.running_members())

    def had_outage_since(self, since_us: int) -> bool:
        """Whether the quorum was missing after `since_us`, or had only just returned then."""
        return self._last_outage_us + SETTLING_US > since_us

    def is_removal_due(self) -> bool:
        """Whether a member is leaving, and a quorum of the others runs."""
        running = self.running_members()
        leaving = [name for name, process in running.items() if is_leaving(process)]
        return any(has_majority(self.members() - {name}, running) for name in leaving)

    def tolerates_crash(self, process: Process) -> bool:
        """Whether a quorum runs without `process`, even after all stopping pods have ended.

        Those pods can't count: the last answer of `process` may still let the leader release them.
        """
        running = self.running_members()
        leaving = {name for name, one in running.items() if is_leaving(one)}
        staying = {name for name, one in running.items() if one.shutdown is None}

        keeps_quorum = has_majority(self.members() - leaving, staying - {process.name})
        return keeps_quorum and self._pods.may_lose(process)

    # ---- the end of a process

    def check_end(self, process: Process) -> None:
        """Check a process that has just ended."""
        assert self._checks.newest is not None, "the cluster was created"

        if process.disk is not None:
            self._check_end_with_volume(process)
        elif self._pods.is_lost(self._checks.newest.cluster):
            raise Violation(CHECK, f"the end of {process.identity} loses the quorum")

        if process.shutdown is not None and process.shutdown.leaves:
            self._check_removed(process)
        self._note_outage()

    def _check_end_with_volume(self, process: Process) -> None:
        """A pod with a volume may interrupt the service, but only after the stop timeout, and only
        if the other pods of the StatefulSet can form a quorum.
        """
        shutdown = process.shutdown
        was_working = not self.had_outage_since(self._schedule.now_us)
        if shutdown is None or not was_working or self.has_quorum():
            return

        if process.now_us() < shutdown.began_us + STOP_TIMEOUT_US:
            raise Violation(CHECK, f"{process.name} stops the cluster before its stop timeout")

        other_pods = self._stateful_set.other_pods_at_stop[process]
        if not shutdown.leaves and not has_majority(self.members(), other_pods):
            raise Violation(CHECK, f"{process.name} does not wait for the members without pods")

    def _check_removed(self, process: Process) -> None:
        # An empty replica that has not found the cluster can't ask for its removal.
        if process.name not in self.members() or process.state.cluster is None:
            return

        now_us = self._schedule.now_us
        settled = [
            name
            for name, other in self.running_members().items()
            if self._member_since_us.get(other, now_us) <= now_us - SETTLING_US
        ]
        if has_majority(self.members() - {process.name}, settled):
            raise Violation(CHECK, f"{process.name} leaves, but ends as a member beside {settled}")
