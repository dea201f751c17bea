"""A row of the results: one figure of one load, on both sides."""

from typing import NamedTuple

from tests.suites.performance.report.data import Results, Rounds, key_of
from tests.suites.performance.report.verdict import Estimate, Verdict

RATE = "rate_per_s"
"""The only figure of which more is better."""
UNITS = {"s": (" s", 1), "ms": (" ms", 1), "us": (" µs", 1), "bytes": (" MB", 1e-6)}
"""By the end of a figure's name: the unit that is shown, and the factor for it."""


class Compared(NamedTuple):
    ours: list[float]
    theirs: list[float]
    unit: str
    is_rate: bool

    @classmethod
    def of(cls, figure: str, ours: Rounds, theirs: Rounds, peer: str = "") -> Compared:
        unit, factor = ("/s", 1) if figure == RATE else UNITS[figure.rpartition("_")[2]]
        sides = ours[figure], theirs[key_of(figure, peer)]
        our, their = ([value * factor for value in side] for side in sides)
        return cls(our, their, unit, figure == RATE)

    @property
    def ratio(self) -> Estimate:
        """Our value divided by theirs."""
        return Estimate.of(self.ours, self.theirs)

    @property
    def advantage(self) -> Estimate:
        """The ratio or its inverse, so that above 1 is better for raftudp."""
        return self.ratio if self.is_rate else Estimate.of(self.theirs, self.ours)

    @property
    def verdict(self) -> Verdict:
        return self.advantage.verdict


class Row(NamedTuple):
    load: str
    title: str
    figure: str = RATE
    headline: str = ""
    """Its name in the summary and the chart, if it is shown there. The README has some of these."""
    peer: str = ""
    """The other side, if the load has several."""

    def compared(self, results: Results) -> Compared | None:
        """None if it was not measured."""
        measured = results.get(self.load)
        if measured is None or key_of(self.figure, self.peer) not in measured.theirs:
            return None
        return Compared.of(self.figure, measured.ours, measured.theirs, self.peer)
