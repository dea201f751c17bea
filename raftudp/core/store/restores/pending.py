"""A restore that has begun but has not replaced the data yet, with the blocks of the backup
received so far.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from typing import Final

from raftudp.core.store.keys.intervals import prefix_end
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.records import head_bytes, highest_revision, leased_keys, page_bytes
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice, TtlsSlice
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.restores.commands import BeginRestore, DataSlice, RestoreBlock
from raftudp.core.store.work import PASSED_PER_KEY, Stepwise
from raftudp.limits import (
    KEY_MEMORY_BYTES,
    RESTORE_REVOKED_BYTES_MAXIMUM,
    RIGHTS_PREFIXES,
    SYSTEM_PREFIX,
)

_SYSTEM_END: Final = prefix_end(SYSTEM_PREFIX)


def memory_of(block: RestoreBlock) -> int:
    """The number of bytes that the keys, values and leases of a block count toward the data
    limit.
    """
    size_bytes = 0
    for one in block.slices:
        if isinstance(one, RecordsSlice):
            size_bytes += page_bytes(*one)
        if isinstance(one, RecordsSlice | LeasesSlice):
            size_bytes += KEY_MEMORY_BYTES * len(one.records)
    return size_bytes


class PendingRestore:
    """A restore that has begun, with the blocks of the backup received so far. It is part of the
    replicated state. Blocks never change, so a snapshot need not copy them.
    """

    def __init__(
        self, begin: BeginRestore, begun_at: int, is_closed: bool, revoked: Iterable[bytes]
    ) -> None:
        self.begin: Final = begin
        self.begun_at: Final = begun_at
        """The log index of `begin`."""
        self.is_closed: Final = is_closed
        """Whether reads are refused as well as writes, because the store was empty when the restore
        began. Readers would otherwise conclude that their keys don't exist.
        """
        self.revoked: Final = dict.fromkeys(revoked)
        """An ordered set of the keys of the access tokens that were revoked during the restore.
        Their records are not taken from the backup.
        """
        self._revoked_bytes = sum(map(len, self.revoked))

        self.blocks: dict[int, RestoreBlock] = {}
        """The parts of the backup that have arrived, by `RestoreBlock.number`, in the order of the
        log.
        """
        self.keys = 0
        """The number of keys that have arrived."""
        self.memory_bytes = 0
        """The memory that the keys and leases received so far count towards the data limit."""
        self.highest_revision = 0
        self._with_leases: set[bytes] = set()
        """The first key of each slice in which a key has a lease."""
        self.saved_rights: Final[dict[bytes, bytes]] = {}
        """The backup's values of the keys with `RIGHTS_PREFIXES`, so that the leader can tell
        during the switch which of them it changes.
        """

        self.new_store: KeyValueStore | None = None
        """The store that `SwitchRestore` is building from the backup; otherwise None. It is kept
        here so that it can be freed in steps if a snapshot interrupts that command.
        """

    def create_new_store(self, present: KeyValueStore, index: int) -> KeyValueStore:
        """Create the empty store that will replace `present` at the log index `index`. It is freed
        with this restore, unless `release_new_store` is called.
        """
        self.new_store = present.successor(index)
        return self.new_store

    def release_new_store(self) -> None:
        """Record that the new store is complete, and no longer belongs to this restore."""
        self.new_store = None

    def add(self, block: RestoreBlock) -> None:
        """Store a block of the backup and update the totals. No block with its number may be stored
        yet.
        """
        self.blocks[block.number] = block
        self.memory_bytes += memory_of(block)
        for one in block.slices:
            if isinstance(one, RecordsSlice):
                self.keys += len(one.keys)
                self.highest_revision = max(self.highest_revision, highest_revision(one.records))
                if leased_keys(*one):
                    self._with_leases.add(one.keys[0])
                self._note_rights(one)

    def _note_rights(self, one: RecordsSlice) -> None:
        start = bisect_left(one.keys, SYSTEM_PREFIX)
        end = bisect_left(one.keys, _SYSTEM_END)
        for key, record in zip(one.keys[start:end], one.records[start:end], strict=True):
            if key.startswith(RIGHTS_PREFIXES):
                self.saved_rights[key] = record[head_bytes(record) :]

    def has_leases(self, one: RecordsSlice) -> bool:
        """Whether any key in the backup's slice `one` has a lease. This is computed when the slice
        arrives, to shorten `SwitchRestore`, which blocks all other commands.
        """
        return not self._with_leases.isdisjoint(one.keys[:1])

    def can_revoke(self, key: bytes) -> bool:
        """Whether `revoked` has room for this key."""
        return self._revoked_bytes + len(key) <= RESTORE_REVOKED_BYTES_MAXIMUM

    def revoke(self, key: bytes) -> None:
        """Add a key to `revoked`."""
        if key not in self.revoked:
            self.revoked[key] = None
            self._revoked_bytes += len(key)

    def is_complete(self, count: int) -> Stepwise[bool]:
        """Whether the restore has exactly the blocks below `count`, with each kind of slice in
        order.
        """
        if len(self.blocks) != count or max(self.blocks, default=-1) >= count:
            return False

        last_keys: dict[type, bytes] = {}
        for number in range(count):
            slices = self.blocks[number].slices
            for one in slices:
                if isinstance(one, MachineSlice) or not one.records:
                    continue

                kind = type(one)
                keys = one.keys if isinstance(one, RecordsSlice | TtlsSlice) else one.names
                if kind in last_keys and keys[0] <= last_keys[kind]:
                    return False
                last_keys[kind] = keys[-1]
            yield 1 + len(slices)
        return True

    def slices_of[SliceT: DataSlice](self, kind: type[SliceT]) -> Stepwise[list[SliceT]]:
        """The slices of one kind, in order. The restore must be complete."""
        found: list[SliceT] = []
        for number in range(len(self.blocks)):
            slices = self.blocks[number].slices
            found += [one for one in slices if isinstance(one, kind)]
            yield 1 + len(slices) // PASSED_PER_KEY
        return found

    def take_slices(self) -> Iterator[DataSlice]:
        """All slices in order. Each block is dropped, so that the data is not in memory twice."""
        for number in range(len(self.blocks)):
            yield from self.blocks.pop(number).slices

    def free_some(self) -> int:
        """Free a part of a restore that has ended. Returns the units of work used, or 0 if nothing
        is left.
        """
        if self.blocks:
            _, block = self.blocks.popitem()
            return 1 + block.records // PASSED_PER_KEY
        return 0 if self.new_store is None else self.new_store.free_some()
