"""The history has every change after its beginning, once and in order. Reads of it cost as much as
their own keys, and are right although the store changes between their steps.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import groupby
from random import Random
from unittest import mock

import pytest

from raftudp.core.store.commands import CompareAndSet, Delete, Put
from raftudp.core.store.keys import change_log, event_reads, ordered_records
from raftudp.core.store.keys import range_reads as keyspace_reads
from raftudp.core.store.keys.change_log import ChangesMissing
from raftudp.core.store.keys.changes import KeyChange, Place
from raftudp.core.store.keys.commands import GetRange
from raftudp.core.store.keys.event_reads import read_events
from raftudp.core.store.keys.history import HistoryLimits, default_history_bytes
from raftudp.core.store.keys.intervals import Interval
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.range_reads import read_page
from raftudp.core.store.keys.records import key_value_of
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import Stepwise, finish
from raftudp.formats.encoding.records import decode_command
from raftudp.limits import MIB
from tests.core.store.applying import (
    SHORT_HISTORY,
    changes_of,
    execute,
    machine_with_session,
    read_changes,
)
from tests.marks import thorough

KEYS = [bytes([letter]) for letter in b"abcdefghijklmnop"]
LONG = HistoryLimits(block_changes=7, single_deletions=2)
SHORT = LONG._replace(size_bytes=12_000)


@contextmanager
def small_steps() -> Iterator[None]:
    """A few keys take many blocks, windows and steps."""
    with (
        mock.patch.multiple(ordered_records, BLOCK_KEYS_MAXIMUM=4),
        mock.patch.multiple(change_log, UNSORTED_MAXIMUM=2, STEP_WORK=2),
        mock.patch.object(keyspace_reads, "WINDOW_KEYS", 2),
        mock.patch.object(event_reads, "STEP_WORK", 3),
    ):
        yield


class ChangingStore:
    """A store with random changes, and a plain record of all of them."""

    def __init__(self, seed: int, limits: HistoryLimits) -> None:
        self.random = Random(seed)
        self.store = KeyValueStore(limits)
        self.changes: list[KeyChange] = []
        self.states: list[dict[bytes, bytes]] = [{}]
        """By revision."""
        self.busy = KEYS

    def change(self) -> None:
        """Make one revision, mostly with one change."""
        random = self.random
        store = self.store
        state = dict(self.states[-1])
        revision = len(self.states)
        for _ in range(random.choice([1, 1, 1, 2, 9])):
            key = random.choice(self.busy)
            kind = random.random()
            if kind < 0.75:
                state[key] = b"%d" % random.randrange(1_000)
                store.put(key, state[key], revision)
                self.changes.append(KeyChange(key, state[key], revision))
                continue
            end = key + b"\0" if kind < 0.93 else max(key, random.choice(self.busy)) + b"\0"
            store.delete_interval(key, end, revision)
            for gone in sorted(each for each in state if key <= each < end):
                del state[gone]
                self.changes.append(KeyChange(gone, None, revision))
        self.states.append(state)
        if store.needs_clean_up:
            store.clean_up()

    def fill(self) -> None:
        """All keys change at first, and later only some."""
        for _ in range(self.random.randrange(1, 40)):
            self.change()
        self.busy = KEYS[self.random.randrange(len(KEYS)) :]
        for _ in range(self.random.randrange(60)):
            self.change()

    def interval(self) -> Interval:
        first, last = sorted(self.random.choices(KEYS, k=2))
        return first, self.random.choice([first, last]) + b"\0"

    def interrupted[T](self, steps: Stepwise[T]) -> T:
        """The result of steps between which the store changes."""
        rate = self.random.choice([0, 0.2, 0.5])
        try:
            while True:
                next(steps)
                while self.random.random() < rate:
                    self.change()
        except StopIteration as end:
            return end.value

    def between(self, interval: Interval, after: int, last: int) -> list[KeyChange]:
        start, end = interval
        return [one for one in self.changes if after < one[2] <= last and start <= one.key < end]


@pytest.fixture(params=[80, *thorough(400)])
def seeds(request: pytest.FixtureRequest) -> int:
    return request.param


def for_seeds(check: Callable[[ChangingStore], None], limits: HistoryLimits, seeds: int) -> float:
    """Returns the share of the runs that have met missing changes."""
    missing = 0
    with small_steps():
        for seed in range(seeds):
            changing = ChangingStore(seed, limits)
            changing.fill()
            try:
                check(changing)
            except ChangesMissing:
                missing += 1
    return missing / seeds


@pytest.mark.parametrize(("limits", "may_miss"), [(LONG, 0), (SHORT, 0.825)], ids=["long", "short"])
def test_a_read_shows_one_revision(limits: HistoryLimits, may_miss: float, seeds: int) -> None:
    """With the keys, values and count of that moment, or it says that changes are missing."""

    def check(changing: ChangingStore) -> None:
        revision = changing.random.choice([-1, changing.random.randrange(len(changing.states))])
        revision %= len(changing.states)
        start, end = changing.interval()
        limit = changing.random.choice([None, 0, 1, 3])
        steps = read_page(
            changing.store, GetRange(start, end, limit, False), Place(revision), 10_000
        )
        page = changing.interrupted(steps)
        expected = sorted(one for one in changing.states[revision].items() if start <= one[0] < end)
        assert page.total == len(expected)
        assert [item[:2] for item in map(key_value_of, *page[1:], strict=True)] == expected[:limit]

    assert for_seeds(check, limits, seeds) <= may_miss


@pytest.mark.parametrize(("limits", "may_miss"), [(LONG, 0), (SHORT, 0.825)], ids=["long", "short"])
def test_reading_on_gives_every_change_once_and_in_order(
    limits: HistoryLimits, may_miss: float, seeds: int
) -> None:
    """For any interval, start and size. Each answer has all changes up to its place, also if old
    changes are dropped meanwhile.
    """

    def check(changing: ChangingStore) -> None:
        store = changing.store
        interval = changing.interval()
        after = changing.random.randrange(len(changing.states))
        last = store.changed_at
        place = Place(after)
        told = []
        while place.after < last:
            room = changing.random.choice([1, 100, 10_000])
            steps = read_events(store, [interval], place, with_previous=False, bytes_maximum=room)
            events, place = changing.interrupted(steps)
            told += [
                KeyChange(key, key_value_of(key, record).value if record else None, revision)
                for revision, key, record, _ in events
            ]
            complete = [one for one in told if one[2] <= place.after]
            assert complete == changing.between(interval, after, place.after)

    assert for_seeds(check, limits, seeds) <= may_miss


@pytest.mark.parametrize("limits", [LONG, SHORT], ids=["long", "short"])
def test_changes_with_one_revision_stay_together(limits: HistoryLimits, seeds: int) -> None:
    """Neither a limit nor the end of a block separates them."""

    def check(changing: ChangingStore) -> None:
        store = changing.store
        interval = changing.interval()
        after = changing.random.randrange(len(changing.states))
        last = store.changed_at
        while after < last:
            steps = read_changes(store, [interval], after, changing.random.choice([1, 100]))
            changes, reached = changing.interrupted(steps)
            assert changes == changing.between(interval, after, reached)
            assert reached > after
            after = reached

    assert for_seeds(check, limits, seeds) < 1


def test_the_oldest_changes_are_dropped() -> None:
    """The history has limits, and tells where it begins."""
    machine = machine_with_session(SHORT_HISTORY)
    execute(machine, *[Put(b"k%d" % number, b"v") for number in range(200)])
    begins_after = machine.history.begins_after
    kept, reached = changes_of(machine, b"", begins_after)
    assert [each.revision for each in kept] == list(range(begins_after + 1, reached + 1))
    assert 2 < len(kept) < 20 and reached == 201
    with pytest.raises(ChangesMissing):
        changes_of(machine, b"", begins_after - 1)


def test_the_latest_revision_is_kept_whole() -> None:
    """Watches have not seen it yet, however large it is. Later changes push it out."""
    store = KeyValueStore(SHORT_HISTORY)
    for number in range(100):
        store.put(b"k%d" % number, b"", 1)
    changes, _ = finish(read_changes(store, [(b"", b"z")], 0, 1))
    assert [len(list(each)) for _, each in groupby(changes, lambda one: one.revision)] == [100]
    for revision in range(2, 200):
        store.put(b"other", b"", revision)
    assert store.history.changes.size_bytes <= SHORT_HISTORY.size_bytes


@pytest.mark.parametrize("is_frozen", [False, True])
def test_of_a_deleted_range_with_large_values_the_keys_are_kept(is_frozen: bool) -> None:
    """Watches get each deletion. The values are freed, except for a freeze that reads them."""
    store = KeyValueStore(HistoryLimits(2 * MIB, single_deletions=2))
    everything = (b"", b"z")
    keys = [b"k%04d" % number for number in range(2_000)]
    for key in keys:
        store.put(key, bytes(1_000), 1)
    frozen = store.freeze() if is_frozen else None
    store.delete_interval(*everything, 2)
    while store.needs_clean_up:
        store.clean_up()
    if frozen is not None:
        records = [
            record for some in iter(partial(frozen.read, MIB), None) for record in some.records
        ]
        assert [len(record) > 1_000 for record in records] == [True] * len(keys)
        store.release()
    while store.needs_clean_up:
        store.clean_up()
    changes, _ = finish(read_changes(store, [everything], 1, 100))
    assert changes == [KeyChange(key, None, 2) for key in keys]
    (kept,) = store.history._ranges.values()
    assert not any(record for _, record in kept.records.items())
    with pytest.raises(ChangesMissing):
        finish(read_events(store, [everything], Place(1), with_previous=True, bytes_maximum=100))
    with pytest.raises(ChangesMissing):
        finish(read_page(store, GetRange(*everything, None, False), Place(1), 1_000))


@pytest.mark.parametrize("prefix", [b"quiet", b"quiet/1", b"absent"])
def test_a_quiet_watch_resumes_after_a_gigabyte_for_other_keys(prefix: bytes) -> None:
    """With the smallest default history, which has dropped nearly all of it."""
    store = KeyValueStore()
    value = bytes(MIB)
    store.put(b"quiet/1", b"", 1)
    for revision in range(2, 1_026):
        store.put(b"other", value, revision)
        store.delete(b"other", revision)
        while store.needs_clean_up:
            store.clean_up()
    assert store.history.begins_after > 900
    assert finish(read_changes(store, [(prefix, prefix + b"\xff")], 1, 100)) == ([], 1_025)


@pytest.mark.parametrize("change", [Put(b"q1", b"new"), Put(b"q2", b""), Delete(b"q1")])
@pytest.mark.parametrize("other", [[Put(b"o", b"")], [Put(b"o", b""), Delete(b"o")]])
def test_a_dropped_change_is_never_taken_for_silence(change: Put | Delete, other: list) -> None:
    """Also not if the name of the deleted key was dropped too."""
    machine = machine_with_session(SHORT_HISTORY)
    execute(machine, Put(b"q1", b""), change, *other * 50)
    with pytest.raises(ChangesMissing):
        changes_of(machine, b"q", 2)


def test_a_search_costs_as_much_as_its_own_keys() -> None:
    """Once the blocks have their index, 100,000 changes of other keys cost next to nothing."""
    store = KeyValueStore()
    for revision in range(1, 100_001):
        key = b"own" if revision % 25_000 == 0 else b"%d" % (revision * 7_919 % 50_000)
        store.put(key, b"%d" % revision, revision)
    own = [(b"own", b"owo")]
    fetch = GetRange(b"own", b"", None, False)
    assert len(finish(read_changes(store, own, 0, 1_000))[0]) == 4
    assert sum(read_changes(store, own, 0, 1_000)) < 100
    assert sum(read_page(store, fetch, Place(1), 1_000)) < 100
    assert finish(read_page(store, fetch, Place(60_000), 1_000)).records[0].endswith(b"50000")


def test_a_count_waits_only_for_a_deletion_of_its_own_keys() -> None:
    """The deleted values are too large for the history, which is known only after clean-up."""
    store = KeyValueStore(SHORT)
    for key in KEYS:
        store.put(b"large/" + key, bytes(400), 1)
    store.put(b"other", b"", 1)
    store.delete_interval(b"large/", b"large0", 2)
    uncounted_bytes = store.size_bytes

    other = finish(read_page(store, GetRange(b"o", b"p", limit=0), Place(1)))
    assert (other.total, store.size_bytes) == (1, uncounted_bytes)

    with pytest.raises(ChangesMissing):
        finish(read_page(store, GetRange(b"large/", b"large0", limit=0), Place(1)))


def test_every_command_records_what_it_changed() -> None:
    """A command that changes nothing is not a change."""
    machine = machine_with_session()
    execute(machine, Put(b"a", b"1"))
    execute(machine, CompareAndSet(b"a", b"0", b"x"), CompareAndSet(b"a", b"1", b"2"))
    execute(machine, Delete(b"absent"), Delete(b"a"), Put(b"a", b""))
    assert changes_of(machine, b"", 0) == (
        [KeyChange(b"a", *one) for one in [(b"1", 2), (b"2", 4), (None, 6), (b"", 7)]],
        7,
    )


def test_a_loaded_store_does_not_know_earlier_changes() -> None:
    """Its history begins at the snapshot, also after it replaced another store."""
    machine = ReplicatedState(decode_command)
    loaded = ReplicatedState(decode_command)
    frozen = machine.freeze()
    while (some := frozen.read()) is not None:
        loaded.load(some)
    loaded.finish_loading(50)
    frozen.release()
    machine.swap(loaded)
    assert (machine.history.begins_after, loaded.history.begins_after) == (50, 0)
    with pytest.raises(ChangesMissing):
        changes_of(machine, b"", 49)


def test_the_history_is_freed_in_steps() -> None:
    """Freeing it at once would block the event loop."""
    store = KeyValueStore(HistoryLimits(block_changes=3))
    for revision in range(1, 3_001):
        store.put(b"k", b"v", revision)
    assert len(list(iter(store.free_some, 0))) > 1_000
    assert not store.history.changes.blocks


def test_the_default_size_grows_with_the_data_limit() -> None:
    """A small limit still has a useful history."""
    assert [default_history_bytes(each * MIB) // MIB for each in (1, 4_096)] == [80, 1_024]
