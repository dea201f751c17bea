"""Leases that several keys share, as in etcd."""

from itertools import islice
from typing import Final

from raftudp.core.store.keys.commands import Prefixes
from raftudp.core.store.keys.intervals import ABOVE_ALL_KEYS, prefix_end
from raftudp.core.store.keys.log_clock import LogClock
from raftudp.core.store.keys.ordered_records import BLOCK_KEYS_MAXIMUM, OrderedRecords
from raftudp.core.store.keys.records import lease_of
from raftudp.core.store.keys.times_to_live import TimesToLive, TimeToLive
from raftudp.core.store.work import PASSED_PER_KEY, Stepwise
from raftudp.limits import LEASE_ID_BYTES

FIND_WORK: Final = BLOCK_KEYS_MAXIMUM // PASSED_PER_KEY
"""The units of work to find the next key of a lease in the index."""
INDEX_BLOCK_KEYS: Final = 84
"""The most keys in each of the dicts that make up `Leases.index`; 84 keys fit into a dict with 128
slots. The dicts are small because ending a lease scans one. With `BLOCK_KEYS_MAXIMUM` keys, leases
could be created faster than they can be expired.
"""
_STALE_PER_STEP: Final = 256


def lease_name(lease: int) -> bytes:
    """The ID of a lease as bytes."""
    return lease.to_bytes(LEASE_ID_BYTES, signed=True)


def lease_id(name: bytes) -> int:
    """The reverse of `lease_name`."""
    return int.from_bytes(name, signed=True)


class Leases:
    """The times to live of leases, and an index of their keys.

    The record of a key says which lease it has. The index is only a means to find these keys: it is
    not in snapshots, and may have more entries for a moment after a large range was deleted.
    """

    def __init__(self, records: OrderedRecords, clock: LogClock) -> None:
        """Start without leases. `records` has the records of all keys in the store."""
        self._records = records
        self.times: Final = TimesToLive(clock)
        """The time to live of each lease, by `lease_name`."""
        self.index: Final = OrderedRecords(INDEX_BLOCK_KEYS)
        """An ordered set for finding the keys of a lease. Each entry is the encoded lease ID
        (`lease_name`) followed by a key, and has an empty value.
        """

    def get(self, lease: int) -> TimeToLive | None:
        """The time to live of a lease, or None if there is no such lease."""
        return self.times.get(lease_name(lease))

    def attach(self, lease: int, key: bytes) -> None:
        """Add a key to the index, after it was written with this lease."""
        self.index.put(lease_name(lease) + key, b"")

    def detach(self, lease: int, key: bytes) -> None:
        """Remove a replaced or deleted key from the index, unless it still has this lease."""
        if not self._has(key, lease):
            self.index.delete(lease_name(lease) + key)

    def keys_of(self, lease: int, first: bytes, count: int) -> tuple[list[bytes], bytes | None]:
        """Return up to `count` keys of a lease in order, starting at `first`, and the key at which
        to continue (None at the end). Stale index entries are left out, so the list may be empty
        although more keys follow.
        """
        name = lease_name(lease)
        entries = self.index.keys_between(name + first, name + ABOVE_ALL_KEYS)
        keys = [entry[LEASE_ID_BYTES:] for entry in islice(entries, count + 1)]
        following = keys.pop() if len(keys) > count else None
        return [key for key in keys if self._has(key, lease)], following

    def is_within(self, lease: int, prefixes: Prefixes) -> Stepwise[bool]:
        """Whether every key of a lease begins with one of `prefixes`. After a key matches, the
        other keys with that prefix are skipped.

        Index entries of deleted keys are ignored, because they differ between replicas. They are
        also removed, so that they slow down only one command.
        """
        name = start = lease_name(lease)
        end = name + ABOVE_ALL_KEYS
        while True:
            entry = self.index.first_between(start, end)
            yield FIND_WORK
            if entry is None:
                return True

            key = entry[LEASE_ID_BYTES:]
            if key.startswith(prefixes):
                shortest_prefix = min(filter(key.startswith, prefixes))
                start = name + prefix_end(shortest_prefix)
            elif self._has(key, lease):
                return False
            else:
                following = self.index.keys_between(entry, end)
                for stale in list(islice(following, _STALE_PER_STEP)):
                    self.detach(lease, stale[LEASE_ID_BYTES:])
                yield FIND_WORK + 2 * _STALE_PER_STEP

    def count_keys(self, lease: int) -> int:
        """An upper limit of the number of keys with this lease, counted in the index without
        reading their records.
        """
        name = lease_name(lease)
        return self.index.count(name, name + ABOVE_ALL_KEYS)

    def _has(self, key: bytes, lease: int) -> bool:
        record = self._records.get(key)
        return record is not None and lease_of(record) == lease
