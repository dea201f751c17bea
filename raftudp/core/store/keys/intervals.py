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
    if not stem:
        return ABOVE_ALL_KEYS
    next_byte = stem[-1] + 1
    return stem[:-1] + bytes((next_byte,))


def range_after(prefix: bytes, after: bytes | None) -> tuple[bytes, bytes]:
    """Return the etcd range (start, end) of the keys that begin with `prefix` and sort after
    `after`. The start may be one byte longer than the maximum key length.
    """
    start = prefix if after is None else max(prefix, after + b"\0")
    end = prefix_end(prefix)
    if end is ABOVE_ALL_KEYS:
        return start, NO_END
    return start, end


def common_prefix(key: bytes, end: bytes) -> bytes:
    """A prefix that all keys in one of etcd's ranges have."""
    if not end or end == prefix_end(key):
        return key
    if end == NO_END:
        return b""

    byte_pairs = zip(key, end, strict=False)
    for at, (key_byte, end_byte) in enumerate(byte_pairs):
        if key_byte != end_byte:
            return key[:at]
    return key
