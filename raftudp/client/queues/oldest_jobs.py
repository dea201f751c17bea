"""Finds the oldest waiting jobs, although the store lists keys only by name. It has no I/O."""

import re
from collections.abc import Sequence
from typing import Final

from raftudp.core.store.keys.records import KeyValue
from raftudp.limits import INTEGER_MAXIMUM

KNOWN_MAXIMUM: Final = 2_000
"""The number of oldest waiting jobs that a worker remembers after each page of its scan. Younger
jobs are forgotten until the scan reaches them again.
"""
_ID_OF_PUT: Final = re.compile(rb"\d{19}-[0-9a-f]{12}")


class OldestJobs:
    """The waiting jobs that one worker has seen, ordered by their create revisions.

    The job IDs that `put` generates grow with time, so the first page of keys usually has the
    oldest jobs. Other producers may choose any IDs, so the worker also scans the later pages in
    turn.
    """

    def __init__(self) -> None:
        self._created: dict[bytes, int] = {}
        self.next_page = b""
        """The key at which the scan of the waiting jobs continues. Empty if it starts again at the
        first key.
        """

    def add_page(self, first: bytes, items: Sequence[KeyValue], *, is_last: bool) -> None:
        """Replace what is known about the keys from `first` to the end of this page."""
        last = None if is_last else items[-1].key
        self._created = {
            key: created
            for key, created in self._created.items()
            if key < first or (last is not None and key > last)
        }
        self._created.update((item.key, item.create_revision) for item in items)

    def add_next_page(self, items: Sequence[KeyValue], *, is_last: bool) -> None:
        """Like `add_page`, for the page that begins at `next_page`."""
        self.add_page(self.next_page, items, is_last=is_last)
        self.next_page = b"" if is_last else items[-1].key + b"\0"
        self._created = {key: self._created[key] for key in self.in_order()[:KNOWN_MAXIMUM]}

    def forget(self, key: bytes) -> None:
        self._created.pop(key, None)

    def in_order(self) -> list[bytes]:
        """Return the keys of the known jobs, oldest first. Jobs of the same revision are sorted by
        key.
        """
        keys = sorted(self._created)
        ages = self._created.copy()
        least = INTEGER_MAXIMUM
        # A job of `put` that was given back has a new revision, but its ID still tells its place.
        for key in reversed(keys):
            if _ID_OF_PUT.fullmatch(key[-32:]):
                least = ages[key] = min(least, ages[key])
        return sorted(keys, key=ages.__getitem__)
