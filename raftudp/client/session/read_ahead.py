"""Reads the changes of watches whose consumers do not ask for them at the moment.

Replicas keep only the latest changes. If nobody read on while a consumer is busy, writes to other
keys could push the watch's own changes out of that history.
"""

from collections.abc import Callable
from typing import Final
from weakref import ref

from raftudp.client.requests import WAIT_MS, ListKeys, ReadChanges, WatchKey
from raftudp.client.results import Changes, Listing, Value
from raftudp.client.session.timers import Timer, Timers
from raftudp.core.store.keys.changes import KeyChange
from raftudp.errors import ClientError, NoAnswer
from raftudp.limits import KEY_MEMORY_BYTES, KIB, MIB

CHECK_US: Final = 250_000
"""The time between two checks for watches whose consumers have stopped asking for changes."""
TIMEOUT_US: Final = 10_000_000
BYTES_MAXIMUM: Final = 16 * MIB
"""The total size of changes, read ahead and not yet consumed, at which a session stops reading
ahead. Watches that hold less than `LITTLE_BYTES` continue even then.
"""
LITTLE_BYTES: Final = 16 * KIB


class _Paused:
    """A watch whose consumer has got an answer, and has not asked again."""

    def __init__(self, request: ReadChanges) -> None:
        self.request = request
        """The request that the watch's consumer is expected to submit next."""
        self.revision = request.after
        """The revision up to which `changes` is complete."""
        self.changes: list[KeyChange] = []
        self.size_bytes = 0
        self.handle: int | None = None
        """The handle of the pending request that reads ahead for this watch, or None."""
        self.is_new = True
        """Whether the watch became paused after the latest periodic check. Prefetching its changes
        starts only at the second check, so nothing is prefetched for a consumer that asks again
        promptly.
        """
        self.is_stopped = False


class ReadAhead:
    """Reads and buffers changes for a session's watches while their consumers are busy. It holds
    only weak references to the watches.
    """

    def __init__(
        self,
        timers: Timers,
        start: Callable[[ReadChanges, int, int], int],
        drop: Callable[[int], None],
    ) -> None:
        """Store the session's callbacks. `start(request, now_us, deadline_us)` submits a request
        and returns its handle. `drop(handle)` cancels that request.
        """
        self._timers = timers
        self._start = start
        self._drop = drop
        self._paused: dict[ref[WatchKey], _Paused] = {}
        self.asked: dict[int, ListKeys | ReadChanges | _Paused] = {}
        """The pending requests of watches, by handle. The value is the consumer's own request, or
        the paused watch for which the session reads ahead.
        """
        self._due: list[_Paused] = []
        self._size_bytes = 0
        self._timer: Timer | None = None

    def take(self, handle: int, request: ListKeys | ReadChanges) -> Changes | None:
        """Register a request of a watch's consumer, and stop reading ahead for that watch. Returns
        the buffered changes if they answer the request, otherwise None.
        """
        assert request.watch is not None
        self.asked[handle] = request

        paused = self._paused.pop(ref(request.watch), None)
        if paused is None:
            return None
        self._stop(paused)

        if not isinstance(request, ReadChanges) or paused.revision == request.after:
            return None
        if (request.cluster, request.after) != (paused.request.cluster, paused.request.after):
            return None  # the consumer was interrupted, and has not got the latest answer
        return Changes(tuple(paused.changes), paused.revision, more=True)

    def _stop(self, paused: _Paused) -> None:
        paused.is_stopped = True
        if paused.handle is not None:
            del self.asked[paused.handle]
            self._drop(paused.handle)
            paused.handle = None

    def complete(self, handle: int, value: Value | ClientError) -> bool:
        """Process the result of a request in `asked`. Returns True if the result must go to the
        watch's consumer, and False if the request was reading ahead.
        """
        asked = self.asked.pop(handle)
        if isinstance(asked, _Paused):
            self._add(asked, value)
            return False

        assert asked.watch is not None
        if isinstance(value, Listing) and value.cluster is not None:
            following = ReadChanges(asked.prefix, value.cluster, value.revision, WAIT_MS)
        elif isinstance(value, Changes) and isinstance(asked, ReadChanges):
            following = ReadChanges(asked.prefix, asked.cluster, value.revision, WAIT_MS)
        else:
            return True

        if earlier := self._paused.get(ref(asked.watch)):
            self._stop(earlier)
        following = following._replace(is_one_key=asked.is_one_key)
        self._paused[ref(asked.watch)] = _Paused(following)
        return True

    def _add(self, paused: _Paused, value: Value | ClientError) -> None:
        paused.handle = None
        if isinstance(value, Changes):
            paused.changes += value.changes
            paused.revision = value.revision
            for change in value.changes:
                size_bytes = KEY_MEMORY_BYTES + len(change.key) + len(change.value or b"")
                paused.size_bytes += size_bytes
                self._size_bytes += size_bytes
            self._due.append(paused)
        elif not isinstance(value, NoAnswer):
            paused.is_stopped = True  # the consumer gets the error from its own request

    def flush(self, now_us: int) -> None:
        """Start the requests that are due."""
        if self._due:
            due = self._due
            self._due = []
            for paused in due:
                has_room = paused.size_bytes < LITTLE_BYTES or self._size_bytes < BYTES_MAXIMUM
                if has_room and paused.handle is None and not paused.is_stopped:
                    request = paused.request._replace(after=paused.revision)
                    paused.handle = self._start(request, now_us, now_us + TIMEOUT_US)
                    self.asked[paused.handle] = paused

        if self._paused and self._timer is None:
            self._timer = self._timers.schedule(now_us + CHECK_US, self._check)

    def _check(self, _now_us: int) -> None:
        self._timer = None
        self._size_bytes = 0

        for reference, paused in list(self._paused.items()):
            watch = reference()
            if watch is None or watch.is_closed:
                self._stop(self._paused.pop(reference))
                continue

            self._size_bytes += paused.size_bytes
            if not paused.is_new:
                self._due.append(paused)
            paused.is_new = False

    def clear(self) -> None:
        """Discard all buffered changes and stop reading ahead, because the session is closing or
        the cluster was recovered.
        """
        for paused in self._paused.values():
            self._stop(paused)
        self._paused.clear()
