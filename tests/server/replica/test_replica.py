"""The replica: whole clusters without sockets, and the order in which the outputs of a step are
processed.
"""

from unittest.mock import Mock

import pytest

from raftudp.core.consensus.trace import Action
from raftudp.core.store.commands import Call, Put
from raftudp.core.store.keys.changes import Place
from raftudp.core.store.user_machine import own_machine
from raftudp.formats.wire.admin_messages import Admin, RemoveMember, StartMachine
from raftudp.formats.wire.client_messages import (
    GetRequest,
    GetResult,
    Read,
    ReadAnswer,
    RefusalReason,
    RequestRefused,
    Status,
    StatusAnswer,
    WriteAnswer,
    WriteRefused,
    watch_of,
)
from raftudp.server.replica.snapshots.compaction import Compaction
from tests.core.store.words_machine import Words
from tests.in_memory_cluster import ELECTION_US, InMemoryClient, InMemoryCluster, Node, only


@pytest.mark.parametrize("size", [1, 3, 5])
def test_a_new_cluster_serves(size: int) -> None:
    """The leader of a new cluster accepts a write, and a linearizable read finds it."""
    cluster = InMemoryCluster(size).create_cluster()
    client = cluster.connect()
    leader = cluster.leader()
    written = client.ask(leader, client.write(leader, {1: Put(b"a", b"1")}), WriteAnswer)
    found = client.ask(leader, Read(False, (GetRequest(7, b"a"),)), ReadAnswer)
    assert found.results == (GetResult(7, b"1", written.results[0].revision),)


def test_all_replicas_have_the_same_data(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """The followers apply the writes too."""
    client.send(leader, client.write(leader, {1: Put(b"a", b"1")}))
    cluster.run(ELECTION_US)
    for node in cluster.nodes.values():
        assert client.get(node, b"a") == b"1"


def test_states_and_roles() -> None:
    """An empty replica alone is `unformed`.

    In a cluster with a leader it is `ready`, and when cut off `no-quorum`.
    """
    cluster = InMemoryCluster(3)
    client = InMemoryClient(cluster)
    node = cluster.nodes["ss-0"]
    assert node.replica.state(cluster.now_us) == "unformed"
    cluster.create_cluster()
    assert {one.replica.state(cluster.now_us) for one in cluster.nodes.values()} == {"ready"}
    leader = cluster.leader()
    cluster.cut_off.add(leader.name)
    cluster.run(2 * ELECTION_US)
    assert leader.replica.state(cluster.now_us) == "no-quorum"
    answer = client.ask(leader, Status(1), StatusAnswer)
    assert (answer.role, answer.state) == ("candidate", "no-quorum")
    assert cluster.leader() is not leader


def test_a_replica_that_lost_its_data_gets_it_back(
    cluster: InMemoryCluster, client: InMemoryClient
) -> None:
    """As another instance.

    It is `returning` until its new instance votes and has everything that was written by then.
    """
    client.execute(Put(b"a", b"1"))
    node = cluster.restart(cluster.follower().name)
    cluster.run(300_000)
    assert node.replica.state(cluster.now_us) == "returning"
    cluster.run(ELECTION_US)
    assert node.replica.state(cluster.now_us) == "ready"
    assert cluster.leader().replica.latest_status.membership.is_filled_by(node.identity)
    assert client.get(node, b"a") == b"1"


def test_a_leader_can_lose_its_data(cluster: InMemoryCluster) -> None:
    """Another server is elected, and sends it the data."""
    node = cluster.restart(cluster.leader().name)
    cluster.run(2 * ELECTION_US)
    assert node.replica.state(cluster.now_us) == "ready"


def test_old_entries_come_in_a_snapshot() -> None:
    """After compaction, an empty replica gets the store and the sessions as a snapshot.

    A repeated write then gets its first result from this replica too.
    """
    cluster = InMemoryCluster(3, Compaction(entries=4)).create_cluster()
    client = cluster.connect()
    client.execute(*(Put(b"%d" % n, b"v" * 700) for n in range(1, 40)))
    cluster.run(ELECTION_US)
    assert cluster.leader().replica.log_entries < 20
    node = cluster.restart(cluster.follower().name)
    cluster.run(2 * ELECTION_US)
    assert node.replica.state(cluster.now_us) == "ready"
    actions = [event.action for event in node.watcher.events]
    assert Action.SNAPSHOT_INSTALLED in actions
    assert client.get(node, b"39") == b"v" * 700
    digests = {one.state.digest() for one in cluster.nodes.values()}
    assert len(digests) == 1


def test_a_follower_waits_for_a_snapshot_until_the_machine_can_be_saved(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The leader serves its clients meanwhile."""
    monkeypatch.setattr(own_machine, "COMMANDS_UNTIL_RETRY", 1)
    cluster = InMemoryCluster(3, Compaction(entries=4), machine=Words).create_cluster()
    client = cluster.connect()
    behind = cluster.follower()
    client.command(cluster.leader(), StartMachine())
    with monkeypatch.context() as patch:
        patch.setattr(Words, "save", Mock(side_effect=OSError))
        cluster.cut_off.add(behind.name)
        cluster.run(ELECTION_US)
        client.execute(*[Call(b"a")] * 40)
        cluster.cut_off.clear()
        cluster.run(ELECTION_US)
        client.execute(Put(b"k", b"v"))
        assert (client.get(cluster.leader(), b"k"), client.get(behind, b"k")) == (b"v", None)
    client.execute(Call(b"b"))
    cluster.run(ELECTION_US)
    assert client.get(behind, b"k") == b"v"


def test_a_replica_that_was_replaced_starts_empty(cluster: InMemoryCluster) -> None:
    """While a replica was cut off, a second pod of the same name took its place.

    The replica learns this and starts empty. Two replicas then answer under one name, which the
    leader reports.
    """
    old = cluster.follower()
    cluster.cut_off.add(old.name)
    peers = old.peers
    cluster.run(ELECTION_US)
    new = cluster.restart(old.name)
    cluster.cut_off.discard(old.name)
    cluster.run(ELECTION_US)
    assert new.replica.state(cluster.now_us) == "ready"
    former = old.identity
    del cluster.nodes[new.name]
    cluster.nodes[old.name] = old
    cluster.run(2 * ELECTION_US)
    assert len(old.watcher.lives) == 2
    assert old.watcher.lives[0] == former
    assert Action.OVER in [event.action for event in old.watcher.events]
    assert old.replica.state(cluster.now_us) == "ready"
    assert peers == old.peers


def test_a_removed_replica_sends_its_waiting_clients_away(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """They ask another replica at once, and not after their timeout."""
    removed = cluster.follower()
    watch = watch_of(1, b"a", Place(leader.replica.last_applied), 10_000)
    assert client.send(removed, watch) == []
    client.send(leader, Admin(2, client.challenge(leader), RemoveMember(removed.name)))
    cluster.run(ELECTION_US)
    assert len(removed.watcher.lives) == 2
    assert only(client.take(removed), RequestRefused).reason is RefusalReason.NOT_READY


def test_a_lost_quorum_is_reported(cluster: InMemoryCluster, client: InMemoryClient) -> None:
    """Two of three replicas lost their data.

    All three report the lost quorum, and refuse writes.
    """
    survivor = cluster.leader()
    for name in [name for name in cluster.nodes if name != survivor.name]:
        cluster.restart(name)
    cluster.run(2 * ELECTION_US)
    states = {node.replica.state(cluster.now_us) for node in cluster.nodes.values()}
    assert states == {"quorum-lost"}
    refused = client.ask(survivor, client.write(survivor, {1: Put(b"a", b"1")}), WriteRefused)
    assert refused.reason is RefusalReason.QUORUM_LOST


def test_only_the_marker_shows_a_total_loss() -> None:
    """If all replicas are empty, the state is `unformed`, or `total-loss` if the marker says
    that there was a cluster.
    """
    cluster = InMemoryCluster(3)
    cluster.run(ELECTION_US)
    assert {node.replica.state(cluster.now_us) for node in cluster.nodes.values()} == {"unformed"}
    for node in cluster.nodes.values():
        node.replica.note_marker(tells_of_cluster=True)
    cluster.run(ELECTION_US)
    assert {node.replica.state(cluster.now_us) for node in cluster.nodes.values()} == {"total-loss"}
    node = cluster.nodes["ss-0"]
    assert node.replica.service.availability._is_total_loss
    cluster.cut_off.add("ss-1")
    cluster.run(10 * ELECTION_US)
    assert node.replica.state(cluster.now_us) == "returning"


def test_a_new_cluster_after_a_total_loss_serves() -> None:
    """A replica that refused everything after a loss continues when it belongs to a new cluster."""
    cluster = InMemoryCluster(3)
    for node in cluster.nodes.values():
        node.replica.note_marker(tells_of_cluster=True)
    cluster.run(ELECTION_US)
    assert all(node.replica.service.availability._is_total_loss for node in cluster.nodes.values())
    cluster.create_cluster()
    assert not any(
        node.replica.service.availability._is_total_loss for node in cluster.nodes.values()
    )
    client = cluster.connect()
    leader = cluster.leader()
    assert client.ask(leader, client.write(leader, {1: Put(b"a", b"1")}), WriteAnswer)


def test_the_status_of_a_leader(cluster: InMemoryCluster, leader: Node) -> None:
    """It has the followers, the membership and the indexes."""
    answer = InMemoryClient(cluster).ask(leader, Status(5), StatusAnswer)
    assert answer.request == 5
    assert (answer.role, answer.state, answer.durability) == ("leader", "ready", "memory")
    assert answer.leader.name == answer.name == leader.name
    assert answer.last_applied == answer.commit_index == answer.last_log_index
    assert len(answer.followers) == 2
    assert answer.membership == cluster.membership


def test_transitions_are_reported(cluster: InMemoryCluster) -> None:
    """The observer gets the trace events."""
    actions = [event.action for event in cluster.leader().watcher.events]
    assert Action.BIND in actions
    assert Action.BECOME_LEADER in actions
    assert Action.OPEN in actions
