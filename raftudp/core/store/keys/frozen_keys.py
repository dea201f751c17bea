"""Reads keys as they were at one moment, while they are changed."""

from bisect import bisect_left, bisect_right, insort
from collections import deque
from collections.abc import Sequence
from itertools import accumulate, islice
from operator import add, itemgetter

from raftudp.core.store.keys.intervals import Interval
from raftudp.core.store.keys.ordered_records import BLOCK_KEYS_MAXIMUM, OrderedRecords, RecordsPage
from raftudp.core.store.keys.slices import RecordsSlice

_ABSENT = b""
"""The record that is saved for a key that did not exist at the freeze. A real record is never
empty.
"""
_START = itemgetter(0)
_END = itemgetter(1)


class FrozenKeys:
    """The keys as they were at the freeze, read once and in order (copy on write).

    The freeze itself copies nothing. If a key is about to change before it was read, its old record
    is saved first.
    """

    def __init__(self, live: OrderedRecords) -> None:
        self._live = live
        self._saved = OrderedRecords()
        """Old records of changed keys above `_read_up_to`. `_ABSENT` for keys that did not exist.
        """
        self._deleted: list[tuple[bytes, bytes, OrderedRecords]] = []
        """Intervals that were cut out of the live records since the freeze, with their records.
        They are in order and don't overlap, because there may be thousands.
        """
        self._covered: list[Interval] = []
        """The intervals of `_deleted`, joined where they touch."""

        self._read_up_to: bytes | None = None
        self._is_read = False
        self._slices: deque[RecordsSlice] = deque()
        """The slices that were taken from the store but not yet returned by `read`. With large
        values, one batch of keys gives many slices.
        """

    @property
    def saved_count(self) -> int:
        """How many old records are saved now."""
        return len(self._saved)

    def save_before_change(self, key: bytes) -> None:
        """Save the old record of `key`. Call this before the key changes."""
        if self._is_read or (self._read_up_to is not None and key <= self._read_up_to):
            return
        if self._saved.get(key) is not None:
            return

        record = self._live.get(key)
        if record is None:
            following = bisect_right(self._deleted, key, key=_START)
            if following:
                _, end, deleted = self._deleted[following - 1]
                record = deleted.get(key) if key < end else None
        self._saved.put(key, record or _ABSENT)

    def save_range(self, interval: Interval, deleted: OrderedRecords) -> None:
        """Save records that were cut out. They must not change until the freeze ends.

        Parts of `interval` that overlap an earlier deleted range are ignored. Any key there was
        written after that deletion, so its old record is already saved.
        """
        if self._is_read:
            return

        start, end = interval
        first = bisect_left(self._covered, start, key=_END)
        last = bisect_right(self._covered, end, key=_START)
        earlier = self._covered[first:last]

        gap_starts = [start, *map(_END, earlier)]
        gap_ends = [*map(_START, earlier), end]
        for low, high in zip(gap_starts, gap_ends, strict=True):
            if low < high:
                insort(self._deleted, (low, high, deleted), key=_START)

        if earlier:
            covered_start, _ = earlier[0]
            _, covered_end = earlier[-1]
            start = min(start, covered_start)
            end = max(end, covered_end)
        self._covered[first:last] = [(start, end)]

    def read(self, bytes_maximum: int) -> RecordsSlice | None:
        """Return the next keys, or None after the last one.

        A slice has at most `bytes_maximum`, unless it has only one key. It can be empty if all the
        keys visited in this step are new.
        """
        if not self._slices and not self._is_read:
            keys, records = self._read_page()
            self._slices += _slices_of(keys, records, bytes_maximum)
        return self._slices.popleft() if self._slices else None

    def _read_page(self) -> RecordsSlice:
        """Return the next page of frozen keys and records, without a limit in bytes. Later changes
        to these keys need no saved copy.
        """
        page = self._live.page(self._read_up_to)
        if len(self._saved) or self._deleted:
            page = self._with_saved(page)

        keys, records, has_more = page
        self._is_read = not has_more
        if keys:
            self._read_up_to = keys[-1]
        if len(self._saved):
            return self._remove_saved(keys, records)
        return RecordsSlice(keys, records)

    def _with_saved(self, live: RecordsPage) -> RecordsPage:
        """Turn a page of live keys into the state at the freeze, by merging in the deleted ranges
        and the saved records. The page ends at the last key up to which all three sources were
        read.
        """
        merged = dict(zip(live.keys, live.records, strict=True))
        end = live.keys[-1] if live.has_more else None

        saved_keys, saved_records, has_more_saved = self._saved.page(self._read_up_to)
        if has_more_saved:
            end = saved_keys[-1] if end is None else min(end, saved_keys[-1])

        first = b"" if self._read_up_to is None else self._read_up_to + b"\0"
        finished_count = bisect_right(self._deleted, first, key=_END)
        del self._deleted[:finished_count]

        room = BLOCK_KEYS_MAXIMUM // 2
        for start, stop, deleted in self._deleted:
            if end is not None and start > end:
                break
            unread = deleted.items_between(max(start, first), stop)
            items = list(islice(unread, room))
            merged.update(items)
            room -= len(items)
            if not room:
                last_key, _ = items[-1]
                end = last_key if end is None else min(end, last_key)
                break

        merged.update(zip(saved_keys, saved_records, strict=True))
        keys = list(merged) if end is None else [key for key in merged if key <= end]
        keys.sort()
        records = [merged[key] for key in keys]
        return RecordsPage(keys, records, has_more=end is not None)

    def _remove_saved(self, keys: list[bytes], records: list[bytes]) -> RecordsSlice:
        """Remove the saved records that are being read now, and omit keys that did not exist."""
        for key in keys:
            self._saved.delete(key)
        pairs = zip(keys, records, strict=True)
        existing = [(key, record) for key, record in pairs if record != _ABSENT]
        return RecordsSlice([key for key, _ in existing], [record for _, record in existing])


def _slices_of(
    keys: Sequence[bytes], records: Sequence[bytes], bytes_maximum: int
) -> list[RecordsSlice]:
    """Split keys and records into slices of at most `bytes_maximum`. A larger key and record get a
    slice of their own. Always returns at least one slice.
    """
    keys_bytes = sum(map(len, keys))
    records_bytes = sum(map(len, records))
    if keys_bytes + records_bytes <= bytes_maximum:
        return [RecordsSlice(keys, records)]

    sizes = map(add, map(len, keys), map(len, records), strict=True)
    offsets = [0, *accumulate(sizes)]

    slices = []
    begin = 0
    while begin < len(keys):
        fitting_end = bisect_right(offsets, offsets[begin] + bytes_maximum) - 1
        end = max(fitting_end, begin + 1)
        slices.append(RecordsSlice(keys[begin:end], records[begin:end]))
        begin = end
    return slices
