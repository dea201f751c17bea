"""What clients see while a replica's work takes many iterations. The shares are small here."""

from collections.abc import Callable, Sequence
from itertools import cycle
from typing import Any

import pytest

from raftudp.common.old_data.levels import KEYSPACE
from raftudp.core.consensus.vocabulary import Entry, EntryKind, Role
from raftudp.core.store.commands import Delete, Put
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.changes import Place
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import COMMAND_WORK, PUT_WORK, work_of
from raftudp.formats.encoding.changes import decode_page
from raftudp.formats.encoding.keyspace import decode_result, encode_operation
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.encoding.snapshots import SnapshotDecoder
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as w
from raftudp.limits import REPEATED_WITHIN_US, UNAPPLIED_SHARES_MAXIMUM
from raftudp.server.replica.applier import Applied, Applier
from raftudp.server.replica.received import ReceivedRequest
from raftudp.server.replica.requests import intake, range_requests, write_admission
from raftudp.server.replica.scheduling.alarms import NOW
from raftudp.server.replica.scheduling.budget import WorkBudget
from raftudp.server.replica.snapshots.compaction import Compaction
from tests.in_memory_cluster import (
    CLUSTER,
    ELECTION_US,
    InMemoryClient,
    InMemoryCluster,
    Node,
    only,
)
from tests.server.replica.client_requests import list_of
from tests.server.replica.long_commands import (
    KEYS,
    SHARE,
    begin,
    iterate_until,
    set_all,
    small_shares,
)

ALL_KEYS = k.GetRange(b"key", b"kez", None, False)


def with_old_keys(cluster: InMemoryCluster) -> InMemoryClient:
    client = cluster.connect()
    client.execute(set_all(b"old"))
    cluster.run(ELECTION_US // 10)
    client.take(cluster.leader())
    return client


def results_of(answers: Sequence[w.Answer]) -> list[w.WriteResult]:
    return [
        one for answer in answers if isinstance(answer, w.WriteAnswer) for one in answer.results
    ]


# ---- the shares


def test_background_work_grows_with_the_other_work() -> None:
    """It is small beside a single write, and a full share under load."""
    granted = []
    for foreground in (0, 1_000, 50_000):
        budget = WorkBudget(0)
        budget.spend_requests(foreground)
        budget.grant_background(is_idle=False)
        granted.append((budget.reads, budget.housekeeping))
        assert budget.work == foreground
    assert granted == [(256, 128), (1_000, 500), (4_096, 2_048)]


def test_a_large_step_of_background_work_is_paid_back() -> None:
    """But no more than one share of it. The debt does not count as work again."""
    budget = WorkBudget(0)
    budget.spend_reads(100_000)
    assert budget.work == 100_000
    iterations = 0
    while budget.reads <= 0:
        budget.begin_iteration()
        budget.grant_background(is_idle=False)
        iterations += 1
        assert budget.work == 0
    assert iterations == budget.share // 256 + 1


# ---- long commands


def test_small_writes_come_between_long_commands() -> None:
    """The long ones enter the log a few at a time, and all are executed."""
    cluster = small_shares(3)
    busy = cluster.connect()
    other = cluster.connect()
    leader = cluster.leader()
    for number in range(10):
        busy.execute(set_all(b"%d" % number))
    assert leader.replica.load.waiting >= 8
    work = leader.state.work_of(set_all(b""))
    assert leader.replica.service.log_work.work < UNAPPLIED_SHARES_MAXIMUM * SHARE + work
    other.execute(Put(b"small", b""))
    cluster.run(ELECTION_US // 10)
    (small,) = results_of(other.take(leader))
    long = results_of(busy.take(leader))
    assert [one.sequence for one in long] == list(range(1, 11))
    assert sum(one.revision < small.revision for one in long) <= 2


READERS: dict[str, tuple[w.Request, Callable[[Any], Sequence[bytes]]]] = {
    "gets": (
        w.Read(True, (w.GetRequest(1, KEYS[0]), w.GetRequest(2, KEYS[-1]))),
        lambda answer: [one.value for one in answer.results],
    ),
    "list": (
        list_of(1, b"key", 1_000, stale=True),
        lambda answer: answer.page.records,
    ),
    "range": (
        w.RangePages(1, True, ALL_KEYS, 0, None, True, 0),
        lambda answer: answer.page.records,
    ),
    "transaction": (
        w.TxnRequest(1, True, encode_operation(k.Txn((), (ALL_KEYS,), ()))),
        lambda answer: decode_result(answer.result)[1][0].records,
    ),
}


@pytest.mark.parametrize("name", READERS)
def test_no_read_sees_half_a_command(name: str) -> None:
    """Whenever it arrives, and also if the command begins between its steps."""
    cluster = small_shares()
    request, values_of = READERS[name]
    client = with_old_keys(cluster)
    leader = cluster.leader()
    readers = [InMemoryClient(cluster) for _ in range(120)]
    answers = []
    for number, reader in enumerate(readers):
        answers += reader.send(leader, request)
        if number == 30:
            client.execute(set_all(b"new"))
    cluster.run(ELECTION_US // 10)
    answers += [answer for reader in readers for answer in reader.take(leader)]
    seen = [{value[-3:] for value in values_of(answer)} for answer in answers]
    assert len(seen) >= len(readers) and seen[-1] == {b"new"}
    assert all(len(values) == 1 for values in seen)


def test_no_page_is_read_from_a_replaced_store() -> None:
    """That store is being freed. The client asks again."""
    cluster = small_shares()
    client = with_old_keys(cluster)
    leader = cluster.leader()
    service = leader.replica.service
    wanted = list_of(1, b"key", 1_000, stale=True, size_bytes=100_000)
    pages = range_requests.series(service.reads._state_machine, client.origin, wanted)
    service.sender.large_messages.send_pages(client.origin, 1, pages, cluster.now_us)
    service.drop_reading()
    cluster.run(10_000)
    assert client.take(leader) == []


def test_no_page_of_a_list_has_half_a_command() -> None:
    """Pages are read outside the turns."""
    cluster = small_shares()
    client = with_old_keys(cluster)
    leader = cluster.leader()
    pages = leader.replica.service.sender.large_messages
    begin(client, set_all(b"new"))
    service = leader.replica.service
    asked = list_of(1, b"key", 1_000, stale=True, size_bytes=100_000)
    reads = range_requests.series(service.reads._state_machine, client.origin, asked)
    pages.send_pages(client.origin, 1, reads, cluster.now_us)
    cluster.run(10_000)
    part = next(one for one in client.take(leader) if isinstance(one, w.Part))
    assert (part.data.count(b"new"), part.data.count(b"old")) == (len(KEYS), 0)


@pytest.mark.parametrize("is_waiting", [True, False], ids=["waiting", "new"])
def test_watches_get_a_long_command_as_a_whole(is_waiting: bool) -> None:
    """Both kinds."""
    cluster = small_shares()
    client = with_old_keys(cluster)
    leader = cluster.leader()
    watcher = InMemoryClient(cluster)
    after = leader.replica.last_applied
    watches = (
        w.watch_of(1, b"key", Place(after), 5_000),
        w.Watch(2, b"key", b"kez", Place(after), True, False, True, 5_000),
    )
    if is_waiting:
        watcher.send(leader, *watches)
        cluster.run(1_000)
    index = begin(client, set_all(b"new"))
    assert not watcher.send(leader, *([] if is_waiting else watches))
    cluster.run(1_000)
    changes, events = sorted(watcher.take(leader), key=lambda answer: answer.request)
    assert len(decode_page(changes.changes, after, index)) == len(KEYS)
    assert (len(events.events), events.place) == (len(KEYS), Place(index))


def test_a_lock_that_is_free_only_inside_a_command_is_not_offered() -> None:
    """The command deletes the key first, and writes it again last."""
    cluster = small_shares()
    client = with_old_keys(cluster)
    leader = cluster.leader()
    waiter = InMemoryClient(cluster)
    assigns = [k.PutKey(key, b"new", 0, False, False) for key in reversed(KEYS)]
    begin(client, k.Txn((), (k.DeleteRange(KEYS[0], b""), *assigns), ()))
    assert leader.state.get(KEYS[0]) is None
    assert not waiter.send(leader, w.LockWait(1, KEYS[0], 0, 5_000))
    cluster.run(ELECTION_US // 10)
    assert not waiter.take(leader)


def test_a_backup_and_a_digest_begin_between_commands() -> None:
    """Both are requested in the middle of one, and another long one follows at once."""
    cluster = small_shares()
    client = with_old_keys(cluster)
    leader = cluster.leader()
    administrator = InMemoryClient(cluster)
    index = begin(client, set_all(b"new"))
    client.execute(set_all(b"2nd"))
    early = admin_wire.DigestRequest(1, index - 1)
    late = admin_wire.DigestRequest(2, index)
    administrator.send(leader, early, late)
    iterate_until(cluster, lambda: leader.replica.last_applied == index)
    digest = leader.state.digest()
    cluster.run(1_000)
    assert not administrator.ask(leader, early, admin_wire.DigestAnswer).is_expected
    assert administrator.ask(leader, late, admin_wire.DigestAnswer).digest == digest
    begin(client, set_all(b"3rd"))
    client.execute(set_all(b"4th"))
    administrator.send(leader, w.Backup(3, bytes(16), 0))
    cluster.run(ELECTION_US // 10)
    client.execute(Put(b"other", b""))
    cluster.run(ELECTION_US // 10)
    block = administrator.send(leader, w.Backup(4, bytes(16), 0))[-1]
    restored = ReplicatedState(decode_command)
    for content in SnapshotDecoder().feed(block.data):
        restored.load(content)
    assert {restored.get(key).value for key in KEYS} in ({b"3rd"}, {b"4th"})


def test_a_digest_that_is_requested_just_before_a_command_ends(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """It names the index before that command. Applying must not wait for it afterwards."""
    cluster = small_shares()
    client = with_old_keys(cluster)
    leader = cluster.leader()
    index = begin(client, set_all(b"new"))
    client.execute(Put(b"other", b""))
    apply_batch = Applier._apply_batch

    def never_in_vain(applier: Applier, entries: Sequence[Entry], *rest: Any) -> None:
        assert entries, "the replica would be in an endless loop"
        apply_batch(applier, entries, *rest)

    monkeypatch.setattr(Applier, "_apply_batch", never_in_vain)
    administrator = InMemoryClient(cluster)
    request = admin_wire.DigestRequest(1, index - 1)
    while leader.replica.last_applied < index:
        administrator.send(leader, request)
    iterate_until(cluster, lambda: leader.state.get(b"other"))
    assert not administrator.ask(leader, request, admin_wire.DigestAnswer).is_expected


@pytest.mark.parametrize("value_bytes", [4_000, 8_000], ids=["in a batch", "in steps"])
def test_the_bytes_of_puts_count_when_they_are_applied(value_bytes: int) -> None:
    """A follower gets more of them at once than a share has room for."""
    cluster = InMemoryCluster(3, body_bytes=60_000).create_cluster()
    client = cluster.connect()
    follower = cluster.follower()
    cluster.run(ELECTION_US)
    first = follower.replica.last_applied
    count = 2_000
    value = bytes(value_bytes)
    entries = [
        Entry(1, EntryKind.COMMAND, client.encoded(number, Put(b"key", value)))
        for number in range(1, count + 1)
    ]
    follower.replica._committed._applier.apply(
        entries, follower.replica.budget.share, cluster.now_us
    )
    applied = follower.replica.last_applied - first
    assert 0 < work_of(0, applied * len(value)) < 1.5 * follower.replica.budget.share


@pytest.mark.parametrize("puts_per_delete", [1, 1_000])
def test_a_backlog_of_puts_is_applied_one_share_at_a_time(
    cluster: InMemoryCluster, puts_per_delete: int
) -> None:
    """Other commands between the batches of puts do not renew the allowance."""
    client = cluster.connect()
    replica = cluster.follower().replica
    cluster.run(ELECTION_US)
    operations = cycle([*[Put(b"key", b"")] * puts_per_delete, Delete(b"key")])
    entries = [
        Entry(1, EntryKind.COMMAND, client.encoded(number, operation))
        for number, operation in zip(range(1, 200), operations, strict=False)
    ]
    applier = replica._committed._applier
    first = replica.last_applied

    while (applied := replica.last_applied - first) < len(entries):
        work, _ = applier.apply(entries[applied:], SHARE, cluster.now_us)

        assert replica.last_applied - first - applied <= SHARE // PUT_WORK
        assert 0 < work < SHARE + 2 * COMMAND_WORK


# ---- snapshots


def fall_behind(client: InMemoryClient, follower: Node) -> None:
    """Write until the leader's log no longer has what the follower needs."""
    client.replicas.cut_off.add(follower.name)
    for number in range(100):
        client.execute(Put(b"later", b"%d" % number))
        iterate_until(client.replicas, lambda: not client.replicas.leader().replica.service.writes)
    assert client.replicas.leader().replica.log_entries < 20


def test_a_snapshot_begins_between_commands() -> None:
    """A follower needs one in the middle of a long command, and another one follows at once."""
    cluster = small_shares(3, Compaction(entries=4))
    client = with_old_keys(cluster)
    follower = cluster.follower()
    leader = cluster.leader()
    fall_behind(client, follower)
    cluster.run(30 * ELECTION_US)  # the leader drops the snapshot that it made meanwhile
    begin(client, set_all(b"new"))
    client.execute(set_all(b"2nd"))
    cluster.cut_off.clear()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(leader.replica._committed._applier, "apply", lambda *_: Applied(work=0))
        iterate_until(cluster, lambda: leader.replica._snapshots.awaits_pause)
    state = follower.state
    old_store = follower.state.store
    iterate_until(cluster, lambda: state.store is not old_store and not state.is_half_applied)
    assert {state.get(key).value for key in KEYS} in ({b"new"}, {b"2nd"})
    cluster.run(ELECTION_US)
    assert state.digest() == leader.state.digest()


@pytest.mark.parametrize("activity", ["command", "read"])
def test_a_snapshot_replaces_the_store_in_the_middle_of_work(activity: str) -> None:
    """Neither the rest of a command nor the rest of a read is done on the new store."""
    cluster = small_shares(3, Compaction(entries=4))
    client = with_old_keys(cluster)
    follower = cluster.follower()
    leader = cluster.leader()
    state = follower.state
    reader = InMemoryClient(cluster)
    if activity == "command":
        client.execute(set_all(b"new"))
        iterate_until(cluster, lambda: state.is_half_applied)
    else:
        reading = encode_operation(k.Txn((), (ALL_KEYS._replace(limit=0),) * 2_000, ()))
        reader.send(follower, w.TxnRequest(1, True, reading))
    del cluster.nodes[follower.name]  # its process stands still
    fall_behind(client, follower)
    cluster.cut_off.clear()
    follower.replica.budget.share = 1
    old_store = state.store
    waiting = 0
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(follower.replica._committed._applier, "apply", lambda *_: Applied(work=0))
        for _ in range(10_000):
            cluster.now_us += 100
            leader.iterate([], [], cluster.now_us)
            messages = [
                one for one in leader.addressed_messages if one.receiver == follower.identity
            ]
            cluster.deliver()
            waiting = follower.replica.load.waiting
            was_applying = state.is_half_applied
            follower.iterate(messages, [], cluster.now_us)
            answers = follower.addressed_messages
            follower.addressed_messages = []
            leader.iterate(answers, [], cluster.now_us)
            if state.store is not old_store:
                break
    assert state.store is not old_store and (was_applying if activity == "command" else waiting)
    assert not follower.replica.load.waiting
    cluster.nodes[follower.name] = follower
    follower.replica.budget.share = SHARE
    client.execute(Put(b"last", b""))
    cluster.run(ELECTION_US // 10)
    assert state.digest() == leader.state.digest()
    assert not reader.take(follower)


# ---- requests that wait


def send_together(node: Node, now_us: int, *requests: tuple[InMemoryClient, w.Request]) -> None:
    received = [ReceivedRequest(client.origin, request, CLUSTER) for client, request in requests]
    node.iterate([], received, now_us)


def test_small_requests_and_renewals_do_not_wait_behind_a_crowd() -> None:
    """They are answered in the iteration in which they arrive."""
    cluster = small_shares()
    busy = cluster.connect()
    other = cluster.connect()
    leader = cluster.leader()
    other.execute(k.GrantLease(7, 10_000))
    gets = w.Read(False, tuple(w.GetRequest(number, b"a") for number in range(1_000)))
    busy.send(leader, gets, gets._replace(stale=True))
    assert leader.replica.service.reads.alarm.due_us == NOW
    answers = other.send(leader, w.renewal_of(lease_name(7)), w.Hello(1))
    assert {type(one) for one in answers} == {w.RenewalAnswer, w.HelloAnswer}
    writes = [
        busy.write(leader, {n: Put(b"a", b""), n + 1: Put(b"b", b"")}) for n in range(1, 99, 2)
    ]
    busy.send(leader, *writes)
    other.execute(Put(b"small", b""))
    iterate_until(cluster, lambda: leader.state.get(b"small"))
    assert len(leader.replica.service.intake) > 40


def test_a_replica_that_leads_again_takes_long_commands() -> None:
    """One that it refused as a follower does not count as work in its log."""
    cluster = small_shares(3)
    client = cluster.connect()
    first = cluster.leader()
    cluster.cut_off = {first.name}
    for sequence in range(100, 160):
        client.send(first, client.write(first, {sequence: Put(b"lost", b"")}))
    cluster.run(3 * ELECTION_US)
    client.send(first, client.write(first, {200: set_all(b"refused")}))
    assert first.replica.latest_status.role is not Role.LEADER
    assert first.replica.service.log_work.has_room


def test_renewals_do_not_stop_other_reads() -> None:
    """Also if there are more of them than an iteration can answer."""
    cluster = small_shares()
    busy = cluster.connect()
    other = cluster.connect()
    leader = cluster.leader()
    busy.send(leader, *[w.renewal_of(lease_name(7))] * 50)
    assert other.get(leader, b"a") is None
    assert leader.replica.service.reads.alarm.due_us == NOW


def crowded() -> tuple[InMemoryCluster, InMemoryClient, w.Write]:
    """A long command of the client waits outside the log, behind that of another."""
    cluster = small_shares(3)
    other = cluster.connect()
    client = cluster.connect()
    leader = cluster.leader()
    write = client.write(leader, {1: Put(b"short", b""), 2: set_all(b"mine")})
    send_together(leader, cluster.now_us, (other, other.write(leader, {1: set_all(b"other")})))
    send_together(leader, cluster.now_us, (client, write))
    assert len(leader.replica.service.intake) == 1
    return cluster, client, write


def test_a_write_that_waits_is_executed_once() -> None:
    """Its repetitions join it, and none of them is refused."""
    cluster, client, write = crowded()
    leader = cluster.leader()
    for attempt in range(10, 15):
        send_together(leader, cluster.now_us, (client, write._replace(attempt=attempt)))
    assert len(leader.replica.service.intake) <= 2
    cluster.run(ELECTION_US // 10)
    answers = client.take(leader)
    assert {type(one) for one in answers} == {w.WriteAnswer}
    assert len(set(results_of(answers))) == 2
    assert leader.state.get(KEYS[0]).revision == leader.replica.last_applied


def test_a_write_that_waits_is_dropped_if_it_is_not_repeated() -> None:
    """Its client hears nothing, as if the datagram was lost."""
    cluster, client, _ = crowded()
    leader = cluster.leader()
    leader.replica.note_pause(REPEATED_WITHIN_US)
    cluster.now_us += REPEATED_WITHIN_US + 1
    leader.iterate([], [], cluster.now_us)
    cluster.run(ELECTION_US // 10)
    assert [one.sequence for one in results_of(client.take(leader))] == [1]
    assert (leader.state.get(KEYS[0]).value, leader.replica.load.dropped) == (b"other", 1)


def test_a_write_that_was_refused_after_waiting_is_never_executed() -> None:
    """The leader steps down meanwhile, and is elected again. What it had proposed is unknown."""
    cluster, client, write = crowded()
    leader = cluster.leader()
    administrator = InMemoryClient(cluster)
    cluster.cut_off.add(leader.name)
    while leader.replica.latest_status.role is Role.LEADER:
        cluster.run(ELECTION_US // 10)
    cluster.run(1_000)
    refusals = {one.sequences: (one.reason, one.attempt) for one in client.take(leader)}
    assert refusals == {
        (1,): (w.RefusalReason.PENDING_LOST, 0),
        (2,): (w.RefusalReason.NOT_LEADER, write.attempt),
    }
    cluster.cut_off.clear()
    cluster.run(ELECTION_US)
    administrator.command(cluster.leader(), admin_wire.Transfer(leader.name))
    cluster.run(ELECTION_US)
    assert cluster.leader() is leader and not leader.replica.load.waiting
    assert getattr(leader.state.get(KEYS[0]), "value", None) != b"mine"


def test_a_full_queue_drops_a_write_without_a_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    """It may be the repetition of a write that is in the log."""
    monkeypatch.setattr(intake, "WAITING_WORK_MAXIMUM", 32)
    cluster = small_shares(3)
    client = cluster.connect()
    leader = cluster.leader()
    writes = [
        client.write(leader, {n: Put(b"a", b""), n + 1: Put(b"b", b"")}) for n in range(1, 41, 2)
    ]
    send_together(leader, cluster.now_us, (client, writes[0]))
    send_together(leader, cluster.now_us, *[(client, one) for one in reversed(writes)])
    cluster.run(ELECTION_US // 10)
    answers = client.take(leader)
    assert {type(one) for one in answers} == {w.WriteAnswer}
    executed = {one.sequence for one in results_of(answers)}
    assert {1, 2} <= executed and leader.replica.load.dropped == 20 - len(executed) // 2 + 1 > 1


def test_renewals_have_a_reserve_in_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    """Other writes are refused when too many are pending."""
    monkeypatch.setattr(write_admission, "PENDING_WRITES_MAXIMUM", 1)
    cluster = InMemoryCluster(3).create_cluster()
    client = cluster.connect()
    client.command(cluster.leader(), admin_wire.RaiseLevel(KEYSPACE))
    answers = client.execute(Put(b"a", b""), Put(b"b", b""), k.KeepLease(7))
    assert only(answers[:1], w.WriteRefused).sequences == (2,)
    assert {type(one) for one in answers[1:]} == {w.WriteAnswer, w.Called}
