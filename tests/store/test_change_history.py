"""The history has every change after its beginning, once and in order."""

from __future__ import annotations

from itertools import groupby

from hypothesis import given
from hypothesis import strategies as st

from raftudp.encoding.records import decode_command
from raftudp.limits import HISTORY_CHANGES_MAXIMUM
from raftudp.store.change_history import ChangeHistory, HistoryLimits
from raftudp.store.changes import KeyChange
from raftudp.store.commands import CompareAndSet, Delete, Put
from raftudp.store.key_value_store import KeyValueStore
from raftudp.store.state_machine import ReplicatedState
from tests.store.applying import execute, machine_with_session

SMALL = HistoryLimits(changes=12, size_bytes=200, block_changes=3)

keys = st.sampled_from([b"a", b"ab", b"abc", b"b", b""])
values = st.none() | st.binary(max_size=20)
changes = st.lists(st.tuples(st.integers(0, 2), keys, values), max_size=80)
"""Each change: by how much the revision grows, the key, and its new value."""


def filled(
    steps: list[tuple[int, bytes, bytes | None]], limits: HistoryLimits = SMALL
) -> tuple[KeyValueStore, list[KeyChange], int]:
    """A store after these changes, all of them in order, and the last revision."""
    store, made, revision = KeyValueStore(limits), [], 1
    for step, key, value in steps:
        revision += step
        if value is not None:
            store.put(key, value, revision)
        elif not store.delete(key, revision):
            continue
        made.append(KeyChange(key, value, revision))
    return store, made, revision


def read_all(
    history: ChangeHistory, prefix: bytes, after: int, bytes_maximum: int, last: int
) -> list[KeyChange]:
    """Read on from each answer's revision, as a watch does."""
    found: list[KeyChange] = []
    while after < last:
        some, reached = history.read(prefix, after, bytes_maximum, last)
        assert reached > after, "it makes progress"
        assert all(after < change.revision <= reached for change in some)
        found += some
        after = reached
    return found


@given(changes, keys, st.integers(0, 60), st.integers(1, 100))
def test_reading_on_gives_every_change_once_and_in_order(
    steps: list[tuple[int, bytes, bytes | None]], prefix: bytes, after: int, bytes_maximum: int
) -> None:
    """This holds for any prefix, start and size, also while old changes are dropped."""
    store, made, last = filled(steps)
    after = max(after, store.history.begins_after)
    expected = [each for each in made if each.revision > after and each.key.startswith(prefix)]
    assert read_all(store.history, prefix, after, bytes_maximum, last) == expected
    assert [*store.history.keys_after(after)] == [
        each.key for each in made if each.revision > after
    ]


@given(changes, st.integers(1, 60))
def test_changes_with_one_revision_stay_together(
    steps: list[tuple[int, bytes, bytes | None]], bytes_maximum: int
) -> None:
    """Neither a limit nor the end of a block separates them."""
    store, made, last = filled(steps)
    after = store.history.begins_after
    sets = {revision: [*each] for revision, each in groupby(made, lambda one: one.revision)}
    while after < last:
        some, after = store.history.read(b"", after, bytes_maximum, last)
        for revision, each in groupby(some, lambda one: one.revision):
            assert [*each] == sets[revision]


def test_the_oldest_changes_are_dropped() -> None:
    """The history has limits, and tells where it begins."""
    store, made, last = filled([(1, b"k%d" % number, b"v") for number in range(200)])
    history = store.history
    assert 0 < history.begins_after < last
    kept, reached = history.read(b"", history.begins_after, 10_000, last)
    assert (kept, reached) == (made[-len(kept) :], last)
    assert len(kept) < 20


def test_a_long_history_is_searched_in_parts() -> None:
    """Each call takes a limited time: a quiet prefix is read on from the returned revision."""
    limits = HistoryLimits(block_changes=3)
    store, _, last = filled([(1, b"busy", b"v")] * 500, limits)
    found, reached = store.history.read(b"quiet", 0, 10_000, last)
    assert found == []
    assert 0 < reached < last
    assert read_all(store.history, b"quiet", 0, 10_000, last) == []


def test_every_command_records_what_it_changed() -> None:
    """A command that changes nothing is not a change. The fast path records as well."""
    machine = machine_with_session()
    execute(machine, Put(b"a", b"1"))
    execute(machine, CompareAndSet(b"a", b"0", b"x"), CompareAndSet(b"a", b"1", b"2"))
    execute(machine, Delete(b"absent"), Delete(b"a"), Put(b"a", b""))
    found, reached = machine.history.read(b"", 0, 1_000, machine.last_applied)
    assert found == [
        KeyChange(b"a", b"1", 2),
        KeyChange(b"a", b"2", 4),
        KeyChange(b"a", None, 6),
        KeyChange(b"a", b"", 7),
    ]
    assert reached == 7


def test_a_loaded_store_does_not_know_earlier_changes() -> None:
    """Its history begins at the snapshot, also after it replaced another store."""
    machine, loaded = ReplicatedState(decode_command), ReplicatedState(decode_command)
    frozen = machine.freeze()
    while (some := frozen.read()) is not None:
        loaded.load(some)
    loaded.finish_loading(50)
    assert loaded.history.begins_after == 50
    frozen.release()
    machine.swap(loaded)
    assert machine.history.begins_after == 50
    assert loaded.history.begins_after == 0


def test_the_history_is_freed_in_steps() -> None:
    """Freeing it at once would block the event loop."""
    store, _, _ = filled([(1, b"k", b"v")] * 3_000, HistoryLimits(block_changes=3))
    steps = 0
    while store.free_some(16):
        steps += 1
    assert steps > 10
    assert HistoryLimits().changes == HISTORY_CHANGES_MAXIMUM
