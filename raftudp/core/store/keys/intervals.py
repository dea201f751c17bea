"""Ranges of keys as intervals: from a first key up to an end that is not included."""

from typing import Final

from raftudp.limits import KEY_BYTES_MAXIMUM

type Interval = tuple[bytes, bytes]

ABOVE_ALL_KEYS: Final = b"\xff" * (KEY_BYTES_MAXIMUM + 1)
NO_END: Final = b"\0"
"""The special range end with which etcd's API asks for all keys from the start key on."""


def prefix_end(prefix: bytes) -> bytes:
    """The lowest key above all that begin with `prefix`."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes((stem[-1] + 1,)) if stem else ABOVE_ALL_KEYS


def range_after(prefix: bytes, after: bytes | None) -> tuple[bytes, bytes]:
    """Return the etcd range (start, end) of the keys that begin with `prefix` and sort after
    `after`. The start may be one byte longer than the maximum key length.
    """
    start = prefix if after is None else max(prefix, after + b"\0")
    end = prefix_end(prefix)
    return start, NO_END if end is ABOVE_ALL_KEYS else end


def common_prefix(key: bytes, end: bytes) -> bytes:
    """A prefix that all keys in one of etcd's ranges have."""
    if not end or end == prefix_end(key):
        return key
    if end == NO_END:
        return b""
    length = next((at for at, (a, b) in enumerate(zip(key, end, strict=False)) if a != b), len(key))
    return key[:length]
