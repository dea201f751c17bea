"""Digests of the store, with which a client compares the replicas."""

from unittest import mock

import pytest

from raftudp.core.store import state_machine
from raftudp.core.store.commands import Put
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.wire.admin_messages import DigestAnswer, DigestRequest
from raftudp.formats.wire.client_messages import Backup, BackupBlock, WriteAnswer
from raftudp.server.replica.snapshots.digest_requests import Digests
from tests.in_memory_cluster import InMemoryCluster, Node


class Scene:
    """Three replicas with 20 keys, which take several steps to read."""

    def __init__(self, cluster: InMemoryCluster) -> None:
        self.replicas = cluster
        self.client = cluster.connect()
        self.leader = cluster.leader()
        self.put(20)
        cluster.run(1_000_000)

    def put(self, count: int) -> None:
        """Write several keys in one batch."""
        answers = self.client.execute(*(Put(b"key-%02d" % n, bytes(9)) for n in range(count)))
        assert sum(len(one.results) for one in answers if isinstance(one, WriteAnswer)) == count

    def ask(self, node: Node, index: int) -> DigestAnswer:
        return self.client.ask(node, DigestRequest(self.client.request(), index), DigestAnswer)

    def digests(self, index: int) -> set[tuple[bytes, int]]:
        """The final answers of the replicas."""
        self.replicas.run(1_000_000)
        answers = [self.ask(node, index) for node in self.replicas.nodes.values()]
        assert all(answer.is_expected and answer.digest for answer in answers), answers
        return {(answer.digest, answer.keys_count) for answer in answers}

    def ask_all(self, index: int) -> None:
        for node in self.replicas.nodes.values():
            assert self.ask(node, index).is_expected


@pytest.fixture
def scene(cluster: InMemoryCluster) -> Scene:
    return Scene(cluster)


@pytest.mark.parametrize("ahead", [0, 1, 7, 20])
def test_replicas_have_the_same_digest_at_one_index(scene: Scene, ahead: int) -> None:
    """The index may be in the middle of a batch that is applied later. Commands are applied while
    the store is read.
    """
    index = scene.leader.replica.last_applied + ahead
    with mock.patch.object(state_machine, "SNAPSHOT_SLICE_BYTES", 100):
        scene.ask_all(index)
        scene.put(20)
        scene.put(20)
        ((digest, keys),) = scene.digests(index)
    assert keys == 20
    assert scene.leader.replica.last_applied == index - ahead + 40
    assert digest != scene.leader.state.digest()


@pytest.mark.parametrize("ahead", [1, 7, 19])
def test_a_batch_of_puts_stops_exactly_at_the_index_of_a_digest(scene: Scene, ahead: int) -> None:
    """Each put adds a key, so the digest's number of keys shows where it began."""
    index = scene.leader.replica.last_applied + ahead
    scene.ask_all(index)

    scene.client.execute(*(Put(b"new-%02d" % number, b"") for number in range(20)))

    ((_, keys),) = scene.digests(index)
    assert keys == 20 + ahead


def test_a_replica_that_differs_has_another_digest(scene: Scene) -> None:
    """One of its keys has another value."""
    node = scene.replicas.follower()
    node.state.store.put(b"key-07", b"wrong", 9)
    index = scene.leader.replica.last_applied
    scene.ask_all(index)
    assert len(scene.digests(index)) == 2


def test_an_index_of_the_past(scene: Scene) -> None:
    """The replica reports its own index, so that the client can ask for a later one."""
    applied = scene.leader.replica.last_applied
    answer = scene.ask(scene.leader, applied - 1)
    assert answer == DigestAnswer(answer.request, applied, False, b"", 0)


def test_a_backup_has_priority(scene: Scene) -> None:
    """The client must ask for another index."""
    with mock.patch.object(state_machine, "SNAPSHOT_SLICE_BYTES", 100):
        scene.client.ask(scene.leader, Backup(1, bytes(16), 0), BackupBlock)
        index = scene.leader.replica.last_applied
        assert scene.ask(scene.leader, index).is_expected
        scene.leader.replica._snapshots.begin_due(scene.replicas.now_us)
        scene.put(1)
        assert not scene.ask(scene.leader, index).is_expected


def test_few_indexes_at_a_time() -> None:
    """Those that no client asks for any more are dropped."""
    digests = Digests(ReplicatedState(lambda _: pytest.fail("nothing is applied")))
    with mock.patch("raftudp.server.replica.snapshots.digest_requests.DIGESTS_MAXIMUM", 2):
        assert digests.answer(DigestRequest(1, 5), 0).is_expected
        assert digests.answer(DigestRequest(1, 6), 9_000_000).is_expected
        assert not digests.answer(DigestRequest(1, 7), 9_999_999).is_expected
        assert digests.answer(DigestRequest(1, 7), 10_000_000).is_expected
    assert digests.next_index == 6
    digests.skip_to(7)
    assert digests.next_index == 7
