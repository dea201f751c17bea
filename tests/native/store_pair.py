"""Applies random small writes to two stores, with and without the native module."""

from __future__ import annotations

from itertools import count
from random import Random

from raftudp.core.store.commands import (
    Command,
    CompareAndSet,
    Delete,
    Operation,
    Outcome,
    Put,
    PutWithTtl,
    Transaction,
)
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.state_machine import AppliedWrite, ReplicatedState
from raftudp.feature_level import SERVING_LEVEL
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.limits import RESERVED_PREFIX
from tests.core.store.applying import CLIENT, opening

COMMAND = 0
HIDDEN = RESERVED_PREFIX + b"a"
KEYS = [b"short", b"long", b"leased", b"negative", b"timed", b"absent"]
FILL = [
    *(Put(key, b"v") for key in (b"short", b"long", b"long", HIDDEN)),
    k.GrantLease(2, 1_000),
    k.GrantLease(-2, 1_000),
    k.Txn((), (k.PutKey(b"leased", b"v", 2), k.PutKey(b"negative", b"v", -2))),
    PutWithTtl(b"timed", b"v", 1_000, None, None),
]


class Pair:
    """Two stores with the same log. Only the first one uses the native module."""

    def __init__(self, level: int = SERVING_LEVEL) -> None:
        limits = HistoryLimits(20_000, block_changes=3)
        self.native, self.plain = (ReplicatedState(decode_command, limits) for _ in range(2))
        self._sequences = count(1)
        for state in self.native, self.plain:
            state.apply_command(1, 1, encode_command(opening(CLIENT)))
            state.apply_level(2, level)

    def encode(self, operation: Operation) -> bytes:
        sequence = next(self._sequences)
        return encode_command(Command(CLIENT, 1, sequence, sequence, operation))

    def run(self, *operations: Operation) -> int:
        return self.apply(*map(self.encode, operations))

    def apply(self, *commands: bytes) -> int:
        """Apply and compare. Returns how many commands the native module has applied."""
        entries = [(1, COMMAND, data) for data in commands]
        position = natively = 0
        while position < len(entries):
            applied: list[AppliedWrite] = []
            self.native.apply_small_writes(entries, position, COMMAND, applied)
            for data, result in zip(commands[position:], applied, strict=False):
                self._compare_result(data, result)
            if not applied:
                for state in self.native, self.plain:
                    state.apply_command(state.last_applied + 1, 1, commands[position])
            natively += len(applied)
            position += len(applied) or 1
        assert contents(self.native) == contents(self.plain)
        return natively

    def _compare_result(self, data: bytes, applied: AppliedWrite) -> None:
        index = self.plain.last_applied + 1
        command, result = self.plain.apply_command(index, 1, data)
        assert command is not None and result == (Outcome.DONE, index)
        receipt = self.plain.keyspace.receipt_at(index)
        assert repr(self.native.keyspace.receipt_at(index)) == repr(receipt)
        told = receipt if type(command.operation) is k.Txn else None
        assert applied == (command[:3], self.plain.store.revision, told)
        assert self.plain.level < SERVING_LEVEL or applied[1] == self.plain.revision_at(index)


def contents(state: ReplicatedState) -> object:
    log = state.history.changes
    history = (log.end, log.size_bytes, log.open_bytes, log.keys, log.records, log.previous)
    return state.digest(), state.size_bytes, history, list(state.store.leases.index.items())


def random_write(chance: Random, revision: int) -> Operation:
    one, other, third = chance.sample([*KEYS, HIDDEN], 3)
    value = chance.choice([b"", b"v"])
    recent = chance.choice([0, revision, revision + 1])
    steps = [k.PutKey(one, value), k.PutKey(other), k.DeleteRange(one), k.DeleteRange(third)] * 5
    steps += [
        k.GetRange(one),
        k.PutKey(one, lease=2),
        k.PutKey(one, lease=9),
        k.DeleteRange(one, other),
    ]
    steps += [k.PutKey(one, keeps_lease=True), k.PutKey(one, keeps_value=True)]
    compares = [
        k.Compare(key, b"", k.Target.MOD, chance.choice(list(k.Relation)), recent)
        for key in (one, other)
    ]
    txn = k.Txn(
        *(tuple(chance.choices(parts, k=chance.randrange(4))) for parts in (compares, steps, steps))
    )
    return chance.choice(
        [
            txn,
            chance.choice(FILL),
            Put(one, value),
            Delete(one),
            CompareAndSet(one, chance.choice([None, b"", b"v"]), value),
            Transaction(((one, chance.choice([value, recent])),), ((other, value),), (third,)),
            Transaction((), (), (one, other)),
        ]
    )
