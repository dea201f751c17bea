"""Reads ranges, now or at an earlier place in the history, and the changes for etcd's watches.

The results depend on how much history this replica has. So no command may depend on them.
"""

from __future__ import annotations

from collections.abc import Iterator
from heapq import merge
from itertools import filterfalse, islice
from typing import Final

from raftudp.limits import LIST_ITEMS_MAXIMUM, RESERVED_PREFIX
from raftudp.store.change_history import ChangesMissing, is_deletion
from raftudp.store.changes import Place
from raftudp.store.key_intervals import visible_intervals
from raftudp.store.key_records import head_bytes, index_of
from raftudp.store.key_value_store import KeyValueStore
from raftudp.store.keyspace_commands import Fetch, Page, StoredEvent

ITEM_OVERHEAD_BYTES: Final = 24
"""An upper limit for what the encoding adds to a key and its records."""


def read_page(store: KeyValueStore, fetch: Fetch, place: Place, bytes_maximum: int) -> Page:
    """The first keys of a range at a place in the history. Raises ChangesMissing.

    The page has no keys if the first one is larger than `bytes_maximum`.
    """
    limit = LIST_ITEMS_MAXIMUM if fetch.limit is None else min(fetch.limit, LIST_ITEMS_MAXIMUM)
    if not fetch.end and place.after >= store.changed_at:  # the most frequent read
        found = None if fetch.key.startswith(RESERVED_PREFIX) else store.records.get(fetch.key)
        if found is None:
            return Page(0, (), ())
        size_bytes = len(fetch.key) + len(found) + ITEM_OVERHEAD_BYTES
        if limit and not fetch.keys_only and size_bytes <= bytes_maximum:
            return Page(1, (fetch.key,), (found,))
    total = 0
    keys: list[bytes] = []
    records: list[bytes] = []
    for start, end in visible_intervals(fetch.key, fetch.end):
        count, items = _interval_at(store, start, end, place)
        total += count
        for key, whole in islice(items, limit - len(keys)):
            record = whole[: head_bytes(whole)] if fetch.keys_only else whole
            bytes_maximum -= len(key) + len(record) + ITEM_OVERHEAD_BYTES
            if bytes_maximum < 0:
                break
            keys.append(key)
            records.append(record)
    return Page(total, tuple(keys), tuple(records))


def _interval_at(
    store: KeyValueStore, start: bytes, end: bytes, place: Place
) -> tuple[int, Iterator[tuple[bytes, bytes]]]:
    """How many keys the interval had, and these keys in order with their records."""
    live = store.records
    if place.after >= store.changed_at:
        items = ((key, live[key]) for key in live.keys_between(start, end))
        return live.count(start, end), items
    earlier, deleted = store.history.undo(start, end, place)
    # A key that is not in `earlier` is in one of these at most.
    layers = [live, *deleted]
    count = sum(map(bool, earlier.values()))
    for layer in layers:
        count += layer.count(start, end) - sum(layer.get(key) is not None for key in earlier)

    def record_of(key: bytes) -> bytes:
        return earlier.get(key) or next(filter(None, (layer.get(key) for layer in layers)))

    unchanged = [filterfalse(earlier.__contains__, one.keys_between(start, end)) for one in layers]
    keys = merge(sorted(filter(earlier.__getitem__, earlier)), *unchanged)
    return count, ((key, record_of(key)) for key in keys)


def read_events(
    store: KeyValueStore,
    key_range: tuple[bytes, bytes],
    place: Place,
    *,
    with_previous: bool,
    bytes_maximum: int,
) -> tuple[list[StoredEvent], Place]:
    """The next changes in a range, and the place from which to read on. That may be in the middle
    of a revision. Raises ChangesMissing, if there are no changes before the missing ones.
    """
    history, offset = store.history, store.revisions.offset
    events: list[StoredEvent] = []
    reached = place
    if place.after >= store.changed_at:
        return events, place  # this replica may be behind the one that was asked before
    try:
        for key, record, previous, after in history.changes(visible_intervals(*key_range), place):
            if with_previous and previous is None:
                raise ChangesMissing(index_of(record))  # noqa: TRY301  # as in `changes`
            event = StoredEvent(
                index_of(record) + offset,
                key,
                b"" if is_deletion(record) else record,
                previous if with_previous and previous else b"",
            )
            bytes_maximum -= sum(map(len, event[1:])) + ITEM_OVERHEAD_BYTES
            if events and (bytes_maximum < 0 or len(events) == LIST_ITEMS_MAXIMUM):
                return events, reached
            events.append(event)
            reached = after
    except ChangesMissing as missing:
        complete = [event for event in events if event.revision < missing.index + offset]
        if not complete:
            raise
        return complete, Place(missing.index - 1)
    return events, Place(history.searched_up_to(place.after, store.changed_at))
