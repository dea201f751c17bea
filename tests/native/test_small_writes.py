"""The native module applies small writes exactly as the Python code does."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count, product
from random import Random

import pytest

from raftudp import native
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
from raftudp.limits import RESERVED_PREFIX, SMALL_WRITE_PARTS_MAXIMUM
from tests.core.store.applying import CLIENT, opening

pytestmark = pytest.mark.skipif(not native.IS_ACTIVE, reason="the native module is not active")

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
EXAMPLES = [
    k.PlainPut(b"a", b"v"),
    CompareAndSet(b"a", b"v", b"v"),
    Transaction(((b"a", b"v"), (b"z", 0)), ((b"b", b"v"),), (b"c",)),
    k.Txn(
        (k.Compare(b"a", b"", k.Target.MOD, k.Relation.GREATER, 0),),
        (k.PutKey(b"b", b"v"), k.DeleteRange(b"c")),
        (k.GetRange(b"a"),),
    ),
    Delete(b"a"),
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
    return state.digest(), state.size_bytes, history, [*state.store.leases.index.items()]


@pytest.mark.parametrize("target", [*k.Target][1:])
def test_comparisons_of_each_kind_of_record(target):
    """Each relation gives the same result, also for an absent key and a negative lease."""
    pair = Pair()
    pair.run(*FILL)
    operands = [b"", b"u", b"v", b"v\0", b"\xff"] if target is k.Target.VALUE else range(12)
    compares = [
        k.Compare(key, b"", target, *rest) for key, *rest in product(KEYS, k.Relation, operands)
    ]
    assert pair.run(*(k.Txn((compare,)) for compare in compares)) == len(compares)


def random_write(chance: Random, revision: int) -> Operation:
    one, other, third = chance.sample([*KEYS, HIDDEN], 3)
    value, recent = chance.choice([b"", b"v"]), chance.choice([0, revision, revision + 1])
    steps = [k.PutKey(one, value), k.PutKey(other), k.DeleteRange(one), k.DeleteRange(third)] * 5
    steps += [
        k.GetRange(one),
        k.PutKey(one, lease=2),
        k.PutKey(one, lease=9),
        k.DeleteRange(one, other),
    ]
    steps += [k.PutKey(one, keeps_lease=True), k.PutKey(one, keeps_value=True)]
    compares = [
        k.Compare(key, b"", k.Target.MOD, chance.choice([*k.Relation]), recent)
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


@pytest.mark.parametrize("level", [0, SERVING_LEVEL - 1, SERVING_LEVEL])
def test_random_batches_before_and_after_revisions_advance(level):
    """Keys, history, leases and receipts stay equal, also at earlier feature levels."""
    pair, chance = Pair(level), Random(level)
    for step in range(400):
        pair.run(*(random_write(chance, pair.plain.revision) for _ in range(5)))
        if step == 200:
            pair.run(k.AdvanceRevision(10**12))


def test_each_kind_is_applied_natively_and_only_once():
    """A repeated command is left to the Python code, which has its first result."""
    pair = Pair()
    for data in map(pair.encode, EXAMPLES):
        assert pair.apply(data, data) == 1


def damaged(data: bytes) -> Iterator[bytes]:
    for at, byte in enumerate(data):
        longer_head = bytes([byte & 0xE0 | 24, byte & 31])
        others = {*range(8), *(byte ^ 1 << bit for bit in range(8))}
        for new in (b"", longer_head, *(bytes([other]) for other in others)):
            yield data[:at] + new + data[at + 1 :]
        yield data[:at]
    yield data + b"\0"


@pytest.mark.parametrize("operation", EXAMPLES, ids=lambda one: type(one).__name__)
def test_a_damaged_command_is_small_only_if_it_is_valid(operation):
    """Otherwise replicas with and without the module would apply different commands."""
    pair, session_bytes = Pair(), 40
    for rest in damaged(pair.encode(operation)[session_bytes:]):
        put, data = pair.encode(EXAMPLES[0]), pair.encode(operation)[:session_bytes] + rest
        if pair.native.new_small_writes([data]):
            decode_command(data)
        pair.apply(put, data)


@pytest.mark.parametrize("more", [0, 1])
def test_the_number_of_parts_is_limited(more):
    """The margin of the data limit depends on this number."""
    keys = tuple(b"%d" % number for number in range(SMALL_WRITE_PARTS_MAXIMUM + more))
    writes = k.Txn((), tuple(map(k.PutKey, keys))), Transaction(((b"z", 0),), (), keys[1:])
    assert Pair().run(*writes) == (0 if more else 2)


def test_a_batch_ends_when_its_allowance_is_used_up():
    """Only its last write goes beyond the allowance."""
    pair, txn = Pair(), k.Txn((), tuple(map(k.PutKey, KEYS)))
    entries = [(1, COMMAND, pair.encode(txn)) for _ in range(100)]
    applied, work = pair.native.apply_small_writes(entries, 0, COMMAND, allowance=100)
    assert work - work / applied <= 100 < work
