"""Keeps the event loop running while its thread waits for a disk that has suddenly become slow.

The loop's thread syncs a fast disk itself, because passing each write to another thread costs more
than the sync. But a sync can't be interrupted, and one that takes seconds would stop the
heartbeats. So a second thread runs the loop until that sync returns. Only one of the threads runs
an iteration at any time.
"""

import threading
from collections.abc import Callable
from typing import Final

CHECK_INTERVAL_S: Final = 0.025
"""The time between two checks whether the event loop's thread is blocked in a disk sync. A second
thread takes over the loop after one or two intervals.
"""


class StandIn:
    """Runs the event loop in a second thread while a call blocks. Create and use it in the loop's
    own thread.
    """

    def __init__(self, iterate: Callable[[], None], wake: Callable[[], None]) -> None:
        """`iterate` runs one iteration of the event loop. `wake` interrupts an iteration that is
        waiting for input.
        """
        self._iterate = iterate
        self._wake = wake
        self._turn = threading.Lock()
        """The lock that is held by the thread that may run iterations."""
        self._turn.acquire()
        self._calls = 0
        self._is_owner_back = False
        self._failure: BaseException | None = None
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._watch, name="stand-in", daemon=True)
        self._thread.start()

    def cover(self, call: Callable[[], None]) -> None:
        """Run `call`, and let the second thread run the event loop if the call blocks. `call` must
        not touch anything that an iteration uses. An exception from such an iteration is raised
        here.
        """
        self._calls += 1
        self._turn.release()
        try:
            call()
        finally:
            if not self._turn.acquire(blocking=False):
                self._is_owner_back = True
                self._wake()
                self._turn.acquire()
                self._is_owner_back = False

        if self._failure is not None:
            raise self._failure

    def close(self) -> None:
        """End the second thread."""
        self._closed.set()
        self._thread.join()

    def _watch(self) -> None:
        calls_seen = 0
        while self._failure is None and not self._closed.wait(CHECK_INTERVAL_S):
            if self._calls == calls_seen and self._turn.acquire(blocking=False):
                try:
                    while not self._is_owner_back:
                        self._iterate()
                except BaseException as failure:  # `cover` raises it
                    self._failure = failure
                finally:
                    self._turn.release()
            calls_seen = self._calls
