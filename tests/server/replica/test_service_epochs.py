"""Requests of another recovery epoch are not executed, and clients that connect learn of lost
data.
"""

from collections.abc import Iterable

import pytest

from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import Outcome, Put
from raftudp.formats.wire.admin_messages import ChallengeAnswer, ChallengeRequest
from raftudp.formats.wire.client_messages import (
    Answer,
    GetRequest,
    Hello,
    HelloAnswer,
    Read,
    RefusalReason,
    Request,
    RequestRefused,
    Status,
    StatusAnswer,
    WriteAnswer,
    WriteRefused,
)
from raftudp.server.replica.received import ReceivedRequest
from tests.in_memory_cluster import (
    CLUSTER,
    ELECTION_US,
    InMemoryClient,
    InMemoryCluster,
    Node,
)
from tests.server.replica.client_requests import list_of, parts_of

OTHERS = [None, CLUSTER._replace(epoch=2, epoch_id=b"f" * 16), CLUSTER._replace(epoch=0)]


def refusals(answers: Iterable[Answer]) -> list[RefusalReason]:
    return [a.reason for a in answers if isinstance(a, RequestRefused | WriteRefused)]


@pytest.mark.parametrize("named", OTHERS)
def test_a_write_of_another_epoch_is_not_executed(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node, named: Cluster | None
) -> None:
    """Also a request that names no cluster. The refusal names the attempt, so it is final."""
    write = client.write(leader, {1: Put(b"fenced", b"1")})
    client.cluster = named
    refused = client.ask(leader, write, WriteRefused)
    assert refused.reason is RefusalReason.OTHER_EPOCH
    assert (refused.attempt, refused.sequences) == (write.attempt, (1,))
    cluster.run(ELECTION_US)
    client.cluster = CLUSTER
    assert client.get(leader, b"fenced") is None
    written = client.ask(leader, client.write(leader, {2: Put(b"other", b"1")}), WriteAnswer)
    assert written.results[0].outcome is Outcome.DONE


@pytest.mark.parametrize("named", OTHERS)
@pytest.mark.parametrize("stale", [True, False])
def test_a_read_of_another_epoch_is_not_answered(
    cluster: InMemoryCluster, client: InMemoryClient, named: Cluster | None, stale: bool
) -> None:
    """Neither a stale nor a linearizable one: the client would mistake the answer for one of its
    own epoch.
    """
    client.cluster = named
    gets = (GetRequest(1, b"k"), GetRequest(2, b"l"))
    answers = client.send(cluster.leader(), Read(stale, gets), list_of(3, b"", 9, stale=stale))
    assert set(refusals(answers)) == {RefusalReason.OTHER_EPOCH}
    numbers = [n for a in answers if isinstance(a, RequestRefused) for n in a.requests]
    assert sorted(numbers) == [1, 2, 3]


def test_a_write_in_parts_of_another_epoch_is_not_executed(
    client: InMemoryClient, leader: Node
) -> None:
    """The parts name the epoch."""
    write = client.write(leader, {1: Put(b"large", bytes(3_000))})
    client.cluster = OTHERS[1]
    answers = client.send(leader, *parts_of(write, 800))
    assert refusals(answers) == [RefusalReason.OTHER_EPOCH]


@pytest.mark.parametrize("named", [*OTHERS, CLUSTER])
def test_a_hello_need_not_name_the_epoch(
    cluster: InMemoryCluster, client: InMemoryClient, named: Cluster | None
) -> None:
    """Otherwise no client could learn of a new one."""
    client.cluster = named
    kinds = [
        type(answer)
        for request in (Hello(1), Status(2), ChallengeRequest(3))
        for answer in client.send(cluster.leader(), request)
    ]
    assert kinds == [HelloAnswer, StatusAnswer, ChallengeAnswer]


def test_a_total_loss_is_reported_to_all_clients() -> None:
    """Until the replica belongs to a new cluster."""
    cluster = InMemoryCluster(3)
    node = cluster.nodes["ss-0"]
    client = InMemoryClient(cluster)
    empty = node.replica.latest_status
    service = node.replica.service

    def answers(request: Request) -> list[Answer]:
        service.intake.add([ReceivedRequest(client.origin, request, None)])
        service._take_requests(1, cluster.now_us)
        service.sender.send(0, cluster.now_us)
        return client.take(node)

    service.note_step(node.replica._server, cluster.now_us, is_total_loss=True)
    write = client.write(node, {1: Put(b"k", b"v")})
    read = Read(False, (GetRequest(2, b"k"),))
    for request in (Hello(1), read, list_of(3, b"", 9, stale=True), write):
        assert refusals(answers(request)) == [RefusalReason.TOTAL_LOSS]
    service.update(empty._replace(cluster=CLUSTER), cluster.now_us)
    assert isinstance(answers(Hello(5))[0], HelloAnswer)


def test_a_lost_quorum_is_reported_to_new_clients(
    cluster: InMemoryCluster, client: InMemoryClient
) -> None:
    """They look for a leader, and there can be none."""
    node: Node = cluster.follower()
    status = node.replica.service.availability.status
    node.replica.service.update(status._replace(is_quorum_lost=True), cluster.now_us)
    assert refusals(client.send(node, Hello(1))) == [RefusalReason.QUORUM_LOST]
    node.replica.service.update(status, cluster.now_us)
    assert isinstance(client.send(node, Hello(2))[0], HelloAnswer)


@pytest.mark.parametrize("named", OTHERS)
def test_the_first_stale_read_of_a_client_causes_no_warning(
    client: InMemoryClient, leader: Node, named: Cluster | None
) -> None:
    """A new client learns the epoch from the refusal. Only a wrong epoch is unusual."""
    leader.watcher.reports.clear()
    client.cluster = named
    client.send(leader, Read(True, (GetRequest(1, b"k"),)), list_of(2, b"", 9, stale=True))
    assert len(leader.watcher.reports) == (0 if named is None else 2)
