"""Finds the watched key ranges that contain a key. A range includes its start but not its end."""

from collections import Counter

from raftudp.core.store.keys.intervals import NO_END, common_prefix

type KeyRange = tuple[bytes, bytes]


def in_range(key: bytes, start: bytes, end: bytes) -> bool:
    """Whether `key` is in the range from `start` up to but excluding `end`. An empty `end` means
    the single key `start`, and `NO_END` means no upper bound.
    """
    if not end:
        return key == start
    return start <= key and (end == NO_END or key < end)


class RangeIndex:
    """An index that finds the key ranges that contain a key. Each range is filed under a prefix of
    all its keys.
    """

    def __init__(self) -> None:
        self._keys: set[bytes] = set()
        self._by_prefix: dict[bytes, set[KeyRange]] = {}
        self._lengths: Counter[int] = Counter()
        """Number of ranges in `_by_prefix`, by the length of the prefix under which they are
        filed.
        """

    def add(self, key_range: KeyRange) -> None:
        """Add a range that is not in the index."""
        start, end = key_range
        if not end:
            self._keys.add(start)
            return

        prefix = common_prefix(start, end)
        self._by_prefix.setdefault(prefix, set()).add(key_range)
        self._lengths[len(prefix)] += 1

    def remove(self, key_range: KeyRange) -> None:
        """Remove a range that is in the index."""
        start, end = key_range
        if not end:
            self._keys.remove(start)
            return

        prefix = common_prefix(start, end)
        self._by_prefix[prefix].remove(key_range)
        if not self._by_prefix[prefix]:
            del self._by_prefix[prefix]

        self._lengths[len(prefix)] -= 1
        if not self._lengths[len(prefix)]:
            del self._lengths[len(prefix)]

    def find(self, key: bytes) -> tuple[list[KeyRange], int]:
        """Return the ranges that contain `key`, and the number of lookups and comparisons made."""
        found = [(key, b"")] if key in self._keys else []
        tests = len(self._lengths)
        for length in self._lengths:
            if length > len(key):
                continue

            candidates = self._by_prefix.get(key[:length])
            if candidates:
                found += [one for one in candidates if in_range(key, *one)]
                tests += len(candidates)
        return found, tests
