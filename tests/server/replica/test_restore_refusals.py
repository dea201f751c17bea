"""What a replica answers during a restore and after it, and what it logs."""

import pytest
from structlog.testing import capture_logs

from raftudp.core.store.commands import Delete, Outcome, Put, PutWithTtl
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.changes import Loss, Place
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.records import KeyValue, record_of
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.keys.visibility import RESTORE_LOCK
from raftudp.core.store.restores.commands import (
    BeginRestore,
    CancelRestore,
    Keeping,
    RestoreBlock,
    Source,
    SwitchRestore,
)
from raftudp.diagnosis.commands import NO_SITE
from raftudp.diagnosis.figures import figures_of, measurements_of
from raftudp.diagnosis.measurements import Measurements
from raftudp.diagnosis.restore_report import RestoreReport
from raftudp.feature_level import KEPT_LEASES, RESTORES
from raftudp.formats.encoding.keyspace import encode_operation
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as w
from raftudp.formats.wire.codec import decode_answer, encode_message
from raftudp.limits import LOCK_PREFIX, TOKEN_RECORD_PREFIX
from raftudp.server.replica.applier import Applied
from raftudp.server.replica.snapshots.compaction import Compaction
from raftudp.server.runtime.log.restore_log import PLACEHOLDER_UPDATES, RestoreLog
from raftudp.server.runtime.log.telemetry import Telemetry
from tests.in_memory_cluster import (
    CLUSTER,
    ELECTION_US,
    InMemoryClient,
    InMemoryCluster,
    Node,
    only,
)

RESTORING = w.RefusalReason.RESTORING
BLOCK = RestoreBlock(
    1, 0, (RecordsSlice([b"a"], [record_of(1, KeyValue(b"a", b"saved", 2, 3, 2, 0))]),)
)
SWITCH = SwitchRestore(1, 1, 0)


@pytest.fixture
def cluster() -> InMemoryCluster:
    """Its log is so short that an empty replica gets a snapshot."""
    return InMemoryCluster(3, Compaction(entries=2)).create_cluster()


@pytest.fixture(autouse=True)
def prepared(client: InMemoryClient, leader: Node) -> None:
    client.command(leader, admin_wire.RaiseLevel(RESTORES))
    client.result(PutWithTtl(RESTORE_LOCK, b"owner", 600_000, 0, 1))


def beginning(*, is_closed: bool = False, source: Source = Source.SAME_CLUSTER) -> BeginRestore:
    return BeginRestore(1, "monday", source, 1, 100, is_closed, revision=3)


def pages(key: bytes, end: bytes, revision: int = 0, *, for_etcd: bool = False) -> w.RangePages:
    entries = 0 if revision else None
    return w.RangePages(1, True, k.GetRange(key, end), revision, entries, for_etcd, 0)


def get(key: bytes, *, stale: bool = False) -> w.Read:
    return w.Read(stale, (w.GetRequest(1, key),))


def test_refused_writes_reach_no_log(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """Neither the replicated one nor that for people. Reads and locks go on, a write from before
    keeps its result, and a follower names the leader.
    """
    early = client.write(leader, {next(client.sequences): Put(b"a", b"earlier")})
    result = client.ask(leader, early, w.WriteAnswer)
    client.result(beginning())
    applied = leader.replica.last_applied
    reports = len(leader.watcher.reports)
    for write in (
        Put(b"a", b""),
        k.PlainPut(b"a", b""),
        Delete(b"a"),
        k.Txn((), (k.PutKey(b"a"),)),
    ):
        assert only(client.execute(write), w.WriteRefused).reason is RESTORING
    assert (leader.replica.last_applied, len(leader.watcher.reports)) == (applied, reports)
    assert client.ask(leader, early, w.WriteAnswer) == result
    assert client.get(leader, b"a") == b"earlier"
    assert client.result(PutWithTtl(LOCK_PREFIX + b"x", b"me", 9_000, 0, 1)).outcome is Outcome.DONE
    cluster.run(ELECTION_US)
    follower = cluster.follower()
    refused = client.ask(follower, client.write(follower, {99: Put(b"a", b"")}), w.WriteRefused)
    assert refused.reason is w.RefusalReason.NOT_LEADER


@pytest.mark.parametrize(
    "read",
    [
        get(b"a"),
        get(b"a", stale=True),
        get(TOKEN_RECORD_PREFIX + b"app"),
        pages(b"", b"\0"),
        pages(b"a", b"", for_etcd=True),
        w.TxnRequest(1, True, encode_operation(k.Txn((), (k.GetRange(b"a"),)))),
        w.Ask(1, True, b""),
        w.LifetimeRequest(1, b"a"),
        w.LeaseRequest(1, 7, None),
        w.LeaseCheck(1, 7, b"\0"),
        w.LeasesRequest(1, None),
        w.RenewLeases(1, lease_name(7)),
        w.Backup(1, bytes(16), 0),
        w.watch_of(1, b"a", Place(1), 0),
        w.Watch(1, b"a", b"", Place(9_000), True, False, True, 0),
    ],
)
def test_a_closed_store_does_not_look_empty(
    client: InMemoryClient, leader: Node, read: w.Request
) -> None:
    """Until the restore is cancelled."""
    client.execute(beginning(is_closed=True), BLOCK)
    assert client.ask(leader, read, w.RequestRefused).reason is RESTORING
    client.result(CancelRestore())
    (answer,) = client.send(leader, read)
    assert getattr(answer, "reason", None) is not RESTORING


def test_a_closed_store_is_ready_and_shows_locks(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """And its revision, which the probes of servers read."""
    client.result(beginning(is_closed=True))
    assert client.get(leader, LOCK_PREFIX + b"free") is None
    locks = client.ask(leader, pages(LOCK_PREFIX, LOCK_PREFIX + b"z"), w.RangePage)
    assert locks.page.keys == (RESTORE_LOCK,)
    client.ask(leader, pages(b"", b"", for_etcd=True), w.RangePage)
    new = cluster.restart(cluster.follower().name)
    cluster.run(5 * ELECTION_US)
    assert new.replica.state(cluster.now_us) == "ready"
    assert client.ask(new, get(b"a", stale=True), w.RequestRefused).reason is RESTORING


def test_a_write_right_behind_the_beginning_is_refused_when_it_is_applied(
    client: InMemoryClient,
) -> None:
    """The leader has accepted it before the restore began."""
    both = only(client.execute(beginning(is_closed=True), Delete(b"a")), w.WriteAnswer)
    assert [one.outcome for one in both.results] == [Outcome.DONE, Outcome.RESTORING]


@pytest.mark.parametrize("source", Source)
@pytest.mark.parametrize("distance", [0, 1])
def test_no_watch_and_no_list_continues_across_the_switch(
    cluster: InMemoryCluster, client: InMemoryClient, source: Source, distance: int
) -> None:
    """This holds for waiting and new watches, at the latest revision, and after a snapshot."""
    client.execute(Put(b"a", b"earlier"), Put(b"gone", b""), beginning(source=source), BLOCK)
    last = client.result(PutWithTtl(LOCK_PREFIX + b"x", b"me", 600_000, 0, 1)).revision - distance
    watches = [w.watch_of(n, key, Place(last), 5_000) for n, key in enumerate((b"a", b"g", b"q"))]
    for number, keys in enumerate([(b"a", b""), (b"gone", b""), (b"a", b"z")], 3):
        watches.append(w.Watch(number, *keys, Place(last), True, True, False, 5_000))

    def check(answers: list[w.Answer]) -> None:
        assert [one.loss for one in answers if type(one) is w.WatchPage] == [Loss.RESTORED] * 3
        assert sum(bool(one.failure) for one in answers if type(one) is w.EventsAnswer) == 3

    watcher = InMemoryClient(cluster)
    for node in cluster.nodes.values():
        assert not watcher.send(node, *watches)
    assert client.result(SWITCH).outcome is Outcome.DONE
    cluster.run(ELECTION_US)
    for node in cluster.nodes.values():
        check(watcher.take(node))
    new = cluster.restart(cluster.follower().name)
    cluster.run(5 * ELECTION_US)
    assert not new.state.switched_at
    for node in cluster.nodes.values():
        check(watcher.send(node, *watches))
        for keys in ((b"a", b""), (b"a", b"z"), (LOCK_PREFIX, b"")):
            for for_etcd in (False, True):
                page = watcher.ask(node, pages(*keys, last, for_etcd=for_etcd), w.RangePage)
                assert page.failure is k.Failure.COMPACTED


@pytest.mark.parametrize("source", Source)
def test_a_watch_inside_kept_prefixes_continues(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node, source: Source
) -> None:
    """It also gets a deletion from just before the switch. A wider watch ends."""
    client.command(leader, admin_wire.RaiseLevel(KEPT_LEASES))
    first = Place(client.result(Put(b"k/gone", b"")).revision)
    begin = beginning(source=source)._replace(keeping=Keeping(prefixes=(b"k/", b"k/a", b"r")))
    client.execute(begin, BLOCK, Delete(b"k/gone"), SWITCH, Put(b"k/next", b""))
    watcher = InMemoryClient(cluster)

    def events(key: bytes, end: bytes, place: Place) -> w.EventsAnswer:
        return watcher.ask(leader, w.Watch(1, key, end, place, True, True, True, 0), w.EventsAnswer)

    before = events(b"k/b", b"k0", first)
    after = events(b"k/b", b"k0", before.place)
    assert [one.key for one in before.events + after.events] == [b"k/gone", b"k/next"]
    assert events(b"k/", b"k1", first).failure is k.Failure.COMPACTED
    for prefix, loss in ((b"k/", Loss.NONE), (b"k", Loss.RESTORED), (b"r", Loss.RESTORED)):
        assert watcher.ask(leader, w.watch_of(2, prefix, first, 0), w.WatchPage).loss is loss
    client.execute(beginning(source=source), BLOCK, SWITCH, begin, BLOCK, SWITCH)
    assert events(b"k/", b"k0", after.place).failure is k.Failure.COMPACTED


def test_each_step_is_logged_once(client: InMemoryClient, leader: Node) -> None:
    """An interruption says what to type."""
    with capture_logs() as lines:
        log = RestoreLog(Telemetry("ss-0"), NO_SITE)
        for step in (
            beginning(),
            BLOCK,
            SWITCH,
            beginning(),
            Delete(RESTORE_LOCK),
            CancelRestore(),
        ):
            client.result(step)
            for _ in range(2):
                log.update(leader.state)
    events = [line["event"].removeprefix("restore_") for line in lines]
    assert events == ["began", "finished", "began", "interrupted", "cancelled"]
    assert "--cancel" in lines[3]["what_to_do"]


def test_a_cluster_that_opens_for_a_restore_never_looks_empty() -> None:
    """Not for stale reads before the opening either. The log gives the command time to begin."""
    new = InMemoryCluster(3).create_cluster(is_open=False)
    client = InMemoryClient(new)
    for action in (admin_wire.OpenForRestore(CLUSTER), admin_wire.OpenCluster(CLUSTER)):
        for node in new.nodes.values():
            client.ask(node, get(b"a", stale=True), w.RequestRefused)
        client.command(new.leader(), action)
        new.run(ELECTION_US)
        assert client.ask(new.leader(), get(b"a"), w.RequestRefused).reason is RESTORING
    with capture_logs() as lines:
        log = RestoreLog(Telemetry("ss-0"), NO_SITE)
        for _ in range(PLACEHOLDER_UPDATES + 1):
            assert not lines
            log.update(new.leader().state)
    assert [line["event"] for line in lines] == ["restore_interrupted"]


def test_a_replica_that_has_not_applied_the_opening_does_not_look_empty(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """It knows that the opening is committed, but its budget ends before the pending restore."""
    new = InMemoryCluster(3).create_cluster(is_open=False)
    client = InMemoryClient(new)
    follower = new.follower()
    monkeypatch.setattr(follower.replica._committed._applier, "apply", lambda *_: Applied(work=0))
    client.command(new.leader(), admin_wire.OpenForRestore(CLUSTER))
    while not follower.replica.latest_status.is_open:
        new.now_us = new.leader().replica.next_deadline()
        client.send(new.leader())
    assert follower.state.restore is None
    client.ask(follower, get(b"a", stale=True), w.RequestRefused)


def test_opening_for_a_restore_leaves_an_open_cluster_alone(
    client: InMemoryClient, leader: Node
) -> None:
    """Each `restore` sends it, also before the confirmation."""
    client.command(leader, admin_wire.OpenForRestore(CLUSTER))
    assert client.result(Put(b"a", b"")).outcome is Outcome.DONE


def test_any_name_of_a_file_fits_into_a_diagnosis() -> None:
    """A client would drop the whole answer."""
    restore = RestoreReport("ä" * 100 + "/mon\nday", 7, True, False)
    told = admin_wire.DiagnosisAnswer(1, (), "", figures_of(Measurements(restore=restore)))
    answer = only([decode_answer(encode_message(told))], admin_wire.DiagnosisAnswer)
    report = measurements_of(answer).restore
    assert report == ("..." + "ä" * 22 + "/mon?day", 7, True, False, False)
