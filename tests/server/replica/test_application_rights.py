"""What a replica does for a client with the application key, whatever that client sends."""

from typing import get_args

import pytest

from raftudp.client.locks.lock_progress import LOCK_PREFIX
from raftudp.common.old_data.levels import KEYSPACE
from raftudp.core.store import commands as c
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.changes import Place
from raftudp.core.store.keys.intervals import range_after
from raftudp.formats.encoding.keyspace import decode_result, encode_operation
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as w
from raftudp.limits import KEY_BYTES_MAXIMUM, SYSTEM_PREFIX
from raftudp.operations.administration.restore_lock import LOCK
from tests.in_memory_cluster import CLUSTER, InMemoryClient, InMemoryCluster, Node
from tests.server.replica.client_requests import list_of, parts_of

SECRET = SYSTEM_PREFIX + b"tokens/a"
LAST_SECRET = SYSTEM_PREFIX.ljust(KEY_BYTES_MAXIMUM, b"\xff")
FORBIDDEN = w.RefusalReason.FORBIDDEN


@pytest.fixture
def application(cluster: InMemoryCluster, client: InMemoryClient) -> InMemoryClient:
    """An application that uses the process ID of the administrator `client`."""
    leader = cluster.leader()
    keys = [b"raftudp/a", SECRET, SECRET + b"2", LAST_SECRET, b"raftudp/z"]
    client.send(leader, client.write(leader, {n: c.Put(k, b"v") for n, k in enumerate(keys, 1)}))
    application = InMemoryClient(cluster)
    application.origin = client.origin._replace(process=client.origin.process + b"key1")
    application.open_session(leader)
    leader.watcher.reports.clear()
    return application


@pytest.mark.parametrize(
    "operation",
    [
        c.Put(SECRET, b"x"),
        c.Delete(SECRET),
        k.PlainPut(SECRET, b"x"),
        k.Increment(SECRET, 1),
        k.DeletePrefix(SECRET),
        k.DeletePrefix(LOCK_PREFIX),
        k.DeletePrefix(LOCK_PREFIX + LOCK.encode()),
        k.RestoreKey(b"k", None, b"x", 1, 1, 0),
        k.AdvanceRevision(5),
        k.FinishRestore(5, 0),
        c.CompareAndSet(SECRET, b"v", b"x"),
        c.PutWithTtl(SECRET, b"x", 1000, None, None),
        c.RenewTtl(SECRET, b"v", 1000),
        c.Transaction(((SECRET, b"v"),), ((b"k", b"x"),), ()),
        c.Transaction((), ((b"k", b"x"), (SECRET, b"x")), ()),
        c.Transaction((), (), (SECRET,)),
        c.RestoreMachine("Bank", 0, 0, b"", b"x"),
        c.Delete(LOCK_PREFIX + LOCK.encode()),
        c.Transaction((), (), (LOCK_PREFIX + LOCK.encode(),)),
    ],
)
@pytest.mark.parametrize("in_parts", [False, True])
def test_forbidden_commands_do_not_reach_the_log(
    leader: Node, application: InMemoryClient, operation: c.Operation, in_parts: bool
) -> None:
    """The other command of the same request is executed."""
    write = application.write(leader, {1: operation, 2: c.Put(b"mine", b"x")})
    parts = parts_of(write, 50)
    *_, refused, written = application.send(leader, *(parts if in_parts else [write]))
    assert (refused.reason, refused.sequences) == (FORBIDDEN, (1,))
    assert written.results == ((2, c.Outcome.DONE, application.opened_at + 1),)


@pytest.mark.parametrize(
    "question",
    [
        w.Read(False, (w.GetRequest(1, SECRET),)),
        w.Read(True, (w.GetRequest(1, SECRET + b"absent"),)),
        list_of(1, SYSTEM_PREFIX, 10, stale=True),
        w.watch_of(1, SECRET, Place(0), 0),
        w.watch_of(1, SECRET, Place(0, 1), 0),
        w.LifetimeRequest(1, SECRET),
        w.Backup(1, bytes(16), 0),
        w.MemberBackup(1, bytes(16), 0),
        admin_wire.DigestRequest(1, 1),
        admin_wire.HistoryRequest(1, 9, 9, with_summaries=False),
        admin_wire.HistoryRequest(1, 9, 9, with_summaries=True),
        admin_wire.RestoreRequest(1),
        admin_wire.DiagnosisRequest(1),
    ],
)
def test_forbidden_questions_are_refused(
    cluster: InMemoryCluster, application: InMemoryClient, question: w.Request
) -> None:
    """The refusal is the only answer."""
    (answer,) = application.send(cluster.leader(), question)
    assert (answer.requests, answer.reason) == ((1,), FORBIDDEN)


def test_only_the_actions_that_writes_need_are_permitted(
    leader: Node, application: InMemoryClient
) -> None:
    """Every other administrative request is refused, although its challenge is valid."""
    assert isinstance(application.command(leader, admin_wire.RaiseLevel(2)), admin_wire.AdminAnswer)
    assert (
        application.command(leader, admin_wire.StartMachine()).reason is w.RefusalReason.NO_MACHINE
    )
    for action in set(get_args(admin_wire.AdminAction)) - {
        admin_wire.RaiseLevel,
        admin_wire.StartMachine,
    }:
        assert (
            application.command(leader, action(*[CLUSTER] * len(action._fields))).reason
            is FORBIDDEN
        )


@pytest.mark.parametrize("limit", [1, 2, 3, 100])
def test_lists_leave_out_the_keys_of_the_system(
    cluster: InMemoryCluster, application: InMemoryClient, limit: int
) -> None:
    """They have all other keys, and no page is empty."""
    keys = [None]
    more = True
    while more:
        request = list_of(1, b"raftudp/", limit, after=keys[-1])
        page = application.ask(cluster.leader(), request, w.RangePage).page
        assert page.keys
        keys += page.keys
        more = page.total > len(page.keys)
    assert keys[1:] == [b"raftudp/a", b"raftudp/z"]


def test_watches_leave_out_the_keys_of_the_system(
    cluster: InMemoryCluster, client: InMemoryClient, application: InMemoryClient
) -> None:
    """Also if an administrator waits for the same changes."""
    leader = cluster.leader()
    watch = w.watch_of(1, b"", Place(application.opened_at), 5000)
    assert client.send(leader, watch) == application.send(leader, watch) == []
    both = c.Transaction((), ((b"public", b"x"), (SECRET, b"x")), ())
    answers = client.send(leader, client.write(leader, {6: both}))
    assert any(SECRET in getattr(answer, "changes", b"") for answer in answers)
    (answer,) = application.take(leader)
    assert b"public" in answer.changes and SYSTEM_PREFIX not in answer.changes


def test_parts_for_an_administrator_are_not_sent_to_an_application(
    client: InMemoryClient, leader: Node, application: InMemoryClient
) -> None:
    """It knows the ID of the process and the number of the transfer."""
    client.send(leader, client.write(leader, {6: c.Put(SECRET, bytes(200_000))}))
    first, *_ = client.send(leader, w.Read(False, (w.GetRequest(1, SECRET),)))
    arrived = w.PartsArrived((w.ArrivedParts(first.transfer, b"\xff" * 4),))
    assert application.send(leader, arrived) == []
    assert client.send(leader, arrived)


def test_the_status_has_members_and_no_figures(
    cluster: InMemoryCluster, application: InMemoryClient
) -> None:
    """A client that was given one server finds the others."""
    (status,) = application.send(cluster.leader(), w.Status(1))
    assert status.membership == cluster.membership
    assert (status.term, status.commit_index, status.followers) == (0, 0, ())
    assert status.last_applied == status.last_log_index == status.last_log_term == 0
    assert status.uptime_s == 0


def test_a_forbidden_write_alone_changes_nothing(leader: Node, application: InMemoryClient) -> None:
    """The refusal is logged."""
    (refused,) = application.send(leader, application.write(leader, {1: c.Delete(SECRET)}))
    assert refused.reason is FORBIDDEN
    assert leader.replica.last_applied == application.opened_at
    assert leader.watcher.reports[-1].outcome == "forbidden"


def test_a_read_of_several_keys_returns_only_the_permitted_ones(
    leader: Node, application: InMemoryClient
) -> None:
    """The refusal is logged."""
    read = w.Read(True, (w.GetRequest(1, SECRET), w.GetRequest(2, b"raftudp/a")))
    answers = {type(answer): answer for answer in application.send(leader, read)}
    assert [result.request for result in answers[w.ReadAnswer].results] == [2]
    assert answers[w.RequestRefused].requests == (1,)
    assert leader.watcher.reports[-1].outcome == "forbidden"


def test_a_list_ends_if_only_keys_of_the_system_follow(
    leader: Node, application: InMemoryClient
) -> None:
    """The page does not announce another one."""
    application.send(leader, application.write(leader, {1: c.Delete(b"raftudp/z")}))
    page = application.ask(leader, list_of(1, b"raftudp/", 2, stale=True), w.RangePage).page
    assert (page.keys, page.total) == ((b"raftudp/a",), 1)


@pytest.mark.parametrize(
    ("key", "end", "visible"),
    [(b"\0", b"\0", [b"mine"]), (SECRET, b"", [])],
    ids=["all keys", "one secret"],
)
def test_reads_of_etcd_are_answered_without_secrets(
    leader: Node, application: InMemoryClient, key: bytes, end: bytes, visible: list[bytes]
) -> None:
    """Ranges, transactions and watches. The count does not reveal them either."""
    application.command(leader, admin_wire.RaiseLevel(KEYSPACE))
    application.execute(c.Put(b"mine", b"x"))
    fetch = k.GetRange(key, end, None, False)
    page = application.ask(
        leader, w.RangePages(1, False, fetch, 0, None, True, 0), w.RangePage
    ).page
    assert (page.total, list(page.keys)) == (len(visible), visible)
    transaction = w.TxnRequest(2, False, encode_operation(k.Txn((), (fetch,), ())))
    assert list(decode_result(application.ask(leader, transaction, w.TxnAnswer)[1])[1]) == [page]
    watch = w.Watch(3, key, end, Place(0), True, False, False, 0)
    assert [each.key for each in application.ask(leader, watch, w.EventsAnswer).events] == visible


def test_a_range_has_the_keys_that_its_client_may_see(
    cluster: InMemoryCluster, leader: Node, application: InMemoryClient
) -> None:
    """As with a list, only a range that lies within the keys of the system is refused."""

    def read(client: InMemoryClient, prefix: bytes, after: bytes | None = None) -> w.Answer:
        fetch = k.GetRange(*range_after(prefix, after), None, False)
        (answer,) = client.send(leader, w.RangePages(1, True, fetch, 0, None, False, 0))
        return answer

    assert read(application, b"raftudp/").page[:2] == (2, (b"raftudp/a", b"raftudp/z"))
    assert read(application, b"", SECRET).page.keys == (b"raftudp/z",)
    assert read(application, b"a", SECRET).page.keys == ()
    assert read(application, SECRET).reason is FORBIDDEN
    assert read(application, b"raftudp/system/", SECRET).reason is FORBIDDEN
    assert SECRET in read(InMemoryClient(cluster), SECRET).page.keys


@pytest.mark.parametrize(
    "operation",
    [
        k.Txn((), (k.PutKey(b"k"),)),
        k.Increment(b"k", 1, 7, 1_000),
        k.DeletePrefix(LOCK_PREFIX + b"raftudp-restord"),  # its range ends at the lock of restores
    ],
)
def test_commands_that_spare_the_protected_keys_reach_the_log(
    leader: Node, application: InMemoryClient, operation: c.Operation
) -> None:
    """They are not refused as a precaution."""
    application.send(leader, application.write(leader, {1: operation}))
    assert leader.state.last_applied == application.opened_at + 1


def test_these_are_all_commands_of_applications() -> None:
    permitted = {kind.__name__ for kind, one in c.DECLARATIONS.items() if one.for_applications}
    assert permitted == {
        *("OpenSession", "Put", "PlainPut", "Delete", "DeletePrefix", "CompareAndSet", "Increment"),
        *("Transaction", "Txn", "PutWithTtl", "RenewTtl", "Call", "Compact"),
        *("GrantLease", "KeepLease", "RevokeLease"),
    }
