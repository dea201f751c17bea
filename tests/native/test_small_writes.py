"""The native module applies small writes exactly as the Python code does."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from random import Random

import pytest

from raftudp import native
from raftudp.core.store.commands import CompareAndSet, Delete, Transaction
from raftudp.core.store.keys import commands as k
from raftudp.feature_level import SERVING_LEVEL
from raftudp.formats.encoding.records import decode_command
from raftudp.limits import SMALL_WRITE_PARTS_MAXIMUM
from tests.native.store_pair import COMMAND, FILL, KEYS, Pair, random_write

pytestmark = pytest.mark.skipif(not native.IS_ACTIVE, reason="the native module is not active")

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


@pytest.mark.parametrize("target", list(k.Target)[1:])
def test_comparisons_of_each_kind_of_record(target):
    """Each relation gives the same result, also for an absent key and a negative lease."""
    pair = Pair()
    pair.run(*FILL)
    operands = [b"", b"u", b"v", b"v\0", b"\xff"] if target is k.Target.VALUE else range(12)
    compares = [
        k.Compare(key, b"", target, *rest) for key, *rest in product(KEYS, k.Relation, operands)
    ]
    assert pair.run(*(k.Txn((compare,)) for compare in compares)) == len(compares)


@pytest.mark.parametrize("level", [0, SERVING_LEVEL - 1, SERVING_LEVEL])
def test_random_batches_before_and_after_revisions_advance(level):
    """Keys, history, leases and receipts stay equal, also at earlier feature levels."""
    pair = Pair(level)
    chance = Random(level)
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
    pair = Pair()
    session_bytes = 40
    for rest in damaged(pair.encode(operation)[session_bytes:]):
        put = pair.encode(EXAMPLES[0])
        data = pair.encode(operation)[:session_bytes] + rest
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
    pair = Pair()
    txn = k.Txn((), tuple(map(k.PutKey, KEYS)))
    entries = [(1, COMMAND, pair.encode(txn)) for _ in range(100)]
    applied, work = pair.native.apply_small_writes(entries, 0, COMMAND, allowance=100)
    assert work - work / applied <= 100 < work
