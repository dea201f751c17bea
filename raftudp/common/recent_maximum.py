"""The highest recent value of a measurement, such as the time of an event-loop iteration."""

from typing import Final

WINDOW_US: Final = 10_000_000


class RecentMaximum:
    """The highest value of a measurement in the last 10 to 20 seconds, so that a metrics scrape
    every 10 seconds sees every peak.
    """

    def __init__(self, now_us: int) -> None:
        self._window_us = now_us
        self._highest = 0
        """The highest value in the current period of `WINDOW_US`."""
        self._previous = 0
        """The highest value in the previous period."""

    def note(self, value: int, now_us: int) -> None:
        if now_us - self._window_us >= WINDOW_US:
            self._previous = self._highest
            self._highest = 0
            self._window_us = now_us
        self._highest = max(self._highest, value)

    @property
    def value(self) -> int:
        return max(self._previous, self._highest)
