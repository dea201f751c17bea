"""Ranges of keys as intervals: from a first key up to an end that is not included."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, TypeAlias

from raftudp.limits import KEY_BYTES_MAXIMUM, LOCK_PREFIX, RESERVED_PREFIX, SYSTEM_PREFIX

Interval: TypeAlias = tuple[bytes, bytes]

ABOVE_ALL_KEYS: Final = b"\xff" * (KEY_BYTES_MAXIMUM + 1)
ALL: Final[Interval] = (b"", ABOVE_ALL_KEYS)
NO_END: Final = b"\0"
"""As the end of one of etcd's ranges: all keys from the first one on."""


def prefix_end(prefix: bytes) -> bytes:
    """The lowest key above all that begin with `prefix`."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes((stem[-1] + 1,)) if stem else ABOVE_ALL_KEYS


def visible_intervals(key: bytes, end: bytes) -> list[Interval]:
    """The intervals of one of etcd's ranges, without the keys that raftudp reserves. An empty `end`
    means only `key`.
    """
    if not end:
        return [] if key.startswith(RESERVED_PREFIX) else [(key, key + b"\0")]
    return without((key, ABOVE_ALL_KEYS if end == NO_END else end), [RESERVED_PREFIX])


def deletable_intervals(prefix: bytes) -> list[Interval]:
    """The keys that are deleted with a prefix. Locks and the keys of the system are left out,
    unless the prefix names them: a deleted lock may get a second holder.
    """
    kept = [each for each in (LOCK_PREFIX, SYSTEM_PREFIX) if not prefix.startswith(each)]
    return without((prefix, prefix_end(prefix)), kept)


def without(interval: Interval, sorted_prefixes: Iterable[bytes]) -> list[Interval]:
    """The parts of an interval whose keys have none of these prefixes."""
    start, end = interval
    parts = []
    for prefix in sorted_prefixes:
        parts.append((start, min(end, prefix)))
        start = max(start, prefix_end(prefix))
    return [(first, last) for first, last in (*parts, (start, end)) if first < last]


def common_prefix(key: bytes, end: bytes) -> bytes:
    """A prefix that all keys in one of etcd's ranges have."""
    if not end or end == prefix_end(key):
        return key
    if end == NO_END:
        return b""
    length = next((at for at, (a, b) in enumerate(zip(key, end, strict=False)) if a != b), len(key))
    return key[:length]
