"""A search that takes several steps has the right result if a write comes between them.

Most tests run a search many times, and write one step later each time. For random writes during
the store's own searches, see tests/core/store/test_change_history.py.
"""

from collections.abc import Callable, Iterator
from itertools import count, islice
from typing import Any

import pytest

from raftudp.core.store.commands import Delete, Operation, Put, PutWithTtl
from raftudp.core.store.keys import change_log, ordered_records, range_reads
from raftudp.core.store.keys.changes import Loss, Place
from raftudp.core.store.keys.commands import (
    Compare,
    DeleteRange,
    Failure,
    GetRange,
    GrantLease,
    Page,
    PutKey,
    Relation,
    RevokeLease,
    Target,
    Txn,
)
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.keys.records import key_value_of
from raftudp.core.store.restores.commands import BeginRestore, Source, SwitchRestore
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import Stepwise, finish
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.formats.encoding.changes import decode_page
from raftudp.formats.encoding.keyspace import decode_result, encode_operation
from raftudp.formats.wire.client_messages import (
    Answer,
    EventsAnswer,
    KeyspaceRead,
    LeaseRequest,
    LeasesRequest,
    RangePage,
    RangePages,
    TxnRequest,
    WatchPage,
    watch_of,
)
from raftudp.limits import ITERATION_SHARE_WORK
from raftudp.server.replica.expiry.ttl_expiry import TtlExpiry
from raftudp.server.replica.received import Origin
from raftudp.server.replica.requests import range_requests
from raftudp.server.replica.requests.keyspace_requests import KeyspaceRequests
from raftudp.server.replica.scheduling import turns
from raftudp.server.replica.scheduling.log_work import LogWork
from tests.core.store.applying import execute
from tests.server.replica.watched_store import SECOND, WatchedStore

ORIGIN = Origin(("10.0.0.9", 1), bytes(16))
LONG_HISTORY = HistoryLimits(block_changes=2)
SHORT_HISTORY = HistoryLimits(size_bytes=6_000, block_changes=2)
LEASE = 7
OLD_ITEMS = [(b"k%d" % number, b"old") for number in range(8)]
ALL_KEYS = GetRange(b"k", b"l")
MIXED_WRITE = Txn((), (PutKey(b"k55", b"new"), PutKey(b"k7", b"new"), DeleteRange(b"k2", b"k5")))
OTHER_WRITES = [Put(b"other", b"")] * 30
"""They push all earlier changes out of `SHORT_HISTORY`."""

each_api = pytest.mark.parametrize("for_etcd", [False, True], ids=["own", "etcd"])
each_history = pytest.mark.parametrize(
    "limits", [LONG_HISTORY, SHORT_HISTORY], ids=["within the history", "before the history"]
)


@pytest.fixture(autouse=True)
def small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    """A few keys take as many steps as thousands do otherwise."""
    monkeypatch.setattr(range_reads, "WINDOW_KEYS", 2)
    monkeypatch.setattr(change_log, "STEP_WORK", 2)
    monkeypatch.setattr(turns, "SMALL_WORK", 1)


def filled_store(limits: HistoryLimits) -> WatchedStore:
    """A store that has `OLD_ITEMS`, all with the lease `LEASE`."""
    store = WatchedStore(limits)
    store.machine.apply_level(2, LEVEL_SUPPORTED)
    puts = [Txn((), (PutKey(key, value, LEASE),)) for key, value in OLD_ITEMS]
    execute(store.machine, GrantLease(LEASE, 60_000), *puts)
    return store


# ---- watches


def unfinished_watches(
    limits: HistoryLimits, *, for_etcd: bool, wait_ms: int = 1_000
) -> Iterator[WatchedStore]:
    """Yield a new store for each step of a watch's search, paused after that step. The watch has
    missed only `OTHER_WRITES`.
    """
    for steps in count(2):  # the first step is only an estimate
        store = filled_store(limits)
        after = store.machine.revision
        store.change(*OTHER_WRITES)
        assert (after < store.machine.history.begins_after) == (limits is SHORT_HISTORY)
        request = watch_of(1, b"k", Place(after), wait_ms)._replace(for_etcd=for_etcd)
        store.watches.receive(ORIGIN, request, store.now_us)
        for _ in range(steps):
            store.turns.run(1, store.now_us)
        if not store.turns:
            assert steps > 3, "the search must take several steps"
            return
        yield store


def answer_after(store: WatchedStore, *writes: Operation) -> WatchPage | EventsAnswer:
    """Write, and return the watch's only answer. No time passes."""
    (answer,) = store.change(*writes) + store.run_for(0)
    assert isinstance(answer, WatchPage | EventsAnswer)
    return answer


def changes_in(answer: WatchPage | EventsAnswer) -> list[tuple[bytes, int]]:
    """The key and the revision of each change."""
    if isinstance(answer, EventsAnswer):
        assert answer.failure is Failure.NONE
        return [(event.key, event.revision) for event in answer.events]
    assert answer.loss is Loss.NONE
    changes = decode_page(answer.changes, 0, answer.revision) if answer.changes else ()
    return [(change.key, change.revision) for change in changes]


@each_api
@each_history
@pytest.mark.parametrize(
    "write", [Put(b"k7", b"new"), Put(b"k", b"new"), Delete(b"k3")], ids=["put", "create", "delete"]
)
def test_a_watch_gets_the_write(write: Put | Delete, limits: HistoryLimits, for_etcd: bool) -> None:
    """The write does not wake the watch, which is not waiting yet. So it must search again."""
    for store in unfinished_watches(limits, for_etcd=for_etcd):
        assert changes_in(answer_after(store, write)) == [(write.key, store.machine.revision)]


@each_api
@each_history
def test_a_watch_that_does_not_wait_ends_before_the_write(
    limits: HistoryLimits, for_etcd: bool
) -> None:
    """The client's next request begins at this place, and so finds the write."""
    for store in unfinished_watches(limits, for_etcd=for_etcd, wait_ms=0):
        before = store.machine.revision
        answer = answer_after(store, Put(b"k7", b"new"))
        assert (changes_in(answer), answer.place) == ([], Place(before))


@each_history
def test_writes_to_other_keys_do_not_end_a_watch(limits: HistoryLimits) -> None:
    """That holds even if the history drops some of the changes that are being searched."""
    for store in unfinished_watches(limits, for_etcd=False):
        assert store.change(*OTHER_WRITES[:8]) + store.run_for(0) == []
        assert changes_in(answer_after(store, Delete(b"k7"))) == [(b"k7", store.machine.revision)]


@pytest.mark.parametrize("write", [Put(b"k0", b"new"), Delete(b"k0")], ids=["put", "delete"])
def test_a_watch_is_told_if_the_history_has_dropped_the_write(write: Operation) -> None:
    """The search may have passed the key already."""
    for store in unfinished_watches(SHORT_HISTORY, for_etcd=False):
        answer = answer_after(store, write, *OTHER_WRITES)
        assert isinstance(answer, WatchPage) and answer.loss is Loss.DROPPED


def test_a_watch_is_told_of_a_restore() -> None:
    """It gets no answer from the replaced store, which is being freed."""
    begin = BeginRestore(9, "empty", Source.OTHER_CLUSTER, 1, 200, False, revision=3)
    for store in unfinished_watches(LONG_HISTORY, for_etcd=False, wait_ms=0):
        answer = answer_after(store, begin, SwitchRestore(9, 0, 0))
        assert isinstance(answer, WatchPage) and answer.loss is Loss.RESTORED


# ---- reads


def interrupted_reads(
    read: Callable[[ReplicatedState], Stepwise[Any]],
    *writes: Operation,
    limits: HistoryLimits = LONG_HISTORY,
) -> Iterator[Any]:
    """Yield the read's result if the writes follow its first step, then its second, and so on."""
    step_count = len(list(read(filled_store(limits).machine)))
    assert step_count, "the read must pause at least once"
    for done in range(1, step_count + 1):
        machine = filled_store(limits).machine
        steps = read(machine)
        list(islice(steps, done))
        execute(machine, *writes)
        yield finish(steps)


def range_read(fetch: GetRange) -> Callable[[ReplicatedState], Stepwise[RangePage]]:
    """A read of one page at the revision before the write."""

    def read(machine: ReplicatedState) -> Stepwise[RangePage]:
        wanted = RangePages(1, True, fetch, machine.revision, None, for_etcd=True, size_bytes=0)
        return range_requests.one_page(machine, ORIGIN, wanted)

    return read


def requests_of(machine: ReplicatedState) -> KeyspaceRequests:
    return KeyspaceRequests(machine, LogWork(ITERATION_SHARE_WORK), lambda: 0)


def keyspace_read(request: KeyspaceRead) -> Callable[[ReplicatedState], Stepwise[Answer | None]]:
    """A read of a transaction or of leases, without the steps before it looks at the store."""

    def read(machine: ReplicatedState) -> Stepwise[Answer | None]:
        steps = requests_of(machine).answer(request, 0)
        next(steps)  # the estimate
        if isinstance(request, TxnRequest):
            next(steps)  # the decoding
        return steps

    return read


def items_in(page: Page | None) -> list[tuple[bytes, bytes]]:
    assert page is not None
    return [
        (item.key, item.value) for item in map(key_value_of, page.keys, page.records, strict=True)
    ]


@pytest.mark.parametrize("limit", [None, 3, 0], ids=["all keys", "some keys", "only the count"])
def test_a_range_and_its_count_do_not_show_the_write(limit: int | None) -> None:
    """The history undoes it."""
    for answer in interrupted_reads(range_read(ALL_KEYS._replace(limit=limit)), MIXED_WRITE):
        assert (items_in(answer.page), answer.page.total) == (OLD_ITEMS[:limit], len(OLD_ITEMS))


@pytest.mark.parametrize("write", [Put(b"k7", b"new"), Delete(b"k7")], ids=["put", "delete"])
def test_a_range_fails_if_the_write_can_not_be_undone(write: Operation) -> None:
    """It succeeds only if it has read the key before the write."""
    answers = interrupted_reads(range_read(ALL_KEYS), write, *OTHER_WRITES, limits=SHORT_HISTORY)
    outcomes = {(answer.failure, tuple(items_in(answer.page))) for answer in answers}
    assert outcomes == {(Failure.COMPACTED, ()), (Failure.NONE, tuple(OLD_ITEMS))}


def test_all_pages_of_a_list_have_one_revision(monkeypatch: pytest.MonkeyPatch) -> None:
    """The write comes within a page, or between two pages."""
    monkeypatch.setattr(range_reads, "LIST_ITEMS_MAXIMUM", 3)

    def read(machine: ReplicatedState) -> Stepwise[list[RangePage]]:
        wanted = RangePages(1, True, ALL_KEYS, 0, None, for_etcd=False, size_bytes=100_000)
        pages = []
        for step in range_requests.series(machine, ORIGIN, wanted):
            if isinstance(step, RangePage):
                pages.append(step)
            yield 1
        return pages

    for pages in interrupted_reads(read, MIXED_WRITE):
        assert [page.revision for page in pages] == [pages[0].revision] * 3
        assert [item for page in pages for item in items_in(page.page)] == OLD_ITEMS


def test_a_transaction_compares_and_reads_at_one_revision() -> None:
    """The write would make each comparison fail."""
    compares = (
        Compare(b"k", b"l", Target.VALUE, Relation.EQUAL, b"old"),
        Compare(b"k7", b"", Target.VERSION, Relation.EQUAL, 1),
    )
    request = TxnRequest(1, True, encode_operation(Txn(compares, (ALL_KEYS, GetRange(b"k7")))))
    for answer in interrupted_reads(keyspace_read(request), MIXED_WRITE):
        receipt, pages = decode_result(answer.result)
        assert receipt.succeeded == (True,)
        assert list(map(items_in, pages)) == [OLD_ITEMS, [(b"k7", b"old")]]


def test_the_result_of_a_transaction_shows_only_its_own_write() -> None:
    """Its ranges are read after it was applied, while further commands are applied."""

    def read(machine: ReplicatedState) -> Stepwise[bytes]:
        transaction = Txn((), (ALL_KEYS, PutKey(b"k8", b"own"), ALL_KEYS))
        execute(machine, transaction)
        steps = requests_of(machine).result_of(transaction, machine.last_applied)
        assert not isinstance(steps, bytes)
        return steps

    for result in interrupted_reads(read, MIXED_WRITE):
        _, pages = decode_result(result)
        assert list(map(items_in, pages)) == [OLD_ITEMS, [*OLD_ITEMS, (b"k8", b"own")]]


def test_the_keys_of_a_lease_are_those_of_the_revision_in_the_answer() -> None:
    """Both are from before the write."""
    before = filled_store(LONG_HISTORY).machine.revision
    for answer in interrupted_reads(keyspace_read(LeaseRequest(1, LEASE, b"")), MIXED_WRITE):
        assert (answer.revision, list(answer.keys)) == (before, [key for key, _ in OLD_ITEMS])


def test_the_listed_leases_are_those_of_the_revision_in_the_answer() -> None:
    """Both are from before the write."""
    before = filled_store(LONG_HISTORY).machine.revision
    for answer in interrupted_reads(keyspace_read(LeasesRequest(1, None)), RevokeLease(LEASE)):
        assert (answer.revision, answer.leases) == (before, (LEASE,))


# ---- times to live


def test_a_key_expires_that_is_written_while_a_new_leader_reads_the_times_to_live(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The search has passed the key's place already."""
    monkeypatch.setattr(ordered_records, "BLOCK_KEYS_MAXIMUM", 4)
    machine = filled_store(LONG_HISTORY).machine
    execute(machine, *[PutWithTtl(key, value, 60_000, None, None) for key, value in OLD_ITEMS])
    expiry = TtlExpiry(machine, LogWork(ITERATION_SHARE_WORK))
    expiry.lead()
    expiry.step(0)
    assert expiry.is_loading
    execute(machine, PutWithTtl(b"a", b"new", 5_000, None, None))
    expiry.note_renewals(0)
    for _ in OLD_ITEMS:
        expiry.step(0)
    assert 5 * SECOND <= expiry.alarm.deadline_us() < 10 * SECOND
