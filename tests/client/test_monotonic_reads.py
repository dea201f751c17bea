"""A stale read never returns older data than its client has already seen."""

from typing import get_args

import pytest

from raftudp.client import results
from raftudp.client.requests import (
    NO_KEYS,
    AskMachine,
    ClientOperation,
    Get,
    ListKeys,
    Question,
    ReadChanges,
    ReadRange,
)
from raftudp.client.results import Executed, Found, Listing, RangeKeys, Replied, Written
from raftudp.client.session.monotonic_reads import REVISION_FIELDS
from raftudp.client.session.terms import INTERVAL_US, TERMS_PER_EPOCH
from raftudp.core.store import commands
from raftudp.core.store.commands import Call, CallStatus, Put
from raftudp.core.store.keys.commands import Failure, GetRange, Receipt
from raftudp.errors import ClientError, NoAnswer
from raftudp.formats.encoding.keyspace import encode_result
from raftudp.formats.wire.client_messages import Called, Read, Status, TxnAnswer, TxnRequest, Write
from tests.client.world import (
    CLUSTER,
    NOBODY,
    RECOVERED,
    SECOND,
    USE_MACHINE,
    SessionWorld,
    State,
    expect,
    for_kind,
    opened,
)

GET = Get(b"first", stale=True)
RANGE = GetRange(b"a", b"z")


def leave_behind(world: SessionWorld, name: str = "ss-2") -> None:
    """This replica has no keys, and gets the next stale read, because it has answered last."""
    world[name].state = State()
    world[name].state.commit(USE_MACHINE)
    world.ask(Question(Status(0), world[name].address))


def report(world: SessionWorld, name: str, **fields: object) -> None:
    """Change the status of a replica."""
    replica = world[name]
    replica.script = for_kind(Status, lambda one: [replica.status(one.request)._replace(**fields)])


def term_of(world: SessionWorld) -> int:
    return world.session.terms.latest[CLUSTER.cluster_id]


@pytest.mark.parametrize(
    "earlier",
    [
        Get(b"first"),
        GET,
        ListKeys(),
        ReadRange(RANGE),
        ReadChanges(b"", CLUSTER, 0, 0),
    ],
    ids=repr,
)
def test_each_result_counts_as_seen(earlier: ClientOperation) -> None:
    """Also if another client wrote the key."""
    world = SessionWorld()
    world.state.machine = opened().state.machine
    assert not isinstance(world.ask(earlier), ClientError)
    leave_behind(world)
    world.change("ss-0", "ss-1", is_up=False)
    expect(world.ask(GET, 3 * SECOND), NoAnswer, "(ss-2) are behind")
    assert len(world.received(Read)) < 20, "it pauses between its rounds"
    world["ss-1"].is_up = True
    world.state.leader = None
    assert expect(world.ask(GET), Found).item is not None


def test_each_kind_of_result_with_a_revision_counts_as_seen() -> None:
    """The session looks up the exact class, so a subclass needs its own row. A watch reports its
    revision by itself.
    """
    own = [one for one in get_args(results.Value) if one.__module__ == results.__name__]
    kinds = {*own, *(subclass for one in own for subclass in one.__subclasses__())}
    with_revision = {one for one in kinds if {"revision", "applied_index"} & set(dir(one))}
    assert with_revision - set(REVISION_FIELDS) == {results.Changes}


@pytest.mark.parametrize(
    ("write", "kind"),
    [
        (commands.Delete(b"first"), results.Deleted),
        (commands.CompareAndSet(b"first", b"1", b"2"), results.Swapped),
        (commands.Transaction((), (), (b"first",)), results.Transacted),
        (commands.Transaction((), (), (b"first",)), results.LockUnwanted),
        (commands.PutWithTtl(b"lock", b"me", 5_000, 0, 1), results.LockTaken),
    ],
)
def test_no_stale_read_is_older_than_a_write(write: ClientOperation, kind: type) -> None:
    def with_receipt(request: Write) -> list[Called]:
        sequence, _, revision = world.state.commit(*request.commands)
        client_id = world.state.applied[-1].client_id
        return [Called(client_id, sequence, revision, CallStatus.DONE, receipt)]

    world = opened()
    receipt = b"1 me" if kind is results.LockTaken else b""
    if kind in (results.LockTaken, results.LockUnwanted):
        world["ss-0"].script = for_kind(Write, with_receipt)
    result = expect(world.ask(write), kind)
    assert result and getattr(result, "value", b"") == receipt
    leave_behind(world)
    world["ss-2"].state = opened().state
    expect(world.ask(GET), Found, applied_index=result.revision)


def test_one_missing_write_is_noticed() -> None:
    """The second write takes the fast path, if the session has one."""
    world = opened()
    revision = expect(world.ask(Put(b"first", b"2")), Written).revision
    leave_behind(world)
    world["ss-2"].state = opened().state
    expect(world.ask(GET), Found, applied_index=revision)


@pytest.mark.parametrize(
    "read",
    [ListKeys(stale=True), ListKeys(stale=True, revision=2), ReadRange(RANGE, stale=True)],
    ids=repr,
)
def test_ranges_go_to_another_replica(read: ClientOperation) -> None:
    """A revision that the client knows is not reported as a future one."""
    world = opened()
    leave_behind(world)
    result = world.ask(read)
    assert isinstance(result, Listing | RangeKeys) and len(result.items) == 1


def test_transactions_go_to_another_replica() -> None:
    """Their revision is in the receipt."""
    world = opened()
    leave_behind(world)
    for replica in world.replicas.values():
        data = encode_result(Receipt(Failure.NONE, replica.applied, replica.applied), ())
        replica.script = for_kind(TxnRequest, lambda one, data=data: [TxnAnswer(one.request, data)])
    expect(world.ask(Question(TxnRequest(0, True, b""))), Executed, revision=2)


def test_queries_go_to_another_replica() -> None:
    """The log index of a command does not count as a revision of the keys."""
    world = opened()
    world.ask(Call(b"5"))
    leave_behind(world)
    expect(world.ask(AskMachine(b"", stale=True)), Replied, data=b"5")
    expect(world.ask(ListKeys(stale=True)), Listing, revision=2)


def test_a_replica_that_is_behind_still_answers_for_itself() -> None:
    """`dump` names its server, and health checks ask only for the revision."""
    world = opened()
    leave_behind(world)
    world.change("ss-0", "ss-1", is_up=False)
    expect(world.ask(ListKeys(stale=True, server=world["ss-2"].address)), Listing, items=())
    expect(world.ask(ReadRange(NO_KEYS, stale=True)), RangeKeys, current=2)


@pytest.mark.parametrize("is_lost", [False, True])
def test_reads_go_back_only_if_a_recovery_lost_writes(is_lost: bool) -> None:
    """They do not wait for a revision that no replica has."""
    world = opened()
    world.change(cluster=RECOVERED)
    for name in world.replicas if is_lost else ["ss-2"]:
        leave_behind(world, name)
    assert (expect(world.ask(GET), Found).item is None) == is_lost


def test_a_second_recovery_does_not_let_reads_go_back() -> None:
    """The client has no result from the epoch between them."""
    world = opened()
    for cluster in (RECOVERED, RECOVERED._replace(epoch=3, epoch_id=b"g" * 16)):
        world.change(cluster=cluster)
        leave_behind(world)
        assert world.session.roster.cluster == cluster
    assert expect(world.ask(GET), Found).item is not None


def test_a_health_check_after_a_recovery_does_not_let_reads_go_back() -> None:
    """It is the first result of the new epoch, and comes from a replica that is catching up."""
    world = opened()
    revision = expect(world.ask(Put(b"first", b"2")), Written).revision
    world.change(cluster=RECOVERED)
    leave_behind(world)
    world["ss-2"].state = opened().state
    expect(world.ask(ReadRange(NO_KEYS, stale=True)), RangeKeys)
    expect(world.ask(GET), Found, applied_index=revision)


def test_after_a_command_no_query_searches_for_lost_log_indexes() -> None:
    """The search would wait for the replicas that are gone."""
    world = opened()
    for _ in range(9):
        world.ask(Call(b"5"))
    world.change(cluster=RECOVERED)
    world.change("ss-1", "ss-2", is_up=False)
    world.state.machine = opened().state.machine
    world.ask(Get(b"first"))
    world.ask(Call(b"1"))
    expect(world.ask(AskMachine(b"", stale=True), SECOND // 10), Replied, data=b"1")


def test_the_term_is_known_before_the_result() -> None:
    """Also if the same leader was elected again while the client was idle."""
    world = SessionWorld(delay_us=(200, 200))
    world.session.terms.follow()
    for term in (3, 4, 5):
        report(world, "ss-0", term=term)
        for _ in range(3):
            world.ask(Put(b"first", b"1"))
            assert term_of(world) == term
        world.run_for(INTERVAL_US)
    assert list(map(type, world["ss-0"].received)).count(Status) == 3


def test_the_term_never_falls() -> None:
    """A candidate's term does not count, and a recovery raises it."""
    world = opened()
    world.session.terms.follow()
    for fields, wanted in (
        ({"term": 7}, 7),
        ({"term": 6}, 7),
        ({"term": 9, "leader": NOBODY}, 7),
        ({"term": 2, "cluster": RECOVERED}, TERMS_PER_EPOCH + 2),
    ):
        report(world, "ss-1", **fields)
        world.ask(Question(Status(0), world["ss-1"].address))
        assert term_of(world) == wanted


def test_a_replica_of_an_earlier_term_is_the_last_choice() -> None:
    """Otherwise its data would be shown with the latest term."""
    world = SessionWorld(delay_us=(200, 200))
    world.session.terms.follow()
    world.state.machine = opened().state.machine
    report(world, "ss-0", term=2)
    world.ask(Question(Status(0), world["ss-0"].address))
    leave_behind(world)
    assert expect(world.ask(GET), Found).item is not None
    world["ss-0"].is_up = False
    assert expect(world.ask(GET), Found).item is not None


def test_an_empty_replica_has_no_term() -> None:
    world = opened()
    world.session.terms.follow()
    report(world, "ss-1", cluster=None, term=9)
    world.ask(Question(Status(0), world["ss-1"].address))
    assert 9 not in world.session.terms.latest.values()


def test_a_replica_that_is_behind_is_followed_by_the_leader() -> None:
    """No other one is sure to have the data."""
    world = opened()
    leave_behind(world)
    world.ask(GET)
    assert [list(map(type, one.received)).count(Read) for one in world.replicas.values()] == [
        1,
        0,
        1,
    ]
