"""A linearizable read is answered when the store has reached its read index, and not before."""

from raftudp.common.old_data.levels import KEYSPACE
from raftudp.core.consensus.outputs import ReadGrant
from raftudp.core.consensus.reading import ROUND_WAIT_US
from raftudp.core.store.commands import Put
from raftudp.core.store.keys.records import NUMBERS
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire.admin_messages import RaiseLevel
from raftudp.formats.wire.client_messages import (
    GetRequest,
    LeaderHint,
    Read,
    ReadAnswer,
    RequestRefused,
)
from raftudp.server.replica.expiry.ttl_expiry import TtlExpiry
from raftudp.server.replica.expiry.unapplied import UnappliedCommands
from raftudp.server.replica.received import Origin, ReceivedRequest
from raftudp.server.replica.requests.history_release import HistoryRelease
from raftudp.server.replica.requests.keyspace_requests import KeyspaceRequests
from raftudp.server.replica.requests.large_messages import LargeMessages
from raftudp.server.replica.requests.read_requests import Reads
from raftudp.server.replica.response_batcher import ResponseBatcher
from raftudp.server.replica.scheduling.budget import WorkBudget
from raftudp.server.replica.scheduling.log_work import LogWork
from raftudp.server.replica.scheduling.turns import WorkQueues
from raftudp.server.replica.snapshots.backup_requests import Backups
from tests.in_memory_cluster import InMemoryClient, InMemoryCluster, Node

ORIGIN = Origin(("10.0.0.9", 1), b"p" * 16)
NOBODY = LeaderHint("", "")


def test_a_granted_read_waits_until_its_index_is_applied() -> None:
    """A read with read index 2 is not answered at index 1. It is answered at index 2, and the
    answer names it.
    """
    store = ReplicatedState(decode_command)
    responses = ResponseBatcher(lambda _: 944)
    budget = WorkBudget(0)
    reads = Reads(
        store,
        responses,
        [],
        Backups(store),
        TtlExpiry(store, LogWork(1)),
        keyspace=KeyspaceRequests(store, LogWork(1), int),
        large_messages=LargeMessages(responses, lambda _: 1_000, budget),
        turns=WorkQueues(budget, 1),
        budget=budget,
        unapplied=UnappliedCommands(store, lambda *_: (1, [])),
        release=HistoryRelease(store, lambda: 0),
    )
    reads.receive(ORIGIN, Read(False, (GetRequest(5, b"a"),)), False, 0)
    requested = reads.start_round(0)
    reads.handle_grant(ReadGrant(requested.token, None, 2), 0)
    store.apply_other(1, 1)
    reads.note_applied(1)
    reads.answer_due(budget.share, 1)
    assert responses.take_answers(NOBODY) == []
    assert len(reads) == 1
    store.apply_other(2, 1)
    reads.note_applied(2)
    reads.answer_due(budget.share, 2)
    ((origin, answer),) = responses.take_answers(NOBODY)
    assert origin == ORIGIN
    assert isinstance(answer, ReadAnswer)
    assert answer.applied_index == 2
    assert len(reads) == 0


def arrive(client: InMemoryClient, *numbers: int) -> None:
    """Give reads to the leader, each in its own iteration. No message is delivered."""
    for number in numbers:
        read = Read(False, (GetRequest(number, b"a"),))
        received = ReceivedRequest(client.origin, read, client.cluster)
        client.replicas.leader().replica.handle([], [received], client.replicas.now_us)


def answered(client: InMemoryClient) -> list[int]:
    """The numbers of the reads that the leader has answered since the last call."""
    answers = client.take(client.replicas.leader())
    return [got.request for one in answers if isinstance(one, ReadAnswer) for got in one.results]


def test_reads_during_a_round_share_the_next_one(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """The earlier round does not confirm them. The next one starts as soon as it has ended."""
    arrive(client, 1, 2, 3)
    question, _ = leader.addressed_messages
    leader.addressed_messages = []
    follower = cluster.nodes[question.receiver.name]
    follower.replica.handle([question], [], cluster.now_us)
    leader.replica.handle([follower.addressed_messages.pop()], [], cluster.now_us)
    assert answered(client) == [1]
    assert leader.replica.next_deadline() <= cluster.now_us
    leader.replica.handle([], [], cluster.now_us)
    assert len(leader.addressed_messages) == 2
    cluster.deliver()
    assert answered(client) == [2, 3]


def test_reads_do_not_wait_long_for_a_lost_round(
    cluster: InMemoryCluster, client: InMemoryClient
) -> None:
    """Their own round confirms the earlier read too."""
    arrive(client, 1, 2)
    cluster.leader().addressed_messages.clear()
    cluster.run(ROUND_WAIT_US)
    assert answered(client) == [1, 2]


def test_reads_that_wait_for_a_round_are_refused_with_the_others() -> None:
    """When an instance ends, no client has to wait for its timeout."""
    client = InMemoryClient(InMemoryCluster(3).create_cluster())
    service = client.replicas.leader().replica.service
    arrive(client, 1, 2)
    service.refuse_pending(client.replicas.now_us)
    (refusal,) = client.take(client.replicas.leader())
    assert isinstance(refusal, RequestRefused)
    assert refusal.requests == (1, 2)


def test_a_get_returns_the_numbers_of_a_key(leader: Node, client: InMemoryClient) -> None:
    """They are its create revision, its version and its lease."""
    client.command(leader, RaiseLevel(KEYSPACE))
    created, written = [client.result(Put(b"k", b"v")).revision for _ in range(2)]
    (result,) = client.ask(leader, Read(False, (GetRequest(1, b"k"),)), ReadAnswer).results
    assert result == (1, b"v", written, NUMBERS.pack(created, 2, 0))
