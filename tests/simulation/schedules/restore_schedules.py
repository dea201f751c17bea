"""Scripted scenarios that test restores. Each ends with the same checks as a random
simulation run.
"""

from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from random import Random

from raftudp.core.consensus.vocabulary import Role
from raftudp.core.store.commands import Delete
from raftudp.core.store.restores.commands import LeaseRule, Source
from raftudp.formats.wire.admin_messages import OpenForRestore
from raftudp.server.replica.snapshots.compaction import Compaction
from raftudp.simulation.checks.violations import Stuck, Violation
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.restores.commands import BackupCommand, CancelCommand, RestoreCommand
from raftudp.simulation.restores.files import TOKEN_KEY, SimulatedBackup
from raftudp.simulation.restores.users import AccessGateway, Reader, RestoreUser
from raftudp.simulation.results import Counts
from raftudp.simulation.settings import DrawnFaults
from raftudp.simulation.users.operators import Operator, creation, recovery
from raftudp.system.marker.content import MarkerState
from tests.simulation.schedules.world_schedules import ScriptedWorld


class TokenRevoker(RestoreUser):
    """A client that repeatedly deletes the access token `TOKEN_KEY`."""

    _pause_us = 400_000

    async def _act(self) -> None:
        await self._result_of(Delete(TOKEN_KEY))


class Victim(Enum):
    """The processes that a restore schedule kills."""

    COMMAND = auto()
    LEADER = auto()
    ALL_REPLICAS = auto()


class RestoreWorld(ScriptedWorld):
    """Three replicas with disks and short logs, and a client that keeps reading."""

    def __init__(self, seed: int, *, is_in_use: bool = True, rate: int = 50) -> None:
        """Create the cluster, and start its clients. `is_in_use`: whether there are clients that
        write, at this `rate`.
        """
        super().__init__(3, seed, rate=rate)
        self.create_cluster()
        self.reader = self.restores.start_user(Reader)
        if is_in_use:
            self.start_clients()
            self.restores.start_user(AccessGateway)
            self.run_s(1)
            self.restores.run(BackupCommand)
            self.run_s(1)

    def _draw_faults(self, random: Random) -> DrawnFaults:
        drawn = super()._draw_faults(random)
        short = Compaction(4, 20_000)
        return drawn._replace(disks=1.0, compaction=short, return_us=100_000, wants_search=True)

    def wait_for_commands(self) -> None:
        """Run the simulation until all backup, restore and cancellation commands have ended."""
        self.run_until(lambda: not self.restores.is_running, step_us=10_000)

    def wait_for_next_holder(self) -> None:
        """Run the simulation until a client acquires the lock with a higher fencing token."""
        token = self._lockers.resource.highest_granted
        self.run_until(lambda: self._lockers.resource.highest_granted > token, step_us=10_000)

    def restore(self, file: SimulatedBackup, leases: LeaseRule | None = None) -> None:
        """Run a restore that nothing disturbs. It must succeed."""
        command = self.restores.restore(file, leases=leases)
        self.wait_for_commands()
        if not command.has_succeeded:
            raise Stuck(f"the restore of {file} has ended as {command.stage.name}")

    def begin(self, source: Source) -> RestoreCommand:
        """Start a restore, and run the simulation until the first block of its file has been
        uploaded.
        """
        command = self.restores.restore(self.restores.file_from(source))
        self.run_until(lambda: len(command.sent) > 2)
        return command

    def kill(self, victim: Victim, end_command: Callable[[], None]) -> None:
        """Kill the restore command with `end_command`, or crash the leader or all replicas, as
        `victim` says. Replicas restart with their disks.
        """
        if victim is Victim.COMMAND:
            end_command()
            return
        for process in self.pods.running():
            if victim is Victim.ALL_REPLICAS or process.state.role is Role.LEADER:
                process.crash()

    def finish(self) -> Counts:
        """Let the cluster settle, and check all answers."""
        self._heal()
        return self._judge().counts


class NewClusterWorld(RestoreWorld):
    """Like `RestoreWorld`, but the cluster is left for a restore to create."""

    def create_cluster(self) -> None:
        """Start the replicas without creating a cluster, which `start_creation` does later."""
        self.pods.start_all()

    def start_creation(self) -> Operator:
        """Start the first phase of `raftudp restore`, which creates the cluster and opens it for
        the restore.
        """
        operator = self.start_operator(creation(self.names))
        operator.opening = OpenForRestore
        return operator

    def run_step(self) -> None:
        """Let time pass until a replica appends or commits entries."""
        before = self._indexes()
        self.run_until(lambda: self._indexes() != before)

    def _indexes(self) -> list[tuple[int, int]]:
        return [(one.state.log.last_index, one.state.commit_index) for one in self.pods.running()]


def kill_at_every_step_of_opening(seed: int, victim: Victim = Victim.COMMAND) -> int:
    """Kill `victim` at each step in which a restore opens a new cluster, with a fresh cluster for
    each step, and repeat the restore. No read may succeed before the data is restored. Returns the
    number of steps.
    """
    steps = 0
    is_last = False
    while not is_last:
        with NewClusterWorld(seed, is_in_use=False) as world:
            operator = world.start_creation()
            world.run_until(partial(world.is_marked, MarkerState.CREATED))
            for _ in range(steps):
                world.run_step()
            is_last = all(one.state.is_open for one in world.pods.running())

            world.kill(victim, operator.kill)
            world.run_s(1)

            world.start_creation()
            world.run_until(lambda: not world.administrators.running, step_us=10_000)
            world.run_s(1)
            if world.reader.has_read:
                raise Violation("closed store", "a new cluster was read before its restore")

            world.restore(world.restores.file_from(Source.ETCD))
            world.run_until(lambda: world.reader.has_read, step_us=10_000)
            world.finish()
        steps += 1

    return steps


def restore_of_each_kind(seed: int) -> None:
    """Restore a file from each `Source` into a cluster that clients are using."""
    with RestoreWorld(seed) as world:
        for source in Source:
            world.restore(world.restores.file_from(source))
            world.run_s(1)
        world.finish()


def falling_tokens(seed: int) -> None:
    """Check that fencing tokens keep rising when a backup with high tokens is restored, and then a
    file without any. A client acquires the lock after each restore.
    """
    with RestoreWorld(seed, rate=4) as world:
        for source in (Source.OTHER_CLUSTER, Source.ETCD):
            world.restore(world.restores.file_from(source))
            world.wait_for_next_holder()
        world.finish()


def restart_during_restore(seed: int, *, is_in_use: bool = True) -> None:
    """Pause a restore command while a follower loses its data and gets a snapshot, and all replicas
    restart. Then let the command continue.
    """
    with RestoreWorld(seed, is_in_use=is_in_use) as world:
        command = world.begin(Source.ETCD)
        command.pause(4 * MILLION)
        if not is_in_use:
            world.start_clients()
        world.run_s(1)
        next(one for one in world.pods.running() if one is not world.leader).wipe()
        world.run_s(2)
        world.kill(Victim.ALL_REPLICAS, command.end)
        world.wait_for_commands()
        world.finish()


def restart_of_closed_store(seed: int) -> None:
    """Like `restart_during_restore`, in an empty cluster, whose clients start during the
    restore.
    """
    restart_during_restore(seed, is_in_use=False)


def overtaken_restore(seed: int) -> None:
    """Pause a restore command until it loses its lock, and let it continue while another file is
    being restored.
    """
    with RestoreWorld(seed) as world:
        world.begin(Source.ETCD).pause(3 * MILLION)
        world.begin(Source.OTHER_CLUSTER).pause(3 * MILLION)
        world.wait_for_commands()
        world.finish()


def cancelled_restore(seed: int) -> None:
    """Pause a restore command, and let it continue after an administrator has cancelled its
    restore.
    """
    with RestoreWorld(seed) as world:
        world.begin(Source.ETCD).pause(2 * MILLION)
        world.run_s(1)
        world.restores.run(CancelCommand)
        world.wait_for_commands()
        world.finish()


def missing_block(seed: int) -> None:
    """Run a faulty restore command that asks to finish without having sent all blocks of its
    file.
    """
    with RestoreWorld(seed) as world:
        world.restores.restore(world.restores.file_from(Source.ETCD), omits_block=True)
        world.wait_for_commands()
        world.finish()


def revoked_token(seed: int) -> None:
    """Check that an access token in a backup stays revoked if it is revoked during an interrupted
    restore. A follower gets a snapshot, and then the restore is repeated.
    """
    with RestoreWorld(seed, is_in_use=False) as world:
        command = world.begin(Source.OTHER_CLUSTER)
        command.end()

        revoker = world.restores.start_user(TokenRevoker)
        world.run_s(1)
        revoker.end()

        world.start_clients()  # their locks push the revocation out of the log
        world.run_s(2)
        next(one for one in world.pods.running() if one is not world.leader).wipe()
        world.run_s(2)

        world.restore(command.file)
        world.restores.run(BackupCommand)
        world.wait_for_commands()
        world.finish()


def lost_switch(seed: int) -> None:
    """Check that revisions do not fall if a recovery loses the end of a restore. The restore moves
    revisions far ahead of the clock, and the only surviving replica was cut off before that.
    """
    with RestoreWorld(seed, is_in_use=False) as world:
        usual = world.restores.file_from(Source.ETCD)
        file = SimulatedBackup(
            str(usual), usual.facts._replace(revision=2**46), list(usual.slices())
        )

        survivor = next(one for one in world.pods.running() if one is not world.leader)
        others = [one for one in world.pods.running() if one is not survivor]

        world.restores.restore(file)
        world.run_until(lambda: survivor.state_machine.restore is not None)
        for other in others:
            world.network.cut(other.name, survivor.name)
        world.wait_for_commands()
        lost = world.leader.state_machine.revision

        for other in others:
            other.wipe()
        world.run_s(1)
        world.network.mend()
        world.run_s(3)

        world.start_operator(recovery(world.names, survivor.name, ()))
        world.run_until(lambda: not world.administrators.running, step_us=10_000)
        if (revision := survivor.state_machine.revision) <= lost:
            raise Violation("revision", f"it has fallen from {lost} to {revision}")
        world.finish()
