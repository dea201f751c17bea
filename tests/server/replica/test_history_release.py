"""`Compact` frees the history, but not under a reader."""

import pytest

from raftudp.core.store.commands import Put, Transaction
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.changes import Loss, Place
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.formats.wire import client_messages as w
from raftudp.limits import KIB, MIB
from tests.in_memory_cluster import InMemoryCluster

SECOND = 1_000_000


class Store:
    """One replica with 50 keys of 100 KiB."""

    def __init__(self) -> None:
        self.cluster = InMemoryCluster(1, body_bytes=2 * MIB).create_cluster()
        self.leader = self.cluster.leader()
        self.cluster.raise_level(LEVEL_SUPPORTED)
        self.writer = self.cluster.connect()
        self.reader = self.cluster.connect()
        self.keys = self.leader.state.store
        self.write(1)

    def write(self, rounds: int) -> None:
        for number in range(50 * rounds):
            self.writer.execute(Put(b"k%02d" % (number % 50), bytes(100 * KIB)))

    def compact(self, wait_us: int) -> None:
        self.writer.execute(k.Compact(self.keys.revision))
        self.cluster.run(wait_us)

    @property
    def changes_mib(self) -> float:
        return self.keys.history.changes.size_bytes / MIB

    def ask(self, request: w.Request) -> w.Answer:
        answers = self.reader.send(self.leader, request)
        self.cluster.run(1_000)
        (answer,) = (*answers, *self.reader.take(self.leader))
        return answer

    def page(self, first: bytes, revision: int = 0) -> w.RangePage:
        fetch = k.GetRange(first, b"l", None, False)
        entries = 0 if revision else None
        return self.ask(w.RangePages(1, False, fetch, revision, entries, True, 0))

    def watch(self, prefix: bytes, after: int) -> w.WatchPage:
        return self.ask(w.watch_of(1, prefix, Place(after), 0))


@pytest.fixture
def store() -> Store:
    return Store()


def test_compact_frees_what_it_gives_up(store: Store) -> None:
    """The latest changes stay for some seconds. Without `Compact`, all stay."""
    store.write(4)
    store.cluster.run(20 * SECOND)
    assert store.changes_mib > 22
    store.compact(1_000)
    assert 8 <= store.changes_mib <= 10
    store.cluster.run(6 * SECOND)
    assert store.changes_mib < 2
    assert store.leader.state.store.history_reach.oldest_revision == store.keys.revision


def test_a_jump_of_the_revisions_frees_nothing(store: Store) -> None:
    """Watches of the Python client continue across a restore."""
    store.writer.execute(k.AdvanceRevision(2**30))
    store.cluster.run(20 * SECOND)
    assert store.changes_mib > 3
    store.write(1)
    store.compact(6 * SECOND)
    assert store.changes_mib < 2


def test_compact_frees_the_values_of_a_deleted_range(store: Store) -> None:
    """That is how etcd's users make room. A watch from that revision still gets the keys."""
    store.writer.execute(Transaction((), tuple((b"k/%d" % n, b"") for n in range(1_100)), ()))
    store.cluster.run(SECOND)
    store.writer.execute(k.DeletePrefix(b"k"))
    store.compact(6 * SECOND)
    assert store.keys.history._ranges_bytes < MIB
    assert store.watch(b"k", store.keys.revision - 1).changes


def test_a_quiet_watch_resumes_after_compact(store: Store) -> None:
    """A watch whose keys were written or deleted learns that it has lost changes."""
    store.writer.execute(Put(b"quiet/a", b""), Put(b"gone/a", b""))
    after = store.keys.revision
    store.writer.execute(k.DeletePrefix(b"gone/"))
    store.write(2)
    store.compact(6 * SECOND)
    losses = [store.watch(prefix, after).loss for prefix in (b"quiet/", b"gone/", b"k")]
    assert losses == [Loss.NONE, Loss.DROPPED, Loss.DROPPED]


@pytest.mark.parametrize("is_finished", [True, False])
def test_compact_does_not_stop_a_list_that_has_begun(store: Store, is_finished: bool) -> None:
    """The memory is freed after its last page, or when its caller has gone."""
    first = store.page(b"k")
    store.write(3)
    store.compact(30 * SECOND)
    assert store.page(b"k49" if is_finished else b"k20", first.revision).page.keys
    store.cluster.run((3 if is_finished else 61) * SECOND)
    assert store.changes_mib < 2


def test_the_end_of_one_list_does_not_stop_an_equal_one(store: Store) -> None:
    """The callers of a server have the same process, and often the same range and revision."""
    slow = store.page(b"k")
    fast = store.page(b"a")
    store.page(b"k49", fast.revision)
    store.write(1)
    store.compact(30 * SECOND)
    assert store.page(b"k20", slow.revision).page.keys
    store.cluster.run(61 * SECOND)
    assert store.changes_mib < 2


def test_compact_does_not_stop_a_watch_that_is_catching_up(store: Store) -> None:
    """What it has read is freed."""
    place = Place(store.keys.revision)
    store.write(3)
    store.watch(b"k", place.after)
    store.compact(SECOND)
    while place.after < store.keys.revision:
        page = store.watch(b"k", place.after)
        assert page.loss is Loss.NONE
        place = page.place
        store.cluster.run(SECOND // 2)
    assert store.changes_mib < 4
