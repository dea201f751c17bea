"""Counts how long requests or writes to a disk took, in the buckets of a histogram."""

from bisect import bisect_left
from typing import Final, NamedTuple

BOUNDS_US: Final = (
    *(250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000),
    *(1_000_000, 2_500_000, 5_000_000, 10_000_000),
)
"""The inclusive upper bound of each histogram bucket, in microseconds. One more bucket counts all
longer durations.
"""


class Histogram(NamedTuple):
    """The bucket counts and the sum of all recorded durations, at one moment."""

    counts: tuple[int, ...]
    """The number of durations in each bucket. Each count excludes the buckets before it."""
    sum_us: int


class Durations:
    """Collects durations in the buckets of a histogram. Recording a duration takes one binary
    search.
    """

    __slots__ = ("_counts", "_sum_us")

    def __init__(self) -> None:
        self._counts = [0] * (len(BOUNDS_US) + 1)
        self._sum_us = 0

    def note(self, duration_us: int, times: int = 1) -> None:
        """Count a duration, `times` times."""
        self._counts[bisect_left(BOUNDS_US, duration_us)] += times
        self._sum_us += duration_us * times

    def histogram(self) -> Histogram:
        """Everything that was counted since the start."""
        return Histogram(tuple(self._counts), self._sum_us)
