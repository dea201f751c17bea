"""A replica takes no snapshot while its disk is broken, or after it has announced its end."""

import pytest

from raftudp.core.consensus.trace import Action
from raftudp.core.store.commands import Put
from raftudp.server.replica.snapshots.compaction import Compaction
from raftudp.server.replica.snapshots.snapshot_steps import IncomingSnapshots
from raftudp.server.replica.write_barrier import SIGNS_OF_LIFE_US
from tests.in_memory_cluster import ELECTION_US, InMemoryCluster, Node

SHORT_LOG = Compaction(entries=2)


def installed(node: Node) -> int:
    return sum(event.action is Action.SNAPSHOT_INSTALLED for event in node.watcher.events)


def write_many(cluster: InMemoryCluster) -> None:
    for number in range(40):
        cluster.write(Put(b"%d" % number, b"%d" % cluster.now_us))
    cluster.run(ELECTION_US)


def test_nothing_piles_up_behind_a_broken_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    """The follower catches up when its disk returns."""
    cluster = InMemoryCluster(3, SHORT_LOG).create_cluster()
    node = cluster.follower()
    barrier = node.replica._barrier

    def waiting() -> list[int]:
        return [len(write.addressed_messages) for write in barrier._awaiting_sync]

    with monkeypatch.context() as patch:
        patch.setattr(barrier._storage, "write", lambda _: False)
        cluster.write(Put(b"a", b"1"))
        cluster.run(SIGNS_OF_LIFE_US.stop + ELECTION_US)
        for _ in range(3):  # the leader sends entries until its window is full
            write_many(cluster)
        before = waiting()
        for _ in range(3):
            write_many(cluster)
        assert not installed(node) and waiting() == before
    node.replica.handle_durable(node.replica.unfinished_writes, cluster.now_us)
    cluster.run(5 * ELECTION_US)
    assert node.replica.last_applied == cluster.leader().replica.last_applied
    assert node.replica.state(cluster.now_us) == "ready"


def test_a_merely_slow_disk_gets_its_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = InMemoryCluster(3, SHORT_LOG).create_cluster()
    node = cluster.follower()
    monkeypatch.setattr(node.replica._barrier._storage, "write", lambda _: False)
    cluster.write(Put(b"a", b"1"))
    for _ in range(5):
        write_many(cluster)
    assert installed(node)


def test_an_ending_learner_acknowledges_no_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    """All pieces have arrived, but are not loaded. The leader would count on the ending process."""
    cluster = InMemoryCluster(3, SHORT_LOG).create_cluster()
    write_many(cluster)
    node = cluster.restart(cluster.follower().name)
    with monkeypatch.context() as patch:
        patch.setattr(IncomingSnapshots, "has_work", False)
        cluster.run(ELECTION_US)
    snapshots = node.replica._snapshots
    assert snapshots.is_transferring and not installed(node)
    snapshots.load_alarm.reset()
    node.replica.announce_end(cluster.now_us)
    node.replica.ask_to_stop(cluster.now_us, leaves=False)  # any step of the core
    assert not installed(node)
