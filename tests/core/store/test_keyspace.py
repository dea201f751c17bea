"""The commands of etcd's API: against a model, through snapshots, and with very many keys."""

from typing import Any
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.common.old_data.levels import KEYSPACE, SKIPS
from raftudp.common.old_data.limits import VALUE_BYTES_OLD
from raftudp.core.store.commands import Delete, Operation, Outcome, Put, PutWithTtl
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys import executor as keyspace
from raftudp.core.store.keys.change_log import ChangesMissing
from raftudp.core.store.keys.changes import KeyChange, Place
from raftudp.core.store.keys.event_reads import read_events
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.range_reads import read_page
from raftudp.core.store.keys.records import KeyValue, key_value_of
from raftudp.core.store.keys.revisions import STEP, Revisions, revision_by_clock
from raftudp.core.store.keys.times_to_live import TimeToLive
from raftudp.core.store.keys.visibility import USER_KEYS
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import finish
from raftudp.errors import DecodeError
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.limits import COMPARED_KEY_BYTES, LOCK_PREFIX, SYSTEM_PREFIX, TRANSACTION_DEPTH_MAXIMUM
from raftudp.simulation.models.keyspace_model import select
from raftudp.simulation.models.witness import Model
from tests.core.store.applying import apply, changes_of, execute, read_all, write
from tests.core.store.keyspace_programs import (
    ALL,
    TINY,
    apply_up_to,
    cleaned,
    enabled,
    ends,
    items_of,
    keys,
    log_of,
    operations,
    programs,
    small_blocks,
    through_stream,
)


def page_of(store: KeyValueStore, fetch: k.GetRange, place: Place, bytes_maximum: int) -> k.Page:
    return finish(read_page(store, fetch, place, bytes_maximum))


def events_of(
    store: KeyValueStore, key_range: tuple[bytes, bytes], place: Place, **options: Any
) -> tuple[list[k.StoredEvent], Place]:
    return finish(read_events(store, USER_KEYS.of_range(*key_range), place, **options))


@given(st.lists(operations, max_size=4), programs, st.data())
def test_a_snapshot_and_a_replay_give_the_same_state(
    early: list[Operation], late: list[Operation], data: st.DataObject
) -> None:
    """The snapshot may be from before the feature level, and is read while keys change. Both
    replicas hold what the model holds.
    """
    log = log_of(early, late)
    index = data.draw(st.integers(2, len(log)))
    with small_blocks():
        replayed = ReplicatedState(decode_command, TINY)
        apply_up_to(replayed, log, index)
        digest = replayed.digest()
        frozen = replayed.freeze()
        slices = []
        for last in range(index, len(log) + 1):
            apply_up_to(replayed, log, last)
            if data.draw(st.booleans()):
                slices += filter(None, [frozen.read()])
                cleaned(replayed)
        restored = through_stream(slices + read_all(frozen), index, frozen.level)
        frozen.release()
        assert restored.digest() == digest
        apply_up_to(restored, log, len(log))
        assert restored.digest() == replayed.digest()
        expected = Model(log).keyspace.keys
        for machine in (cleaned(restored), cleaned(replayed)):
            machine.store.records.check()
            assert items_of(machine) == expected
            assert machine.size_bytes == sum(len(i.key) + len(i.value) for i in expected.values())
            assert len(machine.store.leases.index) == sum(bool(i.lease) for i in expected.values())


@given(programs, keys, ends, st.sampled_from([1, 1_000]))
def test_the_history_has_earlier_states_and_all_changes(
    program: list[Operation], key: bytes, end: bytes, bytes_maximum: int
) -> None:
    """Also across deleted ranges, and if the changes of a revision are read one by one."""
    log = log_of([], [each for each in program if not isinstance(each, k.AdvanceEpoch)])
    model = Model(log).keyspace
    with small_blocks():
        machine = ReplicatedState(decode_command, TINY)
        apply_up_to(machine, log, len(log))
    for since, _, held in model.moments:
        page = page_of(machine.store, k.GetRange(key, end, 3, False), Place(since), 1_000)
        expected = select(held, key, end)
        assert (page.total, *map(key_value_of, page.keys, page.records, strict=True)) == (
            len(expected),
            *expected[:3],
        )
    place = Place(0)
    told = []
    while place.after < machine.store.changed_at:
        events, place = events_of(
            machine.store, (key, end), place, with_previous=True, bytes_maximum=bytes_maximum
        )
        told += [
            (revision, name, *(key_value_of(name, each) if each else None for each in records))
            for revision, name, *records in events
        ]
    assert told == [one for one in model.events if select({one[1]: one}, key, end)]


def test_a_large_range_is_deleted_without_visiting_its_keys() -> None:
    """It is one entry of the history. Locks and the keys of the system stay. If the history drops
    the range, watches of other keys continue.
    """
    machine = enabled(HistoryLimits(size_bytes=1_000_000))
    kept = [LOCK_PREFIX + b"a", SYSTEM_PREFIX + b"a"]
    for key in (*kept, *(b"k%05d" % number for number in range(6_000))):
        machine.store.put(key, b"", 2)
    with mock.patch.object(machine.store, "delete") as delete:
        execute(machine, k.DeletePrefix(b""), Put(b"z", b""))
    assert not delete.called and machine.keyspace.receipt_at(3).numbers == (6_000,)
    assert list(items_of(machine)) == [*kept, b"z"]
    assert len(changes_of(machine, b"k0000", 2)[0]) == 10
    assert cleaned(machine).size_bytes == len(b"".join(kept)) + 1
    with pytest.raises(ChangesMissing):
        changes_of(machine, b"k0000", 2)
    assert changes_of(machine, b"z", 2) == ([KeyChange(b"z", b"", 4)], 4)


def test_large_previous_values_do_not_shorten_the_history() -> None:
    """They have a limit of their own. Beyond it, only a watch that wants them loses changes."""
    machine = enabled(HistoryLimits(size_bytes=10_000))
    machine.store.records.put(b"a", (2).to_bytes(8) + bytes(20_000))
    execute(machine, Delete(b"a"), Put(b"b", b""))
    arguments = (cleaned(machine).store, ALL, Place(2))
    assert len(events_of(*arguments, with_previous=False, bytes_maximum=1_000)[0]) == 2
    with pytest.raises(ChangesMissing):
        events_of(*arguments, with_previous=True, bytes_maximum=1_000)


def test_an_earlier_state_is_not_read_without_the_previous_values() -> None:
    """The answer would lack a key. Ranges without such a key can still be read."""
    machine = enabled(HistoryLimits(size_bytes=10_000))
    machine.store.records.put(b"a", (2).to_bytes(8) + bytes(20_000))
    execute(machine, Put(b"b", b""), Delete(b"a"), Delete(b"b"))
    cleaned(machine)
    with pytest.raises(ChangesMissing):
        page_of(machine.store, k.GetRange(*ALL, None, False), Place(3), 1_000)
    page = page_of(machine.store, k.GetRange(b"b", b"\0", None, False), Place(3), 1_000)
    assert page.keys == (b"b",)


def test_watches_get_all_changes_before_a_range_that_is_not_kept() -> None:
    """And no part of its revision. Only their next request learns that changes are missing."""
    machine = enabled(HistoryLimits(size_bytes=2_500, single_deletions=1))
    for number in range(10):
        machine.store.records.put(b"k%d" % number, (2).to_bytes(8))
    steps = (k.PutKey(b"b", b"", 0, False, False), k.DeleteRange(b"k", b"l"))
    execute(machine, Put(b"a", b""), k.Txn((), steps, ()))
    store = cleaned(machine).store
    assert changes_of(machine, b"", 2) == ([KeyChange(b"a", b"", 3)], 3)
    events, place = events_of(store, ALL, Place(2), with_previous=False, bytes_maximum=1_000)
    assert ([event.key for event in events], place) == ([b"a"], Place(3))
    with pytest.raises(ChangesMissing):
        events_of(store, ALL, place, with_previous=False, bytes_maximum=1_000)


def test_only_the_latest_receipts_are_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    """At least as many as the limit, so that a repeated command gets its answer."""
    monkeypatch.setattr(keyspace, "RECEIPT_NUMBERS_KEPT", 10)
    machine = enabled()
    for index in range(3, 40):
        execute(machine, k.Txn((), (), ()))
        latest = range(max(3, index - 4), index + 1)
        assert not any(machine.keyspace.receipt_at(each).failure for each in latest)
    assert machine.keyspace.receipt_at(3).failure is k.Failure.FORGOTTEN


@pytest.mark.parametrize("keeps_lease", [False, True])
@pytest.mark.parametrize(
    ("put", "value"),
    [(k.PutKey(b"a", b"new"), b"new"), (k.PutKey(b"a", keeps_value=True), b"old")],
    ids=["new value", "kept value"],
)
def test_a_write_can_keep_the_time_to_live_of_a_key(
    put: k.PutKey, value: bytes, keeps_lease: bool
) -> None:
    """For etcd's clients, the time to live of a single key is like a lease."""
    machine = enabled()
    write_again = k.Txn((), (put._replace(keeps_lease=keeps_lease),), ())
    execute(machine, PutWithTtl(b"a", b"old", 1_000, None, None), write_again)
    assert items_of(machine)[b"a"].value == value
    assert machine.ttls.get(b"a") == (TimeToLive(4, 1_000) if keeps_lease else None)


@pytest.mark.parametrize(
    ("created", "version", "lease", "restored"),
    [
        (2, 9, 7, KeyValue(b"a", b"saved", 2, 5, 9, 7)),
        (500, 1, 0, KeyValue(b"a", b"saved", 5, 5, 1, 0)),
        (2, 9, 8, None),
    ],
    ids=["with its numbers", "from a higher revision", "lease has expired"],
)
def test_a_restored_key_replaces_the_expected_one(
    created: int, version: int, lease: int, restored: KeyValue | None
) -> None:
    """It is never created in the future, and it does not outlive its lease."""
    machine = enabled()
    restore = k.RestoreKey(b"a", b"present", b"saved", created, version, lease)
    execute(machine, k.GrantLease(7, 1_000), Put(b"a", b"present"), restore)
    assert machine.keyspace.receipt_at(5).failure is k.Failure.NONE
    assert items_of(machine).get(b"a") == restored


def test_a_repeated_command_is_not_executed_again_after_a_snapshot() -> None:
    """Only its receipt is lost."""
    machine = enabled()
    command = write(1, k.Txn((), (k.PutKey(b"a", b"", 0, False, False),), ()))
    first = apply(machine, command)
    restored = through_stream(read_all(machine.freeze()), 3, KEYSPACE)
    assert apply(restored, command) == first == (Outcome.DONE, 3)
    assert items_of(restored)[b"a"].version == 1
    assert restored.keyspace.receipt_at(3).failure is k.Failure.FORGOTTEN


def test_a_snapshot_below_the_level_has_no_long_records() -> None:
    """Version 0.4.0 would take their numbers for a part of the value."""
    machine = enabled()
    execute(machine, Put(b"a", b"1"), Put(b"a", b"2"))
    with pytest.raises(DecodeError, match="a key or record is invalid"):
        through_stream(read_all(machine.freeze()), 4, SKIPS)


def test_the_depth_of_a_transaction_is_limited() -> None:
    """At the limit it is decoded, and one level deeper it is not."""
    nested = k.Txn((), (), ())
    for _ in range(TRANSACTION_DEPTH_MAXIMUM - 1):
        nested = k.Txn((), (nested,), ())
    assert decode_command(encode_command(write(1, nested))).operation == nested
    with pytest.raises(DecodeError):
        decode_command(encode_command(write(1, k.Txn((), (), (nested,)))))


def test_revisions_advance_whatever_the_clock_says() -> None:
    """A replica that missed a recovery epoch passes its revisions too. They stay below 2^53."""
    second = Revisions().advanced(500, revision_by_clock(0), 2)
    third = Revisions().advanced(10, revision_by_clock(0), 3)
    assert 500 + STEP == second.compacted < third.compacted
    assert third.advanced(11, revision_by_clock(2**62), 3).compacted == 2**52


def test_no_command_compacts_a_negative_revision() -> None:
    """A snapshot with such a number could not be loaded."""
    machine = enabled()
    data = encode_command(write(1, k.Compact(-1)))
    assert machine.apply_command(machine.last_applied + 1, 1, data)[1].outcome is Outcome.INVALID
    copy = through_stream(read_all(machine.freeze()), machine.last_applied, KEYSPACE)
    assert copy.digest() == machine.digest()


def receipt_of(before: list[Operation], transaction: k.Txn) -> k.Receipt:
    machine = ReplicatedState(decode_command)
    log = log_of([], [*before, transaction])
    apply_up_to(machine, log, len(log))
    return machine.keyspace.receipt_at(len(log))


@pytest.mark.parametrize(("count", "failure"), [(64, k.Failure.NONE), (65, k.Failure.TOO_LARGE)])
@pytest.mark.parametrize(("keys_count", "size"), [(1_024, 0), (16, 63 * COMPARED_KEY_BYTES)])
def test_comparisons_look_at_a_limited_number_of_keys(
    keys_count: int, size: int, count: int, failure: k.Failure
) -> None:
    """Otherwise one small command could stop all replicas for minutes. No branch runs then."""
    puts: list[Operation] = [Put(b"%d" % number, bytes(size)) for number in range(keys_count)]
    exists = k.Compare(*ALL, k.Target.VERSION, k.Relation.GREATER, 0)
    erase = (k.DeleteRange(*ALL),)
    receipt = receipt_of(puts, k.Txn((exists,) * count, erase, erase))
    assert (receipt.failure, receipt.revision == receipt.before) == (failure, bool(failure))


@pytest.mark.parametrize(("count", "failure"), [(15, k.Failure.NONE), (17, k.Failure.TOO_LARGE)])
@pytest.mark.parametrize("is_new_value", [False, True])
def test_writes_keep_a_limited_size_of_values(
    is_new_value: bool, count: int, failure: k.Failure
) -> None:
    """Each kept value is copied into the history, so a small command could fill the memory."""
    large = bytes(VALUE_BYTES_OLD)
    first = [k.PutKey(b"a", large, 0, False, False)] if is_new_value else []
    transaction = k.Txn((), (*first, *[k.PutKey(b"a", b"", 0, True, False)] * count), ())
    assert receipt_of([Put(b"a", b"" if is_new_value else large)], transaction).failure is failure


def test_many_ranges_of_a_transaction_are_not_deleted_key_by_key() -> None:
    """Each of them is small, but together they would stop the event loop."""
    machine = enabled()
    for number in range(10_000):
        machine.store.put(b"%04d" % number, b"", 2)
    ranges = [k.DeleteRange(b"%d" % digit, b"%d~" % digit) for digit in range(10)]
    with mock.patch.object(machine.store, "delete", wraps=machine.store.delete) as delete:
        execute(machine, k.Txn((), tuple(ranges), ()))
    assert delete.call_count == 2_000 and machine.keyspace.receipt_at(3).numbers == (1_000,) * 10
    assert not cleaned(machine).size_bytes
