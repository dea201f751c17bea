"""Reads the changes to ranges of keys, for all kinds of watches.

The changes are looked up in the history, which is indexed by key. A watch that is older than the
history can still continue, if the keys' modification revisions and the log of deleted keys prove
that it has missed nothing.
"""

from collections.abc import Iterator, Sequence

from raftudp.core.store.keys.change_log import Block, ChangeLog, ChangesMissing
from raftudp.core.store.keys.changes import Place
from raftudp.core.store.keys.commands import StoredEvent
from raftudp.core.store.keys.history import RANGE_KEY, ChangeHistory, range_overlaps
from raftudp.core.store.keys.intervals import Interval
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.range_reads import ITEM_OVERHEAD_BYTES, SEEK_WORK, window_at
from raftudp.core.store.keys.records import index_of
from raftudp.core.store.work import PASSED_PER_KEY, STEP_WORK, Stepwise, work_of
from raftudp.limits import LIST_ITEMS_MAXIMUM, REVISION_BYTES


def read_events(
    store: KeyValueStore,
    intervals: Sequence[Interval],
    place: Place,
    *,
    with_previous: bool,
    bytes_maximum: int,
) -> Stepwise[tuple[list[StoredEvent], Place]]:
    """Return the changes after `place` to keys in the sorted `intervals`, up to about
    `bytes_maximum`, and the position from which to continue. That position is inside a revision
    only if all returned events belong to that revision. The revisions of the events are log
    indexes.

    If the history has a gap, the changes before the gap are returned. If there are none,
    ChangesMissing is raised.
    """
    history = store.history
    last = store.changed_at
    end = history.changes.end
    if place.after >= last:
        return [], place  # this replica may be behind the one that was asked before
    if all(_is_one_old_key(store, interval, place.after) for interval in intervals):
        return [], Place(last)

    while True:
        if place.after < history.begins_after:
            place = yield from _skip_forgotten(store, intervals, place)
            if place.after >= last:
                return [], Place(last)

        found = _Events(history, intervals, with_previous, bytes_maximum)
        try:
            reached = yield from found.read(place, end)
        except ChangesMissing as missing:
            # Between two steps, the history may have dropped what the search had not reached.
            is_overtaken = found.position < history.changes.start
            if is_overtaken and found.events:
                first_incomplete = found.events[-1].revision
            else:
                first_incomplete = missing.index

            complete = [event for event in found.events if event.revision < first_incomplete]
            if complete:
                return complete, Place(complete[-1].revision)
            if found.events or not is_overtaken:
                raise
        else:
            if reached is None or found.events[0].revision > reached.after:
                return found.events, reached or Place(last)
            whole = [event for event in found.events if event.revision <= reached.after]
            return whole, Place(reached.after)


class _Events:
    """Collects the events for one answer to a watch, up to a size limit."""

    def __init__(
        self,
        history: ChangeHistory,
        intervals: Sequence[Interval],
        with_previous: bool,
        bytes_maximum: int,
    ) -> None:
        self._history = history
        self._intervals = intervals
        self._with_previous = with_previous
        self._room = bytes_maximum
        self.events: list[StoredEvent] = []
        self.position = history.changes.end
        """The position in the `ChangeLog` at which the latest step of the search began."""
        self._latest = -1
        """The position in the `ChangeLog` of the last of `events`; -1 if there is none."""

    def read(self, place: Place, end: int) -> Stepwise[Place | None]:
        """Collect the events from `place` up to the `ChangeLog` position `end`. If the answer fills
        up first, returns the place after its last event; otherwise None.
        """
        log = self._history.changes
        events = self.events
        with_previous = self._with_previous
        first = position = self._history.position_of(place)
        low, _ = self._intervals[0]
        _, high = self._intervals[-1]

        while position < end:
            self.position = position
            block, entries, position, work = log.find(position, low, high)
            work += len(entries) // PASSED_PER_KEY
            for at in entries:
                entry_position = block.first + at
                if entry_position >= end:
                    break
                after_key = place.key if entry_position == first else None
                if block.keys[at] is RANGE_KEY:
                    work += SEEK_WORK

                for key, record, previous in self._changes(block, at, after_key):
                    revision = index_of(record)
                    kept = previous if with_previous else b""
                    if kept is None:
                        raise ChangesMissing(revision)

                    size_bytes = len(key) + len(record) + len(kept) + ITEM_OVERHEAD_BYTES
                    self._room -= size_bytes
                    is_full = self._room < 0 or len(events) == LIST_ITEMS_MAXIMUM
                    if events and is_full:
                        reached = self._place_before(block, at, revision)
                        yield work
                        return reached

                    # The highest bit marks the record of a deletion.
                    stored = b"" if record[0] & 0x80 else record
                    events.append(StoredEvent(revision, key, stored, kept))
                    self._latest = entry_position
                    work += work_of(2, size_bytes)

                if work >= STEP_WORK:
                    yield work
                    work = 0
            yield work
        return None

    def _changes(
        self, block: Block, at: int, after_key: bytes | None
    ) -> Iterator[tuple[bytes, bytes, bytes | None]]:
        """Yield (key, record, previous record) for each watched key that the entry `at` of `block`
        changes. In a deleted range, keys up to `after_key` are skipped.
        """
        key = block.keys[at]
        record = block.records[at]
        for first, end in self._intervals:
            if key is RANGE_KEY:
                start = first if after_key is None else max(first, after_key + b"\0")
                deleted = self._history.deleted_between(record, start, end, self._with_previous)
                if deleted is not None:
                    for each, previous in deleted.items_between(start, end):
                        yield each, record[:REVISION_BYTES], previous
            elif first <= key < end:
                replaced = None if block.previous is None else block.previous[at]
                yield key, record, replaced

    def _place_before(self, block: Block, at: int, revision: int) -> Place:
        """Return the position in the history between the last collected event and the next event,
        which belongs to the entry `at` of `block`.
        """
        latest = self.events[-1]
        position = block.first + at
        if latest.revision < revision:
            return Place(revision - 1)

        entries = position - self._history.changes.position_after(revision - 1)
        key_in_range = latest.key if self._latest == position else None
        return Place(revision - 1, entries, key_in_range)


def _is_one_old_key(store: KeyValueStore, interval: Interval, after: int) -> bool:
    """Whether the interval is a single existing key whose latest write is at or before the log
    index `after`.
    """
    start, end = interval
    record = store.records.get(start) if end == start + b"\0" else None
    return record is not None and index_of(record) <= after


def _skip_forgotten(
    store: KeyValueStore, intervals: Sequence[Interval], place: Place
) -> Stepwise[Place]:
    """Advance a watch whose position `place` is older than the history. Returns a position in the
    history up to which `intervals` have not changed since `place`. Raises ChangesMissing if they
    have changed before the history begins, or if that can't be ruled out.
    """
    history = store.history
    until = store.changed_at
    for interval in intervals:
        changed_at = yield from _next_change(
            history.changes, history.begins_after, interval, skips_dropped=True
        )
        if changed_at is not None:
            until = min(until, changed_at - 1)

    missing = ChangesMissing(history.begins_after)
    if place != Place(place.after) or until < history.begins_after:
        raise missing

    for first, end in intervals:
        start = first
        while start < end:
            items, start = yield from window_at(store, start, end, Place(until))
            if any(index_of(record) > place.after for _, record in items):
                raise missing
        if items and end == first + b"\0":
            continue  # a key that was deleted and written again would have a later revision

        if place.after < history.deletions.begins_after:
            raise missing
        deleted_at = yield from _next_change(
            history.deletions, place.after, (first, end), skips_dropped=False
        )
        if deleted_at is not None and deleted_at <= until:
            raise missing
    return Place(until)


def _next_change(
    log: ChangeLog, after: int, interval: Interval, *, skips_dropped: bool
) -> Stepwise[int | None]:
    """The first revision above `after` at which the interval may have changed."""
    position = log.position_after(after)
    end = log.end
    while position < end:
        block, entries, position, work = log.find(position, *interval)
        yield work
        for at in entries:
            record = block.records[at]
            if block.keys[at] is not RANGE_KEY or range_overlaps(record, *interval):
                return index_of(record)
        if skips_dropped:
            position = max(position, log.position_after(log.begins_after))
    return None
