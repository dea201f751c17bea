"""The translation between log indexes and revisions."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.common.old_data.levels import KEYSPACE, ONE_REVISION
from raftudp.core.store.commands import Outcome, Put, Transaction
from raftudp.core.store.keys.commands import AdvanceRevision
from raftudp.core.store.keys.records import next_record
from raftudp.core.store.keys.revisions import STEP, Revisions
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.limits import ADVANCES_KEPT
from tests.core.store.applying import (
    apply,
    execute,
    loaded_from,
    machine_with_session,
    read_all,
    write,
)

HIGH = 10**12


def record_at(index: int, revisions: Revisions) -> bytes:
    return next_record(None, b"value", index, revisions.offset, 0)


def test_below_the_level_numbers_are_log_indexes() -> None:
    """Also after an advance, as in version 0.5.0."""
    revisions = Revisions().advanced(10, HIGH, 2)
    record = record_at(12, revisions)
    assert (revisions.of_record(record), revisions.of_index(12), revisions.index_of(12)) == (
        (12,) * 3
    )
    assert revisions.is_of(12, record) and not revisions.is_of(HIGH + 2, record)


def test_log_indexes_from_before_the_level_stay_valid() -> None:
    """Clients hold them in expectations and positions. The log index of a later write is not."""
    before = Revisions().advanced(10, HIGH, 2)
    revisions = before.unified(20)
    earlier = record_at(12, before)
    later = record_at(22, revisions)
    assert revisions.of_record(earlier) == revisions.of_index(12) == HIGH + 2
    assert revisions.is_of(12, earlier) and revisions.is_of(HIGH + 2, earlier)
    assert revisions.is_of(HIGH + 12, later) and not revisions.is_of(22, later)
    assert revisions.index_of(12) == revisions.index_of(HIGH + 2) == 12


@pytest.mark.parametrize("since", [20, STEP + 9])
def test_the_translation_begins_exactly_at_the_advance(since: int) -> None:
    revisions = Revisions().advanced(10, 0, 2).unified(since)
    assert [revisions.of_index(index) for index in (9, 10)] == [9, STEP + 10]


def test_a_small_offset_does_not_make_positions_ambiguous() -> None:
    """With a wrong clock, the log can be longer than the offset."""
    revisions = Revisions().advanced(10, 0, 2).unified(3 * STEP)
    for index in (11, STEP + 11, 3 * STEP - 1, 3 * STEP):
        assert revisions.index_of(revisions.of_index(index)) == index


@pytest.mark.parametrize("revisions", [Revisions(), Revisions().unified(5)])
def test_revision_0_means_absent(revisions: Revisions) -> None:
    """At every level."""
    assert revisions.is_of(0, None) and not revisions.is_of(3, None)
    assert not revisions.is_of(0, record_at(3, revisions))


@given(st.lists(st.tuples(st.integers(1, 5), st.integers(0, HIGH)), max_size=5), st.integers(0, 5))
def test_positions_survive_advances(advances: list[tuple[int, int]], unified_at: int) -> None:
    """Revisions rise with the log, and each number in a gap belongs to the entry before the gap."""
    revisions = Revisions()
    index = 1
    for number, (distance, minimum) in enumerate([*advances, (1, 0)]):
        if number == min(unified_at, len(advances)):
            index += 1
            revisions = revisions.unified(index)
        index += distance
        revisions = revisions.advanced(index, minimum, 1)
    assert Revisions.from_numbers(revisions.numbers()) == revisions
    for each in range(index + 2):
        revision = revisions.of_index(each)
        following = revisions.of_index(each + 1)
        assert revision < following
        assert revisions.index_of(revision) == revisions.index_of(following - 1) == each


def test_the_table_of_advances_is_limited() -> None:
    """The oldest ones are dropped."""
    revisions = Revisions().unified(1)
    for index in range(2, ADVANCES_KEPT + 3):
        revisions = revisions.advanced(index, 0, 1)
    assert [index for index, _ in revisions.advances] == list(range(3, ADVANCES_KEPT + 3))


def copy_of(machine: ReplicatedState) -> ReplicatedState:
    frozen = machine.freeze()
    slices = read_all(frozen)
    frozen.release()
    return loaded_from(slices, frozen.index, frozen.level)


def test_replicas_agree_whether_they_loaded_a_snapshot_before_the_level_or_after() -> None:
    """A snapshot of level 5 has only the latest of its advances."""
    replayed = machine_with_session()
    replayed.apply_level(2, KEYSPACE)
    execute(replayed, AdvanceRevision(HIGH), Put(b"a", b""), AdvanceRevision(2 * HIGH))
    machines = [replayed, copy_of(replayed)]
    for machine in machines:
        machine.apply_level(6, ONE_REVISION)
        execute(machine, Put(b"b", b""), AdvanceRevision(3 * HIGH))
    machines.append(copy_of(replayed))
    for machine in machines:
        assert [machine.revision_at(index) for index in (7, 8)] == [2 * HIGH + 2, 3 * HIGH]
        outcomes = [
            apply(machine, write(sequence, Transaction((expected,), (), ()))).outcome
            for sequence, expected in enumerate([(b"a", 4), (b"a", HIGH + 1), (b"b", 7)], 10)
        ]
        assert outcomes == [Outcome.DONE, Outcome.DONE, Outcome.DIFFERENT]
    assert len({machine.digest() for machine in machines}) == 1
