"""The four commands of a restore. Their outcome is kept in the session, and so in snapshots."""

from enum import IntEnum
from typing import Final, NamedTuple, TypeAlias

from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice, TtlsSlice
from raftudp.core.store.machine_slice import MachineSlice

DataSlice: TypeAlias = MachineSlice | RecordsSlice | TtlsSlice | LeasesSlice
"""The slices of a backup that are restored."""


class Source(IntEnum):
    """Where a backup is from. That decides which revisions its keys get."""

    SAME_CLUSTER = 0
    """The backup is from this cluster. Keys that don't change keep their present revision. The
    others get the revision of the `SwitchRestore`.
    """
    OTHER_CLUSTER = 1
    """The backup is from another raftudp cluster. Revisions jump ahead, and all restored keys get
    the revision of the `SwitchRestore`.
    """
    ETCD = 2
    """The backup is a snapshot of etcd. Revisions jump ahead, and each restored key keeps the
    revision that it had in etcd.
    """


class LeaseRule(IntEnum):
    """Which leases a store has after a restore. The names are the values of `--leases`."""

    BACKUP = 0
    """The leases of the backup, with all their keys."""
    LIVE = 1
    """The cluster's present leases with their present keys, and those leases of the backup that the
    cluster does not have.
    """
    NONE = 2
    """No leases of the backup: only the cluster's present leases, with their present keys."""


class Keeping(NamedTuple):
    """Which of the users' present keys and leases a restore keeps. `kept_keys` has the rules."""

    leases: LeaseRule = LeaseRule.BACKUP
    prefixes: tuple[bytes, ...] = ()
    """The keys with these prefixes stay as they are."""

    @property
    def has_living_leases(self) -> bool:
        """Whether the restore keeps all leases that exist when it replaces the data."""
        return self.leases is not LeaseRule.BACKUP


NOTHING_KEPT: Final = Keeping()


class BeginRestore(NamedTuple):
    """The command that begins a restore, replacing any pending restore. The store then refuses
    writes of data, and accepts `RestoreBlock` commands.

    Outcomes: DONE, DIFFERENT (see `expects_empty`) and WRONG_MACHINE.
    """

    restore_id: int
    """The ID of the restore: a random number above 0."""
    name: str
    """The name of the backup file, for messages."""
    source: Source
    keys: int
    """The number of keys that the restore will send. It only serves to show the progress."""
    memory_bytes: int
    """The memory that the restored data counts for the data limit."""
    expects_empty: bool
    """Whether the restore may begin only if the store has no data to replace. If true, reads as
    well as writes are refused during the restore.
    """
    machine: str = ""
    """The class name of the user's state machine whose state the backup has. If empty, the restore
    leaves the state machine as it is.
    """
    machine_version: int = 0
    revision: int = 0
    """The revision of the backup. Later revisions must be above it, also after a recovery that may
    have lost the `SwitchRestore`.
    """
    epoch: int = 1
    """The recovery epoch of the backup."""
    keeping: Keeping = NOTHING_KEPT
    """The present keys and leases to keep. Any value but the default needs the feature level
    `KEPT_LEASES`.
    """

    def flattened(self) -> tuple[int | str | bytes, ...]:
        """Return the command's fields as a flat tuple, for logs, snapshots and digests. A default
        `keeping` is omitted, because feature level 7 does not have that field.
        """
        without_keeping = self[:-1]
        if self.keeping == NOTHING_KEPT:
            return without_keeping

        leases, prefixes = self.keeping
        return (*without_keeping, leases, *prefixes)


PLACEHOLDER: Final = BeginRestore(
    restore_id=1,
    name="a backup",
    source=Source.OTHER_CLUSTER,
    keys=0,
    memory_bytes=0,
    expects_empty=True,
)
"""The `BeginRestore` that a leader appends before it opens a cluster for a restore, so that reads
and writes of data are refused. The client's own `BeginRestore` replaces it.
"""


class RestoreBlock(NamedTuple):
    """Add slices of the backup, as the file has them. Blocks may arrive in any order.

    Outcomes: DONE, ABSENT if this restore is not pending, and DIFFERENT if a block with this number
    has already arrived.
    """

    restore_id: int
    number: int
    """The position of the block, from 0."""
    slices: tuple[DataSlice, ...]

    @property
    def records(self) -> int:
        """The number of keys, times to live and leases in the block."""
        return sum(len(one.records) for one in self.slices if not isinstance(one, MachineSlice))

    @property
    def work(self) -> int:
        """The units of work to decode the block, or to count its keys (`core.store.work`),
        excluding the cost per byte.
        """
        return 4 * len(self.slices) + self.records // 4


class SwitchRestore(NamedTuple):
    """The command that replaces the store's data with the backup that the `RestoreBlock` commands
    have delivered.

    Outcomes: DONE, and ABSENT if this restore is not pending. The restore stays pending after
    WRONG_MACHINE, and after DIFFERENT: a block is missing, or the keys are not in order.
    """

    restore_id: int
    blocks: int
    """The number of `RestoreBlock` commands that make up the restore."""
    latest_token: int
    """The latest fencing token of the backup."""
    clock_revision: int = 0
    """A revision derived from the time of day, which the leader fills in (`revision_by_clock`). If
    the restore makes revisions jump ahead, they continue above it.
    """


class CancelRestore(NamedTuple):
    """Drop the pending restore. Outcomes: DONE, and ABSENT if this restore is not pending."""

    restore_id: int = 0
    """The ID of the restore to cancel; 0 for any restore."""


RestoreOperation: TypeAlias = BeginRestore | RestoreBlock | SwitchRestore | CancelRestore
RESTORE_OPERATIONS: Final = (BeginRestore, RestoreBlock, SwitchRestore, CancelRestore)
