"""Packs the slices of a backup into the blocks of a restore."""

from collections.abc import Iterable, Iterator
from typing import Final

from raftudp.core.store.keys.slices import LeasesSlice
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.restores.commands import BeginRestore, DataSlice, RestoreBlock
from raftudp.core.store.slices import Slice
from raftudp.limits import (
    MIB,
    RESTORE_BLOCK_RECORDS_MAXIMUM,
    RESTORE_BLOCK_SLICES_MAXIMUM,
    REVISION_BYTES,
)

BLOCK_BYTES: Final = 1 * MIB


def without_ended_leases(slices: Iterable[Slice], elapsed_ms: int) -> Iterator[Slice]:
    """Yield the slices without the leases whose time to live is at most `elapsed_ms`.

    The replicas then leave out the keys of those leases when they apply `SwitchRestore`.
    """
    for taken in slices:
        if not (elapsed_ms and isinstance(taken, LeasesSlice)):
            yield taken
        elif left := {
            name: record
            for name, record in zip(taken.names, taken.records, strict=True)
            if int.from_bytes(record[REVISION_BYTES:]) > elapsed_ms
        }:
            yield LeasesSlice(list(left), list(left.values()))


def blocks_of(
    begin: BeginRestore, slices: Iterable[Slice], block_bytes: int = BLOCK_BYTES
) -> Iterator[RestoreBlock]:
    """Pack the data slices into numbered blocks for the restore that `begin` starts. A slice of
    more than `block_bytes` is a block by itself.
    """
    block = RestoreBlock(begin.restore_id, 0, ())
    size_bytes = 0
    for taken in slices:
        if not isinstance(taken, DataSlice):
            continue
        if isinstance(taken, MachineSlice) and not (begin.machine and taken.version):
            continue

        longer = block._replace(slices=(*block.slices, taken))
        taken_bytes = _size_bytes(taken)
        size_bytes += taken_bytes
        is_too_large = (
            size_bytes > block_bytes
            or longer.records > RESTORE_BLOCK_RECORDS_MAXIMUM
            or len(longer.slices) > RESTORE_BLOCK_SLICES_MAXIMUM
        )

        if block.slices and is_too_large:
            yield block
            block = block._replace(number=block.number + 1, slices=(taken,))
            size_bytes = taken_bytes
        else:
            block = longer

    if block.slices:
        yield block


def _size_bytes(taken: DataSlice) -> int:
    if isinstance(taken, MachineSlice):
        return len(taken.data)
    names = taken.names if isinstance(taken, LeasesSlice) else taken.keys
    return sum(map(len, names)) + sum(map(len, taken.records))
