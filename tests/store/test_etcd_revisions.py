"""Keys from etcd's snapshot keep their revisions, and callers can continue from the snapshot's."""

from __future__ import annotations

import pytest

from raftudp.encoding import cbor
from raftudp.encoding.keyspace import decode_operation
from raftudp.errors import DecodeError
from raftudp.feature_level import KEYSPACE, ONE_REVISION
from raftudp.limits import LOCK_PREFIX
from raftudp.store.commands import Delete, Operation, Outcome, Put
from raftudp.store.keys import commands as k
from raftudp.store.state_machine import ReplicatedState
from tests.store.applying import apply, execute, read_all, write
from tests.store.test_keyspace import through_stream
from tests.store.test_old_limits import machine_at

KEY = k.RestoreKey(b"a", None, b"v", 20, 3, 0, mod_revision=50)


def restored(*meanwhile: Operation, revision: int = 60) -> ReplicatedState:
    machine = machine_at(ONE_REVISION)
    execute(
        machine,
        Put(LOCK_PREFIX, b""),
        k.AdvanceRevision(2**40),
        KEY,
        *meanwhile,
        k.FinishRestore(revision, 1),
    )
    return machine


def test_only_the_revision_of_the_snapshot_is_continued() -> None:
    """Also by a replica that has loaded a snapshot, and until the next advance."""
    machine = restored()
    loaded = through_stream(read_all(machine.freeze()), machine.last_applied, ONE_REVISION)
    for store in (machine.store, loaded.store):
        item = store.get(b"a")
        assert item is not None and (item.create_revision, item.revision) == (20, 50)
        assert [*map(store.revisions.continued, (0, 59, 60, 61))] == [0, 59, store.revision, 61]
        assert store.revisions.compacted == store.revisions.floor + 1 == store.revision
        assert store.revisions.advanced(99, 0, 2).continued(60) == 60


@pytest.mark.parametrize("meanwhile", [Put(b"a", b"v"), Put(b"b", b""), Delete(b"a")])
def test_a_change_during_the_restore_is_not_missed(meanwhile: Operation) -> None:
    """The snapshot's revision is compacted then."""
    assert restored(meanwhile).store.revisions.continued(60) == 60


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
