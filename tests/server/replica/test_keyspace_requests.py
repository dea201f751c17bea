"""The requests of etcd's API, on replicas in memory."""

import pytest

from raftudp.common.old_data.levels import KEYSPACE, ONE_REVISION
from raftudp.core.store.commands import Put, Transaction
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.changes import Place
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import finish
from raftudp.formats.encoding.keyspace import decode_result, encode_operation
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as w
from raftudp.limits import TOKEN_RECORD_PREFIX
from raftudp.server.replica.received import Origin
from raftudp.server.replica.requests.keyspace_requests import RETRY_US, KeyspaceRequests
from raftudp.server.replica.requests.watch_answers import find, search_of
from raftudp.server.replica.scheduling.log_work import LogWork
from tests.core.store.applying import SHORT_HISTORY, execute
from tests.core.store.keyspace_programs import enabled
from tests.in_memory_cluster import (
    CLUSTER,
    ELECTION_US,
    InMemoryClient,
    InMemoryCluster,
    Node,
    only,
)
from tests.server.replica.leased_keys import GRANT, LEASED, SECOND, keys_count
from tests.server.replica.upgraded_cluster import recover_without_advance, upgraded


@pytest.fixture(autouse=True)
def feature_level(client: InMemoryClient, leader: Node) -> None:
    client.command(leader, admin_wire.RaiseLevel(KEYSPACE))


def receipt(client: InMemoryClient, operation: k.KeyspaceWrite) -> k.Receipt:
    return decode_result(only(client.execute(operation), w.Called).data)[0]


def events_of(machine: ReplicatedState, watch: w.Watch) -> w.EventsAnswer:
    search = search_of(watch, Origin(("a", 1), bytes(16)), machine.store.revisions, 0)
    return only([finish(find(machine, search, watch.place)).answer], w.EventsAnswer)


def test_a_lease_lasts_as_long_as_in_etcd(cluster: InMemoryCluster, client: InMemoryClient) -> None:
    """From its latest renewal, and at most half a second longer. One entry deletes all its keys."""
    client.execute(GRANT, LEASED)
    cluster.run(6 * SECOND)
    assert (
        client.ask(cluster.leader(), w.LeaseRequest(1, 7, None), w.LeaseAnswer).left_us
        == 4 * SECOND
    )
    receipt(client, k.KeepLease(7))
    applied = cluster.leader().replica.last_applied
    cluster.run(10 * SECOND)
    assert keys_count(cluster) == 2
    cluster.run(SECOND // 2)
    assert {(n.state.keys_count, n.replica.last_applied) for n in cluster.nodes.values()} == {
        (0, applied + 1)
    }
    assert receipt(client, k.KeepLease(7)).failure is k.Failure.LEASE_NOT_FOUND


def test_a_new_leader_starts_a_lease_again(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """It does not know how much time has passed."""
    client.execute(GRANT, LEASED)
    cluster.run(9 * SECOND)
    cluster.cut_off.add(leader.identity.name)
    cluster.run(11 * SECOND)
    assert keys_count(cluster) == 2
    cluster.run(SECOND + ELECTION_US)
    assert keys_count(cluster) == 0


def test_a_repeated_command_gets_its_first_result(client: InMemoryClient, leader: Node) -> None:
    """Also the values that it read, although they have changed since."""
    client.execute(Put(b"a", b"first"))
    read = k.Txn((), (k.GetRange(b"a", b"", None, False), k.DeleteRange(b"a", b"")), ())
    first = client.ask(leader, client.write(leader, {50: read}), w.Called)
    client.execute(Put(b"a", b"second"))
    assert client.ask(leader, client.write(leader, {50: read}), w.Called) == first
    assert b"first" in first.data and client.get(leader, b"a") == b"second"


def recover(client: InMemoryClient, survivor: Node) -> None:
    """This replica continues alone in the next recovery epoch."""
    client.cluster = CLUSTER._replace(epoch=2, epoch_id=b"2" * 16)
    for action in (admin_wire.RecoverEpoch, admin_wire.OpenCluster):
        client.command(survivor, action(client.cluster))
        client.replicas.run(ELECTION_US)


def test_revisions_advance_after_a_recovery() -> None:
    """The surviving replica lacks the latest writes. Requests wait until it has
    passed their revisions. Earlier watches get "compacted".
    """
    client = upgraded(ONE_REVISION)
    cluster = client.replicas
    survivor = cluster.follower()
    cluster.cut_off.add(survivor.identity.name)
    lost = max(client.result(k.PlainPut(b"a", b"")).revision for _ in range(20))
    cluster.cut_off = set(cluster.nodes) - cluster.cut_off
    recover_without_advance(client, survivor)
    write = k.PlainPut(b"b", b"")
    assert only(client.execute(write), w.WriteRefused).reason is w.RefusalReason.NOT_READY
    assert survivor.replica.last_applied < lost < client.result(write).revision
    watch = w.Watch(1, b"a", b"", Place(lost), True, False, False, 0)
    assert client.ask(survivor, watch, w.EventsAnswer).failure is k.Failure.COMPACTED


@pytest.mark.parametrize("has_advance", [False, True])
def test_a_recovery_ends_watches(has_advance: bool) -> None:
    """Their revisions would mean other changes now. A new watch waits until the
    revisions have advanced, which it causes itself. Usually the recovery has advanced them.
    """
    client = upgraded(ONE_REVISION)
    cluster = client.replicas
    leader = client.replicas.leader()
    watcher = InMemoryClient(cluster)
    watch = w.Watch(1, b"a", b"", Place(leader.replica.last_applied), True, False, False, 9_000)
    assert not watcher.send(leader, watch)
    cluster.cut_off = set(cluster.nodes) - {leader.name}
    if has_advance:
        recover(client, leader)
    else:
        recover_without_advance(client, leader)
    assert only(watcher.take(leader), w.RequestRefused).reason is w.RefusalReason.OTHER_EPOCH
    if not has_advance:
        assert client.ask(leader, watch, w.RequestRefused).reason is w.RefusalReason.NOT_READY
    assert client.ask(leader, watch, w.EventsAnswer).failure is k.Failure.COMPACTED


def test_an_advance_is_proposed_again_only_after_a_pause() -> None:
    """Many clients may repeat their requests until it is committed."""
    requests = KeyspaceRequests(enabled(), LogWork(1), int)
    times_us = (0, RETRY_US - 1, RETRY_US)
    assert [len(requests.core_inputs(now_us)) for now_us in times_us] == [1, 0, 1]


def test_a_watch_is_told_where_the_history_begins() -> None:
    """It gets no later changes in place of the dropped ones. From there on it can continue."""
    machine = enabled(SHORT_HISTORY)
    execute(machine, *[Put(b"a", b"")] * 20)
    watch = w.Watch(1, b"a", b"", Place(3), True, False, False, 0)
    told = events_of(machine, watch)
    assert (told.failure, told.events) == (k.Failure.FORGOTTEN, ())
    assert events_of(machine, watch._replace(place=Place(told.revision - 2))).failure
    events = events_of(machine, watch._replace(place=Place(told.revision - 1))).events
    assert [event.revision for event in events] == list(range(told.revision, 23))


def test_a_late_repetition_gets_no_values_of_a_later_state() -> None:
    """If the history no longer has what the command has read, its result lacks the page."""
    machine = enabled(SHORT_HISTORY)
    read = k.Txn((), (k.GetRange(b"a", b"", None, False),), ())
    execute(machine, Put(b"a", b"first"), read)
    requests = KeyspaceRequests(machine, LogWork(1), int)
    first, (page,) = decode_result(finish(requests.result_of(read, 4)))
    assert page is not None and page.keys == (b"a",)
    execute(machine, *[Put(b"a", b"later")] * 20)
    again, pages = decode_result(finish(requests.result_of(read, 4)))
    assert (again, list(pages)) == (first, [None])


def test_deleting_tokens_by_prefix_is_audited(client: InMemoryClient, leader: Node) -> None:
    """Also if the prefix is shorter than that of the tokens."""
    client.execute(Transaction((), ((TOKEN_RECORD_PREFIX + b"a", b""),), ()))
    leader.watcher.reports.clear()
    receipt(client, k.DeletePrefix(TOKEN_RECORD_PREFIX[:-2]))
    assert [(each.kind, each.outcome) for each in leader.watcher.reports] == [
        ("remove-token", "done")
    ]


def test_a_full_store_refuses_only_what_adds_data() -> None:
    """A transaction counts with the branch that it would execute."""
    cluster = InMemoryCluster(1, data_bytes_maximum=100).create_cluster()
    client = cluster.connect()
    client.command(cluster.leader(), admin_wire.RaiseLevel(KEYSPACE))
    for operation in (GRANT, LEASED, k.PlainPut(b"a", b"")):
        assert only(client.execute(operation), w.WriteRefused).reason is w.RefusalReason.STORE_FULL
    assert not receipt(client, k.Txn((), (k.DeleteRange(b"a", b""),), LEASED.success)).failure
    assert not receipt(client, k.DeletePrefix(b"a")).failure
    assert receipt(client, k.RevokeLease(7)).failure is k.Failure.LEASE_NOT_FOUND


def test_a_full_store_has_a_small_reserve_for_claims() -> None:
    """It has 500 bytes here. A deleted key makes room only once."""
    cluster = InMemoryCluster(1, data_bytes_maximum=10_000).create_cluster()
    client = cluster.connect()
    client.command(cluster.leader(), admin_wire.RaiseLevel(KEYSPACE))
    value = bytes(9_839)
    client.execute(k.PlainPut(b"a", value))
    assert not receipt(client, GRANT).failure
    move = (k.DeleteRange(b"a"), k.PutKey(b"b", value))
    for operation in (
        k.GrantLease(8, 10_000),
        k.Txn((), (k.PutKey(b"c", b"", 7),)),
        k.Txn((), (*move, k.PutKey(b"c", b""))),
        k.Txn((), (*move, k.PutKey(b"c", bytes(180), 7))),
        k.Txn((), (*move, k.Txn((), (k.DeleteRange(b"a"), k.PutKey(b"c", value))))),
    ):
        assert only(client.execute(operation), w.WriteRefused).reason is w.RefusalReason.STORE_FULL
    assert not receipt(client, k.Txn((), (*move, k.PutKey(b"c", bytes(179), 7)))).failure


def test_a_read_can_not_write(client: InMemoryClient, leader: Node) -> None:
    """A transaction outside of the log would change only one replica."""
    nested = k.Txn((), (), (k.Txn((), (k.DeleteRange(b"a", b""),), ()),))
    assert client.send(leader, w.TxnRequest(1, True, encode_operation(nested))) == []
    assert leader.replica.service.refusals == {"malformed": 1}


def test_a_change_reaches_a_watch_at_a_follower_within_10_ms(
    cluster: InMemoryCluster, client: InMemoryClient
) -> None:
    """In a quiet cluster, at any time between two heartbeats, and for both kinds of watches."""
    follower = cluster.follower()
    for _ in range(10):
        cluster.run(13_000)
        after = cluster.leader().replica.last_applied
        events = w.Watch(2, b"a", b"", Place(after), True, False, False, 1_000)
        assert not client.send(follower, w.watch_of(1, b"a", Place(after), 1_000), events)
        client.execute(Put(b"a", b""))
        cluster.run(5_000)
        assert {type(each) for each in client.take(follower)} == {w.WatchPage, w.EventsAnswer}


@pytest.mark.parametrize("first", [GRANT, k.Txn(), k.Txn(success=(k.Txn(), k.PutKey(b"a")))])
def test_another_command_with_a_used_number_gets_the_first_receipt(
    client: InMemoryClient, leader: Node, first: k.KeyspaceWrite
) -> None:
    """Only a faulty client sends this. The receipt does not fit it, and the leader must go on."""
    other = k.Txn(success=(k.GetRange(b"a"), k.Txn(), k.Txn()))
    sequence = next(client.sequences)
    receipts = [
        decode_result(answer.data)[0]
        for operation in (first, other)
        for answer in client.send(leader, client.write(leader, {sequence: operation}))
        if isinstance(answer, w.Called)
    ]
    assert receipts == [receipts[0]] * 2
