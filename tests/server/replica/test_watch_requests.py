"""Watches wait for changes, and are answered once for each request."""

from unittest import mock

from raftudp.common.old_data.levels import TRANSACTIONS
from raftudp.core.consensus.state import NEVER
from raftudp.core.store.commands import Delete, Put, Transaction
from raftudp.core.store.keys.changes import Loss, Place
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding.changes import decode_page
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire.client_messages import (
    Answer,
    RefusalReason,
    RequestRefused,
    WatchPage,
    watch_of,
)
from raftudp.limits import REPEATED_WITHIN_US, SYSTEM_PREFIX, VALUE_BYTES_MAXIMUM, WATCHES_MAXIMUM
from raftudp.server.replica.received import Origin
from raftudp.server.replica.requests import watch_answers
from raftudp.server.replica.requests.watch_requests import TICK_US
from tests.core.store.applying import SHORT_HISTORY
from tests.in_memory_cluster import (
    CLUSTER,
    ELECTION_US,
    InMemoryClient,
    InMemoryCluster,
    only,
)
from tests.server.replica.watched_store import SECOND, WatchedStore


def changes_in(answer: Answer) -> list[tuple[bytes, bytes | None, int]]:
    assert isinstance(answer, WatchPage)
    return [change[:3] for change in decode_page(answer.changes, 0, answer.revision)]


def test_a_watch_waits_for_a_key_with_its_prefix() -> None:
    """Other keys do not end the waiting. The answer has all changes of the iteration."""
    store = WatchedStore()
    assert store.watch(1, b"a/", 1) == []
    assert store.change(Put(b"b", b"1"), Put(b"a", b"1")) == []
    (answer,) = store.change(Put(b"a/1", b"x"), Delete(b"b"), Delete(b"a/1"))
    assert changes_in(answer) == [(b"a/1", b"x", 4), (b"a/1", None, 6)]
    assert isinstance(answer, WatchPage)
    assert (answer.loss, answer.revision, answer.place) == (Loss.NONE, 6, Place(6))
    assert store.change(Put(b"a/1", b"y")) == []


def test_a_watch_that_has_all_changes_waits_without_a_search() -> None:
    store = WatchedStore()
    store.change(Put(b"a", b"1"))

    with mock.patch.object(store.turns, "add") as add_job:
        assert store.watch(1, b"a", store.machine.store.revision) == []
    add_job.assert_not_called()

    (answer,) = store.change(Put(b"a", b"2"))
    assert changes_in(answer) == [(b"a", b"2", 3)]


def test_a_watch_that_has_all_changes_and_may_not_wait_is_answered_at_once() -> None:
    store = WatchedStore()
    store.change(Put(b"a", b"1"))

    (answer,) = store.watch(1, b"a", store.machine.store.revision, wait_ms=0)
    assert changes_in(answer) == []


def test_a_watch_that_is_behind_is_answered_at_once() -> None:
    """It gets what it lacks, and nothing that it has."""
    store = WatchedStore()
    store.change(Put(b"a", b"1"), Put(b"a", b"2"), Put(b"a", b"3"))
    (answer,) = store.watch(1, b"a", 2)
    assert changes_in(answer) == [(b"a", b"2", 3), (b"a", b"3", 4)]


def test_a_change_is_found_at_the_end_of_a_long_history() -> None:
    """The search takes several iterations. The watch gets no answer without changes meanwhile, and
    a repeated request does not start it again.
    """
    store = WatchedStore(HistoryLimits(block_changes=2))
    store.change(*[Put(b"b", b"")] * 20_000, Put(b"a", b"1"))
    assert store.watch(1, b"a", 1) == store.watch(1, b"a", 1) == []
    (answer,) = store.watch(1, b"a", 1)
    assert changes_in(answer) == [(b"a", b"1", 20_002)]


def test_a_quiet_watch_learns_that_nothing_changed() -> None:
    """So a client can continue from there, even if the old changes are dropped meanwhile."""
    store = WatchedStore()
    assert store.watch(1, b"a", 1) == []
    assert store.change(*[Put(b"b", b"")] * 50) == []
    assert store.run_for(SECOND - 1) == []
    assert store.run_for(2 * TICK_US) == [WatchPage(1, Loss.NONE, 51, Place(51), b"")]
    assert store.watches.alarm.deadline_us() == NEVER


def test_without_waiting_the_answer_comes_at_once() -> None:
    """A client asks like that to learn whether a replica answers at all."""
    assert WatchedStore().watch(1, b"a", 1, wait_ms=0) == [
        WatchPage(1, Loss.NONE, 1, Place(1), b"")
    ]


def test_a_repeated_request_has_one_answer() -> None:
    """The later one counts."""
    store = WatchedStore()
    for _ in range(3):
        assert store.watch(1, b"a", 1) == []
    assert len(store.watches) == 1
    assert len(store.change(Put(b"a", b"1"))) == 1
    assert len(store.watches) == 0


def test_changes_that_were_dropped_are_not_skipped() -> None:
    """The answer tells where the history begins, so that the client asks another replica."""
    store = WatchedStore(SHORT_HISTORY)
    store.change(*[Put(b"b", b"")] * 10, *[Put(b"a", b"")] * 50)
    begins_after = store.machine.history.begins_after
    assert store.watch(1, b"b", 5) == [WatchPage(1, Loss.DROPPED, begins_after, Place(0), b"")]


def test_a_quiet_watch_resumes_from_before_the_history() -> None:
    """None of its changes were dropped. The client must not take the answer for a loss."""
    store = WatchedStore(SHORT_HISTORY)
    store.change(Put(b"b1", b""), *[Put(b"a", b"")] * 50)
    assert store.watch(1, b"b", 2, wait_ms=0) == [WatchPage(1, Loss.NONE, 52, Place(52), b"")]
    store.change(Put(b"b2", b"x"))
    (answer,) = store.watch(1, b"b", 2)
    assert changes_in(answer) == [(b"b2", b"x", 53)]


def test_an_installed_snapshot_ends_the_waiting() -> None:
    """The replica does not know what changed before it."""
    store = WatchedStore()
    loaded = ReplicatedState(decode_command)
    loaded.finish_loading(100)
    store.watch(1, b"a", 1)
    store.machine.swap(loaded)
    assert store.change() == [WatchPage(1, Loss.NOT_APPLIED, 100, Place(0), b"")]


def test_a_watch_ahead_of_the_replica_waits_for_it() -> None:
    """It sees no change twice. If the replica stays behind, the client asks another one."""
    store = WatchedStore()
    assert store.watch(1, b"a", 3) == []
    assert store.change(Put(b"a", b"1"), Put(b"a", b"2")) == []
    (answer,) = store.change(Put(b"a", b"3"))
    assert changes_in(answer) == [(b"a", b"3", 4)]
    assert store.watch(1, b"a", 9) == []
    assert only(store.run_for(2 * SECOND), RequestRefused).reason is RefusalReason.NOT_READY


def test_a_replica_without_a_leader_refuses_quiet_watches() -> None:
    """It may be cut off, and never learn of changes. What it has is still true."""
    store = WatchedStore()
    store.change(Put(b"a", b"1"))
    store.unable = RefusalReason.NOT_READY
    assert len(changes_in(*store.watch(1, b"a", 1))) == 1
    store.watch(1, b"a", 2)
    assert only(store.run_for(2 * SECOND), RequestRefused)


def test_many_watches_of_one_prefix_share_the_work() -> None:
    """The changes are searched and encoded once, and all get them within a few iterations."""
    store = WatchedStore()
    for number in range(1_000):
        store.watch(number, b"a", 1)
        store.now_us += 1_000  # they asked at different times
        if number % 100 == 0:
            store.change(Put(b"b", b""))
    with mock.patch.object(watch_answers, "encode_page", wraps=watch_answers.encode_page) as encode:
        answers = store.change(Put(b"a", b"1"))
        assert 1 < len(answers) < 1_000
        answers += store.run_for(0)
    assert encode.call_count == 1 and len(answers) == 1_000
    assert len({answer[1:] for answer in answers}) == 1


def test_a_client_gets_a_large_revision_in_pages() -> None:
    """A page ends within a revision only if it has nothing else. The keys of the system are left
    out for applications.
    """
    store = WatchedStore()
    keys = [b"s%04d" % number for number in range(1_500)]
    secret = SYSTEM_PREFIX + b"secret"
    store.machine.apply_level(2, TRANSACTIONS)
    store.change(Put(b"a", b""), Transaction((), tuple((key, b"") for key in [*keys, secret]), ()))
    request = watch_of(1, b"", Place(1), 0)
    pages = []
    for _ in range(3):
        page = only(store.ask(request, is_application=True) + store.run_for(0), WatchPage)
        pages.append(([key for key, _, _ in changes_in(page)], page.place))
        request = watch_of(1, b"", page.place, 0)
    last = store.machine.last_applied
    assert pages == [
        ([b"a"], Place(last - 1)),
        (keys[:1_000], Place(last - 1, 1_000)),
        (keys[1_000:], Place(last)),
    ]


def test_a_client_is_told_why_changes_are_missing() -> None:
    """A short history, a snapshot, or a deleted range whose keys don't fit."""

    def loss_after(store: WatchedStore, after: int) -> tuple[Loss, int]:
        return only(store.watch(1, b"a", after), WatchPage)[1:3]

    store = WatchedStore(SHORT_HISTORY)
    loaded = ReplicatedState(decode_command)
    store.change(*[Put(b"a%d" % number, b"") for number in range(50)])
    assert loss_after(store, 1) == (Loss.DROPPED, store.machine.history.begins_after)
    store = WatchedStore(SHORT_HISTORY._replace(single_deletions=2))
    store.change(*[Put(b"a%d" % number, b"") for number in range(50)])
    store.machine.store.delete_interval(b"a", b"b", 52)
    while store.machine.store.needs_clean_up:
        store.machine.store.clean_up()
    assert loss_after(store, 51) == (Loss.DELETED_RANGE, 52)
    loaded.finish_loading(100)
    store.machine.swap(loaded)
    assert loss_after(store, 51) == (Loss.NOT_APPLIED, 100)


def test_a_search_whose_client_has_gone_is_dropped() -> None:
    """The request was not repeated. Nothing of the watch is left."""
    store = WatchedStore(HistoryLimits(block_changes=2))
    store.change(*[Put(b"b", b"")] * 20_000)
    store.watch(1, b"a", 1)
    store.now_us += REPEATED_WITHIN_US + 1
    assert store.answer() == []
    assert (len(store.watches), len(store.turns), store.budget.dropped) == (0, 0, 1)


def test_a_replica_has_room_for_a_limited_number_of_watches() -> None:
    """Further ones are refused, and their clients ask other replicas."""
    store = WatchedStore()
    for number in range(WATCHES_MAXIMUM):
        store.watches.receive(
            Origin(("a", 1), number.to_bytes(16)), watch_of(1, b"", Place(1), 1), 0
        )
    refused = only(store.watch(WATCHES_MAXIMUM, b"", 1)[-1:], RequestRefused)
    assert refused.reason is RefusalReason.OVERLOADED


def test_clients_that_disappear_leave_nothing_behind() -> None:
    """Their watches end by themselves."""
    store = WatchedStore()
    for number in range(50):
        store.watch(number, b"%d" % number, 1)
    store.run_for(2 * SECOND)
    assert len(store.watches) == 0
    assert (
        not store.watches._without_changes
        and not store.watches._lengths
        and not store.watches._ends
    )


def test_every_replica_serves_watches(cluster: InMemoryCluster, client: InMemoryClient) -> None:
    """A follower as well as the leader, large values too."""
    watcher = InMemoryClient(cluster)
    for node in cluster.nodes.values():
        after = node.replica.last_applied
        assert watcher.send(node, watch_of(watcher.request(), b"w", Place(after), 5_000)) == []
    value = bytes(VALUE_BYTES_MAXIMUM // 4)
    client.execute(Put(b"w", value))
    cluster.run(ELECTION_US)
    assert all(watcher.take(node) for node in cluster.nodes.values())


def test_another_epoch_is_refused(cluster: InMemoryCluster) -> None:
    """Revisions of another recovery epoch mean something else."""
    watcher = InMemoryClient(cluster)
    watcher.cluster = CLUSTER._replace(epoch=7)
    refused = watcher.ask(cluster.follower(), watch_of(1, b"", Place(1), 0), RequestRefused)
    assert refused.reason is RefusalReason.OTHER_EPOCH


def test_an_isolated_follower_sends_its_watches_away(cluster: InMemoryCluster) -> None:
    """It knows no leader any more, so it does not say that nothing has changed."""
    follower = cluster.follower()
    watcher = InMemoryClient(cluster)
    cluster.cut_off.add(follower.name)
    cluster.run(ELECTION_US)
    after = follower.replica.last_applied
    assert watcher.send(follower, watch_of(1, b"", Place(after), 100)) == []
    cluster.run(SECOND)
    assert only(watcher.take(follower), RequestRefused)
