"""Records when the whole process stood still, so that this time is not blamed on the disk.

A thread that only reads the clock is late if the process was suspended or got no processor time.
The event loop can't measure this: it is also late if it is busy, or prints to a slow disk.
"""

import threading
from typing import Final

from raftudp.common.clock import monotonic_us

TICK_US: Final = 100_000
"""How often the thread reads the clock. A tick that is later by more than this marks a pause."""
PAUSES_MAXIMUM: Final = 256


class ProcessPauses:
    """The latest pauses of this process. Any thread may ask for them."""

    def __init__(self) -> None:
        self._state: tuple[int, tuple[tuple[int, int], ...]] = (monotonic_us() + TICK_US, ())
        """When the next tick is due, and the start and end of each pause. This is one immutable
        tuple, because other threads read it.
        """
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._run, name="pause-detector", daemon=True)
        self._thread.start()

    def tick(self) -> None:
        """Record that the process runs now."""
        now_us = monotonic_us()
        self._state = (now_us + TICK_US, self._pauses(now_us)[-PAUSES_MAXIMUM:])

    def running_us(self, from_us: int, to_us: int) -> int:
        """For how long the process ran between these two times."""
        paused_us = 0
        for start_us, end_us in self._pauses(monotonic_us()):
            overlap_us = min(end_us, to_us) - max(start_us, from_us)
            paused_us += max(0, overlap_us)
        return max(0, to_us - from_us - paused_us)

    def close(self) -> None:
        """End the thread."""
        self._closed.set()
        self._thread.join()

    def _pauses(self, now_us: int) -> tuple[tuple[int, int], ...]:
        # After a pause, another thread can ask before the tick that records it.
        due_us, pauses = self._state
        return (*pauses, (due_us, now_us)) if now_us - due_us > TICK_US else pauses

    def _run(self) -> None:
        while not self._closed.wait(TICK_US / 1_000_000):
            self.tick()
