"""The value that a `present` block gives its key if that has vanished."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager


class LatestValue:
    """The newest value that a block has written or read. Any number of threads can use it."""

    def __init__(self, value: bytes) -> None:
        self.value = value
        self.version = 0
        """How often `learn` has accepted a value."""
        self._revision = 0
        """The revision of the last value that came with one."""
        self._writes: set[object] = set()
        self._lock = threading.RLock()  # a signal handler may write too

    def learn(self, value: bytes, revision: int | None, version: int) -> None:
        """Take the value of a read or write, unless a newer one is known.

        `revision` is None for a write that was not confirmed. `version` is the attribute as it was
        before the request was sent.
        """
        with self._lock:
            # Revisions only order requests that overlap, because they can fall after a total loss.
            has_overlapped = version != self.version
            if revision is not None and has_overlapped and revision <= self._revision:
                return

            self.value = value
            self.version += 1
            if revision is not None:
                self._revision = revision

    @contextmanager
    def writing(self) -> Iterator[int]:
        """Count a write as running during a `with` block. Yields the `version` for `learn`."""
        write = object()
        try:
            self._writes.add(write)
            yield self.version
        finally:
            self._writes.discard(write)

    def running_writes(self) -> set[object]:
        """An object for each write that has begun, and whose result is not known yet."""
        return self._writes.copy()
