"""Schedules that test locks and leases during a restore. Each ends with all checks of a random
run.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from raftudp.client.requests import ClientOperation
from raftudp.core.store.commands import CompareAndSet, Delete, Put, PutWithTtl, Transaction
from raftudp.core.store.keys.commands import GrantLease, PutKey, RevokeLease, Txn
from raftudp.core.store.restores.commands import LeaseRule, Source
from raftudp.errors import ClientError
from raftudp.limits import LOCK_PREFIX
from raftudp.simulation.checks.rising_revisions import Told
from raftudp.simulation.checks.violations import Stuck, Violation
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.restores.commands import BackupCommand
from raftudp.simulation.restores.holders import TTL_S, EtcdHolder, LockHolder, RenewingUser
from raftudp.simulation.servers.process import Process
from tests.simulation.schedules.renewal_schedules import ScriptedCaller
from tests.simulation.schedules.restore_schedules import RestoreWorld

HOUR_MS: Final = 3_600_000
OLD = 26
"""The ID of a lease that is in the backup, and still exists at the restore."""
ENDED = 27
"""The ID of a lease that is in the backup, and is revoked before the restore."""
NEW = 28
"""The ID of a lease that is granted after the backup, and still exists at the restore."""
WITHOUT_KEYS = 29
"""The ID of a lease that is like `NEW`, but has no keys."""
OTHER_LOCK: Final = LOCK_PREFIX + b"other"
ENDLESS: Final = 2**60


class HolderWorld(RestoreWorld):
    """A cluster for restore schedules in which only the schedule and clients that hold locks
    write.
    """

    def __init__(self, seed: int) -> None:
        super().__init__(seed, is_in_use=False)
        self.caller = ScriptedCaller(self._new_environment(self.names))
        self._callers[self.caller.name] = self.caller
        self.holders: Sequence[RenewingUser] = ()

    def execute(self, *operations: ClientOperation) -> None:
        """Execute commands, one after the other."""
        results = self.caller.results
        for operation in operations:
            (handle,) = self.caller.send(operation)
            self.run_until(partial(results.__contains__, handle), step_us=1_000)
            assert not isinstance(results[handle], ClientError), results[handle]

    def back_up(self) -> None:
        """Make a backup. Its keys are compared with the model."""
        self.restores.run(BackupCommand)
        self.wait_for_commands()

    def begin_switch(self, leases: LeaseRule | None = None, *, pause_us: int = 0) -> None:
        """Make a backup, let each holder take a lock, and pause the holders for `pause_us`. Then
        restore the backup until all replicas are switching to its data. They stay in the switch
        until `end_switch`.
        """
        self.back_up()

        self._holders.start_holders()
        self.holders = self._holders.members
        for holder in self.holders:
            holder.is_steady = True
            if isinstance(holder, EtcdHolder):
                holder.queue = holder.name.encode()
        self.execute(Put(b"data", b""), PutWithTtl(OTHER_LOCK, b"", HOUR_MS, 0, None))
        self.run_until(lambda: all(one.renewed_us for one in self.holders), step_us=10_000)

        for holder in self.holders:
            holder.paused_until_us = self.schedule.now_us + pause_us

        replicas = [one.state_machine for one in self.pods.running()]
        for replica in replicas:
            replica.prolong_switches(ENDLESS)
        self.restores.restore(self.restores.file_from(Source.SAME_CLUSTER), leases=leases)
        self.run_until(lambda: all(one.is_switching for one in replicas), step_us=1_000)

    def end_switch(self, *processes: Process) -> None:
        """Let these replicas finish their switch to the restored data, or all replicas if none is
        given.
        """
        for process in processes or self.pods.running():
            process.state_machine.prolong_switches(0)

    def require_holding(self, seconds: int) -> None:
        """Run the simulation for `seconds`. Raises Violation if a lock holder loses its lock, or
        goes a whole time to live without a confirmed renewal.
        """
        for _ in range(20 * seconds):
            self.schedule.run_until(self.schedule.now_us + MILLION // 20)
            for one in self.holders:
                if one.losses or self.schedule.now_us > one.renewed_us + TTL_S * MILLION:
                    raise Violation("holder", f"the {type(one).__name__} has lost its lock")


def _leased(lease: int, *keys: bytes) -> Txn:
    return Txn((), tuple(PutKey(key, b"%d" % lease, lease) for key in keys))


def leases_of_each_kind(
    seed: int, leases: LeaseRule | None = LeaseRule.LIVE, **options: Any
) -> None:
    """Restore a backup after keys have gained, lost and changed their leases. `leases` and
    `options` are passed to the restore.
    """
    with HolderWorld(seed) as world:
        world.execute(
            *(GrantLease(lease, HOUR_MS) for lease in (OLD, ENDED)),
            _leased(OLD, b"same", b"released", b"detached", b"lock/%x" % OLD),
            _leased(ENDED, b"event", b"leader", b"lock/%x" % ENDED, b"lock/%d" % ENDED),
            _leased(0, b"data", b"attached", b"r/deleted", b"r/changed"),
            PutWithTtl(b"timed", b"", HOUR_MS, None, None),
        )
        world.back_up()

        world.execute(
            RevokeLease(ENDED),
            *(GrantLease(lease, HOUR_MS) for lease in (NEW, WITHOUT_KEYS)),
            *map(Delete, (b"released", b"lock/%x" % OLD, b"r/deleted")),
            *(Put(key, b"new") for key in (b"data", b"detached", b"r/changed", b"raftudp/new")),
            _leased(NEW, b"leader", b"attached", b"timed", b"lock/%x" % NEW, b"r/leased"),
            PutWithTtl(b"r/timed", b"", HOUR_MS, None, None),
        )

        command = world.restores.restore(
            world.restores.file_from(Source.SAME_CLUSTER), leases=leases, **options
        )
        world.wait_for_commands()
        if not command.has_succeeded:
            raise Stuck(f"the restore has ended as {command.stage.name}")
        world.finish()


def leases_by_default(seed: int) -> None:
    """Run `leases_of_each_kind` with the default rule for leases, as without `--leases`."""
    leases_of_each_kind(seed, leases=None)


def lease_runs_out_in_the_file(seed: int) -> None:
    """Restore a backup of another cluster that is older than the time to live of its lease."""
    with HolderWorld(seed) as world:
        file = world.restores.file_from(Source.OTHER_CLUSTER)
        world.restores.restore(file, keys_only=True, age_ms=HOUR_MS)
        world.wait_for_commands()
        world.finish()


def no_lease_returns(seed: int) -> None:
    """Like `leases_of_each_kind`, with `--leases none`."""
    leases_of_each_kind(seed, leases=LeaseRule.NONE)


def only_a_prefix_stays(seed: int) -> None:
    """Like `leases_of_each_kind`, with `--leases backup --keep r`."""
    leases_of_each_kind(seed, leases=LeaseRule.BACKUP, kept_prefixes=(b"r",))


def long_switch(seed: int) -> None:
    """The switch to the restored data takes longer than the time to live of the locks. All clients
    must keep their locks.
    """
    with HolderWorld(seed) as world:
        world.begin_switch()
        world.require_holding(TTL_S + 1)
        world.end_switch()
        world.require_holding(TTL_S + 1)
        world.finish()


def new_leader_in_switch(seed: int) -> None:
    """Like `long_switch`, but another lock is released and the leader fails during the switch."""
    with HolderWorld(seed) as world:
        world.begin_switch()
        world.caller.send(Transaction(((OTHER_LOCK, b""),), (), (OTHER_LOCK,)))
        world.require_holding(1)
        world.leader.pause()
        world.require_holding(TTL_S + 2)
        world.end_switch()
        world.require_holding(1)
        world.finish()


def new_leader_behind_the_old_one(seed: int) -> None:
    """Check that revisions do not fall after a change of leader during a restore. Only the old
    leader has switched to the restored data, and it has acknowledged a write since.
    """
    with HolderWorld(seed) as world:
        world.begin_switch(pause_us=3 * MILLION // 2)
        world.end_switch(world.leader)
        world.run_s(1)
        world.execute(CompareAndSet(b"data", None, b"after"))
        told = world.leader.state_machine.revision
        now_us = world.schedule.now_us
        world._observations.told.append(Told(told, False, now_us, now_us, "the put"))
        world.leader.pause()
        world.run_s(2)
        world.end_switch()
        world.finish()


def expiry_in_switch(seed: int) -> None:
    """Test locks that expire while the replicas are switching to restored data. The holders pause
    until the expiries are in the log, after the switch command, and then try to renew their locks.
    """
    with HolderWorld(seed) as world:
        world.begin_switch(pause_us=(TTL_S + 1) * MILLION)
        world.run_s(TTL_S + 2)
        world.end_switch()
        world.finish()


def locks_end_in_switch(seed: int) -> None:
    """Locks end while the replicas switch to restored data: `--leases backup` ends the locks that
    use leases, and an administrator deletes the others.
    """
    with HolderWorld(seed) as world:
        world.begin_switch(LeaseRule.BACKUP)
        world.caller.send(
            *(Delete(one.key) for one in world.holders if isinstance(one, LockHolder))
        )
        world.run_s(1)
        world.end_switch()
        world.finish()
