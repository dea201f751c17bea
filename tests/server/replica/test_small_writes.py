"""Small writes of all kinds are admitted and answered together, under the same rules as others."""

import pytest

from raftudp.core.store.commands import (
    CallStatus,
    CompareAndSet,
    Delete,
    Operation,
    Outcome,
    Put,
    Transaction,
)
from raftudp.core.store.keys.commands import Compare, PutKey, Relation, Target, Txn
from raftudp.formats.encoding.keyspace import decode_result
from raftudp.formats.wire import client_messages as w
from raftudp.formats.wire.codec import encode_message
from raftudp.limits import BODY_BYTES_MINIMUM, INTEGER_MAXIMUM, KEY_MEMORY_BYTES
from raftudp.server.replica.guards.data_limit import FAR_BYTES
from raftudp.server.replica.received import Origin
from raftudp.server.replica.response_batcher import ResponseBatcher
from tests.in_memory_cluster import ELECTION_US, InMemoryClient, InMemoryCluster, Node, only

CREATE = Txn((Compare(b"k", b"", Target.MOD, Relation.EQUAL, 0),), (PutKey(b"k", b"v"),))


def succeeded(batch: w.CalledBatch) -> list[bool]:
    return [decode_result(one.data)[0].succeeded[0] for one in batch.answers]


def test_all_kinds_share_a_batch(client: InMemoryClient) -> None:
    """One answer has the plain results, and one has the receipts."""
    moved = Transaction(((b"a", b"2"),), ((b"b", b"2"),), (b"a",))
    written, called = client.execute(
        Put(b"a", b"1"), CREATE, CompareAndSet(b"a", b"1", b"2"), CREATE, moved, Delete(b"b")
    )
    assert [result.outcome for result in written.results] == [Outcome.DONE] * 4
    assert succeeded(called) == [True, False]


def test_a_repeated_batch_gets_its_first_receipts(client: InMemoryClient, leader: Node) -> None:
    """It adds no entry to the log."""
    write = client.write(leader, {50: CREATE, 51: CREATE})
    first = only(client.send(leader, write, write), w.CalledBatch)
    assert succeeded(first) == [True, False]
    assert client.ask(leader, write, w.CalledBatch) == first
    assert client.result(Put(b"a", b"")).revision == first.answers[0].revision + 2


def test_a_full_store_refuses_a_small_transaction() -> None:
    """Near the limit, no write is admitted without a check."""
    client = InMemoryCluster(3, data_bytes_maximum=100).create_cluster().connect()
    assert only(client.execute(CREATE), w.WriteRefused).reason is w.RefusalReason.STORE_FULL


def test_pending_writes_bring_the_data_limit_near() -> None:
    """They count before they are applied."""
    leader = InMemoryCluster(3, data_bytes_maximum=FAR_BYTES + 100).create_cluster().leader()
    limit = leader.replica.service.writes.data_limit
    limit.begin_iteration(leads=True)
    assert not limit.is_near and limit.admits((bytes(16), 1, 1), CREATE)
    limit.begin_iteration(leads=True)
    assert limit.is_near


@pytest.mark.parametrize("operation", [CREATE, Transaction((), ((b"k", b"v"),), ())])
def test_a_transaction_counts_while_the_data_limit_is_far(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node, operation: Operation
) -> None:
    """`FAR_BYTES` has room for only one key of each unchecked write."""
    limit = leader.replica.service.writes.data_limit
    followers = set(cluster.nodes) - {leader.name}
    cluster.cut_off |= followers

    client.execute(Put(b"unchecked", b""), operation)

    assert not limit.is_near
    assert [size_bytes > KEY_MEMORY_BYTES for size_bytes in limit.pending.values()] == [True]

    cluster.cut_off -= followers
    cluster.run(ELECTION_US)

    assert leader.state.get(b"k") and not limit.pending


@pytest.mark.parametrize("size_bytes", [0, 30, BODY_BYTES_MINIMUM // 2])
def test_each_batch_of_receipts_fits_into_a_datagram(size_bytes: int) -> None:
    """Also with the longest numbers."""
    responses = ResponseBatcher(lambda _: BODY_BYTES_MINIMUM)
    origin = Origin(("", 1), bytes(16))
    called = w.Called(
        bytes(16), INTEGER_MAXIMUM, INTEGER_MAXIMUM, CallStatus.DONE, bytes(size_bytes)
    )
    for _ in range(100):
        responses.add_called(origin, called)
    batches = [answer for _, answer in responses.take_answers(w.LeaderHint("", ""))]
    assert sum(len(batch.answers) for batch in batches) == 100
    assert max(len(encode_message(batch)) for batch in batches) <= BODY_BYTES_MINIMUM
