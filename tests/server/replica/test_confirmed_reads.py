"""When a leader answers a confirmed read without a round, and whom it invites."""

import pytest

from raftudp.core.store.commands import Put
from raftudp.errors import DecodeError
from raftudp.formats.wire.client_messages import (
    Backup,
    ConfirmedRead,
    GetRequest,
    Invitation,
    InvitationRequest,
    Read,
    ReadAnswer,
    RefusalReason,
    RequestRefused,
    TermAnswer,
    TermRequest,
)
from raftudp.formats.wire.codec import decode_request, encode_message
from raftudp.limits import SYSTEM_PREFIX
from raftudp.server.replica.requests.confirmed_reads import READERS_MAXIMUM, RECENT_US
from tests.in_memory_cluster import ELECTION_US, InMemoryClient, InMemoryCluster, Node

GET = Read(False, (GetRequest(1, b"k"),))


def without_rounds(size: int) -> tuple[InMemoryCluster, Node, list[Node]]:
    """A cluster, its leader and its followers. No round of the leader gets an answer."""
    cluster = InMemoryCluster(size).create_cluster()
    cluster.write(Put(b"k", b"v"))
    leader = cluster.leader()
    followers = [node for node in cluster.nodes.values() if node is not leader]
    cluster.cut_off = {node.name for node in followers}
    return cluster, leader, followers


def confirmed(leader: Node, confirmers: list[Node], read: Read = GET) -> ConfirmedRead:
    instance_ids = tuple(node.identity.instance_id for node in confirmers)
    return ConfirmedRead(2, leader.replica.latest_status.term, instance_ids, read)


@pytest.mark.parametrize("size", [2, 3, 4, 5])
def test_a_read_skips_the_round_only_with_a_quorum(size: int) -> None:
    cluster, leader, followers = without_rounds(size)
    client = InMemoryClient(cluster)
    too_few = followers[: size // 2 - 1]
    assert client.send(leader, confirmed(leader, [*too_few, *too_few, leader])) == []

    answer = client.ask(leader, confirmed(leader, followers[: size // 2]), ReadAnswer)
    assert answer.results[0].value == b"v"


@pytest.mark.parametrize("offset", [-1, 1])
def test_a_read_for_another_term_needs_the_round(offset: int) -> None:
    cluster, leader, followers = without_rounds(3)
    read = confirmed(leader, followers)
    assert InMemoryClient(cluster).send(leader, read._replace(term=read.term + offset)) == []


def test_a_new_instance_is_no_confirmer() -> None:
    cluster, leader, followers = without_rounds(3)
    restarted = cluster.restart(followers[0].name)
    assert InMemoryClient(cluster).send(leader, confirmed(leader, [restarted])) == []


def test_a_follower_that_lost_data_is_no_confirmer() -> None:
    cluster, leader, (follower, _) = without_rounds(3)
    leader.replica._server._state.leadership.progress[follower.identity].has_lost_data = True
    assert InMemoryClient(cluster).send(leader, confirmed(leader, [follower])) == []


def test_a_leader_first_commits_an_entry_of_its_term() -> None:
    _, leader, followers = without_rounds(3)
    state = leader.replica._server._state
    read = confirmed(leader, followers)
    assert leader.replica._server.index_for_confirmed_read(read.term, read.confirmers)

    state.leadership.first_index_of_term = state.commit_index + 1
    assert leader.replica._server.index_for_confirmed_read(read.term, read.confirmers) is None


def test_a_read_waits_until_its_index_is_applied() -> None:
    cluster, leader, _ = without_rounds(3)
    reads = leader.replica.service.reads
    origin = InMemoryClient(cluster).origin
    applied = leader.state.last_applied
    assert not reads.receive_with_index(origin, GET, applied + 1, cluster.now_us)
    assert reads.receive_with_index(origin, GET, applied, cluster.now_us)


def test_a_read_waits_until_the_revisions_have_advanced_after_a_recovery() -> None:
    cluster, leader, followers = without_rounds(3)
    leader.replica.service._keyspace.epoch += 1  # the store has yet to apply `AdvanceEpoch`
    assert InMemoryClient(cluster).send(leader, confirmed(leader, followers)) == []


def test_a_follower_refuses_a_confirmed_read() -> None:
    cluster, leader, (follower, other) = without_rounds(3)
    refusal = InMemoryClient(cluster).ask(follower, confirmed(leader, [other]), RequestRefused)
    assert (refusal.requests, refusal.reason) == ((1,), RefusalReason.NOT_LEADER)


def test_a_read_for_another_epoch_is_refused() -> None:
    cluster, leader, followers = without_rounds(3)
    client = InMemoryClient(cluster)
    client.cluster = cluster.identity._replace(epoch=2)
    refusal = client.ask(leader, confirmed(leader, followers), RequestRefused)
    assert refusal.reason is RefusalReason.OTHER_EPOCH


def test_an_application_keeps_its_rights() -> None:
    cluster, leader, followers = without_rounds(3)
    client = InMemoryClient(cluster)
    client.origin = client.origin._replace(process=client.origin.process + b"key")
    assert client.ask(leader, InvitationRequest(1), Invitation).needed == 1
    assert client.ask(followers[0], TermRequest(1), TermAnswer).term
    assert client.ask(leader, confirmed(leader, followers), ReadAnswer).results[0].value == b"v"

    hidden = Read(False, (GetRequest(1, SYSTEM_PREFIX + b"x"),))
    refusal = client.ask(leader, confirmed(leader, followers, hidden), RequestRefused)
    assert refusal.reason is RefusalReason.FORBIDDEN


@pytest.mark.parametrize(("size", "needed"), [(1, 0), (3, 1), (4, 2), (7, 3), (8, 0)])
def test_an_invitation_says_how_many_confirmers_are_needed(size: int, needed: int) -> None:
    cluster = InMemoryCluster(size).create_cluster()
    invitation = InMemoryClient(cluster).ask(cluster.leader(), InvitationRequest(1), Invitation)
    assert invitation.needed == needed
    assert len(invitation.followers) == (size - 1 if needed else 0)


def test_confirmed_reads_count_towards_the_readers_until_they_are_old(
    cluster: InMemoryCluster,
) -> None:
    cluster.run(ELECTION_US)
    leader = cluster.leader()
    client = InMemoryClient(cluster)
    for _ in range(READERS_MAXIMUM + 1):
        InMemoryClient(cluster).send(leader, confirmed(leader, [cluster.follower()]))
    assert not client.ask(leader, InvitationRequest(1), Invitation).needed

    cluster.run(RECENT_US)
    assert client.ask(leader, InvitationRequest(2), Invitation).needed


@pytest.mark.parametrize(
    "read", [Backup(1, bytes(16), 0), Read(False, ()), Read(False, GET.gets * 2)]
)
def test_only_a_small_read_can_be_confirmed(read: Read) -> None:
    with pytest.raises(DecodeError):
        decode_request(encode_message(ConfirmedRead(2, 1, (), read)))
