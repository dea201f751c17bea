"""The processes of a run by name. They are restarted as Kubernetes would do it.

This module also knows which data may be lost under the fault model.
"""

from collections.abc import Callable
from random import Random

from raftudp.core.consensus.quorum import quorum_size
from raftudp.core.consensus.vocabulary import Cluster, Membership, Role, ServerId
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.servers.process import Process

MEMBERS_WANTED_MAXIMUM = 7


class Pods:
    """The processes of a run, by name."""

    def __init__(
        self,
        names: tuple[str, ...],
        *,
        schedule: EventQueue,
        random: Random,
        checks: Checks,
        new_process: Callable[[str], Process],
        return_us: int,
    ) -> None:
        """Prepare the servers `names`, without starting them. `new_process(name)` must start the
        process of a server.

        A process that ends is restarted within `return_us`.
        """
        self._schedule = schedule
        self._random = random
        self._checks = checks
        self._make = new_process
        self._return_us = return_us

        self.wanted: list[str] = list(names)
        """The names of the servers that should be running. Only these are restarted when they
        end.
        """
        self.latest: dict[str, Process] = {}
        """The latest process of each name, running or not."""
        self.twins: dict[str, Process] = {}
        self.pending: set[str] = set()
        """The names of the servers whose next process can't start, like a pod without a node."""
        self.outdated: set[str] = set()
        """The names of the servers whose next process runs the previous release, unless that
        release cannot read their disk.
        """
        self.crashes = self.stops = 0
        self.last_loss_us = 0
        """The last time at which a server's disk was damaged, or a server without a disk ended
        without a valid permission to stop from its leader. 0 if neither has happened.
        """

    # ---- starting and stopping

    def start_all(self) -> None:
        """Start all processes at the beginning."""
        for name in self.wanted:
            self.start(name)

    def start(self, name: str) -> None:
        """Start a process with this name, unless one runs or the name is in `pending`."""
        if name in self.pending:
            return

        known = self.latest.get(name)
        if known is None or not known.is_alive:
            self.latest[name] = self._make(name)
            self.latest[name].jump_clock(0)

    def start_duplicate(self, name: str) -> None:
        """Start a duplicate process with this name. It replaces an earlier duplicate."""
        earlier = self.twins.get(name)
        if earlier is not None and earlier.is_alive:
            if not self.may_lose(earlier):
                return
            earlier.crash()
        self.twins[name] = self._make(name)
        self.twins[name].jump_clock(0)

    def running(self) -> list[Process]:
        """The running processes, without those that `start_duplicate` added under the same name."""
        return [process for process in self.latest.values() if process.is_alive]

    def all_running(self) -> list[Process]:
        """All running processes, including duplicates."""
        twins = [twin for twin in self.twins.values() if twin.is_alive]
        return [*self.running(), *twins]

    def crashed(self, process: Process) -> None:
        """Record that a process has ended, and schedule a restart under the same name, as
        Kubernetes does. The restart happens only if the name is still in `wanted`.
        """
        if process.shutdown is None:
            self.crashes += 1
        else:
            self.stops += 1

        if process.disk is None and (
            process.was_stop_cancelled or not process.state.shutdown.may_stop
        ):
            self.last_loss_us = self._schedule.now_us

        if self.latest.get(process.name) is process:
            has_data = process.disk is not None and process.disk.holds is not None
            if has_data and process.name not in self.wanted and not self.may_lose(process):
                self.wanted.append(process.name)  # it was leaving, but its data is still needed
            wait_us = self._random.randrange(self._return_us)
            self._schedule.after(wait_us, self._come_back, process.name)

    def _come_back(self, name: str) -> None:
        if name in self.wanted:
            self.start(name)

    def heal(self) -> None:
        """End all faults: each server in `wanted` gets exactly one running process, no process
        stays paused, and no disk fails.
        """
        for process in self.all_running():
            process.heal()

        for name, twin in self.twins.items():
            place = self.latest[name]
            if not twin.is_alive:
                continue
            if self.may_lose(twin):
                twin.crash()
            else:
                self.latest[name] = twin
                place.crash()
        self.twins.clear()

        for name in self.wanted:
            self.start(name)

    # ---- scaling

    def add(self, name: str) -> None:
        """Add the server `name` to `wanted`, and start it unless it is running."""
        if name not in self.wanted:
            self.wanted.append(name)
        self.start(name)

    def scale_away(self, name: str) -> None:
        """Remove the server `name` from `wanted`, and tell its process to leave the cluster.

        Does nothing if the process is down and a quorum still needs the data on its disk, because
        the process must restart before it can be told to leave.
        """
        process = self.latest.get(name)
        if process is not None and not process.is_alive and not self.may_lose(process):
            return
        self.wanted.remove(name)
        if process is not None:
            process.stop(leaves=True)

    def end_unwanted(self) -> None:
        """Tell each running server that is not in `wanted` to leave the cluster."""
        for process in self.running():
            if process.name not in self.wanted:
                process.stop(leaves=True)

    # ---- data that may be lost

    def may_lose(self, process: Process) -> bool:
        """Whether the cluster can afford to lose this process's data: every active membership must
        still have a quorum of instances with data.
        """
        cluster = process.state.cluster
        lost = process.identity
        if cluster is None:
            return True
        alive = self._instances_with_data() - {lost}
        return all(
            _has_quorum(membership, alive)
            for membership in self._in_force(cluster)
            if membership.is_filled_by(lost)
        )

    def is_lost(self, cluster: Cluster) -> bool:
        """Whether some active membership has no running quorum with data."""
        alive = self.stopped_with_data()
        for process in self.all_running():
            if process.disk is not None or not process.is_ending:
                alive.add(process.identity)

        return not all(_has_quorum(membership, alive) for membership in self._in_force(cluster))

    def _instances_with_data(self) -> set[ServerId]:
        """The instances whose data counts for a quorum: those that are running or will restart from
        a disk, unless they are ending or a leader has permitted them to stop.

        A leader's record of a permission is disregarded if the instance still answers long
        afterwards, because it has then restarted with its disk or has not stopped.
        """
        alive = self.stopped_with_data()
        released = set()
        for process in self.all_running():
            alive.add(process.identity)
            may_stop = process.state.shutdown.may_stop and not process.was_stop_cancelled
            if may_stop or process.is_ending:
                released.add(process.identity)

            if process.state.role is Role.LEADER:
                released.update(filter(process.state.is_released, process.state.as_leader.released))
        return alive - released

    def stopped_with_data(self) -> set[ServerId]:
        """Instances whose data is on undamaged disks, and whose processes will be restarted."""
        return {
            process.disk.holds
            for name, process in self.latest.items()
            if process.disk is not None
            and process.disk.holds is not None
            and not (process.is_alive or process.disk.is_damaged)
            and name in self.wanted
        }

    def discard_data(self, name: str) -> None:
        """End the process of the server `name`, and empty its disk if it has one."""
        process = self.latest.get(name)
        if process is not None:
            process.wipe()

    def damage_disk(self, process: Process, random: Random) -> None:
        """Crash a process and damage its disk, unless it has no disk or a quorum depends on its
        data.
        """
        disk = process.disk
        if disk is not None and self.may_lose(process):
            process.crash()
            disk.rot(random)
            self.last_loss_us = self._schedule.now_us

    def _in_force(self, cluster: Cluster) -> list[Membership]:
        """The active memberships: the latest committed one, and later ones in the logs of running
        servers.
        """
        found = []
        epoch_record = self._checks.epoch_record(cluster)
        committed_index = 0
        if epoch_record is not None and epoch_record.memberships:
            committed_index, _, _ = epoch_record.memberships[-1]
            found.append(epoch_record.membership)

        for process in self.all_running():
            state = process.state
            if state.cluster == cluster and state.log.membership_index > committed_index:
                found.append(state.membership)
        return found

    def stop_timed_out(self, process: Process) -> None:
        """Keep a server in `wanted` if its graceful shutdown has timed out while its data is
        needed.

        The process keeps running while its data is needed, and is restarted afterwards.
        """
        if process.name not in self.wanted and self.twins.get(process.name) is not process:
            self.wanted.append(process.name)

    def stopped_too_early(self, process: Process) -> None:
        """Cancel the stop of a process whose data a quorum still needs.

        Raises Violation if a leader has permitted the stop, and no other data was lost since the
        shutdown began.
        """
        shutdown = process.shutdown
        assert shutdown is not None
        if process.state.shutdown.may_stop and self.last_loss_us < process.stopping_since_us:
            raise Violation(
                "departure", f"{process.identity} has permission to stop, but would leave no quorum"
            )
        process.cancel_stop()


def _has_quorum(membership: Membership, alive: set[ServerId]) -> bool:
    return len(alive.intersection(membership.identities())) >= quorum_size(membership)
