"""Applies a log as a replica does. It runs with version 0.5.0 and with this one."""

from contextlib import suppress
from typing import Any

from raftudp.core.consensus.vocabulary import EntryKind
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import DecodeError
from raftudp.formats.encoding.records import decode_command


def apply(machine: ReplicatedState, entry: int | str, *, as_batch: bool = False) -> list[Any]:
    """Apply a level, or a command in hex. Returns all that could differ between two versions: the
    growth that a leader expects, the result, the receipt, and the start of the digest.
    """
    index = machine.last_applied + 1
    if isinstance(entry, int):
        machine.apply_level(index, entry)
        return [machine.digest().hex()[:8]]
    data = bytes.fromhex(entry)
    growth = None
    with suppress(DecodeError):
        operation = decode_command(data).operation
        # For etcd's transaction it is only an upper limit, and for an expiry nobody asks.
        if not {"compares", "renewed_at"} & set(operation._fields):
            growth = machine.growth_of(operation)
    kind = EntryKind.COMMAND
    applied: list[Any] = []
    if not (as_batch and machine.apply_puts([(1, kind, data)], 0, kind, 1, applied)[0]):
        applied.append(machine.apply_command(index, 1, data))
    result = list(map(int, applied[0][1]))
    while machine.store.needs_clean_up:
        machine.store.clean_up()
    receipt = machine.keyspace.receipt_at(index)
    numbers = [int(receipt.failure), *receipt[1:3], *map(list, receipt[3:6])]
    return [growth, result, numbers, machine.digest().hex()[:8]]
