"""A row of the results: one figure of one load, and which side is better in it."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from tests.suites.performance.figures import Spread, ratio
from tests.suites.performance.report.data import Results

RATE = "rate_per_s"
"""The only figure of which more is better."""
UNITS = {"s": (" s", 1), "ms": (" ms", 1), "us": (" µs", 1), "bytes": (" MB", 1e-6)}
"""By the end of a figure's name: the unit that is shown, and the factor for it."""
MARGIN = 1.05
"""A smaller factor between the sides counts as no difference."""


class Verdict(Enum):
    BETTER = auto()
    UNCLEAR = auto()
    WORSE = auto()


class Compared(NamedTuple):
    ours: Spread
    theirs: Spread
    unit: str
    ratio: Spread
    """Our value divided by theirs."""
    advantage: Spread
    """The ratio or its inverse, so that above 1 is better for raftudp."""

    @property
    def verdict(self) -> Verdict:
        if self.advantage.least > 1 and self.advantage.median >= MARGIN:
            return Verdict.BETTER
        if self.advantage.most < 1 and self.advantage.median <= 1 / MARGIN:
            return Verdict.WORSE
        return Verdict.UNCLEAR


class Row(NamedTuple):
    load: str
    title: str
    figure: str = RATE
    headline: str = ""
    """Its name in the summary, the chart and the README, if it is shown there."""

    def compared(self, results: Results) -> Compared | None:
        """None if it was not measured."""
        measured = results.get(self.load)
        if measured is None or self.figure not in measured.ours:
            return None
        unit, factor = ("/s", 1) if self.figure == RATE else UNITS[self.figure.rpartition("_")[2]]
        ours, theirs = (
            [value * factor for value in side[self.figure]]
            for side in (measured.ours, measured.theirs)
        )
        advantage = ratio(ours, theirs) if self.figure == RATE else ratio(theirs, ours)
        return Compared(Spread.of(ours), Spread.of(theirs), unit, ratio(ours, theirs), advantage)
