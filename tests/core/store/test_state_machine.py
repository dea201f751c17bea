"""The state machine does the same as a simple model for any log."""

import os
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.common.old_data.levels import ONE_REVISION
from raftudp.common.old_data.limits import COMMAND_BYTES_OLD
from raftudp.core.store.commands import (
    Command,
    CompareAndSet,
    Delete,
    ExpireKey,
    Operation,
    Outcome,
    Put,
    PutWithTtl,
    RenewTtl,
    Result,
    Transaction,
)
from raftudp.core.store.keys.items import Item
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import DecodeError
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.limits import COMMAND_BYTES_MAXIMUM, VALUE_BYTES_MAXIMUM
from tests.child_programs import run_program
from tests.core.store.applying import apply, changes_of, machine_with_session, write
from tests.core.store.random_logs import (
    CLIENTS,
    Log,
    Step,
    commands,
    steps,
)

pytestmark = pytest.mark.usefixtures("few_sessions")


@given(steps)
def test_results_equal_those_of_the_model(log: list[Step]):
    """Results equal the model's for duplicates, expired sessions, large commands and bad bytes."""
    both = Log()
    both.take(*log)
    both.compare()


@given(commands, st.integers(0, 60), st.binary(max_size=2))
def test_a_command_is_read_as_it_is_decoded(command: Command, place: int, damage: bytes):
    """Damaged commands are refused as by the decoder."""
    data = encode_command(command)
    data = data[:place] + damage + data[place + len(damage) :]
    try:
        expected = decode_command(data)
    except DecodeError:
        with pytest.raises(DecodeError):
            ReplicatedState(decode_command).read_command(data)
        return
    assert ReplicatedState(decode_command).read_command(data) == expected


@given(steps)
def test_the_same_log_gives_the_same_digest(log: list[Step]):
    """Two replicas agree at every index, even if their bytes are different objects."""
    first = Log()
    second = Log()
    for step in log:
        first.take(step)
        second.take(step)
        assert first.machine.digest() == second.machine.digest()
    assert first.machine.last_applied == second.machine.last_applied


@given(steps, st.integers(0, 59))
def test_a_missing_entry_changes_the_digest(log: list[Step], place: int):
    """If one replica misses an entry, the digests differ."""
    whole = Log()
    holed = Log()
    for number, step in enumerate(log):
        before = whole.machine.digest()
        whole.take(step)
        assert whole.machine.digest() != before
        if number != place:
            holed.take(step)
    if place < len(log):
        assert whole.machine.digest() != holed.machine.digest()


def in_parts(data: bytes, part_bytes: int) -> list[bytes]:
    return [data[begin : begin + part_bytes] for begin in range(0, len(data), part_bytes)]


def test_the_largest_command_in_parts():
    """A compare-and-set with two values of the maximum size is joined and applied."""
    machine = machine_with_session()
    machine.apply_level(2, ONE_REVISION)
    value = bytes(VALUE_BYTES_MAXIMUM)
    command = write(1, CompareAndSet(b"k", value, value))
    *parts, last = in_parts(encode_command(command), 768)
    for part in parts:
        machine.apply_part(machine.last_applied + 1, 1, part)
    index = machine.last_applied + 1
    assert machine.apply_command(index, 1, last) == (command, Result(Outcome.DIFFERENT, index))


@pytest.mark.parametrize("reaches_decoding", [True, False])
@pytest.mark.parametrize(
    ("level", "bound"),
    [(ONE_REVISION - 1, COMMAND_BYTES_OLD), (ONE_REVISION, COMMAND_BYTES_MAXIMUM)],
)
def test_joined_parts_at_the_bound_and_one_past_it(level: int, bound: int, reaches_decoding: bool):
    """Parts beyond the limit of the log's level are dropped, and the result is INVALID."""
    decoded: list[int] = []
    size = bound if reaches_decoding else bound + 1

    def decode(data: bytes) -> Command:
        decoded.append(len(data))
        return write(1, Delete(b""))

    machine = ReplicatedState(decode)
    machine.apply_level(1, level)
    *parts, last = in_parts(bytes(size), 60_000)
    for part in parts:
        machine.apply_part(machine.last_applied + 1, 1, part)
    command, result = machine.apply_command(machine.last_applied + 1, 1, last)
    assert decoded == ([size] if reaches_decoding else [])
    assert (command is None) == (result.outcome == Outcome.INVALID) == (not reaches_decoding)


@pytest.mark.parametrize("interruption", ["term", "other"])
def test_parts_of_an_interrupted_command_are_dropped(interruption: str):
    """After a new term or another kind of entry, old parts are not joined with later ones."""
    machine = machine_with_session()
    old = write(1, Put(b"k", b"old"))
    new = write(1, Put(b"k", b"new"))
    first = encode_command(old)[:20]
    machine.apply_part(2, 1, first)
    term = 1
    if interruption == "term":
        term = 2
    else:
        machine.apply_other(3, 1)
    index = machine.last_applied + 1
    command, result = machine.apply_command(index, term, encode_command(new))
    assert (command, result) == (new, Result(Outcome.DONE, index))
    assert machine.get(b"k") == Item(b"k", b"new", index)


def test_incomplete_parts_change_the_digest():
    """Replicas with different incomplete parts have different digests."""
    digests = set()
    for data in (b"", b"a", b"b"):
        machine = ReplicatedState(decode_command)
        machine.apply_part(1, 1, data)
        digests.add(machine.digest())
    assert len(digests) == 3


def test_result_of_finds_applied_writes():
    """`result_of` finds an applied command, but only in its own session."""
    machine = machine_with_session()
    opened_at = 1
    apply(machine, write(1, Put(b"k", b"v")))
    assert machine.result_of(CLIENTS[0], opened_at, 1) == Result(Outcome.DONE, 2)
    assert machine.result_of(CLIENTS[0], opened_at, 2) is None
    assert machine.result_of(CLIENTS[0], 2, 1) is None
    assert machine.result_of(CLIENTS[1], opened_at, 1) is None


def test_entries_are_applied_in_order():
    """Skipping or repeating an index fails and changes nothing."""
    machine = machine_with_session()
    for index in (1, 3):
        with pytest.raises(AssertionError):
            machine.apply_other(index, 1)
    assert machine.last_applied == 1


SCRIPT = """
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.core.store.commands import Command, OpenSession, Put
from raftudp.core.store.state_machine import ReplicatedState
machine = ReplicatedState(decode_command)
for number in range(1, 51):
    client = bytes([number]) * 16
    index = machine.last_applied + 1
    machine.apply_command(index, 1, encode_command(Command(client, 0, 0, 0, OpenSession())))
    put = Put(client[: number % 7], client)
    machine.apply_command(index + 1, 1, encode_command(Command(client, index, 1, 1, put)))
print(machine.digest().hex())
"""


def test_the_digest_is_the_same_under_every_hash_seed():
    """The state does not depend on the order of a set or on string hashes."""
    digests = {
        run_program(
            [sys.executable, "-c", SCRIPT], env={**os.environ, "PYTHONHASHSEED": seed}, check=True
        ).stdout
        for seed in ("1", "2", "3")
    }
    assert len(digests) == 1


def machine_with_transactions() -> ReplicatedState:
    """`a` is 1 since index 3, and `b` is 2 since index 4."""
    machine = machine_with_session()
    machine.apply_level(2, 1)
    apply(machine, write(1, Put(b"a", b"1")))
    apply(machine, write(2, Put(b"b", b"2")))
    return machine


@pytest.mark.parametrize(
    ("expected", "outcome"),
    [
        ((), Outcome.DONE),
        (((b"a", b"1"), (b"b", 4), (b"c", 0)), Outcome.DONE),
        (((b"a", b"1"), (b"b", b"1")), Outcome.DIFFERENT),
        (((b"a", 3), (b"b", 3)), Outcome.DIFFERENT),
        (((b"a", 0),), Outcome.DIFFERENT),
        (((b"c", b""),), Outcome.DIFFERENT),
    ],
)
def test_a_transaction_is_all_or_nothing(
    expected: tuple[tuple[bytes, bytes | int], ...], outcome: Outcome
):
    """All changes get the revision of the transaction, or nothing changes. Deleting an absent key
    is no obstacle.
    """
    machine = machine_with_transactions()
    before = tuple(machine.store.items())
    transaction = Transaction(expected, ((b"a", b"0"), (b"c", b"3")), (b"b", b"absent"))
    result = apply(machine, write(3, transaction))
    assert result == Result(outcome, 5)
    after = (Item(b"a", b"0", 5), Item(b"c", b"3", 5)) if outcome is Outcome.DONE else before
    assert tuple(machine.store.items()) == after
    assert apply(machine, write(3, transaction)) == result
    assert tuple(machine.store.items()) == after


def test_a_transaction_below_its_feature_level_is_invalid():
    """Versions that don't know transactions take them for invalid bytes. So must this one, or the
    replicas of a cluster with both versions would differ.
    """
    machine = machine_with_session()
    transaction = encode_command(write(1, Transaction((), ((b"a", b"1"),), ())))
    assert machine.apply_command(2, 1, transaction)[1] == Result(Outcome.INVALID, 2)
    released = machine_with_session()
    released.apply_command(2, 1, b"bytes that are no command")
    assert machine.digest() == released.digest()


def leased(expected: bytes | int | None = None, token_minimum: int | None = None) -> PutWithTtl:
    return PutWithTtl(b"a", b"me", 5_000, expected, token_minimum)


def machine_with_leases() -> ReplicatedState:
    """`a` was written with a time to live at index 3."""
    machine = machine_with_session()
    machine.apply_level(2, 2)
    assert apply(machine, write(1, leased())) == Result(Outcome.DONE, 3)
    return machine


def expire(renewed_at: int) -> Command:
    return Command(bytes(16), 0, 0, 0, ExpireKey(b"a", renewed_at))


def test_a_key_expires_only_after_its_latest_renewal():
    """An expiry that was decided before the latest renewal changes nothing. A valid one is an
    ordinary deletion for watches.
    """
    machine = machine_with_leases()
    assert apply(machine, write(2, RenewTtl(b"a", 3, 5_000))) == Result(Outcome.DONE, 4)
    assert apply(machine, expire(3)) == Result(Outcome.DIFFERENT, 5)
    assert machine.get(b"a") == Item(b"a", b"me", 3)
    assert apply(machine, expire(4)) == Result(Outcome.DONE, 6)
    assert machine.get(b"a") is None
    assert [change[:3] for change in changes_of(machine, b"", 3)[0]] == [(b"a", None, 6)]
    assert changes_of(machine, b"", 3)[1] == 6
    assert apply(machine, expire(4)) == Result(Outcome.DIFFERENT, 7)


@pytest.mark.parametrize(
    "change",
    [Put(b"a", b"me"), CompareAndSet(b"a", b"me", b"me"), Transaction((), ((b"a", b"me"),), ())],
    ids=lambda change: type(change).__name__,
)
def test_an_ordinary_write_ends_the_time_to_live(change: Operation):
    """The key then stays, and can't be renewed."""
    machine = machine_with_leases()
    apply(machine, write(2, change))
    assert machine.ttls.get(b"a") is None
    assert apply(machine, write(3, RenewTtl(b"a", 4, 5_000))).outcome is Outcome.DIFFERENT
    for index in range(5):
        apply(machine, expire(index))
    assert machine.get(b"a") == Item(b"a", b"me", 4)


def test_fencing_tokens_never_decrease():
    """A token is at least the minimum of the command, and always above all earlier ones."""
    machine = machine_with_leases()
    for sequence, minimum in enumerate((100, 0, 50, 200), 2):
        apply(machine, write(sequence, leased(None, minimum)))
        item = machine.get(b"a")
        assert item is not None
        assert item.value == b"%d me" % (100, 101, 102, 200)[sequence - 2]


def test_operations_with_a_lease_below_their_feature_level_are_invalid():
    """Versions that don't know them take them for invalid bytes, and so must this one."""
    machine = machine_with_session()
    machine.apply_level(2, 1)
    for command in (write(1, leased()), write(1, RenewTtl(b"a", 3, 5_000)), expire(3)):
        assert apply(machine, command).outcome is Outcome.INVALID
    assert machine.get(b"a") is None
