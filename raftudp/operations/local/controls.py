"""Causes and ends failures in `raftudp up`, for the buttons of the live page and for the shell."""

import threading
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from enum import StrEnum
from typing import Final, NamedTuple

from raftudp.common.clock import monotonic_us
from raftudp.diagnosis.evidence import Evidence, LocalProcesses
from raftudp.diagnosis.measurements import RECENT_US
from raftudp.diagnosis.places import Prompt
from raftudp.errors import ConfigurationError, RaftudpError
from raftudp.operations.administration.administrative_command import say_nothing
from raftudp.operations.local.local_cluster import LocalCluster, processes_of, wait_until_answering
from raftudp.operations.local.process_evidence import process_evidence
from raftudp.operations.local.process_manager import ProcessManager


class ControlAction(StrEnum):
    """What the user can do to the replicas. The live page sends and receives these values."""

    KILL = "kill"
    START = "start"
    PAUSE = "pause"
    RESUME = "resume"
    WIPE = "wipe"
    CUT_OFF = "cut_off"
    HEAL = "heal"
    RECOVER = "recover"
    INIT = "init"


_FAILURES: Final = {
    ControlAction.KILL,
    ControlAction.PAUSE,
    ControlAction.WIPE,
    ControlAction.CUT_OFF,
}
_PAUSES: Final = {ControlAction.PAUSE, ControlAction.RESUME}


class Faults(NamedTuple):
    """The names of the replicas that are stopped, paused, or cut off by a partition."""

    stopped: Sequence[str]
    paused: Sequence[str]
    cut_off: Sequence[str]


class RunningAction(NamedTuple):
    """An action that has begun and not ended, with the names of its replicas."""

    action: ControlAction
    names: Sequence[str]


class ReplicaEvent(NamedTuple):
    """What a completed action has done to one replica."""

    name: str
    event: str
    """The name of the event in the dashboard's timeline, such as "killed"."""
    at_us: int
    """The time of the event on the monotonic clock."""


class _PastAction(NamedTuple):
    at_us: int
    action: ControlAction
    names: Sequence[str]
    causes_election: bool


class Controls:
    """Runs actions such as kill, pause and recover on a `LocalCluster`. Any thread may start an
    action, but only one action runs at a time.
    """

    def __init__(self, cluster: LocalCluster) -> None:
        self._cluster = cluster
        self._processes = processes_of(cluster)
        self._lock = threading.Lock()
        self._isolated: list[str] = []
        self._past: list[_PastAction] = []
        self.running: RunningAction | None = None
        self._events: deque[ReplicaEvent] = deque()
        """The completed actions that the dashboard has not yet taken for its timeline."""
        self._actions: dict[ControlAction, Callable[[Sequence[str]], None]] = {
            ControlAction.KILL: self._kill,
            ControlAction.START: self._start,
            ControlAction.PAUSE: self._pause,
            ControlAction.RESUME: self._resume,
            ControlAction.WIPE: self._wipe,
            ControlAction.CUT_OFF: self._cut_off,
            ControlAction.HEAL: self._heal,
            ControlAction.RECOVER: self._recover,
            ControlAction.INIT: self._init,
        }

    def take_events(self) -> list[ReplicaEvent]:
        """What the actions have done since the last call, oldest first."""
        # Another thread may add events meanwhile.
        return [self._events.popleft() for _ in range(len(self._events))]

    def faults(self) -> Faults:
        """The current faults."""
        names = self._cluster.names
        running = self._processes.running()
        stopped = [name for name in names if not self._processes.is_running(name)]
        paused = [name for name in names if name not in (*stopped, *running)]
        return Faults(stopped, paused, self._isolated)

    def completed(self, evidence: Evidence) -> Evidence:
        """Return `evidence` with the facts that only the replicas' parent process knows.

        These include which replicas are stopped, paused or cut off, and why a process failed.
        """
        names = {address: name for name, address in self._cluster.addresses.items()}
        own = self._processes
        here = process_evidence(
            self.faults().stopped, own.failure, own.set_aside(), has_disks=own.has_disks
        )

        named_reports = []
        for report in evidence.reports:
            name = report.name or names.get(report.server)
            named_reports.append(report._replace(name=name))

        return replace(
            evidence,
            reports=named_reports,
            places=evidence.places._replace(prompt=Prompt.SHELL_OF_UP),
            processes=self.with_faults(here),
        )

    def with_faults(self, here: LocalProcesses) -> LocalProcesses:
        """Return `here` with the current faults and the user's recent actions."""
        faults = self.faults()
        recent = self._recent_actions()
        pauses = [past for past in recent if past.action in _PAUSES]
        return here._replace(
            paused=faults.paused,
            cut_off=faults.cut_off,
            intended_elections=sum(past.causes_election for past in recent),
            recently_paused={name for past in pauses for name in past.names},
        )

    def _recent_actions(self) -> list[_PastAction]:
        since_us = monotonic_us() - RECENT_US
        return [past for past in self._past if past.at_us > since_us]

    def check(self, action: str, names: Sequence[str]) -> None:
        """Raise ConfigurationError if the action or a name is wrong."""
        if action not in ControlAction:
            actions = ", ".join(ControlAction)
            raise ConfigurationError(f"there is no action {action!r}; use one of {actions}")
        for name in names:
            self._processes.find(name)
        if action == ControlAction.RECOVER and len(names) != 1:
            raise ConfigurationError("name the one server whose data is kept")
        if action != ControlAction.INIT and not names:
            raise ConfigurationError("name at least one server")

    def run(self, action_name: str, names: Sequence[str]) -> None:
        """Run an action that passed `check`. Raises RaftudpError or OSError."""
        action = ControlAction(action_name)
        if not self._lock.acquire(blocking=False):
            raise RaftudpError("another action is still running; try again when it has ended")
        try:
            self.running = RunningAction(action, names)
            leader = self._leader() if action in _FAILURES else None
            self._actions[action](names)

            ends_term = leader is not None and (leader in names or not self._has_majority())
            causes_election = ends_term or action is ControlAction.RECOVER
            past = _PastAction(monotonic_us(), action, names, causes_election)
            self._past = [*self._recent_actions(), past]
        finally:
            self.running = None
            self._lock.release()

    def _leader(self) -> str | None:
        try:
            return self._cluster.leader(timeout=0)
        except RaftudpError:
            return None

    def _has_majority(self) -> bool:
        working = set(self._processes.running()) - set(self._isolated)
        return 2 * len(working) > len(self._cluster.names)

    def _note(self, event: str, names: Sequence[str]) -> None:
        now_us = monotonic_us()
        self._events.extend([ReplicaEvent(name, event, now_us) for name in names])

    def _kill(self, names: Sequence[str]) -> None:
        running = [name for name in names if self._processes.is_running(name)]
        self._processes.kill(running)
        self._note("killed", running)

    def _start(self, names: Sequence[str]) -> None:
        for name in names:
            self._processes.start(name)
        wait_until_answering(self._cluster, names)

    def _pause(self, names: Sequence[str]) -> None:
        for name in names:
            self._cluster.pause(name)
            self._note("paused", [name])

    def _resume(self, names: Sequence[str]) -> None:
        paused = [name for name in names if name in self.faults().paused]
        self._note("resumed", paused)
        for name in paused:
            self._cluster.resume(name)

    def _wipe(self, names: Sequence[str]) -> None:
        self._processes.kill(names)
        self._note("wiped", names)
        self._cluster.wipe(*names)

    def _cut_off(self, names: Sequence[str]) -> None:
        self._isolate({*self._isolated, *names}, "cut_off")

    def _heal(self, names: Sequence[str]) -> None:
        self._isolate(set(self._isolated) - set(names), "healed")

    def _isolate(self, names: set[str], event: str) -> None:
        self._cluster.partition(*names)
        self._note(event, sorted(names.symmetric_difference(self._isolated)))
        self._isolated = sorted(names)

    def _recover(self, names: Sequence[str]) -> None:
        with self._cluster.client() as client:
            ProcessManager(self._cluster, client).recover(names[0], _confirmed, say_nothing)

    def _init(self, _names: Sequence[str]) -> None:
        with self._cluster.client() as client:
            ProcessManager(self._cluster, client).init(_confirmed, say_nothing)


def _confirmed(_cluster_id: bytes, _plan: Sequence[str]) -> None:
    """Confirm without a question."""
    # The page has asked already. The commands still refuse while newer data may exist.
