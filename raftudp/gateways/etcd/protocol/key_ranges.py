"""Ranges of keys as etcd writes them: a start, and an end that is not included."""

from raftudp.core.store.keys import intervals as key_intervals
from raftudp.core.store.keys.intervals import NO_END
from raftudp.gateways.shared.access.rights import KeySet


def prefix_end(prefix: bytes) -> bytes:
    """The end of the range of all keys with this prefix."""
    return key_intervals.prefix_end(prefix) if prefix.rstrip(b"\xff") else NO_END


def covers(keys: KeySet, start: bytes, end: bytes) -> bool:
    """Whether every key in the range begins with one of the prefixes of `keys`. Reserved keys need
    no check here, because the store hides them.
    """
    if not end or (end != NO_END and end <= start):
        return start.startswith(keys.prefixes)
    for prefix in sorted(keys.prefixes):  # neighbours such as `a` and `b` cover `a` to `c`
        if start.startswith(prefix):
            start = prefix_end(prefix)
            if start == NO_END or (end != NO_END and end <= start):
                return True
    return False
