"""Compares writes and reads of values of 64 bytes to 1 MB with etcd. It takes under three minutes.

    python -m tests.suites.performance.values                                         all rows
    python -m tests.suites.performance.values write-4kB read --rounds 1 --without-etcd     some rows

`etcd`, `etcdctl` and `etcd-benchmark` must be on the PATH. Packets have Ethernet's size: see
`ethernet.py`.
"""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Sequence
from statistics import median
from typing import NamedTuple

from raftudp_shell.signals import ending_by_signals
from tests.suites.performance.ethernet import enter_ethernet
from tests.suites.performance.figures import Figure, goal_text, ratio, runs_text, table
from tests.suites.performance.measuring import AbsentError, in_turn, tell
from tests.suites.performance.sides import EtcdWithGenerator, Load, Raftudp, comparison_parser


class Row(NamedTuple):
    """One load."""

    name: str
    title: str
    load: Load
    goal: float
    """The lowest ratio of the rates."""


SIZES = (
    ("64 bytes", 64, 64, 3),
    ("4 kB", 4_000, 64, 1.5),
    ("20 kB", 20_000, 64, 1.2),
    ("1 MB", 1_000_000, 2, 1),
)
"""The name, the bytes of a value, the operations at a time, and the goal."""
ROWS = tuple(
    Row(
        f"{kind}-{size.replace(' ', '')}",
        f"{kind}s of {size}",
        Load(kind, 1, at_once, length),
        goal,
    )
    for kind in ("write", "read")
    for size, length, at_once, goal in SIZES
)
OURS, THEIRS = "raftudp", "etcd"
HEADS = ("load", "raftudp, per second", "etcd", "ratio", "goal: at least")
TIME_HEADS = ("client, us", "leader, us", "each follower, us", "all, us", "etcd, all, us")

ABOUT = """\
Each side has three members on disks, with default settings.

- One client has 64 operations at a time, or two with 1 MB. Ours is the Python client's session, and
  etcd gets its own load generator, which is written in Go.
- Reads are linearizable, and all are for one key.
- The processor time `all` includes the client."""


def measure(rounds: int, seconds: float, rows: Sequence[Row] = ROWS, *, etcd: bool = True) -> str:
    """The section of the results. Each round has new clusters. Raises AbsentError."""
    if etcd:
        EtcdWithGenerator().version()  # fails early if a program is missing
    figures: dict[tuple[str, Row], list[Figure]] = defaultdict(list)
    for number, name in in_turn(rounds, [OURS, THEIRS] if etcd else [OURS]):
        with Raftudp(on_disk=True) if name == OURS else EtcdWithGenerator() as side:
            for row in rows:
                figures[name, row].append(figure := side.measure(row.load, seconds))
                tell(f"round {number + 1} of {rounds}: {name}, {row.title}: {figure}")
    cells = [_cells(row, figures[OURS, row], figures[THEIRS, row]) for row in rows]
    return f"{ABOUT}\n\n{table([*HEADS, *TIME_HEADS], cells)}"


def _cells(row: Row, ours: Sequence[Figure], theirs: Sequence[Figure]) -> list[str]:
    our_rates, their_rates = ([each.rate_per_s for each in side] for side in (ours, theirs))
    compared = ["", f"{row.goal:g}"]
    if theirs:
        share = ratio(our_rates, their_rates)
        compared = [share.text(2), goal_text(row.goal, is_met=share.median >= row.goal)]
    times_us = (
        [each.generator_us or 0 for each in ours],
        [each.leader_us or 0 for each in ours],
        [((each.servers_us or 0) - (each.leader_us or 0)) / 2 for each in ours],
        [each.processor_us for each in ours],
        [each.processor_us for each in theirs],
    )
    return [row.title, _median(our_rates), _median(their_rates), *compared, *map(_median, times_us)]


def _median(values: Sequence[float]) -> str:
    return f"{median(values):,.0f}" if values else ""


def main() -> None:
    parser = comparison_parser(__doc__)
    parser.set_defaults(seconds=1.5)
    known = ", ".join(row.name for row in ROWS)
    parser.add_argument("rows", nargs="*", help=f"beginnings of these names: {known}")
    parser.add_argument("--without-etcd", action="store_true", help="measure only raftudp")
    options = parser.parse_args()
    for name in options.rows:
        if not any(row.name.startswith(name) for row in ROWS):
            parser.error(f"no row begins with {name!r}. The rows are: {known}")
    if options.rounds < 1 or options.seconds < 0.1:
        parser.error("--rounds must be at least 1, and --seconds at least 0.1")
    rows = [row for row in ROWS if row.name.startswith(tuple(options.rows or [""]))]
    enter_ethernet()
    tell(runs_text(options.rounds, options.seconds))
    with ending_by_signals():
        print(measure(options.rounds, options.seconds, rows, etcd=not options.without_etcd))


if __name__ == "__main__":
    try:
        main()
    except AbsentError as error:
        sys.exit(f"not measured: {error}")
