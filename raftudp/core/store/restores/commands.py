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
    """Keys that don't change keep their present revision. The others get that of the switch."""
    OTHER_CLUSTER = 1
    """Revisions advance, and all keys get that of the switch."""
    ETCD = 2
    """Revisions advance, and all keys keep the one that they had in etcd."""


class LeaseRule(IntEnum):
    """Which leases a store has after a restore. The names are the values of `--leases`."""

    BACKUP = 0
    """The leases of the backup, with all their keys."""
    LIVE = 1
    """The living leases with their present keys, and the other ones of the backup."""
    NONE = 2
    """Only the living leases, with their present keys."""


class Keeping(NamedTuple):
    """Which of the users' keys and leases outlast the switch. `kept_keys` has the rules."""

    leases: LeaseRule = LeaseRule.BACKUP
    prefixes: tuple[bytes, ...] = ()
    """The keys with these prefixes stay as they are."""

    @property
    def has_living_leases(self) -> bool:
        """Whether the restore keeps all leases that exist when it replaces the data."""
        return self.leases is not LeaseRule.BACKUP


NOTHING_KEPT: Final = Keeping()


class BeginRestore(NamedTuple):
    """Refuse writes of data from here on, and take blocks. It replaces a pending restore.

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
    """Begin only if the restore would replace no data. Reads are then refused too."""
    machine: str = ""
    """The class of the user's own state machine. Empty: the machine stays as it is."""
    machine_version: int = 0
    revision: int = 0
    """The revision of the backup. A recovery that has lost the switch needs it too."""
    epoch: int = 1
    """The recovery epoch of the backup."""
    keeping: Keeping = NOTHING_KEPT
    """The present keys and leases to keep. Any value but the default needs the feature level
    `KEPT_LEASES`.
    """

    def flattened(self) -> tuple[int | str | bytes, ...]:
        """The command's fields in logs, snapshots and digests. Level 7 has only those before
        `keeping`.
        """
        leases, prefixes = self.keeping
        return self[:-1] if self.keeping == NOTHING_KEPT else (*self[:-1], leases, *prefixes)


PLACEHOLDER: Final = BeginRestore(1, "a backup", Source.OTHER_CLUSTER, 0, 0, expects_empty=True)
"""The `BeginRestore` that a leader appends before it opens a cluster for a restore. The real Begin
replaces it.
"""


class RestoreBlock(NamedTuple):
    """Add slices of the backup, as the file has them. Blocks may arrive in any order.

    Outcomes: DONE, ABSENT if this restore is not pending, and DIFFERENT if it has this number.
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
    """Replace the data by that of the blocks.

    Outcomes: DONE, and ABSENT if this restore is not pending. It stays pending after WRONG_MACHINE,
    and after DIFFERENT: a block is missing, or the keys are not in order.
    """

    restore_id: int
    blocks: int
    """The number of blocks that were sent."""
    latest_token: int
    """The latest fencing token of the backup."""
    clock_revision: int = 0
    """The revision for the time of day. The leader sets it to `revision_by_clock`."""


class CancelRestore(NamedTuple):
    """Drop the pending restore. Outcomes: DONE, and ABSENT if this restore is not pending."""

    restore_id: int = 0
    """The ID of the restore to cancel; 0 for any restore."""


RestoreOperation: TypeAlias = BeginRestore | RestoreBlock | SwitchRestore | CancelRestore
RESTORE_OPERATIONS: Final = (BeginRestore, RestoreBlock, SwitchRestore, CancelRestore)
