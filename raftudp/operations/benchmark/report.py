"""Prints the results as a table and histograms, or as JSON."""

import json
from collections.abc import Iterator, Sequence
from typing import Final

from rich.console import Console
from rich.table import Table

from raftudp.operations.benchmark.latencies import Bar
from raftudp.operations.benchmark.load import Level, Tally

PERCENTILES: Final = (("p50", 0.5), ("p99", 0.99), ("p999", 0.999))
BAR_COLUMNS: Final = 40
EIGHTHS: Final = " ▏▎▍▌▋▊▉"

type ReportRow = tuple[Level, str, Tally]


def rows(levels: Sequence[Level]) -> Iterator[ReportRow]:
    """Yield a report row for the writes and for the reads of each measurement, if it had any."""
    for level in levels:
        for kind, tally in (("write", level.writes), ("read", level.reads)):
            if tally.latencies.count or tally.errors:
                yield level, kind, tally


def as_json(levels: Sequence[Level]) -> str:
    """Format the measurements as a JSON object with the list `results`. Latencies are in
    milliseconds, or null if no operation succeeded.
    """
    results = [_fields(*row) for row in rows(levels)]
    return json.dumps({"results": results})


def _fields(level: Level, kind: str, tally: Tally) -> dict[str, object]:
    latencies = tally.latencies
    percentiles = {f"{name}_ms": _ms(latencies.percentile_us(share)) for name, share in PERCENTILES}
    longest_ms = _ms(latencies.longest_us) if latencies.count else None
    return {
        "clients": level.clients,
        "outstanding": level.outstanding,
        "kind": kind,
        "rate_per_s": round(level.rate(tally), 1),
        **percentiles,
        "max_ms": longest_ms,
        "errors": tally.errors.total(),
    }


def _ms(time_us: int | None) -> float | None:
    return None if time_us is None else time_us / 1_000


def print_table(levels: Sequence[Level], console: Console) -> None:
    """Print a table with one line for each measurement and kind of operation."""
    table = Table(box=None, padding=(0, 1, 0, 0), pad_edge=False, header_style="bold")
    heads = ("CLIENTS", "OUTSTANDING", "KIND", "A SECOND", "P50", "P99", "P99.9", "MAX", "ERRORS")
    for head in heads:
        table.add_column(head, justify="left" if head == "KIND" else "right", no_wrap=True)

    for level, kind, tally in rows(levels):
        latencies = tally.latencies
        times = [latencies.percentile_us(share) for _, share in PERCENTILES]
        longest_us = latencies.longest_us if latencies.count else None
        times.append(longest_us)

        table.add_row(
            str(level.clients),
            str(level.outstanding),
            kind,
            f"{level.rate(tally):,.0f}",
            *map(_time_cell, times),
            str(tally.errors.total()),
        )

    console.print(table)


def _time_cell(time_us: int | None) -> str:
    return "-" if time_us is None else duration(time_us)


def print_level(level: Level, console: Console) -> None:
    """Print the histograms and errors of one measurement."""
    for _, kind, tally in rows([level]):
        rate = f"{level.rate(tally):,.0f} {kind}s a second"
        console.print(f"{level.outstanding} outstanding: {rate}")
        for line in histogram(tally.latencies.bars()):
            console.print(line)

        for name, count in sorted(tally.errors.items()):
            console.print(f"  {count} failed: {name}")
        if tally.error is not None:
            console.print(f"  the first of them: {tally.error}")
        console.print()


def histogram(bars: Sequence[Bar]) -> Iterator[str]:
    """One line for each bar. The longest bar has `BAR_COLUMNS` columns."""
    total = sum(bar.operations for bar in bars)
    most = max((bar.operations for bar in bars), default=0)

    for bar in bars:
        if bar.below_us is None:
            span = f"{duration(bar.from_us)} or longer"
        else:
            span = f"{duration(bar.from_us)} - {duration(bar.below_us)}"

        eighths = round(bar.operations / most * BAR_COLUMNS * 8)
        if bar.operations:
            eighths = max(eighths, 1)
        full, part = divmod(eighths, 8)
        line = "█" * full + EIGHTHS[part].strip()
        yield f"  {span:>19} {100 * bar.operations / total:6.2f}% {line}".rstrip()


def duration(time_us: int) -> str:
    """Format a duration with up to three significant digits and a unit."""
    for unit_us, unit in ((1_000_000, "s"), (1_000, "ms")):
        if time_us >= unit_us:
            return f"{time_us / unit_us:.3g} {unit}" if time_us < 1_000 * unit_us else ">999 s"
    return f"{time_us} µs"
