"""Ranges of keys as etcd writes them: a start, and an end that is not included."""

from __future__ import annotations

from collections import Counter
from typing import Final, TypeAlias

from raftudp.serving.access.rights import KeySet
from raftudp.store.keys import intervals as key_intervals

NO_END: Final = b"\0"
"""As the end of a range: all keys from its start on."""
KeyRange: TypeAlias = tuple[bytes, bytes]


def in_range(key: bytes, start: bytes, end: bytes) -> bool:
    """Whether a range has this key. Without an end, it has only its start."""
    return start <= key and (end == NO_END or key < end) if end else key == start


def prefix_end(prefix: bytes) -> bytes:
    """The end of the range of all keys with this prefix."""
    return key_intervals.prefix_end(prefix) if prefix.rstrip(b"\xff") else NO_END


def covers(keys: KeySet, start: bytes, end: bytes) -> bool:
    """Whether each key of a range has one of the prefixes. The store hides the reserved keys."""
    if not end or (end != NO_END and end <= start):
        return start.startswith(keys.prefixes)
    for prefix in sorted(keys.prefixes):  # neighbours such as `a` and `b` cover `a` to `c`
        if start.startswith(prefix):
            start = prefix_end(prefix)
            if start == NO_END or (end != NO_END and end <= start):
                return True
    return False


class RangeIndex:
    """Finds the ranges that have a key. Each range is filed under a prefix of all its keys."""

    def __init__(self) -> None:
        self._keys: set[bytes] = set()
        self._by_prefix: dict[bytes, set[KeyRange]] = {}
        self._lengths: Counter[int] = Counter()
        """How many ranges have a prefix of each length."""

    def add(self, key_range: KeyRange) -> None:
        """Add a range that is not in the index."""
        if not key_range[1]:
            self._keys.add(key_range[0])
            return
        prefix = _common_prefix(*key_range)
        self._by_prefix.setdefault(prefix, set()).add(key_range)
        self._lengths[len(prefix)] += 1

    def remove(self, key_range: KeyRange) -> None:
        """Remove a range that is in the index."""
        if not key_range[1]:
            self._keys.remove(key_range[0])
            return
        prefix = _common_prefix(*key_range)
        self._by_prefix[prefix].remove(key_range)
        if not self._by_prefix[prefix]:
            del self._by_prefix[prefix]
        self._lengths[len(prefix)] -= 1
        if not self._lengths[len(prefix)]:
            del self._lengths[len(prefix)]

    def find(self, key: bytes) -> tuple[list[KeyRange], int]:
        """The ranges that have this key, and how many tests were needed."""
        found, tests = [(key, b"")] if key in self._keys else [], len(self._lengths)
        for length in self._lengths:
            if length <= len(key) and (candidates := self._by_prefix.get(key[:length])):
                found += [one for one in candidates if in_range(key, *one)]
                tests += len(candidates)
        return found, tests


def _common_prefix(start: bytes, end: bytes) -> bytes:
    if end == prefix_end(start):
        return start
    if end == NO_END:
        return b""
    pairs = enumerate(zip(start, end, strict=False))
    return start[: next((at for at, (one, other) in pairs if one != other), len(start))]
