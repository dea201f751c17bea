"""Signals within a second are one stop: `timeout` and `uv run` can deliver one signal twice."""

import time
from collections.abc import Callable
from math import inf
from typing import Final

SAME_STOP_S: Final = 1.0


class StopSignals:
    """Tells a new request to stop from a copy of the latest one."""

    def __init__(self) -> None:
        self._until_s = -inf

    @property
    def is_recent(self) -> bool:
        """Whether a stop signal was accepted within `SAME_STOP_S`, so that another one is a
        duplicate.
        """
        return time.monotonic() < self._until_s

    def accept(self) -> bool:
        """Record a signal. Returns False for a copy."""
        if self.is_recent:
            return False
        self._until_s = time.monotonic() + SAME_STOP_S
        return True

    def handler(self, stop: Callable[[], object]) -> Callable[[int, object], object]:
        """A signal handler that calls `stop`, except for copies."""
        return lambda _number, _frame: self.accept() and stop()
