"""Treats stop signals within one second as a single request, because `timeout` and `uv run` can
deliver a signal twice.
"""

import time
from collections.abc import Callable
from math import inf
from typing import Final

SAME_STOP_S: Final = 1.0


class StopSignals:
    """Distinguishes a new stop signal from a duplicate of the previous signal."""

    def __init__(self) -> None:
        self._until_s = -inf

    @property
    def is_recent(self) -> bool:
        """Whether a stop signal was accepted within `SAME_STOP_S`, so that another one is a
        duplicate.
        """
        return time.monotonic() < self._until_s

    def accept(self) -> bool:
        """Record a stop signal. Returns False for a duplicate: a signal within `SAME_STOP_S` of the
        last accepted signal.
        """
        if self.is_recent:
            return False
        self._until_s = time.monotonic() + SAME_STOP_S
        return True

    def handler(self, stop: Callable[[], object]) -> Callable[[int, object], object]:
        """Return a signal handler that calls `stop`, except for duplicate signals."""
        return lambda _number, _frame: self.accept() and stop()
