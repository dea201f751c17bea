"""The ratio of two sides, with its confidence interval.

The ratios vary by a factor, so the calculation uses their logarithms.
"""

from bisect import bisect
from collections.abc import Sequence
from functools import cache
from itertools import accumulate
from math import ceil, cos, exp, floor, inf, log, pi, sqrt, tan
from statistics import fmean, stdev
from typing import NamedTuple

CONFIDENCE = 0.95


class Ratio(NamedTuple):
    """The geometric mean of ratios, and its confidence interval."""

    mean: float
    low: float
    high: float

    @classmethod
    def of(cls, ours: Sequence[float], theirs: Sequence[float]) -> Ratio:
        """Divides round by round, because the speed of the machine affects both sides of one."""
        logs = [log(our / their) for our, their in zip(ours, theirs, strict=True)]
        mean = fmean(logs)
        rounds = len(logs)
        error = student_t(rounds - 1) * stdev(logs) / sqrt(rounds) if rounds > 1 else inf
        return cls(exp(mean), exp(mean - error), exp(mean + error))

    def text(self) -> str:
        """The interval is rounded outwards, so that it never seems to exclude 1 by mistake."""
        if self.high == inf:
            return f"{self.mean:.2f}"

        low = floor(self.low * 100) / 100
        high = ceil(self.high * 100) / 100
        return f"{self.mean:.2f} ({low:.2f} to {high:.2f})"


@cache
def student_t(degrees: int) -> float:
    """The two-sided quantile of Student's distribution for `CONFIDENCE`.

    With t = sqrt(degrees) * tan(angle), the density is proportional to cos(angle) ** (degrees - 1).
    """
    steps = 10_000
    angles = [(step + 0.5) * pi / 2 / steps for step in range(steps)]
    sums = list(accumulate(cos(angle) ** (degrees - 1) for angle in angles))
    return sqrt(degrees) * tan(angles[bisect(sums, CONFIDENCE * sums[-1])])
