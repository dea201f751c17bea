"""Records by key, in byte order of the keys, stored in many small dicts.

A single dict of a million keys with a sorted list beside it would block a replica. The garbage
collector visits everything in a list: a full collection took 60 to 130 ms for a million keys (two
cores, CPython 3.13). Freeing such a dict took another 60 ms at once.

The garbage collector does not visit these dicts, because they have only bytes. Small dicts can be
created, sorted and freed one at a time.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import chain, pairwise
from typing import Final, NamedTuple

from raftudp.core.store.untracked import untracked
from raftudp.core.store.work import PASSED_PER_KEY

BLOCK_KEYS_MAXIMUM: Final = 682
"""The most keys in each of the dicts (*blocks*) that make up an `OrderedRecords`. A dict with 1,024
slots holds this many keys before it grows. Half of them fit exactly into 512 slots.
"""


class RecordsPage(NamedTuple):
    """Consecutive keys in order, with their records."""

    keys: list[bytes]
    records: list[bytes]
    has_more: bool
    """Whether further keys may follow."""


class OrderedRecords:
    """A map from bytes to bytes. Finding a key takes one bisection. Ranges are sorted when read."""

    __slots__ = ("block_keys", "blocks", "key_count", "lower_bounds", "size_bytes")

    def __init__(self, block_keys: int = BLOCK_KEYS_MAXIMUM) -> None:
        self.block_keys: Final = min(block_keys, BLOCK_KEYS_MAXIMUM)
        """The most keys in one dict of `blocks`. A larger one is split."""
        self.blocks: list[dict[bytes, bytes]] = [untracked({})]
        """The dicts from key to record, each for one range of keys, in the order of the ranges.
        Keys inside a dict are not sorted. A dict is empty only if it is the only one.
        """
        self.lower_bounds: list[bytes] = [b""]
        """The lowest key that belongs into each dict of `blocks`. A key is in the last dict whose
        bound is not above it.
        """

        self.key_count = 0
        self.size_bytes = 0
        """The total size of all keys and records. It includes those removed by `cut`, until
        `uncount_cut_bytes` subtracts them.
        """

    def __len__(self) -> int:
        return self.key_count

    def get(self, key: bytes) -> bytes | None:
        """Return the record of `key`, or None if it is absent."""
        return self.blocks[bisect_right(self.lower_bounds, key) - 1].get(key)

    def get_sorted(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """`get` for each of these keys, which are in order. It searches each block only once."""
        found: list[bytes | None] = []
        bounds = self.lower_bounds
        while (start := len(found)) < len(keys):
            following = bisect_right(bounds, keys[start])
            is_last_block = following == len(bounds)
            end = len(keys) if is_last_block else bisect_left(keys, bounds[following])

            block = self.blocks[following - 1]
            found += map(block.get, keys[start:end])
        return found

    def __getitem__(self, key: bytes) -> bytes:
        return self.blocks[bisect_right(self.lower_bounds, key) - 1][key]

    def put(self, key: bytes, record: bytes) -> bytes | None:
        """Set the record of `key`. Returns the record before, or None."""
        position = bisect_right(self.lower_bounds, key) - 1
        block = self.blocks[position]
        before = block.get(key)
        block[key] = record
        if before is None:
            self.count_new_key(position, len(key) + len(record))
        else:
            self.size_bytes += len(record) - len(before)
        return before

    def count_new_key(self, position: int, size_bytes: int) -> None:
        """Count a key that was added to a block, and split the block if it is too large.

        `size_bytes` is the size of the key and its record.
        """
        self.key_count += 1
        self.size_bytes += size_bytes
        if len(self.blocks[position]) > self.block_keys:
            self._split(position)

    def delete(self, key: bytes) -> bytes | None:
        """Remove `key` and return its record, or None if it was absent."""
        position = bisect_right(self.lower_bounds, key) - 1
        block = self.blocks[position]
        record = block.pop(key, None)
        if record is None:
            return None

        self.key_count -= 1
        self.size_bytes -= len(key) + len(record)

        few_keys = self.block_keys // 8 or 1
        if len(block) <= few_keys and len(self.blocks) > 1:
            self._merge(max(position, 1))
        return record

    def append(self, keys: Sequence[bytes], records: Sequence[bytes]) -> None:
        """Append keys with their records. They must be in order and follow all existing keys."""
        taken = 0
        while taken < len(keys):
            block = self.blocks[-1]
            if len(block) >= self.block_keys // 2:
                block = untracked({})
                self.blocks.append(block)
                self.lower_bounds.append(keys[taken])

            end = taken + self.block_keys // 2 - len(block)
            block.update(zip(keys[taken:end], records[taken:end], strict=True))
            taken = min(end, len(keys))

        self.key_count += len(keys)
        self.size_bytes += sum(map(len, keys)) + sum(map(len, records))

    def keys_between(self, start: bytes, end: bytes) -> Iterator[bytes]:
        """The keys from `start` up to before `end`, in order. Nothing may change meanwhile."""
        first, last = self._positions(start, end)
        for position in range(first, last + 1):
            block = self.blocks[position]
            unsorted_keys = block if first < position < last else _inside(block, start, end)
            yield from sorted(unsorted_keys)

    def first_between(self, start: bytes, end: bytes) -> bytes | None:
        """The lowest key from `start` up to before `end`, or None. Up to two blocks are visited,
        and none is sorted.
        """
        first, last = self._positions(start, end)
        for position in range(first, last + 1):
            if keys := _inside(self.blocks[position], start, end):
                return min(keys)
        return None

    def items_between(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Like `keys_between`, with their records."""
        return chain.from_iterable(self._blocks_between(start, end))

    def _blocks_between(self, start: bytes, end: bytes) -> Iterator[Iterator[tuple[bytes, bytes]]]:
        first, last = self._positions(start, end)
        for position in range(first, last + 1):
            block = self.blocks[position]
            unsorted_keys = block if first < position < last else _inside(block, start, end)
            keys = sorted(unsorted_keys)
            yield zip(keys, map(block.__getitem__, keys), strict=True)

    def count(self, start: bytes, end: bytes) -> int:
        """The number of keys from `start` up to before `end`. Only the keys of the first and last
        block are visited.
        """
        first, last = self._positions(start, end)
        inner_blocks = self.blocks[first + 1 : last]
        count = sum(map(len, inner_blocks))

        for edge in sorted({first, last}):
            keys = _inside(self.blocks[edge], start, end)
            count += len(keys)
        return count

    def count_roughly(self, start: bytes, end: bytes) -> int:
        """An upper limit of `count(start, end)`. No key is visited."""
        first, last = self._positions(start, end)
        return min(self.key_count, (last + 1 - first) * self.block_keys)

    def cut(self, start: bytes, end: bytes) -> OrderedRecords:
        """Remove and return the keys in [start, end), with their records.

        Blocks inside the range are moved whole, without visiting their keys. So this method does
        not update `size_bytes`: the caller must subtract the size of the removed keys and records.
        """
        first, last = self._positions(start, end)
        taken = OrderedRecords(self.block_keys)
        taken.blocks = self.blocks[first : last + 1]
        taken.lower_bounds = self.lower_bounds[first : last + 1]

        for edge in sorted({first, last}):
            block = self.blocks[edge]
            inside = {key: block.pop(key) for key in _inside(block, start, end)}
            taken.blocks[edge - first] = untracked(inside)
        del self.blocks[first + 1 : last], self.lower_bounds[first + 1 : last]

        taken.key_count = sum(map(len, taken.blocks))
        self.key_count -= taken.key_count

        self._drop_empty(first + 1, first)
        taken._drop_empty(last - first, 0)
        return taken

    def uncount_cut_bytes(self, size_bytes: int) -> None:
        """Subtract from `size_bytes` the size of keys and records that `cut` has removed."""
        self.size_bytes -= size_bytes

    def with_same_blocks(self) -> OrderedRecords:
        """Return a shallow copy that shares the dicts in `blocks`. Neither object may then modify a
        shared dict, but each may replace one in its own list.
        """
        copy = OrderedRecords(self.block_keys)
        copy.blocks = self.blocks[:]
        copy.lower_bounds = self.lower_bounds[:]
        copy.key_count = self.key_count
        return copy

    def _positions(self, start: bytes, end: bytes) -> tuple[int, int]:
        first = bisect_right(self.lower_bounds, start) - 1
        last = bisect_left(self.lower_bounds, end) - 1
        return first, max(first, last)

    def _drop_empty(self, *falling_positions: int) -> None:
        for position in falling_positions:
            if len(self.blocks) > max(position, 1) and not self.blocks[position]:
                del self.blocks[position], self.lower_bounds[position]
        self.lower_bounds[0] = b""

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        """All keys with their records, in order. Nothing may change during the iteration."""
        for block in self.blocks:
            for key in sorted(block):
                yield key, block[key]

    def page(self, after: bytes | None) -> RecordsPage:
        """Return some keys after `after` with their records, and whether more follow.

        None means to start with the first key. The keys come from one or two blocks, so the work is
        bounded. There is at least one key if any is left.
        """
        position = 0 if after is None else bisect_right(self.lower_bounds, after) - 1
        block = self.blocks[position]
        unsorted_keys = block if after is None else [key for key in block if key > after]
        keys = sorted(unsorted_keys)
        if not keys and position + 1 < len(self.blocks):
            position += 1
            block = self.blocks[position]
            keys = sorted(block)

        records = list(map(block.__getitem__, keys))
        return RecordsPage(keys, records, has_more=position + 1 < len(self.blocks))

    def free_records_of_block(self, position: int) -> int:
        """Replace the records of the block at `position` by empty ones, and keep its keys. Returns
        the units of work used. `size_bytes` does not change.
        """
        block = untracked(dict.fromkeys(self.blocks[position], b""))
        self.blocks[position] = block
        return 1 + len(block) // PASSED_PER_KEY

    def free_some(self) -> int:
        """Free the last block. Returns the units of work used, or 0 if nothing is left.

        Used when the records are no longer needed: freeing a million of them at once would take 60
        ms.
        """
        if not self.blocks:
            return 0
        self.lower_bounds.pop()
        block = self.blocks.pop()
        return 1 + len(block) // PASSED_PER_KEY

    def _split(self, position: int) -> None:
        block = self.blocks[position]
        keys = sorted(block)
        lower = keys[: self.block_keys // 2]
        upper = keys[self.block_keys // 2 :]
        self.blocks[position : position + 1] = [
            untracked({key: block[key] for key in lower}),
            untracked({key: block[key] for key in upper}),
        ]
        self.lower_bounds.insert(position + 1, upper[0])

    def _merge(self, position: int) -> None:
        """Merge a block into the one before it, if the result is small or one of them is empty."""
        before, block = self.blocks[position - 1 : position + 1]
        is_small = len(before) + len(block) <= self.block_keys // 2
        if is_small or not before or not block:
            self.blocks[position - 1 : position + 1] = [untracked({**before, **block})]
            del self.lower_bounds[position]

    def check(self) -> None:
        """Assert the invariants of the blocks. Used by tests."""
        assert len(self.blocks) == len(self.lower_bounds)
        assert self.lower_bounds[0] == b""
        assert all(lower < upper for lower, upper in pairwise(self.lower_bounds))

        assert self.key_count == sum(map(len, self.blocks))
        assert self.size_bytes == sum(
            len(key) + len(record) for block in self.blocks for key, record in block.items()
        )

        assert all(self.blocks) or len(self.blocks) == 1
        upper_bounds = [*self.lower_bounds[1:], None]
        for block, first, end in zip(self.blocks, self.lower_bounds, upper_bounds, strict=True):
            assert len(block) <= self.block_keys
            for key in block:
                assert first <= key
                assert end is None or key < end


def _inside(block: dict[bytes, bytes], start: bytes, end: bytes) -> list[bytes]:
    if end == start + b"\0":  # a single key is the most frequent range
        return [start] if start in block else []
    return [key for key in block if start <= key < end]
