"""Which keys have a time to live, and the latest fencing token.

The store has no clock. It only counts renewals, by their log index: a leader measures the time and
proposes that a key expires after a certain renewal. If there was a later one, nothing happens.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from raftudp.core.store.keys.frozen_keys import FrozenKeys
from raftudp.core.store.keys.ordered_records import OrderedRecords
from raftudp.core.store.keys.slices import TtlsSlice
from raftudp.limits import REVISION_BYTES


class TimeToLive(NamedTuple):
    """The time to live of a key or of a lease."""

    renewed_at: int
    """The log index of the latest renewal, or of the write."""
    ttl_ms: int


class TimesToLive:
    """The times to live of all keys that have one.

    Like values, they are stored as bytes, so that the garbage collector does not visit them.
    """

    def __init__(self) -> None:
        self.records: Final = OrderedRecords()
        """For each key `TimeToLive.renewed_at` and `TimeToLive.ttl_ms`, in 8 bytes each."""
        self.latest_token = 0
        """The highest fencing token that was given out. It never decreases."""
        self._renewed: dict[bytes, None] = {}
        """Keys that were written or renewed since `take_renewed`."""
        self._frozen: FrozenKeys | None = None

    def __len__(self) -> int:
        return self.records.key_count

    def get(self, key: bytes) -> TimeToLive | None:
        """The time to live of a key, or None if it has none."""
        record = self.records.get(key)
        return None if record is None else ttl_from(record)

    def begin(self, key: bytes, index: int, ttl_ms: int) -> None:
        """Begin the time to live of a key, or begin it again."""
        if self._frozen is not None:
            self._frozen.save_before_change(key)
        self.records.put(key, b"".join(map(_encode, (index, ttl_ms))))
        self._renewed[key] = None

    def end(self, key: bytes) -> None:
        """Called when the key was deleted, or written without a time to live."""
        if not self.records.key_count:
            return
        if self._frozen is not None:
            self._frozen.save_before_change(key)
        if self.records.delete(key) is not None:
            self._renewed.pop(key, None)

    def end_between(self, start: bytes, end: bytes) -> OrderedRecords:
        """Called when a large range of keys was deleted. Returns their records, which the caller
        frees.
        """
        ended = self.records.cut(start, end)
        if self._frozen is not None and len(ended):
            self._frozen.save_range((start, end), ended)
        return ended

    def next_token(self, minimum: int) -> int:
        """A new fencing token, not below `minimum`."""
        self.latest_token = max(self.latest_token + 1, minimum)
        return self.latest_token

    @property
    def has_renewed(self) -> bool:
        """Whether `take_renewed` would return any keys."""
        return bool(self._renewed)

    def take_renewed(self) -> Sequence[bytes]:
        """The keys that were written or renewed since the last call, in any order."""
        renewed, self._renewed = self._renewed, {}
        return tuple(renewed)

    def page(self, after: bytes | None) -> tuple[Sequence[bytes], bool]:
        """Some of the keys after `after`, and whether more follow."""
        keys, _, more = self.records.page(after)
        return keys, more

    def all_records(self) -> TtlsSlice:
        """The whole present state."""
        keys, records = zip(*self.records.items(), strict=True) if len(self) else ((), ())
        return TtlsSlice(self.latest_token, keys, records)

    def freeze(self) -> FrozenTtls:
        """Freeze the present state, so that it can be read while it changes."""
        self._frozen = FrozenKeys(self.records)
        return FrozenTtls(self._frozen, self.latest_token)

    def release(self) -> None:
        """End the freeze."""
        self._frozen = None

    def load(self, loaded: TtlsSlice) -> None:
        """Append loaded ones. Their keys must follow all that are already stored."""
        self.latest_token = loaded.latest_token
        self.records.append(loaded.keys, loaded.records)

    def free_some(self) -> int:
        """Free some of the memory. Returns the work; 0 if nothing is left."""
        self._renewed.clear()
        return self.records.free_some()


class FrozenTtls:
    """The times to live as they were at the freeze, read once."""

    def __init__(self, frozen: FrozenKeys, latest_token: int) -> None:
        self._frozen = frozen
        self._latest_token = latest_token

    def read(self, bytes_maximum: int) -> TtlsSlice | None:
        """The next slice, or None after the last one."""
        records = self._frozen.read(bytes_maximum)
        return None if records is None else TtlsSlice(self._latest_token, *records)


def _encode(number: int) -> bytes:
    return number.to_bytes(REVISION_BYTES)


def ttl_from(record: bytes) -> TimeToLive:
    """The time to live that a record of `TimesToLive` has."""
    return TimeToLive(
        int.from_bytes(record[:REVISION_BYTES]), int.from_bytes(record[REVISION_BYTES:])
    )
