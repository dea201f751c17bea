"""The command `Increment`. tests/suites/features/test_counters.py has what a caller sees."""

import sys

import pytest

from raftudp.core.store.commands import Command, ExpireKey, Outcome, Put, PutWithTtl
from raftudp.core.store.keys.commands import Failure, GrantLease, Increment, PutKey, Txn
from raftudp.core.store.keys.counters import NEEDS_TTL, from_receipt
from raftudp.core.store.keys.times_to_live import TimeToLive
from raftudp.feature_level import COUNTERS, EXPLICIT_TTL, FIXED_EXPIRY, LASTING_TIMES
from raftudp.limits import COUNTER_MAXIMUM, KEY_MEMORY_BYTES, LOCK_PREFIX, VALUE_BYTES_MAXIMUM
from tests.core.store.applying import apply, read_all, write
from tests.core.store.keyspace_programs import through_stream
from tests.core.store.restoring import BEGIN, SWITCH, backup_of, run, state_with

ADD = Increment(b"n", 1)
TIMED = Increment(b"n", 1, 7, 5_000)
EXPIRING = PutWithTtl(b"n", b"1", 9_000, None, None)


def test_it_needs_its_level() -> None:
    state = state_with(level=COUNTERS - 1)
    assert run(state, ADD) == [Outcome.INVALID] and state.get(b"n") is None


def test_a_repetition_adds_nothing_also_after_a_snapshot() -> None:
    state = state_with(level=COUNTERS)
    command = write(state.last_applied, TIMED._replace(by=-COUNTER_MAXIMUM))
    first = apply(state, command)
    assert from_receipt(state.keyspace.receipt_at(first.revision).numbers[0]) == -COUNTER_MAXIMUM
    loaded = through_stream(read_all(state.freeze()), state.last_applied, COUNTERS)
    for replica in (loaded, state):
        assert apply(replica, command) == first
        assert replica.get(b"n").value == b"%d" % -COUNTER_MAXIMUM and replica.store.leases.get(7)


@pytest.mark.parametrize(
    ("before", "command", "failure"),
    [
        (Put(b"n", b"%d" % COUNTER_MAXIMUM), ADD, Failure.DIFFERENT),
        (Put(b"n", b"0"), ADD._replace(by=-(2**63)), Failure.DIFFERENT),
        (Put(b"n", b"1" * (sys.int_info.default_max_str_digits + 1)), ADD, Failure.DIFFERENT),
        (Put(b"n", bytes(VALUE_BYTES_MAXIMUM)), ADD, Failure.DIFFERENT),
        (Put(b"n", b"1\n"), ADD, Failure.DIFFERENT),
        (PutWithTtl(b"n", b"1", 5_000, None, None), TIMED, Failure.DIFFERENT),
        (GrantLease(7, 1_000), TIMED, Failure.LEASE_EXISTS),
        (Put(LOCK_PREFIX + b"a", b"1"), Increment(LOCK_PREFIX + b"a", 1), Failure.RESERVED_KEY),
    ],
    ids=lambda one: type(one).__name__,
)
def test_a_failure_changes_nothing(before: Put, command: Increment, failure: Failure) -> None:
    state = state_with(before, level=COUNTERS)
    revision = state.revision
    run(state, command)
    assert state.keyspace.receipt_at(state.last_applied).failure is failure
    assert state.revision == revision


def test_a_full_store_refuses_only_what_adds_data() -> None:
    state = state_with(level=COUNTERS)
    assert state.growth_of(TIMED) == state.growth_of(ADD) + KEY_MEMORY_BYTES
    for command in (TIMED, TIMED, ADD._replace(by=8), ADD._replace(by=-1)):
        expected = state.memory_bytes + state.growth_of(command)
        run(state, command)
        assert state.memory_bytes == expected


def test_no_write_restarts_a_window() -> None:
    state = state_with(Put(b"n", b"0"), TIMED, level=LASTING_TIMES)
    window = state.ttls.get(b"n")
    assert window.is_window and window.ttl_ms == TIMED.ttl_ms
    run(state, Txn((), (PutKey(b"n", b"5", keeps_lease=True),)), ADD, TIMED._replace(ttl_ms=9_000))
    assert state.get(b"n").value == b"7" and state.ttls.get(b"n") == window


@pytest.mark.parametrize("level", [COUNTERS, LASTING_TIMES])
@pytest.mark.parametrize("add", [ADD, TIMED._replace(lease=0), TIMED._replace(ttl_ms=0)])
def test_in_old_logs_an_increment_restarts_the_time_of_a_put(add: Increment, level: int) -> None:
    state = state_with(EXPIRING, add, level=level)
    assert state.get(b"n").value == b"2"
    assert state.ttls.get(b"n") == TimeToLive(state.last_applied, 9_000)


@pytest.mark.parametrize("add", [ADD, TIMED, TIMED._replace(lease=0), TIMED._replace(ttl_ms=0)])
def test_an_increment_keeps_the_expiry_of_a_put(add: Increment) -> None:
    """The time began before the level rose. An expiry that is already on its way still applies."""
    state = state_with(EXPIRING, level=LASTING_TIMES)
    before = state.ttls.get(b"n")
    state.apply_level(state.last_applied + 1, FIXED_EXPIRY)

    run(state, add)
    assert state.get(b"n").value == b"2" and state.ttls.get(b"n") == before

    apply(state, Command(bytes(16), 0, 0, 0, ExpireKey(b"n", before.renewed_at)))
    assert state.get(b"n") is None


@pytest.mark.parametrize("level", [LASTING_TIMES, FIXED_EXPIRY])
def test_the_rule_of_a_level_outlasts_a_snapshot_and_a_restore(level: int) -> None:
    saved = state_with(EXPIRING, level=level)
    loaded = through_stream(read_all(saved.freeze()), saved.last_applied, level)
    backup = backup_of(state_with(EXPIRING, level=FIXED_EXPIRY))
    restored = state_with(BEGIN, backup, SWITCH, level=level)

    for state in (loaded, restored):
        before = state.ttls.get(b"n")
        run(state, ADD)
        assert state.get(b"n").value == b"2"
        assert (state.ttls.get(b"n") == before) == (level == FIXED_EXPIRY)


@pytest.mark.parametrize("before", [EXPIRING, TIMED])
@pytest.mark.parametrize("add", [ADD, TIMED._replace(lease=0), TIMED._replace(ttl_ms=0)])
def test_a_key_with_its_own_time_needs_a_ttl(before: Increment, add: Increment) -> None:
    """The rule begins with its level, and outlasts a snapshot and a restore."""
    raised = state_with(before, add, level=FIXED_EXPIRY)
    restored = state_with(BEGIN, backup_of(raised), SWITCH, level=EXPLICIT_TTL)
    raised.apply_level(raised.last_applied + 1, EXPLICIT_TTL)
    loaded = through_stream(read_all(raised.freeze()), raised.last_applied, EXPLICIT_TTL)

    for state in (raised, loaded, restored):
        ttl = state.ttls.get(b"n")
        run(state, add)
        receipt = state.keyspace.receipt_at(state.last_applied)
        assert (receipt.failure, receipt.numbers) == (Failure.DIFFERENT, (NEEDS_TTL,))

        run(state, TIMED)
        assert state.get(b"n").value == b"3" and state.ttls.get(b"n") == ttl


def test_a_write_that_keeps_the_time_of_a_counter_from_a_put_restarts_it() -> None:
    keeping = Txn((), (PutKey(b"n", b"5", keeps_lease=True),))
    state = state_with(EXPIRING, ADD, keeping, level=FIXED_EXPIRY)
    assert state.ttls.get(b"n") == TimeToLive(state.last_applied, 9_000)


def test_an_entry_of_level_9_gives_an_existing_key_no_expiry() -> None:
    state = state_with(Put(b"n", b"0"), TIMED, level=COUNTERS)
    assert state.get(b"n").value == b"1"
    assert state.ttls.get(b"n") is state.store.leases.get(TIMED.lease) is None
