"""Below the feature level 6, a replica treats what version 0.5.0 can't decode as that does."""

from collections.abc import Callable

import pytest

from raftudp.common.old_data.levels import KEYSPACE, ONE_REVISION
from raftudp.common.old_data.limits import COMMAND_BYTES_OLD, KEY_BYTES_OLD, VALUE_BYTES_OLD
from raftudp.core.store import commands as c
from raftudp.core.store.commands import Operation, Outcome
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.times_to_live import TimeToLive
from raftudp.formats.encoding.records import encode_command
from raftudp.limits import TOKEN_BYTES_MAXIMUM
from tests.core.store.applying import apply, write
from tests.core.store.old_data.old_machines import machine_at


def nested(*compares: k.Compare, step: k.Step | None = None) -> k.Txn:
    """The part is in a branch that is not executed."""
    return k.Txn((), (), (k.Txn(compares, (step,) if step else (), ()),))


def compare(key: bytes = b"", end: bytes = b"", value: bytes = b"") -> k.Compare:
    return k.Compare(key, end, k.Target.VALUE, k.Relation.EQUAL, value)


Field = Callable[[bytes], Operation]
KEYS: list[Field] = [
    lambda x: c.Put(x, b""),
    c.Delete,
    lambda x: c.CompareAndSet(x, None, b""),
    lambda x: c.Transaction(((x, 0),), (), ()),
    lambda x: c.Transaction((), ((x, b""),), ()),
    lambda x: c.Transaction((), (), (x,)),
    lambda x: c.PutWithTtl(x, b"", 1_000, None, None),
    lambda x: c.RenewTtl(x, 1, 1_000),
    lambda x: k.PlainPut(x, b""),
    k.DeletePrefix,
    lambda x: k.RestoreKey(x, None, b"", 1, 1, 0),
    lambda x: nested(step=k.PutKey(x, b"")),
]
BOUNDS: list[Field] = [
    lambda x: nested(compare(key=x)),
    lambda x: nested(compare(end=x)),
    lambda x: nested(step=k.GetRange(x, b"", None, False)),
    lambda x: nested(step=k.DeleteRange(b"", x)),
]
VALUES: list[Field] = [
    lambda x: c.Put(b"k", x),
    lambda x: c.CompareAndSet(b"k", x, b""),
    lambda x: c.CompareAndSet(b"k", None, x),
    lambda x: c.Transaction(((b"k", x),), (), ()),
    lambda x: c.Transaction((), ((b"k", x),), ()),
    lambda x: c.PutWithTtl(b"k", x, 1_000, None, None),
    lambda x: c.PutWithTtl(b"k", b"", 1_000, x, 1),
    lambda x: c.PutWithTtl(b"k", x[TOKEN_BYTES_MAXIMUM:], 1_000, None, 1),
    lambda x: c.RenewTtl(b"k", x, 1_000),
    lambda x: k.PlainPut(b"k", x),
    lambda x: k.RestoreKey(b"k", x, b"", 1, 1, 0),
    lambda x: k.RestoreKey(b"k", None, x, 1, 1, 0),
    lambda x: nested(compare(value=x)),
    lambda x: nested(step=k.PutKey(b"k", x)),
]


def three_values(last: bytes) -> Operation:
    value = bytes(VALUE_BYTES_OLD)
    return c.Transaction((), ((b"a", value), (b"b", value), (b"c", bytes(256) + last)), ())


@pytest.mark.parametrize(
    ("build", "bound"),
    [
        *((build, KEY_BYTES_OLD) for build in KEYS),
        *((build, KEY_BYTES_OLD + 1) for build in BOUNDS),
        *((build, VALUE_BYTES_OLD) for build in VALUES),
        (three_values, COMMAND_BYTES_OLD - len(encode_command(write(1, three_values(b""))))),
    ],
)
def test_each_field_at_the_old_bound_and_one_past_it(build: Field, bound: int) -> None:
    """The larger command changes as little as bytes that are no command, not even its session."""
    command = write(1, build(bytes(bound + 1)))
    machine = machine_at(KEYSPACE)
    other = machine_at(KEYSPACE)
    assert apply(machine, command) == other.apply_command(3, 1, b"no command")[1]
    assert machine.digest() == other.digest()
    assert apply(machine, write(1, build(bytes(bound)))).outcome is not Outcome.INVALID
    assert apply(machine_at(ONE_REVISION), command).outcome is not Outcome.INVALID


def test_a_restored_key_has_its_time_to_live_only_at_level_6() -> None:
    """It keeps its numbers."""
    command = write(1, k.RestoreKey(b"k", None, b"v", 2, 7, 0, 5_000))
    assert apply(machine_at(KEYSPACE), command).outcome is Outcome.INVALID
    machine = machine_at(ONE_REVISION)
    apply(machine, command)
    (item,) = machine.store.items()
    assert (item.create_revision, item.version, machine.ttls.get(b"k")) == (
        2,
        7,
        TimeToLive(3, 5_000),
    )
