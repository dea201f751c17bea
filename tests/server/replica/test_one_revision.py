"""All requests name the same revisions, which never fall and never repeat."""

import pytest

from raftudp.common.old_data.levels import KEYSPACE, MACHINES, ONE_REVISION
from raftudp.core.consensus.vocabulary import FIRST_EPOCH
from raftudp.core.store.commands import Delete, Outcome, Put, PutWithTtl, RenewTtl, Transaction
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.changes import Loss, Place
from raftudp.core.store.keys.records import revision_of
from raftudp.core.store.keys.revisions import STEP
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.formats.encoding.changes import decode_page
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as w
from raftudp.limits import ADVANCES_KEPT
from raftudp.server.replica.requests.write_requests import WriteRequests
from tests.in_memory_cluster import ELECTION_US, InMemoryClient, InMemoryCluster, Node, only
from tests.server.replica.client_requests import list_of
from tests.server.replica.upgraded_cluster import recover, recover_without_advance, upgraded

HIGH = 10**12


@pytest.fixture
def earlier_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leaders accept writes below the floor, as those of earlier releases did."""
    begin_iteration = WriteRequests.begin_iteration

    def begin_without_floor(writes: WriteRequests, *, leads: bool) -> None:
        begin_iteration(writes, leads=leads)
        if writes._admission.keyspace.epoch == FIRST_EPOCH:
            writes._refusal_of_new = None

    monkeypatch.setattr(WriteRequests, "begin_iteration", begin_without_floor)
    monkeypatch.setattr("raftudp.server.replica.requests.write_requests.SERVING_LEVEL", 0)


def raise_level(client: InMemoryClient, level: int) -> None:
    client.command(client.replicas.leader(), admin_wire.RaiseLevel(level))
    client.replicas.run(ELECTION_US)


def get(client: InMemoryClient, key: bytes) -> tuple[int, int]:
    """The revision of a key, and the current one."""
    read = w.Read(False, (w.GetRequest(client.request(), key),))
    answer = client.ask(client.replicas.leader(), read, w.ReadAnswer)
    return answer.results[0].revision, answer.applied_index


def watch(client: InMemoryClient, node: Node, after: int) -> tuple[list[tuple[bytes, int]], int]:
    """The keys and revisions of all changes, and the next position."""
    answer = client.ask(node, w.watch_of(client.request(), b"", Place(after), 0), w.WatchPage)
    assert answer.loss is Loss.NONE
    changes = decode_page(answer.changes, after, answer.revision)
    return [(change.key, change.revision) for change in changes], answer.place.after


def lose_writes(client: InMemoryClient) -> tuple[Node, list[int]]:
    """A follower misses 30 writes of the key `a`. Returns it, and their revisions."""
    cluster = client.replicas
    survivor = cluster.follower()
    cluster.cut_off = {survivor.name}
    lost = [client.result(Put(b"a", b"lost")).revision for _ in range(30)]
    cluster.cut_off = set(cluster.nodes) - {survivor.name}
    return survivor, lost


def test_a_new_cluster_has_the_newest_level(cluster: InMemoryCluster) -> None:
    """No first use waits for a member that is missing."""
    assert {node.state.level for node in cluster.nodes.values()} == {LEVEL_SUPPORTED}


def test_all_answers_name_the_revision_of_etcd(client: InMemoryClient, leader: Node) -> None:
    """Also those of commands without a change, and repeated ones from before an advance."""
    first = client.write(leader, {90: Put(b"a", b"1")})
    before = client.ask(leader, first, w.WriteAnswer).results[0].revision
    client.execute(k.AdvanceRevision(HIGH))
    assert client.result(Put(b"b", b"2")).revision == HIGH + 1
    assert client.result(k.PlainPut(b"c", b"3")).revision == HIGH + 2
    assert client.result(Delete(b"absent"))[1:] == (Outcome.ABSENT, HIGH + 2)
    assert client.result(Transaction(((b"b", 1),), (), ()))[1:] == (Outcome.DIFFERENT, HIGH + 2)
    assert only(client.execute(k.DeletePrefix(b"absent")), w.Called).revision == HIGH + 2
    assert (get(client, b"a"), get(client, b"b")) == ((before, HIGH + 2), (HIGH + 1, HIGH + 2))
    listed = client.ask(leader, list_of(client.request(), b"", 9), w.RangePage)
    assert (listed.revision, listed.has_indexes) == (HIGH + 2, False)
    assert list(map(revision_of, listed.page.records)) == [before, HIGH + 1, HIGH + 2]
    assert client.ask(leader, first, w.WriteAnswer).results[0].revision == before
    leased = client.result(PutWithTtl(b"b", b"4", 9_000, HIGH + 1, None))
    assert client.result(RenewTtl(b"b", leased.revision, 9_000))[1:] == leased[1:]
    assert leased.outcome is Outcome.DONE


def test_clients_that_wait_for_a_lock_get_rising_places(client: InMemoryClient) -> None:
    """The queue is in the order of these revisions, so each failed attempt has its own."""
    places = [client.result(PutWithTtl(b"lock", b"", 9_000, 0, 1)).revision for _ in range(4)]
    assert places == sorted(set(places)) and get(client, b"lock") == (places[0], places[-1])


def test_a_watch_continues_across_an_advance(client: InMemoryClient, leader: Node) -> None:
    """As in `restore --replace`. A replica that lacks the advance answers once it has it."""
    cluster = client.replicas
    follower = client.replicas.follower()
    start = get(client, b"")[1]
    first = client.result(Put(b"a", b"")).revision
    deleted = client.result(Delete(b"a")).revision
    cluster.cut_off = {follower.name}
    client.execute(k.AdvanceRevision(HIGH), Put(b"b", b""))
    changes = [(b"a", first), (b"a", deleted), (b"b", HIGH + 1)]
    assert watch(client, leader, start) == (changes, HIGH + 1)
    assert watch(client, leader, deleted) == (changes[2:], HIGH + 1)
    assert not client.send(follower, w.watch_of(client.request(), b"", Place(HIGH + 1), 5_000))
    client.execute(Put(b"c", b""))
    cluster.cut_off = set()
    cluster.run(ELECTION_US)
    copies = set(client.take(follower))  # the answer is sent again, because no request follows it
    answer = only(list(copies), w.WatchPage)
    (change,) = decode_page(answer.changes, HIGH + 1, answer.revision)
    assert (change.key, change.revision) == (b"c", HIGH + 2)


def test_a_watch_ends_if_its_advance_was_dropped(client: InMemoryClient, leader: Node) -> None:
    """Its place in the log is not known any more. A guess would skip changes."""
    client.execute(k.AdvanceRevision(HIGH))
    start = get(client, b"")[1]
    client.execute(Put(b"a", b""), *[k.AdvanceRevision(0)] * ADVANCES_KEPT)
    written = client.result(Put(b"b", b"")).revision
    lost = client.ask(leader, w.watch_of(client.request(), b"", Place(start), 0), w.WatchPage)
    assert lost.loss is Loss.DROPPED
    assert lost.revision > start + 1
    assert watch(client, leader, lost.revision) == ([(b"b", written)], written)


@pytest.mark.usefixtures("earlier_writes")
def test_numbers_from_before_the_level_keep_working() -> None:
    """Clients of a cluster that 0.5.0 has restored hold log indexes in expectations and watches."""
    client = upgraded(KEYSPACE)
    leader = client.replicas.leader()
    client.execute(k.AdvanceRevision(HIGH))
    client.execute(Put(b"a", b""), Put(b"b", b""))
    held = leader.replica.last_applied - 1
    other = leader.replica.last_applied
    client.result(Delete(b"absent"))
    position = get(client, b"a")[1]
    assert held < other < position < STEP
    raise_level(client, ONE_REVISION)
    assert get(client, b"a")[0] == HIGH + 1
    written = client.result(Transaction(((b"a", held), (b"b", HIGH + 2)), ((b"a", b""),), ()))
    assert written.outcome is Outcome.DONE
    assert watch(client, leader, held)[0] == [(b"b", HIGH + 2), (b"a", written.revision)]
    assert watch(client, leader, position) == ([(b"a", written.revision)], written.revision)
    index = leader.replica.last_applied
    assert client.result(Transaction(((b"a", index),), (), ())).outcome is Outcome.DIFFERENT


@pytest.mark.parametrize("level", [MACHINES, KEYSPACE, ONE_REVISION])
@pytest.mark.usefixtures("earlier_writes")
def test_the_revision_of_a_lost_write_matches_no_later_one(level: int) -> None:
    """Otherwise a transaction would overwrite a value that it has never seen."""
    client = upgraded(level)
    survivor, lost = lose_writes(client)
    recover(client, survivor)
    client.open_session(survivor)
    for _ in lost:
        assert client.result(Put(b"a", b"unseen")).revision > lost[-1]
    for _ in range(3):
        client.result(Put(b"a", b"unseen"))
        outcomes = {client.result(Transaction(((b"a", one),), (), ())).outcome for one in lost}
        assert outcomes == {Outcome.DIFFERENT}


@pytest.mark.parametrize("kind", ["put", "get", "list"])
def test_the_first_request_after_a_recovery_waits_for_the_advance(kind: str) -> None:
    """It arrives before the leader has appended it."""
    client = upgraded(ONE_REVISION)
    survivor, lost = lose_writes(client)
    recover_without_advance(client, survivor)
    requests: dict[str, w.Request] = {
        "put": client.write(survivor, {99: Put(b"a", b"")}),
        "get": w.Read(False, (w.GetRequest(1, b"a"),)),
        "list": list_of(1, b"", 9),
    }
    (refused,) = client.send(survivor, requests[kind])
    assert isinstance(refused, w.WriteRefused | w.RequestRefused)
    assert refused.reason is w.RefusalReason.NOT_READY
    client.send(survivor, w.Hello(2))
    assert get(client, b"a")[1] > lost[-1]


def test_revisions_rise_through_a_second_recovery(client: InMemoryClient) -> None:
    """Its survivor has missed the advance of the first one. The clock does not help here."""
    cluster = client.replicas
    second = cluster.follower()
    first = next(n for n in cluster.nodes.values() if n not in (second, cluster.leader()))
    cluster.cut_off = set(cluster.nodes) - {first.name}
    recover(client, first)
    client.open_session(first)
    lost = client.result(Put(b"a", b"")).revision
    cluster.cut_off = set(cluster.nodes) - {second.name}
    recover(client, second)
    client.open_session(second)
    assert client.result(Put(b"a", b"")).revision > lost > STEP


@pytest.mark.parametrize("level", [KEYSPACE, ONE_REVISION])
@pytest.mark.usefixtures("earlier_writes")
def test_unconfirmed_writes_of_the_survivor_get_a_new_revision(level: int) -> None:
    """The survivor was a leader that was cut off. Its successor gave their revisions to others."""
    client = upgraded(level)
    cluster = client.replicas
    other = client.replicas.connect()
    confirmed = client.result(Put(b"confirmed", b"")).revision
    client.execute(k.GrantLease(7, 900_000))
    survivor = cluster.leader()
    cluster.cut_off = {survivor.name}
    leased = k.Txn((), (k.PutKey(b"leased", b"v", 7),))
    unconfirmed = (PutWithTtl(b"timed", b"v", 900_000, None, None), Put(b"a", b"unseen"), leased)
    other.send(survivor, other.write(survivor, dict(enumerate(unconfirmed, 50))))
    cluster.run(2 * ELECTION_US)
    lost = client.result(Put(b"a", b"mine")).revision
    cluster.cut_off = set(cluster.nodes) - {survivor.name}
    recover(client, survivor)
    client.open_session(survivor)

    overwrite = Transaction(((b"a", lost),), ((b"a", b""),), ())
    assert client.result(overwrite).outcome is Outcome.DIFFERENT
    store = survivor.state.store
    items = {item.key: item for item in store.items()}
    assert items.pop(b"confirmed").revision == confirmed
    assert {(item.revision, item.version) for item in items.values()} == {(store.revision, 1)}
    assert (items[b"a"].value, items[b"leased"].lease) == (b"unseen", 7)
    assert store.ttls.get(b"timed") is not None


def test_an_advance_long_after_a_recovery_changes_no_key() -> None:
    """Clients have seen the revisions since then, and hold locks with them."""
    client = upgraded(ONE_REVISION)
    written = client.result(Put(b"kept", b"")).revision
    survivor, _ = lose_writes(client)
    recover_without_advance(client, survivor)
    client.execute(Put(b"b", b"starts the advance"))
    client.replicas.run(ELECTION_US)
    revision, current = get(client, b"kept")
    assert revision == written < STEP < current
