"""Decides which side is better, from the ratios of the rounds.

The ratios vary by a factor, so the calculation uses their logarithms.
"""

from __future__ import annotations

from bisect import bisect
from collections.abc import Sequence
from enum import Enum, auto
from functools import cache
from itertools import accumulate
from math import cos, exp, inf, log, pi, sqrt, tan
from statistics import fmean, stdev
from typing import NamedTuple

CONFIDENCE = 0.995
"""A load ends at its first verdict, so each pair of rounds is a new chance for a false one. This
level is high enough for that: test_results.py counts the false verdicts."""
ROUNDS_MINIMUM = 6
"""Fewer rounds agree by chance too often."""
LEAD = 1.05
"""A side with a smaller lead is not called better."""
TOLERANCE = 1.1
"""The sides are equal if the interval excludes a larger factor between them. It is above `LEAD`,
so enough rounds always give a verdict."""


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
        mean, rounds = fmean(logs), len(logs)
        error = student_t(rounds - 1) * stdev(logs) / sqrt(rounds) if rounds > 1 else inf
        return cls(exp(mean), exp(mean - error), exp(mean + error))

    @property
    def verdict(self) -> Verdict:
        """If above 1 is better."""
        if self.low > 1 and self.mean >= LEAD:
            return Verdict.BETTER
        if self.high < 1 and self.mean <= 1 / LEAD:
            return Verdict.WORSE
        if self.low >= 1 / TOLERANCE and self.high <= TOLERANCE:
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
    sums = [*accumulate(cos(angle) ** (degrees - 1) for angle in angles)]
    return sqrt(degrees) * tan(angles[bisect(sums, CONFIDENCE * sums[-1])])
