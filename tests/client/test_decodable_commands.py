"""The client refuses each command that a replica can't decode.

A replica does not answer such a command, so the call would end as `OutcomeUnknown`.
"""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp import limits
from raftudp.client.requests import check_limits
from raftudp.core.store import commands as c
from raftudp.core.store.keys import commands as k
from raftudp.errors import InvalidRequest
from raftudp.formats.encoding.records import decode_command, encode_command

BOUNDS = (
    -(2**63),
    0,
    limits.TTL_MS_MINIMUM,
    limits.TTL_MS_MAXIMUM,
    limits.LEASE_TTL_MS_MAXIMUM,
    limits.TOKEN_MINIMUM_MAXIMUM,
    limits.REVISION_MINIMUM_MAXIMUM,
    limits.INTEGER_MAXIMUM,
)
SIZES = (
    1,
    limits.KEY_BYTES_MAXIMUM,
    limits.KEY_BYTES_MAXIMUM + 1,
    limits.VALUE_BYTES_MAXIMUM - limits.TOKEN_BYTES_MAXIMUM,
    limits.VALUE_BYTES_MAXIMUM,
    limits.CALL_BYTES_MAXIMUM,
)
NUMBERS = [bound + step for bound in BOUNDS for step in (-1, 0, 1)]
TEXTS = [b"", *(bytes(size + step) for size in SIZES for step in (0, 1))]
PREFIXES = [
    *((text,) for text in TEXTS),
    *((b"p",) * (limits.TOKEN_PREFIXES_MAXIMUM + step) for step in (0, 1)),
]
VALID = [
    c.Put(b"k", b"v"),
    c.Delete(b"k"),
    c.CompareAndSet(b"k", b"old", b"v"),
    c.Transaction(((b"a", 1), (b"b", b"old")), ((b"c", b"v"),), (b"d",)),
    c.PutWithTtl(b"k", b"v", 5_000, 1, 1),
    c.PutWithTtl(b"k", b"v", 5_000, b"old", None),
    c.RenewTtl(b"k", 1, 5_000),
    c.RenewTtl(b"k", b"old", 5_000),
    c.Call(b"command"),
    k.PlainPut(b"k", b"v"),
    k.DeletePrefix(b"k"),
    k.Increment(b"k", 1, 7, 5_000),
    k.GrantLease(7, 5_000),
    k.KeepLease(7),
    k.RevokeLease(7, (b"p",)),
    k.Compact(1),
    k.AdvanceRevision(1),
    k.RestoreKey(b"k", b"old", b"v", 1, 1, 7, 5_000, 1),
    k.FinishRestore(1, 1),
    k.Txn(
        (
            k.Compare(b"a", b"b", k.Target.MOD, k.Relation.EQUAL, 1),
            k.Compare(b"a", b"b", k.Target.VALUE, k.Relation.EQUAL, b"v"),
        ),
        (k.PutKey(b"k", b"v", 7), k.GetRange(b"a", b"b", 1)),
        (k.Txn((), (k.DeleteRange(b"a", b"b"),)),),
        (b"p",),
    ),
]


def variants(value: object) -> list[object]:
    """Copies of `value` in which one number, text or list of prefixes is at or past a limit."""
    if type(value) is int:
        return list(NUMBERS)
    if type(value) is bytes:
        return list(TEXTS)
    if value == (b"p",):
        return list(PREFIXES)
    if not isinstance(value, tuple):
        return []

    return [
        tuple.__new__(type(value), (*value[:place], changed, *value[place + 1 :]))
        for place, field in enumerate(value)
        for changed in variants(field)
    ]


def is_refused_or_decoded(operation: c.Operation) -> bool:
    try:
        check_limits(operation)
    except InvalidRequest:
        return True

    command = c.Command(bytes(limits.IDENTIFIER_BYTES), 1, 1, 1, operation)
    return decode_command(encode_command(command)) == command


def test_each_command_of_the_keyspace_has_an_example() -> None:
    of_leaders = set(c.OF_LEADERS)
    assert set(k.KEYSPACE_DECLARATIONS) - of_leaders <= set(map(type, VALID))


@pytest.mark.parametrize("valid", VALID, ids=lambda one: type(one).__name__)
def test_one_field_at_a_limit(valid: c.Operation) -> None:
    check_limits(valid)

    assert all(map(is_refused_or_decoded, variants(valid)))


@given(st.sampled_from(VALID), st.lists(st.integers(min_value=0), min_size=2, max_size=3))
def test_several_fields_at_a_limit(operation: c.Operation, choices: list[int]) -> None:
    for choice in choices:
        others = variants(operation)
        operation = others[choice % len(others)]

    assert is_refused_or_decoded(operation)
