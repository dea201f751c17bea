"""Lists and ranges show one revision."""

from collections.abc import Callable
from itertools import count
from random import Random

import pytest

from raftudp.client.requests import ListKeys, ReadRange
from raftudp.client.results import Listing, RangeKeys
from raftudp.client.session.range_reads import STARTS_MAXIMUM, VERY_LONG_READS_MAXIMUM
from raftudp.common.old_data.levels import KEYSPACE, ONE_REVISION, TIMES_TO_LIVE
from raftudp.core.store.commands import Command, Operation, Put, Transaction
from raftudp.core.store.keys.commands import (
    AdvanceEpoch,
    Compact,
    Failure,
    GetRange,
    Page,
)
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.range_reads import WINDOW_KEYS
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import Compacted, FutureRevision, NoAnswer
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as wire
from raftudp.limits import KEY_BYTES_MAXIMUM
from tests.client.world import MS, SessionWorld, expect, for_kind
from tests.core.store.applying import CLIENT, SHORT_HISTORY, apply, opening, write

KEYS = [b"k%02d" % number for number in range(20)]
ALL = GetRange(b"k", b"l", None, False)
READS = wire.RangePages


class Changing(SessionWorld):
    """Its pages have three keys. A test can change the keys before each request for a range."""

    def __init__(self, level: int = KEYSPACE, history: HistoryLimits | None = None) -> None:
        super().__init__()
        self.machine = ReplicatedState(decode_command, history or HistoryLimits())
        self.state.machine = self.machine
        self.machine.page_keys = 3
        apply(self.machine, opening(CLIENT))
        self.machine.apply_level(2, level)
        self._sequences = count(1)
        self._choices = Random(1)
        self.moments: dict[int, list[Item]] = {}
        """All keys, by revision."""
        self.execute(Transaction((), tuple((key, b"0") for key in KEYS), ()))

    def execute(self, operation: Operation) -> int:
        apply(self.machine, write(next(self._sequences), operation))
        self.moments[self.machine.revision] = list(self.machine.store.items())
        return self.machine.revision

    def shuffle(self) -> None:
        """Write half of the keys, and delete some others, at once."""
        keys = self._choices.sample(KEYS, 14)
        value = b"%d" % len(self.moments)
        self.execute(Transaction((), tuple((key, value) for key in keys[4:]), tuple(keys[:4])))

    def before_each_read(self, action: Callable[[], object]) -> None:
        def script(_: wire.Request) -> None:
            action()

        self.change(script=for_kind(READS, script))

    def listing(self, wanted: ListKeys) -> Listing:
        """Make a list, and compare it with the keys at the revision that it names."""
        listing = expect(self.ask(wanted), Listing)
        items = [
            item
            for item in self.moments[listing.revision]
            if item.key.startswith(wanted.prefix) and item.key > (wanted.after or b"")
        ]
        assert list(listing.items) == items[: len(listing.items) if listing.more else wanted.limit]
        assert listing.first_applied_index == listing.revision
        return listing


@pytest.mark.parametrize("level", [TIMES_TO_LIVE, KEYSPACE, ONE_REVISION])
@pytest.mark.parametrize(
    "wanted",
    [
        ListKeys(b"k"),
        ListKeys(b"", stale=True),
        ListKeys(b"k", stale=True, server="host-1:6000"),
        ListKeys(b"k", b"k04", 7),
        ListKeys(b"k", b"a", 11, is_one_page=True, page_bytes=30),
    ],
)
def test_a_list_shows_one_moment(level: int, wanted: ListKeys) -> None:
    """Transactions run between its pages. It raises no level."""
    world = Changing(level)
    world.before_each_read(world.shuffle)
    for _ in range(8):
        world.listing(wanted)
    assert not world.received(admin_wire.Admin)


def test_a_list_continues_at_the_next_leader() -> None:
    """It reads at the same revision."""
    world = Changing()
    reads = count()

    def change() -> None:
        world.shuffle()
        world.state.leader = "ss-1" if next(reads) else "ss-0"

    world.before_each_read(change)
    world.listing(ListKeys(b"k"))
    assert [one for one in world["ss-1"].received if isinstance(one, READS)]


def test_later_pages_need_no_requests() -> None:
    """On a distant link each one would take a round trip."""
    world = Changing()
    world.listing(ListKeys(b"k"))
    assert len(world.received(READS)) == 2


@pytest.mark.parametrize("level", [TIMES_TO_LIVE, KEYSPACE, ONE_REVISION])
def test_pages_that_pass_the_revision_on_show_one_moment(level: int) -> None:
    """Each may be read by a new client, as in a gateway."""
    world = Changing(level)
    world.before_each_read(world.shuffle)
    page = first = world.listing(ListKeys(b"k", is_one_page=True))
    while page.more:
        wanted = ListKeys(b"k", page.items[-1].key, is_one_page=True, revision=first.revision)
        page = world.listing(wanted)
        assert page.revision == first.revision


@pytest.mark.parametrize("level", [KEYSPACE, ONE_REVISION])
def test_a_compaction_stops_only_new_reads(level: int) -> None:
    """Kubernetes compacts every five minutes, whatever else is running."""
    world = Changing(level)

    def compact() -> None:
        world.shuffle()
        world.execute(Compact(world.machine.store.revision))

    world.before_each_read(compact)
    revision = world.listing(ListKeys(b"k")).revision
    assert len(world.received(READS)) == 2
    world.listing(ListKeys(b"k", b"", is_one_page=True, revision=revision))
    expect(world.ask(ListKeys(b"k", revision=revision)), Compacted, f"revision {revision} was")
    expect(world.ask(ListKeys(b"k", revision=2**40)), FutureRevision, "does not exist yet")


def test_a_list_of_log_indexes_does_not_continue_after_a_recovery() -> None:
    """The recovery raises the level. The index of the first page may be that of a lost entry."""
    world = Changing()
    first = world.listing(ListKeys(b"k", is_one_page=True))
    world.machine.apply_level(first.revision + 1, ONE_REVISION)
    apply(world.machine, Command(CLIENT, 0, 0, 0, AdvanceEpoch(10**9, 2)))
    page = ListKeys(b"k", b"k02", is_one_page=True, revision=first.revision)
    expect(world.ask(page), Compacted, "Begin again with the first page")


def test_writes_to_other_keys_do_not_end_a_list() -> None:
    """They push its revision out of the history, but its own keys are known to be unchanged."""
    world = Changing(history=SHORT_HISTORY)
    world.before_each_read(lambda: [world.execute(Put(b"other", b"")) for _ in range(30)])
    assert world.listing(ListKeys(b"k")).revision < world.machine.history.begins_after


@pytest.mark.parametrize(
    "change", [Put(KEYS[-1], b"1"), Transaction((), (), (KEYS[-1],))], ids=["put", "deletion"]
)
def test_a_list_begins_again_if_its_revision_is_lost(change: Operation) -> None:
    """One of its keys has changed, and the history has forgotten how."""
    world = Changing(history=SHORT_HISTORY)
    reads = count()

    def forget() -> None:
        if next(reads) == 1:
            for operation in (change, *[Put(b"other", b"")] * 30):
                world.execute(operation)

    world.before_each_read(forget)
    assert world.listing(ListKeys(b"k")).revision == world.machine.revision


@pytest.mark.parametrize("wanted", [ListKeys(b"k"), ReadRange(ALL)], ids=["list", "range"])
def test_a_read_does_not_begin_again_for_ever(wanted: ListKeys | ReadRange) -> None:
    """The error says what to do."""
    world = Changing(history=SHORT_HISTORY)
    world.before_each_read(lambda: [world.shuffle() for _ in range(3)])
    expect(world.ask(wanted), NoAnswer, "Read a smaller range", "--history-bytes-maximum")
    assert len(world.received(READS)) == 2 * STARTS_MAXIMUM
    page = ListKeys(b"k", b"k02", is_one_page=True, revision=min(world.moments))
    expect(world.ask(page), Compacted, "Begin again with the first page")


@pytest.mark.thorough
@pytest.mark.parametrize("is_one_page", [False, True], ids=["list", "long page"])
def test_a_read_at_a_lost_revision_does_not_begin_again(is_one_page: bool) -> None:
    """Its first keys are unchanged, so only a later page shows that the revision is lost."""
    world = Changing(history=SHORT_HISTORY)
    world.machine.page_keys = WINDOW_KEYS // 2
    more = tuple((b"k-%04d" % number, b"") for number in range(2 * WINDOW_KEYS))
    revision = world.execute(Transaction((), more, ()))
    changed = world.execute(Put(KEYS[-1], b"1"))
    while world.machine.history.begins_after < changed:
        world.execute(Put(b"other", b""))
    wanted = ListKeys(b"k", b"k", is_one_page=is_one_page, page_bytes=10**6, revision=revision)
    expect(world.ask(wanted), Compacted, f"revision {revision} was")
    assert len(world.received(READS)) < STARTS_MAXIMUM


def test_pages_of_another_revision_are_not_used() -> None:
    """A repeated first request starts a second series."""
    world = Changing()

    def page(number: int, revision: int, start: bytes, key: bytes) -> wire.RangePage:
        keys = Page(1 if key == b"b" else 2, (key,), (revision.to_bytes(8),))
        return wire.RangePage(number, Failure.NONE, revision, 9, start, keys, False, False)

    pages = [(8, b"a\0", b"b"), (7, b"", b"a"), (8, b"a\0", b"b"), (7, b"a\0", b"b")]
    world.delay_us = (200, 200)
    world["ss-0"].script = for_kind(READS, lambda one: [page(one.request, *p) for p in pages])
    listing = world.ask(ListKeys(is_one_page=True, page_bytes=100))
    expect(listing, Listing, items=(Item(b"a", b"", 7), Item(b"b", b"", 7)))


def test_a_range_of_etcd_is_counted_at_its_revision() -> None:
    """Also if only its first keys are read."""
    world = Changing()
    world.before_each_read(world.shuffle)
    for limit in (None, 0, 7):
        found = expect(world.ask(ReadRange(ALL._replace(limit=limit))), RangeKeys)
        items = world.moments[found.revision]
        assert [item[:2] for item in found.items] == [item[:2] for item in items[:limit]]
        assert found.total == len(items)


def test_very_long_ranges_wait_for_each_other() -> None:
    """Each keeps all its keys in memory."""
    world = Changing()
    world.machine.page_keys = 2
    world.change(script=lambda one: [] if getattr(one, "size_bytes", 0) else None)
    handles = [world.submit(ReadRange(ALL)) for _ in range(5)]
    world.run_for(20 * MS)
    series = {one.request for one in world.received(wire.RangePages) if one.size_bytes}
    assert len(series) == VERY_LONG_READS_MAXIMUM
    world.change(script=lambda _: None)
    assert {len(world.outcome(handle).items) for handle in handles} == {len(KEYS)}


def test_pages_end_with_keys_of_the_largest_size() -> None:
    """The next page then begins with a bound that is one byte longer."""
    world = Changing(ONE_REVISION)
    keys = [b"\xff" * (KEY_BYTES_MAXIMUM - 1) + bytes([last]) for last in range(249, 256)]
    world.machine.page_keys = 1
    for key in keys:
        world.execute(Put(key, b""))
    assert len(world.listing(ListKeys(b"\xff")).items) == len(keys)
    assert not world.listing(ListKeys(b"", keys[-1])).items
    found = expect(world.ask(ReadRange(GetRange(b"\xff", b"\0", None, False))), RangeKeys)
    assert [item.key for item in found.items] == keys
