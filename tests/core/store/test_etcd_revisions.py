"""Keys from etcd's snapshot keep their revisions, and callers can continue from the snapshot's."""

from functools import reduce

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.common.old_data.levels import KEYSPACE, ONE_REVISION
from raftudp.core.store.commands import Delete, Operation, Outcome, Put
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.records import KeyValue, checksum_with
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import DecodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding.keyspace import decode_operation
from raftudp.formats.encoding.records import decode_command
from raftudp.limits import LOCK_PREFIX
from raftudp.simulation.models.keyspace_model import select
from raftudp.simulation.models.witness import Model
from tests.core.store.applying import apply, execute, read_all, write
from tests.core.store.keyspace_programs import (
    ALL,
    apply_up_to,
    log_of,
    operations,
    programs,
    small_blocks,
    through_stream,
)
from tests.core.store.old_data.old_machines import machine_at

KEY = k.RestoreKey(b"a", None, b"v", 20, 3, 0, mod_revision=50)
CHECKSUM = checksum_with(0, KeyValue(b"a", b"v", 20, 50, 3, 0))


def restored(*meanwhile: Operation, revision: int = 60) -> ReplicatedState:
    machine = machine_at(ONE_REVISION)
    execute(
        machine,
        Put(LOCK_PREFIX, b""),
        k.AdvanceRevision(2**40),
        KEY,
        *meanwhile,
        k.FinishRestore(revision, CHECKSUM),
    )
    return machine


def test_only_the_revision_of_the_snapshot_is_continued() -> None:
    """Also by a replica that has loaded a snapshot, and until the next advance."""
    machine = restored()
    loaded = through_stream(read_all(machine.freeze()), machine.last_applied, ONE_REVISION)
    for store in (machine.store, loaded.store):
        item = store.get(b"a")
        assert item is not None and (item.create_revision, item.revision) == (20, 50)
        assert list(map(store.revisions.continued, (0, 59, 60, 61))) == [0, 59, store.revision, 61]
        assert store.revisions.compacted == store.revisions.before_advance + 1 == store.revision
        assert store.revisions.advanced(99, 0, 2).continued(60) == 60


@pytest.mark.parametrize(
    "meanwhile",
    [
        Put(b"a", b"v"),
        Put(b"b", b""),
        Delete(b"a"),
        KEY._replace(expected=b"v", value=b"of another snapshot"),
        KEY._replace(expected=b"v", mod_revision=49),
    ],
)
def test_a_change_during_the_restore_is_not_missed(meanwhile: Operation) -> None:
    """The snapshot's revision is compacted then."""
    assert restored(meanwhile).store.revisions.continued(60) == 60


def test_a_change_before_the_advance_is_not_missed() -> None:
    """A client writes while the administrator is asked. Its revision is below the snapshot's."""
    machine = machine_at(ONE_REVISION)
    execute(machine, Put(b"a", b"other"), k.AdvanceRevision(2**40), KEY)
    execute(machine, k.FinishRestore(60, CHECKSUM))
    assert machine.store.revisions.continued(60) == 60


@given(programs, st.lists(operations, max_size=2))
def test_only_equal_keys_are_continued(first: list[Operation], meanwhile: list[Operation]) -> None:
    """The model's keys after `first` are the snapshot. A replica that loads its state agrees."""
    first = [*first, k.AdvanceRevision(2**40)]
    saved = select(Model(log_of([], first)).keyspace.keys, *ALL)
    end = k.FinishRestore(2**39, reduce(checksum_with, saved, 0))
    log = log_of([], [*first, *meanwhile, end])
    with small_blocks():
        machine = ReplicatedState(decode_command)
        apply_up_to(machine, log, len(log) - 1)
        loaded = through_stream(read_all(machine.freeze()), len(log) - 1, ONE_REVISION)
        for one in (machine, loaded):
            apply_up_to(one, log, len(log))
    is_equal = select(Model(log).keyspace.keys, *ALL) == saved
    assert machine.store.revisions.restored == (end.revision if is_equal else 0)
    assert loaded.digest() == machine.digest()


def test_a_revision_that_this_cluster_gave_out_is_not_continued() -> None:
    """A caller that names it may know other keys."""
    assert restored(revision=2**40).store.revisions.continued(2**40) == 2**40


@pytest.mark.parametrize("operation", [KEY, k.FinishRestore(60, 0)])
def test_the_commands_need_level_6(operation: Operation) -> None:
    """Version 0.5.0 can't decode them."""
    assert apply(machine_at(KEYSPACE), write(1, operation)).outcome is Outcome.INVALID


@pytest.mark.parametrize("end", [(), (0, 0), (0, 0, 0), (0, 1_000, 0), (0, 999), (0, 0, 1, 1)])
def test_a_restored_key_has_one_encoding(end: tuple[int, ...]) -> None:
    """Fields that are new in level 6 are left out at its end, if they are 0."""
    with pytest.raises(DecodeError):
        decode_operation(k.RestoreKey, cbor.encode((*KEY[:5], *end)))
