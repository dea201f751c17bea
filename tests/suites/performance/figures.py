"""The figures of one measurement, and tables of them."""

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from raftudp.operations.benchmark.latencies import Latencies

ROOT = Path(__file__).resolve().parents[3]


class Figure(NamedTuple):
    """The result of one side for one load."""

    rate_per_s: float
    p50_ms: float
    p99_ms: float
    p999_ms: float
    max_ms: float
    servers_us: float | None = None
    """The processor time of all servers for one operation; None if it was not measured."""
    generator_us: float | None = None
    """The same of the load generator."""
    leader_us: float | None = None
    """The leader's share of `servers_us`."""

    def values(self) -> dict[str, float]:
        """Those that were measured, by name."""
        return {name: value for name, value in self._asdict().items() if value is not None}

    def with_processor_time(self, servers_s: float, generator_s: float, operations: int) -> Figure:
        """The same figure with the processor time that these operations took."""
        return self._replace(
            servers_us=servers_s * 1e6 / operations, generator_us=generator_s * 1e6 / operations
        )

    @classmethod
    def of(cls, rate_per_s: float, latencies: Latencies) -> Figure:
        """Create a figure from recorded times."""
        times_us = [latencies.percentile_us(share) or 0 for share in (0.5, 0.99, 0.999)]
        return cls(rate_per_s, *(time_us / 1e3 for time_us in (*times_us, latencies.longest_us)))


def table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """A Markdown table with aligned columns."""
    lines = [heads, *rows]
    widths = [max(len(line[column]) for line in lines) for column in range(len(heads))]

    def line(cells: Sequence[str]) -> str:
        padded = (cell.ljust(width) for cell, width in zip(cells, widths, strict=True))
        return f"| {' | '.join(padded)} |"

    ruler = f"| {' | '.join('-' * width for width in widths)} |"
    return "\n".join([line(heads), ruler, *map(line, rows)])
