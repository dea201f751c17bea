"""Decides which side is better, from the ratios of the rounds.

The ratios vary by a factor, so the calculation uses their logarithms.
"""

from bisect import bisect
from collections.abc import Sequence
from enum import Enum, auto
from functools import cache
from itertools import accumulate
from math import cos, exp, inf, log, pi, sqrt, tan
from statistics import fmean, stdev
from typing import NamedTuple

CONFIDENCE = 0.95
ROUNDS_MINIMUM = 6
"""Fewer rounds agree by chance too often."""
MARGIN = 1.15
"""Two clusters of the same code can differ by nearly this factor, however many rounds they run. So
a verdict needs the whole interval on one side of it. test_results.py counts the false verdicts."""


class Verdict(Enum):
    BETTER = auto()
    EQUAL = auto()
    UNCLEAR = auto()
    WORSE = auto()


class Estimate(NamedTuple):
    """The geometric mean of ratios, and its confidence interval."""

    mean: float
    low: float
    high: float

    @classmethod
    def of(cls, ours: Sequence[float], theirs: Sequence[float]) -> Estimate:
        """Divides round by round, because the speed of the machine affects both sides of one."""
        logs = [log(our / their) for our, their in zip(ours, theirs, strict=True)]
        mean = fmean(logs)
        rounds = len(logs)
        error = student_t(rounds - 1) * stdev(logs) / sqrt(rounds) if rounds > 1 else inf
        return cls(exp(mean), exp(mean - error), exp(mean + error))

    @property
    def verdict(self) -> Verdict:
        """If above 1 is better."""
        if self.low > MARGIN:
            return Verdict.BETTER
        if self.high < 1 / MARGIN:
            return Verdict.WORSE
        if self.low >= 1 / MARGIN and self.high <= MARGIN:
            return Verdict.EQUAL
        return Verdict.UNCLEAR

    def text(self) -> str:
        return f"{self.mean:.2f} ({self.low:.2f} to {self.high:.2f})"


@cache
def student_t(degrees: int) -> float:
    """The two-sided quantile of Student's distribution for `CONFIDENCE`.

    With t = sqrt(degrees) * tan(angle), the density is proportional to cos(angle) ** (degrees - 1).
    """
    steps = 10_000
    angles = [(step + 0.5) * pi / 2 / steps for step in range(steps)]
    sums = list(accumulate(cos(angle) ** (degrees - 1) for angle in angles))
    return sqrt(degrees) * tan(angles[bisect(sums, CONFIDENCE * sums[-1])])
