"""Stores latencies in little memory. Percentiles are accurate to 0.1%.

The method is that of HdrHistogram (hdrhistogram.org): short times are stored exactly, longer ones
with a fixed number of significant bits. Its Python library is not used, because recording a value
with it costs more than everything here.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Sequence
from itertools import accumulate
from typing import Final, NamedTuple

SIGNIFICANT_BITS: Final = 11
"""The number of leading bits of a latency that are stored. A stored time is at most 1/1,024 below
the measured one.
"""
STEPS_PER_DECADE: Final = (1, 2, 3, 5, 7)
"""The multiples of each power of ten at which the histogram's bars begin: 1, 2, 3, 5, 7, 10, 20,
... microseconds.
"""
DECADES: Final = 9
EDGES_US: Final = (0, *(step * 10**power for power in range(DECADES) for step in STEPS_PER_DECADE))
BARS_MAXIMUM: Final = 14
"""The maximum number of bars in a latency histogram. With more, the histograms of several
measurements would not fit on the screen together.
"""


class Bar(NamedTuple):
    """The number of operations that took from `from_us` to less than `below_us`."""

    from_us: int
    below_us: int | None
    """The exclusive upper limit of the bar; None if it has none."""
    operations: int


class Latencies:
    """The latencies of operations, in microseconds."""

    def __init__(self) -> None:
        self._counts: defaultdict[int, int] = defaultdict(int)
        """Maps each latency in microseconds, rounded down to `SIGNIFICANT_BITS` bits, to the number
        of operations that had it. The rounding limits it to about 25,000 entries.
        """
        self.longest_us = 0

    def record(self, latency_us: int, count: int = 1) -> None:
        """Record `count` operations with this latency."""
        shift = latency_us.bit_length() - SIGNIFICANT_BITS
        kept_us = latency_us if shift <= 0 else latency_us >> shift << shift
        self._counts[kept_us] += count
        self.longest_us = max(self.longest_us, latency_us)

    @property
    def count(self) -> int:
        return sum(self._counts.values())

    def percentile_us(self, share: float) -> int | None:
        """The time within which this share of the operations ended. None if there were none.

        `share` is from 0 to 1: 0.5 is the median.
        """
        total = self.count
        if not total:
            return None
        times = sorted(self._counts)
        sums = accumulate(self._counts[each] for each in times)
        return next(each for each, sum_ in zip(times, sums, strict=True) if sum_ >= share * total)

    def bars(self) -> list[Bar]:
        """A histogram with few bars. The first and the last bar include outliers."""
        counts = [0] * len(EDGES_US)
        for latency_us, count in self._counts.items():
            counts[bisect_right(EDGES_US, latency_us) - 1] += count
        used = [place for place, count in enumerate(counts) if count]
        if not used:
            return []

        first = used[0]
        last = used[-1]
        while last - first >= BARS_MAXIMUM:  # fold the smaller end into its neighbour
            if counts[first] < counts[last]:
                counts[first + 1] += counts[first]
                first += 1
            else:
                counts[last - 1] += counts[last]
                last -= 1

        ends: Sequence[int | None] = (*EDGES_US[1:], None)
        shown = range(first, last + 1)
        bars = [Bar(EDGES_US[place], ends[place], counts[place]) for place in shown]
        if used[0] < first:
            bars[0] = bars[0]._replace(from_us=0)
        if used[-1] > last:
            bars[-1] = bars[-1]._replace(below_us=None)
        return bars
