"""Who may see and change which keys.

raftudp keeps its own keys below `raftudp/`: locks, and the keys of the system. A view hides some of
them. Commands use the views too, so a change here can change the result of replaying existing logs.
"""

from typing import Final

from raftudp.core.store.keys.intervals import ABOVE_ALL_KEYS, NO_END, Interval, prefix_end
from raftudp.limits import LOCK_PREFIX, RESERVED_PREFIX, SYSTEM_PREFIX

RESTORE_LOCK: Final = LOCK_PREFIX + b"raftudp-restore"
"""The key of the lock that a restore holds. An application that changes this lock could prevent a
restore, or let two run at once.
"""


class View:
    """All keys, except those with some prefixes."""

    __slots__ = ("_gaps", "hidden")

    def __init__(self, *hidden: bytes) -> None:
        self.hidden: Final = hidden
        self._gaps: Final = [(prefix, prefix_end(prefix)) for prefix in sorted(hidden)]

    def shows(self, key: bytes) -> bool:
        """Whether `key` is visible in this view. If `key` is used as a prefix: whether any key with
        that prefix can be visible.
        """
        return not key.startswith(self.hidden)

    def of_range(self, key: bytes, end: bytes) -> list[Interval]:
        """Return the visible parts of the etcd range from `key` to `end`, as intervals. An empty
        `end` means only `key`.
        """
        if not end:
            return [] if key.startswith(self.hidden) else [(key, key + b"\0")]
        if end == NO_END:
            return self.between(key, ABOVE_ALL_KEYS)
        return self.between(key, end)

    def of_prefix(self, prefix: bytes) -> list[Interval]:
        """The intervals of the keys that begin with `prefix`."""
        return self.between(prefix, prefix_end(prefix))

    def between(self, start: bytes, end: bytes) -> list[Interval]:
        """The non-empty intervals of the visible keys from `start` up to before `end`, in order."""
        parts = []
        for first_hidden, first_shown in self._gaps:
            parts.append((start, min(end, first_hidden)))
            start = max(start, first_shown)
        return [(first, last) for first, last in (*parts, (start, end)) if first < last]


ALL_KEYS: Final = View()
"""The view that hides no keys, for a client with the cluster key."""
APPLICATION_KEYS: Final = View(SYSTEM_PREFIX)
"""The view that hides the keys below `SYSTEM_PREFIX`, for a client with the application key and for
the administrator's token.
"""
USER_KEYS: Final = View(RESERVED_PREFIX)
"""The view that hides all keys below `raftudp/`, for etcd's API and for all access tokens but the
administrator's. Only the keys in this view can have a lease.
"""


def view_of(*, is_application: bool) -> View:
    """Return the view for a client that authenticates with the application key if `is_application`,
    and otherwise the view for the cluster key.
    """
    return APPLICATION_KEYS if is_application else ALL_KEYS


def application_may_change(key: bytes) -> bool:
    """Whether a client with the application key may write or delete this key."""
    return not key.startswith(APPLICATION_KEYS.hidden) and key != RESTORE_LOCK


def deletable_intervals(prefix: bytes) -> list[Interval]:
    """Return the intervals of keys that a deletion of `prefix` removes. Locks and system keys are
    excluded, unless `prefix` begins with `LOCK_PREFIX` or `SYSTEM_PREFIX`. A lock that is deleted
    by accident could get a second holder.
    """
    kept = [each for each in (LOCK_PREFIX, SYSTEM_PREFIX) if not prefix.startswith(each)]
    return View(*kept).of_prefix(prefix)
