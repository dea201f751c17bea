"""Ends a process that was told to stop and whose event loop is stuck.

Normally the event loop ends the process. Without this watchdog, a stuck process would run until it
is killed. On Kubernetes that takes the whole grace period of the pod, also after a failed liveness
probe.
"""

import signal
import socket
import threading
import time
from collections.abc import Callable
from typing import Final

TICK_S: Final = 1.0
STUCK_TICKS: Final = 30
"""The number of consecutive checks, `TICK_S` apart, without progress after which the event loop
counts as stuck. Checks are counted instead of elapsed time, so that a process that was suspended is
not ended as soon as it resumes.
"""


class StopWatchdog:
    """Calls `end` when the event loop has made no progress in `STUCK_TICKS` consecutive checks."""

    def __init__(
        self,
        progress: Callable[[], object],
        end: Callable[[], None],
        tick: Callable[[], None] = lambda: time.sleep(TICK_S),
    ) -> None:
        """`progress` must return a new object whenever the event loop has made progress. `end` is
        called when the loop is stuck. `tick` waits between two checks.
        """
        self._progress = progress
        self._end = end
        self._tick = tick

    def watch(self) -> None:
        """Watch until the loop is stuck, then call `end` and return."""
        latest = self._progress()
        ticks = 0
        while ticks < STUCK_TICKS:
            self._tick()
            before = latest
            latest = self._progress()
            ticks = ticks + 1 if latest is before else 0
        self._end()


def watch_after_sigterm(watchdog: StopWatchdog) -> None:
    """Start the watchdog when SIGTERM arrives. Call this in the main thread.

    The interpreter writes the number of the signal to a socket at once. A normal signal handler
    would have to wait for the main thread, which may be stuck.
    """
    reader, writer = socket.socketpair()
    writer.setblocking(False)
    signal.set_wakeup_fd(writer.fileno(), warn_on_full_buffer=False)

    def wait() -> None:
        with reader, writer:
            while reader.recv(1) != bytes([signal.SIGTERM]):
                pass
            watchdog.watch()

    threading.Thread(target=wait, name="stop-watchdog", daemon=True).start()
