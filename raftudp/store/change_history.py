"""The latest changes of keys, in order, for watches and for reads at earlier revisions.

It is not part of the replicated state: each replica keeps what it has applied itself, up to a
limit. After a snapshot was loaded, the history starts at the snapshot's index. Revisions are log
indexes here.
"""

from __future__ import annotations

import struct
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple, TypeAlias

from raftudp.common.quick import new_tuple
from raftudp.limits import (
    HISTORY_BLOCK_CHANGES,
    HISTORY_BYTES_MAXIMUM,
    HISTORY_CHANGES_MAXIMUM,
    REVISION_BYTES,
    SINGLY_DELETED_KEYS_MAXIMUM,
    TRANSACTION_KEYS_MAXIMUM,
    WATCH_ANSWER_BYTES,
)
from raftudp.store.changes import KeyChange, Place
from raftudp.store.deleted_ranges import DeletedRange
from raftudp.store.key_intervals import ABOVE_ALL_KEYS, Interval, prefix_end
from raftudp.store.key_records import head_bytes, index_of
from raftudp.store.ordered_records import OrderedRecords

LARGE_RECORD_BYTES: Final = 8 * 1024
"""A block ends after a record of this size, so that all blocks are small."""
BLOCKS_PER_READ: Final = 16
"""How many blocks are searched in one call, so that it takes less than a millisecond."""
REVISION_BYTES_MAXIMUM: Final = 4 * WATCH_ANSWER_BYTES
"""`read` returns a larger revision only if it has no more changes than a transaction."""
_DELETED: Final = 1 << (8 * REVISION_BYTES - 1)
"""Added to the revision in the record of a deletion. Revisions are smaller."""
_RANGE_KEY: Final = ABOVE_ALL_KEYS
"""The key of an entry that stands for a whole deleted range."""
_RANGE_HEAD: Final = struct.Struct(">QIH")
"""Its record has the revision, the number of the entry in this revision, and the length of the
first key. The first key and the end follow.
"""

_Entries: TypeAlias = tuple[Sequence[bytes], Sequence[bytes], Sequence[bytes] | None]
_Block: TypeAlias = tuple[tuple[bytes, ...], tuple[bytes, ...], tuple[bytes, ...] | None, int]
"""Keys, their records, their records before (None once these are dropped), and the size of keys and
records. Plain tuples that contain only bytes and numbers are not visited by the garbage collector.
"""


class ChangesMissing(Exception):  # an answer, not a fault
    """The history does not have all that is needed of the changes at a log index."""

    def __init__(self, index: int) -> None:
        super().__init__(index)
        self.index = index


def is_deletion(record: bytes) -> bool:
    """Whether this record of the history says that its key was deleted."""
    return bool(record[0] & 0x80)


class HistoryLimits(NamedTuple):
    """How long a history may be."""

    changes: int = HISTORY_CHANGES_MAXIMUM
    size_bytes: int = HISTORY_BYTES_MAXIMUM
    block_changes: int = HISTORY_BLOCK_CHANGES
    """The oldest changes are dropped in blocks of this length."""
    single_deletions: int = SINGLY_DELETED_KEYS_MAXIMUM
    """A deleted range with more keys is one entry. All replicas need the same number."""


class ChangeHistory:
    """All changes after `begins_after`, oldest first.

    A change is stored as references to the key and to the records, which the store has or had as
    well. So recording it costs little, and no value is stored twice.

    The limits apply separately to the changes, to the previous records, and to large deleted
    ranges. So deleting much data does not end the watches of other keys.
    """

    __slots__ = (
        "_blocks",
        "_changes",
        "_has_large_record",
        "_last_revisions",
        "_limits",
        "_previous_bytes",
        "_previous_sizes",
        "_range_deleted_at",
        "_ranges",
        "_size_bytes",
        "begins_after",
        "block_changes",
        "keys",
        "previous",
        "records",
    )

    def __init__(self, limits: HistoryLimits, begins_after: int = 0) -> None:
        self._limits = limits
        self.block_changes = limits.block_changes
        self.begins_after = begins_after
        """All changes with a higher revision are here."""
        self._blocks: list[_Block] = []
        self._last_revisions: list[int] = []
        """The last revision in each block."""
        self._changes = 0
        """The number of changes in complete blocks."""
        self._size_bytes = 0
        """The size of all complete blocks."""
        self._previous_sizes: list[int] = []
        """The size of the previous records, for the latest blocks, which still have them."""
        self._previous_bytes = 0
        """Their sum."""
        self.keys: list[bytes] = []
        """The keys in the current block. Use `add`. The native module appends to it directly."""
        self.records: list[bytes] = []
        """Their records (`key_records`)."""
        self.previous: list[bytes] = []
        """Their records before. Empty for a key that was absent."""
        self._has_large_record = False
        """Whether the current block has one."""
        self._ranges: dict[bytes, DeletedRange] = {}
        """The deleted ranges that are still kept, oldest first, by the record of their entry."""
        self._range_deleted_at = 0

    def started_after(self, revision: int) -> ChangeHistory:
        """An empty history with the same limits, for a store that was loaded at `revision`."""
        return ChangeHistory(self._limits, revision)

    # ---- recording

    def add(self, key: bytes, record: bytes, previous: bytes) -> None:
        """Record that `key` has a new record. Several changes may have the same revision."""
        is_full = self._has_large_record or len(self.keys) >= self.block_changes
        if is_full and index_of(self.records[-1]) != index_of(record):
            self.complete_block()
        self.keys.append(key)
        self.records.append(record)
        self.previous.append(previous)
        if len(record) > LARGE_RECORD_BYTES or len(previous) > LARGE_RECORD_BYTES:
            self._has_large_record = True

    def add_deletion(self, key: bytes, revision: int, previous: bytes) -> None:
        """Record that `key` was deleted."""
        self.add(key, (revision | _DELETED).to_bytes(REVISION_BYTES), previous)

    def add_range(self, interval: Interval, revision: int, deleted: DeletedRange) -> None:
        """Record that a large range was deleted, as one entry."""
        start, end = interval
        record = _RANGE_HEAD.pack(revision | _DELETED, self.count_at(revision), len(start))
        self.add(_RANGE_KEY, record + start + end, b"")
        self._ranges[self.records[-1]] = deleted
        self._range_deleted_at = revision

    @property
    def has_old_range(self) -> bool:
        """Whether a deleted range is kept whose entry was dropped."""
        return bool(self._ranges) and index_of(next(iter(self._ranges))) <= self.begins_after

    def drop_ranges(self, *, all_of_them: bool = False) -> Iterator[OrderedRecords]:
        """Drop the oldest deleted ranges beyond the limits. The caller frees them."""
        count = sum(len(each.records) for each in self._ranges.values())
        size_bytes = sum(each.size_bytes for each in self._ranges.values())
        for record, deleted in list(self._ranges.items()):
            is_over = count > self._limits.changes or size_bytes > self._limits.size_bytes
            if all_of_them or is_over or index_of(record) <= self.begins_after:
                del self._ranges[record]
                count -= len(deleted.records)
                size_bytes -= deleted.size_bytes
                yield deleted.records

    def complete_block(self) -> None:
        """Start a new block, and drop the oldest ones beyond the limits.

        The next change must have another revision: a block never ends in the middle of a revision.
        """
        size_bytes = sum(map(len, self.keys)) + sum(map(len, self.records))
        blocks, sizes = self._blocks, self._previous_sizes
        blocks.append((tuple(self.keys), tuple(self.records), tuple(self.previous), size_bytes))
        self._last_revisions.append(index_of(self.records[-1]))
        sizes.append(sum(map(len, self.previous)))
        self._changes += len(self.keys)
        self._size_bytes += size_bytes
        self._previous_bytes += sizes[-1]
        self.keys, self.records, self.previous, self._has_large_record = [], [], [], False
        while self._changes > self._limits.changes or self._size_bytes > self._limits.size_bytes:
            keys, _, previous, dropped_bytes = blocks.pop(0)
            self.begins_after = self._last_revisions.pop(0)
            self._changes -= len(keys)
            self._size_bytes -= dropped_bytes
            if previous is not None:
                self._previous_bytes -= sizes.pop(0)
        while self._previous_bytes > self._limits.size_bytes:
            keys, records, _, size_bytes = blocks[-len(sizes)]
            blocks[-len(sizes)] = (keys, records, None, size_bytes)
            self._previous_bytes -= sizes.pop(0)

    def free_some(self, blocks: int) -> bool:
        """Free the last `blocks` blocks. Returns False if nothing was left.

        Used when the history is no longer needed: freeing all of it at once would take too long.
        """
        is_left = bool(self._blocks)
        del self._blocks[-blocks:]
        return is_left

    # ---- reading

    def count_at(self, revision: int) -> int:
        """How many entries the latest revision has so far; 0 if `revision` has none."""
        return len(self.records) - bisect_left(self.records, revision, key=index_of)

    def knows_keys_after(self, revision: int) -> bool:
        """Whether `keys_after` can name all keys. If not, any key may have changed."""
        return revision >= max(self.begins_after, self._range_deleted_at)

    def keys_after(self, revision: int) -> Iterator[bytes]:
        """The keys of all changes after `revision`, oldest first."""
        blocks = self._blocks_after(Place(revision), len(self._blocks))
        return (key for (keys, _, _), first in blocks for key in keys[first:])

    def read(
        self, prefix: bytes, after: int, bytes_maximum: int, last_applied: int
    ) -> tuple[list[KeyChange], int]:
        """Return changes after the revision `after` of keys that begin with `prefix`.

        Also returns the revision up to which these are all. It is lower than `last_applied` if the
        changes are larger than `bytes_maximum`, or if a long history must be searched: then read on
        from there. Changes with the same revision are returned together, even if they are larger.
        Raises ChangesMissing if the first such revision has deleted too many keys for that.
        """
        found: list[KeyChange] = []
        size_bytes = 0
        first_of_revision = 0
        try:
            for key, record, _, place in self.changes([(prefix, prefix_end(prefix))], Place(after)):
                revision = place.after + 1
                if found and found[-1].revision != revision:
                    first_of_revision = len(found)
                value = None if is_deletion(record) else record[head_bytes(record) :]
                size_bytes += len(key) + REVISION_BYTES + len(value or b"")
                if size_bytes > bytes_maximum and first_of_revision:
                    return found[:first_of_revision], found[first_of_revision - 1].revision
                if size_bytes > REVISION_BYTES_MAXIMUM and len(found) > TRANSACTION_KEYS_MAXIMUM:
                    raise ChangesMissing(revision)  # noqa: TRY301  # as in `changes`
                found.append(new_tuple(KeyChange, (key, value, revision)))
        except ChangesMissing as missing:
            found = [change for change in found if change.revision < missing.index]
            if not found:
                raise
            return found, found[-1].revision
        return found, self.searched_up_to(after, last_applied)

    def changes(
        self, intervals: Sequence[Interval], place: Place
    ) -> Iterator[tuple[bytes, bytes, bytes | None, Place]]:
        """The changes in sorted intervals from a place on, up to `searched_up_to`. For each: key,
        record, previous record (None if it is not kept), and the place after it.

        Raises ChangesMissing at a deleted range that is not kept.
        """
        assert place.after >= self.begins_after, "the changes before are not known"
        if not intervals:
            return
        low, high, has_gap = intervals[0][0], intervals[-1][1], len(intervals) > 1
        last_block = bisect_right(self._last_revisions, place.after) + BLOCKS_PER_READ
        for (keys, records, previous), first in self._blocks_after(place, last_block):
            revision = first_of_revision = 0
            for position, key in enumerate(keys[first:], first):
                if not low <= key < high and key is not _RANGE_KEY:
                    continue
                record = records[position]
                if index_of(record) != revision:
                    revision, first_of_revision = index_of(record), position
                    if position and index_of(records[position - 1]) == revision:
                        first_of_revision = bisect_left(records, revision, key=index_of)
                entries = position - first_of_revision
                if key is _RANGE_KEY:
                    yield from self._range_changes(record, intervals, entries, place.key)
                elif not has_gap or any(start <= key < end for start, end in intervals):
                    after = new_tuple(Place, (revision - 1, entries + 1, None))
                    yield key, record, None if previous is None else previous[position], after
                place = place if place.key is None else Place(0)

    def _range_changes(
        self, record: bytes, intervals: Sequence[Interval], entries: int, after_key: bytes | None
    ) -> Iterator[tuple[bytes, bytes, bytes, Place]]:
        deletion, before = record[:REVISION_BYTES], index_of(record) - 1
        for first, end in intervals:
            start = first if after_key is None else max(first, after_key + b"\0")
            deleted = self._deleted_between(record, start, end)
            if deleted is not None:
                for key in deleted.keys_between(start, end):
                    yield key, deletion, deleted[key], new_tuple(Place, (before, entries, key))

    def _deleted_between(self, record: bytes, start: bytes, end: bytes) -> OrderedRecords | None:
        """The records of a deleted range. None if it has no key of this interval."""
        end_at = _RANGE_HEAD.size + _RANGE_HEAD.unpack_from(record)[2]
        if max(start, record[_RANGE_HEAD.size : end_at]) >= min(end, record[end_at:]):
            return None
        if record not in self._ranges:
            raise ChangesMissing(index_of(record))
        return self._ranges[record].records

    def searched_up_to(self, after: int, last_applied: int) -> int:
        """The revision up to which `changes` searches from `after` on."""
        last_block = bisect_right(self._last_revisions, after) + BLOCKS_PER_READ
        is_long = last_block < len(self._blocks)
        return self._last_revisions[last_block - 1] if is_long else last_applied

    def undo(
        self, start: bytes, end: bytes, place: Place
    ) -> tuple[dict[bytes, bytes], list[OrderedRecords]]:
        """What an interval had at a place and does not have now. Raises ChangesMissing.

        Returns the earlier record of each key that was changed singly (empty if it was absent), and
        the ranges that were deleted since.
        """
        if place.after < self.begins_after:
            raise ChangesMissing(self.begins_after)
        earlier: dict[bytes, bytes] = {}
        ranges: list[OrderedRecords] = []
        for (keys, records, previous), first in self._blocks_after(place, len(self._blocks)):
            for position, key in enumerate(keys[first:], first):
                if key is _RANGE_KEY:
                    if deleted := self._deleted_between(records[position], start, end):
                        ranges.append(deleted)
                elif start <= key < end and key not in earlier:
                    if previous is None:
                        raise ChangesMissing(index_of(records[position]))
                    earlier[key] = previous[position]
                    for deleted in ranges:
                        earlier[key] = deleted.get(key) or earlier[key]
        return earlier, ranges

    def _blocks_after(self, place: Place, last_block: int) -> Iterator[tuple[_Entries, int]]:
        """The blocks from a place on, up to the block number `last_block`. For each, also the
        position of its first entry after the place.
        """
        first = bisect_right(self._last_revisions, place.after)
        blocks: list[_Entries] = [block[:3] for block in self._blocks[first:last_block]]
        if last_block >= len(self._blocks):
            blocks.append((self.keys, self.records, self.previous))
        yield blocks[0], bisect_right(blocks[0][1], place.after, key=index_of) + place.entries
        for block in blocks[1:]:
            yield block, 0
