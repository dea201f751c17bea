"""Ranges of keys as etcd writes them: a start, and an end that is not included."""

from __future__ import annotations

from typing import Final

from raftudp.gateway.access.rights import KeySet

NO_END: Final = b"\0"
"""As the end of a range: all keys from its start on."""


def in_range(key: bytes, start: bytes, end: bytes) -> bool:
    """Whether a range has this key. Without an end, it has only its start."""
    return start <= key and (end == NO_END or key < end) if end else key == start


def covers(keys: KeySet, start: bytes, end: bytes) -> bool:
    """Whether each key of a range has one of the prefixes. The store hides the reserved keys."""
    if not end or (end != NO_END and end <= start):
        return start.startswith(keys.prefixes)
    for prefix in sorted(keys.prefixes):  # neighbours such as `a` and `b` cover `a` to `c`
        if start.startswith(prefix):
            stem = prefix.rstrip(b"\xff")
            if not stem:
                return True
            start = stem[:-1] + bytes([stem[-1] + 1])
            if end != NO_END and end <= start:
                return True
    return False
