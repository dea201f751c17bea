"""Measures raftudp on links with delay, a rate and loss, compared with TCP.

    python -m tests.suites.performance.links                      all rows; a few minutes
    python -m tests.suites.performance.links backup list          the rows whose names begin so
    python -m tests.suites.performance.links backup-30 --link 300,5,0,100

This needs Linux, root, `cc`, `ip` and `nsenter`.
The yardstick for TCP is one stream with BBR and large buffers.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from raftudp_shell.signals import ending_by_signals
from tests.suites.performance.figures import ROOT, table
from tests.suites.performance.links import measurements as measure
from tests.suites.performance.links.hosts import Hosts, Link, TimeLimitError, build_emulator
from tests.suites.performance.links.measurements import Line, Sources
from tests.suites.performance.measuring import AbsentError, parser_for, tell
from tests.suites.performance.release import RELEASE, build_release


class Row(NamedTuple):
    link: Link
    measure: Callable[[Hosts, Sources, Link], Iterator[Line]]


ROWS = {
    "writes-2": Row(Link(2, 1000), measure.near_writes),
    "writes-30": Row(Link(30, 100), measure.far_writes),
    "writes-150": Row(Link(150, 100), measure.far_writes),
    "value-150": Row(Link(150, 100), measure.large_value),
    "backup-30": Row(Link(30, 100), partial(measure.backup, size_mb=20)),
    "backup-150": Row(Link(150, 100), partial(measure.backup, size_mb=20)),
    "list-150": Row(Link(150, 100), partial(measure.long_list, size_mb=10)),
    "catch-up-150": Row(Link(150, 100), partial(measure.catch_up, size_mb=40)),
    "catch-up-fast": Row(Link(150, 1000), partial(measure.catch_up, size_mb=40)),
    "catch-up-slow": Row(Link(30, 10), partial(measure.catch_up, size_mb=10)),
    "catch-up-loss": Row(Link(30, 100, 1), partial(measure.catch_up, size_mb=20)),
    "slow-and-lossy": Row(Link(12, 20, 2), partial(measure.catch_up, size_mb=10)),
    "near-backup": Row(Link(2, 1000), partial(measure.backup, size_mb=40, factor=2)),
    "near-catch-up": Row(Link(2, 1000), partial(measure.catch_up, size_mb=40, factor=2)),
    "beside-writes": Row(Link(30, 10, 0, 1000), partial(measure.beside, size_mb=4)),
    "beside-tcp": Row(Link(30, 100), partial(measure.beside_tcp, size_mb=20)),
}


def _link(text: str) -> Link:
    try:
        link = Link(*map(float, text.split(",")))
    except (TypeError, ValueError):
        raise argparse.ArgumentTypeError("give two to four numbers, such as 30,100") from None
    if link.round_trip_ms <= 0 or link.mbit <= 0 or min(link) < 0:
        raise argparse.ArgumentTypeError("round trip and rate must be above 0")
    return link


def _options() -> argparse.Namespace:
    parser = parser_for(__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=", ".join(ROWS))
    parser.add_argument(
        "--link", type=_link, metavar="MS,MBIT[,LOSS[,QUEUE_MS]]", help="instead of the row's"
    )
    parser.add_argument("--limit", type=float, default=45, help="seconds for each row")
    parser.add_argument(
        "--released",
        action="append",
        default=[],
        choices=Sources._fields,
        help=f"this side runs the release {RELEASE}; repeatable",
    )
    parser.add_argument("--keep", type=Path, help="keep the logs of the servers in this folder")
    options = parser.parse_args()
    for name in options.rows:
        if not any(row.startswith(name) for row in ROWS):
            parser.error(f"no row begins with {name!r}; the rows are {', '.join(ROWS)}")
    return options


def _measure(options: argparse.Namespace, directory: Path) -> Iterator[list[str]]:
    """The lines of the table. A row that fails is a line too."""
    emulator = build_emulator(directory)
    released = build_release(directory) if options.released else ROOT
    sources = Sources(*(released if one in options.released else ROOT for one in Sources._fields))
    for name, row in ROWS.items():
        if options.rows and not name.startswith(tuple(options.rows)):
            continue
        link, began_s = options.link or row.link, time.monotonic()
        if options.keep:
            options.keep.mkdir(parents=True, exist_ok=True)
        files = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=options.keep or directory)).resolve()
        try:
            with Hosts(emulator, measure.HOSTS, files, options.limit) as hosts:
                for *texts, is_reached in row.measure(hosts, sources, link):
                    tell(f"{name}: {'; '.join(map(str, texts))}")
                    yield [str(link), *map(str, texts), "yes" if is_reached else "no"]
        except TimeLimitError:
            yield [str(link), name, f"unfinished after {options.limit:g} s", "", "", "no"]
        except AbsentError as error:
            yield [str(link), name, f"not measured: {error}", "", "", ""]
        tell(f"{name} took {time.monotonic() - began_s:.0f} s")


def main() -> None:
    options = _options()
    with ending_by_signals(), tempfile.TemporaryDirectory(prefix="raftudp-links-") as directory:
        try:
            lines = list(_measure(options, Path(directory)))
        except AbsentError as error:
            sys.exit(f"not measured: {error}")
    print(
        table(["round trip, uplink", "task", "raftudp", "compared with", "goal", "reached"], lines)
    )


if __name__ == "__main__":
    main()
