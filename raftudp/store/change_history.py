"""The latest changes of keys, in order, so that watches can be answered.

It is not part of the replicated state: each replica keeps what it has applied itself, up to a
limit. After a snapshot was loaded, the history starts at the snapshot's index.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple, TypeAlias

from raftudp.limits import (
    HISTORY_BLOCK_CHANGES,
    HISTORY_BYTES_MAXIMUM,
    HISTORY_CHANGES_MAXIMUM,
    REVISION_BYTES,
)

LARGE_RECORD_BYTES: Final = 8 * 1024
"""A block ends after a record of this size, so that all blocks are small."""
BLOCKS_PER_READ: Final = 16
"""How many blocks are searched in one call, so that it takes less than a millisecond."""
_DELETED: Final = 1 << (8 * REVISION_BYTES - 1)
"""Added to the revision in the record of a deletion. Revisions are smaller."""

_Block: TypeAlias = tuple[tuple[bytes, ...], tuple[bytes, ...], int]
"""Keys, their records, and the size of both. Plain tuples that contain only bytes and numbers are
not visited by the garbage collector.
"""


class KeyChange(NamedTuple):
    """One change of a key."""

    key: bytes
    value: bytes | None
    """None if the key was deleted."""
    revision: int
    """The log index of the change. Changes of one command have the same revision."""


class HistoryLimits(NamedTuple):
    """How long a history may be."""

    changes: int = HISTORY_CHANGES_MAXIMUM
    size_bytes: int = HISTORY_BYTES_MAXIMUM
    block_changes: int = HISTORY_BLOCK_CHANGES
    """The oldest changes are dropped in blocks of this length."""


class ChangeHistory:
    """All changes after `begins_after`, oldest first.

    A change is stored as two references, to the key and to the record that the store has as well.
    So recording it costs little, and the latest value of a key is not stored twice.
    """

    __slots__ = (
        "_blocks",
        "_changes",
        "_has_large_record",
        "_last_revisions",
        "_limits",
        "_size_bytes",
        "begins_after",
        "block_changes",
        "keys",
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
        self.keys: list[bytes] = []
        """The keys in the current block. Use `add`. The native module appends to it directly."""
        self.records: list[bytes] = []
        """Their records: the revision in 8 bytes, then the value."""
        self._has_large_record = False
        """Whether the current block has one."""

    def started_after(self, revision: int) -> ChangeHistory:
        """An empty history with the same limits, for a store that was loaded at `revision`."""
        return ChangeHistory(self._limits, revision)

    def add(self, key: bytes, record: bytes) -> None:
        """Record that `key` has a new record. Several changes may have the same revision."""
        is_full = self._has_large_record or len(self.keys) >= self.block_changes
        if is_full and _revision_of(self.records[-1]) != _revision_of(record):
            self.complete_block()
        self.keys.append(key)
        self.records.append(record)
        self._has_large_record = self._has_large_record or len(record) > LARGE_RECORD_BYTES

    def add_deletion(self, key: bytes, revision: int) -> None:
        """Record that `key` was deleted."""
        self.add(key, (revision | _DELETED).to_bytes(REVISION_BYTES))

    def keys_after(self, revision: int) -> Iterator[bytes]:
        """The keys of all changes after `revision`, oldest first."""
        return (key for keys, _ in self._after(revision, len(self._blocks)) for key in keys)

    def read(
        self, prefix: bytes, after: int, bytes_maximum: int, last_applied: int
    ) -> tuple[list[KeyChange], int]:
        """Return changes after the revision `after` of keys that begin with `prefix`.

        Also returns the revision up to which these are all. It is lower than `last_applied` if the
        changes are larger than `bytes_maximum`, or if a long history must be searched: then read on
        from there. Changes with the same revision are returned together, even if they are larger.
        """
        assert after >= self.begins_after, "the changes before are not known"
        found: list[KeyChange] = []
        size_bytes = 0
        first_of_revision = 0
        blocks = bisect_right(self._last_revisions, after) + BLOCKS_PER_READ
        for keys, records in self._after(after, blocks):
            for position, key in enumerate(keys):
                if not key.startswith(prefix):
                    continue
                record = records[position]
                revision = _revision_of(record)
                if found and found[-1].revision != revision:
                    first_of_revision = len(found)
                size_bytes += len(key) + len(record)
                if size_bytes > bytes_maximum and first_of_revision:
                    return found[:first_of_revision], found[first_of_revision - 1].revision
                value = None if record[0] & 0x80 else record[REVISION_BYTES:]
                found.append(KeyChange(key, value, revision))
        if blocks < len(self._blocks):
            return found, self._last_revisions[blocks - 1]
        return found, last_applied

    def free_some(self, blocks: int) -> bool:
        """Free the last `blocks` blocks. Returns False if nothing was left.

        Used when the history is no longer needed: freeing all of it at once would take too long.
        """
        is_left = bool(self._blocks)
        del self._blocks[-blocks:]
        return is_left

    def _after(
        self, revision: int, blocks: int
    ) -> Iterator[tuple[Sequence[bytes], Sequence[bytes]]]:
        """Keys and records of the changes after `revision`, up to the block number `blocks`."""
        first = bisect_right(self._last_revisions, revision)
        some: list[tuple[Sequence[bytes], Sequence[bytes]]] = [
            (keys, records) for keys, records, _ in self._blocks[first:blocks]
        ]
        if blocks >= len(self._blocks):
            some.append((self.keys, self.records))
        for number, (keys, records) in enumerate(some):
            if number:
                yield keys, records
            else:
                start = bisect_right(records, revision, key=_revision_of)
                yield keys[start:], records[start:]

    def complete_block(self) -> None:
        """Start a new block, and drop the oldest ones beyond the limits.

        The next change must have another revision: a block never ends in the middle of a revision.
        """
        size_bytes = sum(map(len, self.keys)) + sum(map(len, self.records))
        self._blocks.append((tuple(self.keys), tuple(self.records), size_bytes))
        self._last_revisions.append(_revision_of(self.records[-1]))
        self._changes += len(self.keys)
        self._size_bytes += size_bytes
        self.keys, self.records, self._has_large_record = [], [], False
        while self._changes > self._limits.changes or self._size_bytes > self._limits.size_bytes:
            keys, _, dropped_bytes = self._blocks.pop(0)
            self.begins_after = self._last_revisions.pop(0)
            self._changes -= len(keys)
            self._size_bytes -= dropped_bytes


def _revision_of(record: bytes) -> int:
    return int.from_bytes(record[:REVISION_BYTES]) & ~_DELETED
