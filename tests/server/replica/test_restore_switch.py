"""What follows the store in a replica also follows a restore: timers, limits and snapshots."""

import tracemalloc

import pytest

from raftudp.core.store.commands import Operation, Outcome, Put, PutWithTtl
from raftudp.core.store.keys.commands import GrantLease
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.keys.visibility import RESTORE_LOCK
from raftudp.core.store.restores.commands import CancelRestore, RestoreBlock
from raftudp.core.store.slices import RestoreSlice, SessionsSlice
from raftudp.feature_level import BACKUP_LEVEL, RESTORES
from raftudp.formats.encoding.snapshots import SnapshotDecoder
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as w
from raftudp.limits import MIB, VALUE_BYTES_MAXIMUM
from raftudp.server.replica.guards.data_limit import UNLIMITED
from raftudp.server.replica.snapshots.compaction import Compaction
from tests.core.store.restoring import BEGIN, LOCK, SWITCH, backup_of, block, state_with
from tests.in_memory_cluster import InMemoryCluster, only

SECOND = 1_000_000


class Scene:
    """Three replicas with a short log, at the level for restores."""

    def __init__(self, data_bytes_maximum: int = UNLIMITED) -> None:
        self.replicas = InMemoryCluster(3, Compaction(entries=2), data_bytes_maximum, None, 60_000)
        self.client = self.replicas.create_cluster().connect()
        self.leader = self.replicas.leader()
        self.follower = self.replicas.follower()
        self.state = self.leader.state
        self.client.command(self.leader, admin_wire.RaiseLevel(RESTORES))

    def execute(self, *operations: Operation) -> None:
        for operation in operations:
            assert self.client.result(operation).outcome is Outcome.DONE

    def leave_follower_behind(self) -> None:
        """Afterwards it needs a snapshot."""
        self.replicas.cut_off.add(self.follower.name)
        self.execute(*[Put(LOCK, b"")] * 40)
        self.replicas.cut_off.clear()

    def let_follower_catch_up(self) -> None:
        self.replicas.run(3 * SECOND)
        assert self.follower.replica.last_applied == self.state.last_applied


def large_block(number: int, size_bytes: int) -> RestoreBlock:
    return RestoreBlock(9, number, (RecordsSlice([b"%03d" % number], [bytes(size_bytes)]),))


def test_restored_times_to_live_are_whole_and_end() -> None:
    """Also of a key that was about to expire. The replaced store is freed."""
    scene = Scene()
    leased = PutWithTtl(b"a", b"", 5_000, None, None)
    scene.execute(leased, BEGIN, backup_of(state_with(leased, GrantLease(7, 5_000))))
    scene.replicas.run(5 * SECOND)
    scene.execute(SWITCH)
    scene.replicas.run(5 * SECOND)
    assert scene.state.get(b"a") and scene.state.store.leases.get(7)
    scene.replicas.run(2 * SECOND)
    assert not (scene.state.store or scene.state.store.leases.times)
    assert not scene.state.dropped.parts


def test_a_closed_store_ends_no_lease_that_is_renewed_with_a_known_one() -> None:
    """A server renews the leases of all its callers in one request."""
    scene = Scene()
    both = w.RenewLeases(1, lease_name(7) + lease_name(8))
    scene.client.execute(GrantLease(8, 60_000), BEGIN._replace(expects_empty=True))
    refused = scene.client.ask(scene.leader, both, w.RequestRefused)
    assert refused.reason is w.RefusalReason.RESTORING


def test_restored_data_must_fit_by_itself() -> None:
    """A full store gives the lock and takes a full backup, but not more than was announced."""
    scene = Scene(VALUE_BYTES_MAXIMUM + 161)
    scene.execute(Put(b"a", bytes(VALUE_BYTES_MAXIMUM)), PutWithTtl(RESTORE_LOCK, b"", 5_000, 0, 0))
    scene.execute(BEGIN._replace(memory_bytes=3 * MIB), *[large_block(n, MIB) for n in range(3)])
    for too_much in (large_block(3, MIB), BEGIN._replace(memory_bytes=4 * MIB)):
        refused = only(scene.client.execute(too_much), w.WriteRefused)
        assert refused.reason is w.RefusalReason.STORE_FULL


def test_a_backup_has_nothing_that_the_previous_release_lacks() -> None:
    """Neither the pending restore, nor the outcome of a write that it has refused."""
    scene = Scene()
    scene.execute(Put(b"old", b""), BEGIN, block(0, b"a"))
    scene.client.execute(Put(b"refused", b""))
    scene.client.send(scene.leader, w.Backup(1, bytes(16), 0))
    scene.replicas.run(SECOND)
    decoder = SnapshotDecoder()
    answer = scene.client.ask(scene.leader, w.Backup(2, bytes(16), 0), w.BackupBlock)
    for one in decoder.feed(answer.data):
        assert not isinstance(one, RestoreSlice | RestoreBlock)
        assert not (isinstance(one, SessionsSlice) and one.sessions)
    assert decoder.is_complete and decoder.head and decoder.head.level == BACKUP_LEVEL


def test_a_snapshot_during_a_restore_is_no_further_copy_of_the_data() -> None:
    """The data and the blocks already take all the memory that the data limit allows for."""
    scene = Scene()
    scene.execute(*[Put(b"%d" % number, bytes(50_000)) for number in range(100)], BEGIN)
    scene.execute(*[large_block(number, 50_000) for number in range(100)])
    scene.leave_follower_behind()
    replica = scene.leader.replica
    outgoing = replica._snapshots._outgoing
    store = scene.follower.state.store
    tracemalloc.start()
    try:
        outgoing.begin(replica._server.snapshot_head(replica.last_applied))
        while outgoing.is_producing:
            outgoing.produce()
        of_leader = tracemalloc.get_traced_memory()[0]
        scene.let_follower_catch_up()
        of_follower = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert max(of_leader, of_follower) < 2 * MIB
    loaded = scene.follower.state
    assert loaded.store is not store and loaded.digest() == scene.state.digest()


@pytest.mark.parametrize("end", [SWITCH, CancelRestore()])
def test_a_snapshot_begins_again_when_its_restore_ends(end: Operation) -> None:
    """It would keep the blocks in memory."""
    scene = Scene()
    scene.execute(BEGIN, large_block(0, MIB))
    scene.leave_follower_behind()
    snapshots = scene.follower.replica._snapshots
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(type(snapshots._incoming), "is_congested", True)
        scene.replicas.run(SECOND)
        outgoing = scene.leader.replica._snapshots._outgoing
        assert outgoing.index == scene.state.last_applied
        scene.execute(end)
        scene.replicas.run(SECOND)
        assert outgoing.index == scene.state.last_applied
    scene.let_follower_catch_up()
