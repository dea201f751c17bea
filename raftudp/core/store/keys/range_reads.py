"""Reads ranges of keys, as they are now or as they were at an earlier position in the history.

A read takes several steps, and the store may change between them. The result is still consistent,
because the read uses the history to undo later changes in what it returns.

Replicas keep different amounts of history, so a command in the log must never read an earlier
state.
"""

from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate, islice
from typing import Final, NamedTuple

from raftudp.core.store.keys.change_log import Block, ChangesMissing
from raftudp.core.store.keys.changes import Place
from raftudp.core.store.keys.commands import GetRange, Page
from raftudp.core.store.keys.history import RANGE_KEY, range_overlaps
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.ordered_records import BLOCK_KEYS_MAXIMUM
from raftudp.core.store.keys.records import head_bytes, index_of
from raftudp.core.store.keys.visibility import USER_KEYS, View
from raftudp.core.store.work import PASSED_PER_KEY, Stepwise, work_of
from raftudp.limits import LIST_BYTES_MAXIMUM, LIST_ITEMS_MAXIMUM, SMALL_WORK

ITEM_OVERHEAD_BYTES: Final = 24
"""An upper limit for what the encoding adds to a key and its records."""
WINDOW_KEYS: Final = 512
"""The approximate number of keys that one step of a range read takes."""
SEEK_WORK: Final = BLOCK_KEYS_MAXIMUM // (2 * PASSED_PER_KEY)
"""The units of work to find the first key of a range in an `OrderedRecords`."""


class KeyWindow(NamedTuple):
    """The first keys of an interval."""

    items: list[tuple[bytes, bytes]]
    """Keys and records, in order. There may be none, although more follow."""
    end: bytes
    """The exclusive end of the window. `items` has all keys of the interval below it."""


def read_page(
    store: KeyValueStore,
    fetch: GetRange,
    place: Place,
    bytes_maximum: int | None = None,
    *,
    view: View = USER_KEYS,
    counts: bool = True,
) -> Stepwise[Page]:
    """Read the first keys of a range as of the history position `place`. Raises ChangesMissing.

    The page is empty if its first key and record exceed `bytes_maximum`. If `bytes_maximum` is
    None, the page has up to `LIST_BYTES_MAXIMUM` bytes, or a single larger item.

    If `counts` is false, the range is not counted: `total` is the number of keys in the page, plus
    1 if more follow.
    """
    is_alone = bytes_maximum is None
    room = LIST_BYTES_MAXIMUM if bytes_maximum is None else bytes_maximum
    limit = LIST_ITEMS_MAXIMUM if fetch.limit is None else min(fetch.limit, LIST_ITEMS_MAXIMUM)

    if not fetch.end and place.after >= store.changed_at:  # the most frequent read
        found = store.records.get(fetch.key) if view.shows(fetch.key) else None
        if found is None:
            return Page(0, (), ())
        size_bytes = len(fetch.key) + len(found) + ITEM_OVERHEAD_BYTES
        if limit and not fetch.keys_only and (is_alone or size_bytes <= room):
            yield work_of(1, size_bytes)
            return Page(1, (fetch.key,), (found,))

    total = 0
    wanted = limit if counts else limit + 1
    keys: list[bytes] = []
    records: list[bytes] = []
    for first, end in view.of_range(fetch.key, fetch.end):
        start = first
        # Also after a key that fills the page alone: the page must say whether another follows.
        while start < end and total < wanted and total == len(keys):
            items, start = yield from window_at(store, start, end, place, wanted - total)
            total += len(items)
            del items[limit - len(keys) :]
            more_keys = [key for key, _ in items]
            more_records = [record for _, record in items]

            if fetch.keys_only:
                more_records = [record[: head_bytes(record)] for record in more_records]
            count, room = _fitting(more_keys, more_records, room)
            if is_alone and not keys:
                count = max(count, 1)
            keys += more_keys[:count]
            records += more_records[:count]

        if start < end and counts:
            total += yield from _count_at(store, start, end, place)

    copied_bytes = sum(map(len, keys + records))
    yield work_of(0, copied_bytes)

    if not counts:
        total = min(total, len(keys) + 1)
    return Page(total, tuple(keys), tuple(records))


def _fitting(keys: list[bytes], records: list[bytes], room: int) -> tuple[int, int]:
    """Return how many of the first keys fit into `room` bytes with their records, and the bytes
    left after all keys. The second number is negative if not all keys fit.
    """
    keys_bytes = sum(map(len, keys))
    records_bytes = sum(map(len, records))
    overhead_bytes = ITEM_OVERHEAD_BYTES * len(keys)
    left = room - keys_bytes - records_bytes - overhead_bytes
    if left >= 0:
        return len(keys), left

    pairs = zip(keys, records, strict=True)
    sizes = [len(key) + len(record) + ITEM_OVERHEAD_BYTES for key, record in pairs]
    running_totals = list(accumulate(sizes))
    return bisect_right(running_totals, room), left


def estimate_page(
    store: KeyValueStore, fetch: GetRange, place: Place, view: View = USER_KEYS
) -> int:
    """Estimate the units of work that `read_page` needs for this range. The estimate visits up to
    two blocks of keys for each interval.
    """
    if not fetch.end:
        record = store.records.get(fetch.key) or b""
        return work_of(1, len(record))

    limit = LIST_ITEMS_MAXIMUM if fetch.limit is None else min(fetch.limit, LIST_ITEMS_MAXIMUM)
    if limit > SMALL_WORK:
        intervals = view.of_range(fetch.key, fetch.end)
        key_count = sum(store.records.count(*interval) for interval in intervals)
        limit = min(limit, key_count)

    later_entries = max(0, store.changed_at - place.after)
    return limit + later_entries // PASSED_PER_KEY


def window_at(
    store: KeyValueStore, start: bytes, end: bytes, place: Place, wanted: int = WINDOW_KEYS
) -> Stepwise[KeyWindow]:
    """The first keys that an interval had at the history position `place`. Raises
    ChangesMissing.
    """
    live = store.records
    is_single = end == start + b"\0"
    if is_single:
        record = live.get(start)
        is_old = record is not None and index_of(record) <= place.after
        if is_old or place.after >= store.changed_at:
            yield 1
            items = [] if record is None else [(start, record)]
            return KeyWindow(items, end)

    is_current = place.after >= store.changed_at
    count = min(wanted, WINDOW_KEYS) if is_current else WINDOW_KEYS
    items = list(islice(live.items_between(start, end), count + 1))
    if len(items) > count:
        end, _ = items.pop()

    work = len(items)
    if not is_single:
        work += SEEK_WORK

    if not is_current:
        yield work
        try:
            earlier, end, work = yield from _undo(store, start, end, place)
        except ChangesMissing:
            if not (yield from _was_unchanged(store, start, end, place, items)):
                raise
            earlier = {}
            work = len(items) // PASSED_PER_KEY
        if earlier:
            merged = dict(live.items_between(start, end)) | earlier
            existing = [(key, record) for key, record in merged.items() if record]
            items = sorted(existing)
            work += len(merged)

    yield work
    return KeyWindow(items, end)


def _was_unchanged(
    store: KeyValueStore, start: bytes, end: bytes, place: Place, items: list[tuple[bytes, bytes]]
) -> Stepwise[bool]:
    """Whether `items`, the current content of [start, end), was the same at the history position
    `place`: no item was written since, and no key in the interval was deleted.

    The check needs only the log of deletions. So a long read can continue after writes to other
    keys have pushed `place` out of the main history. Raises ChangesMissing if the log of deletions
    does not reach back to `place`.
    """
    if place.entries:
        return False
    if any(index_of(record) > place.after for _, record in items):
        return False

    deletions = store.history.deletions
    position = deletions.position_after(place.after)
    last = deletions.end
    while position < last:
        block, entries, position, work = deletions.find(position, start, end)
        for at in entries:
            if block.keys[at] is not RANGE_KEY or range_overlaps(block.records[at], start, end):
                return False
        yield work + len(entries) // PASSED_PER_KEY
    return True


def _undo(
    store: KeyValueStore, start: bytes, end: bytes, place: Place
) -> Stepwise[tuple[dict[bytes, bytes], bytes, int]]:
    """Find the records, as of the history position `place`, of the keys in an interval that have
    changed since.

    Returns the records by key (empty for a key that was absent), the end of the interval covered,
    and the units of work of the last step. The end is below `end` if too many keys have changed.
    """
    history = store.history
    is_single = end == start + b"\0"
    earlier: dict[bytes, bytes] = {}
    position = history.position_of(place)

    while True:
        block, entries, position, work = history.changes.find(position, start, end)
        keys = block.keys
        for at in entries:
            key = keys[at]
            if key is RANGE_KEY:
                deleted = history.deleted_between(block.records[at], start, end)
                if deleted is not None:
                    deleted_items = deleted.items_between(start, end)
                    first_deleted = dict(islice(deleted_items, 2 * WINDOW_KEYS + 1))
                    earlier, end = _cut(first_deleted | earlier, end)
                    yield SEEK_WORK + len(first_deleted) + len(earlier) // PASSED_PER_KEY
            elif key not in earlier and key < end:
                earlier[key] = _previous(block, at)[at]

        work += (2 * len(entries) + len(earlier)) // PASSED_PER_KEY
        earlier, end = _cut(earlier, end)

        # The caller reads the present keys in the same step, so no later change may be missed.
        if position == history.changes.end or (is_single and earlier):
            return earlier, end, work
        yield work


def _cut(earlier: dict[bytes, bytes], end: bytes) -> tuple[dict[bytes, bytes], bytes]:
    if len(earlier) <= 2 * WINDOW_KEYS:
        return earlier, end
    keys = sorted(earlier)
    return {key: earlier[key] for key in keys[:WINDOW_KEYS]}, keys[WINDOW_KEYS]


def _count_at(store: KeyValueStore, start: bytes, end: bytes, place: Place) -> Stepwise[int]:
    """How many keys an interval had at the history position `place`."""
    history = store.history
    lost = 0
    work = 0
    position = history.changes.end
    if place.after < store.changed_at:
        position = history.position_of(place)

    while position < history.changes.end:
        yield work
        block, entries, position, work = history.changes.find(position, start, end)

        records = block.records
        single = entries
        if block.ranges:
            single = [at for at in entries if block.keys[at] is not RANGE_KEY]
        if single:
            previous = _previous(block, single[0])
            for at in single:
                if records[at][0] & 0x80:  # the change deleted the key
                    lost += 1
                if not previous[at]:  # the change created the key
                    lost -= 1
        work += 2 * len(entries) // PASSED_PER_KEY

        if block.ranges:
            range_entries = set(entries).difference(single)
            for at in sorted(range_entries):
                if range_overlaps(records[at], start, end):
                    # A count that succeeds tells the shell that a deletion can be undone.
                    yield from store.count_deleted_ranges()
                deleted = history.deleted_between(records[at], start, end)
                if deleted is not None:
                    lost += deleted.count(start, end)
                    yield 2 * SEEK_WORK

    count = store.records.count(start, end) + lost
    yield work + 2 * SEEK_WORK
    return count


def _previous(block: Block, at: int) -> Sequence[bytes]:
    if block.previous is None:
        raise ChangesMissing(index_of(block.records[at]))
    return block.previous
