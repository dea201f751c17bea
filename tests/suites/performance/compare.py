"""Compares raftudp with other systems, in alternating rounds.

    python -m tests.suites.performance.compare --save             measure and rewrite the results
    python -m tests.suites.performance.compare --save failover    the same for one load
    python -m tests.suites.performance.compare http release       only print these loads

tests/suites/performance/README.md says what the loads need.
"""

import argparse
import math
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from itertools import product
from pathlib import Path

from tests.suites.performance.comparison import (
    api_servers,
    circumstances,
    clients,
    coordination,
    failover,
    footprint,
    gateways,
    locks,
    lossy_links,
    planned_stop,
    queues,
    restores,
)
from tests.suites.performance.comparison.group import Group, alternate
from tests.suites.performance.ethernet import HOST, enter_ethernet, replica_host
from tests.suites.performance.figures import ROOT, table
from tests.suites.performance.measuring import AbsentError, parser_for, tell, write_bytecode
from tests.suites.performance.release import RELEASE
from tests.suites.performance.report import data
from tests.suites.performance.report.data import Measured, Rounds, spread_text
from tests.suites.performance.report.rows import Compared, Row
from tests.suites.performance.report.sections import RELEASE_ROWS, ROWS
from tests.suites.performance.report.verdict import ROUNDS_MINIMUM, Estimate, Verdict
from tests.suites.repository.generated import render

GROUPS = (
    *api_servers.GROUPS,
    gateways.GROUP,
    gateways.RELEASE_GROUP,
    *clients.GROUPS,
    failover.GROUP,
    planned_stop.GROUP,
    *lossy_links.GROUPS,
    *footprint.GROUPS,
    restores.GROUP,
    restores.RELEASE_GROUP,
    coordination.GROUP,
    *queues.GROUPS,
    locks.GROUP,
)
LOADS = [name for group in GROUPS for name in group.loads]
PUBLISHED = {row.load for row in ROWS}
ROUND_LIMIT_S = 90
"""With the default options. A load that hangs must not stop the others."""


def parse_options(words: Sequence[str]) -> argparse.Namespace:
    parser = parser_for(__doc__)
    parser.add_argument("loads", nargs="*", help="beginnings of names; default: all of the results")
    parser.add_argument("--list", action="store_true", help="print the names of all loads")
    length = parser.add_mutually_exclusive_group()
    length.add_argument("--rounds", type=int, help="for each side; default: until a verdict")
    about_limit = (
        "the seconds after which a row of the summary ends without a verdict. A comparison with"
        " the baseline release gets a quarter, and other rows a twelfth; default: %(default)s"
    )
    length.add_argument("--limit", type=float, default=300, help=about_limit)
    parser.add_argument("--seconds", type=float, default=1, help="of a usual round; default: 1")
    parser.add_argument("--scale", type=float, default=1, help="a factor for the prepared data")
    where = parser.add_mutually_exclusive_group()
    where.add_argument("--save", action="store_true", help="replace the published figures")
    where.add_argument("--output", type=Path, help="save the figures in this JSON file instead")
    options = parser.parse_intermixed_args(words)
    for wanted in options.loads:
        if not any(name.startswith(wanted) for name in LOADS):
            parser.error(f"no load begins with {wanted!r}; --list prints their names")
    rounds = ROUNDS_MINIMUM if options.rounds is None else options.rounds
    if rounds < 1 or not 0.1 <= options.seconds <= 60 or not 0.01 <= options.scale <= 100:
        parser.error(
            "give at least 1 for --rounds, 0.1 to 60 --seconds, and a --scale of 0.01 to 100"
        )
    if not 0 <= options.limit < math.inf:
        parser.error("--limit takes a number of seconds, such as 600")
    if options.save and (rounds < ROUNDS_MINIMUM or options.seconds < 0.5 or options.scale != 1):
        parser.error(f"--save needs at least {ROUNDS_MINIMUM} rounds of 0.5 s, and no --scale")
    if options.output and not options.output.parent.is_dir():
        parser.error(f"--output: the folder {options.output.parent} does not exist")
    options.loads = [name for name in LOADS if name.startswith(tuple(options.loads or PUBLISHED))]
    if options.save:
        options.loads = [name for name in options.loads if name in PUBLISHED]
        if not options.loads:
            parser.error("--save: these loads have no row in report/sections.py")
    return options


def share_of_limit(row: Row) -> float:
    """The summary needs verdicts most. Next come the rows that would show a regression."""
    if row.headline:
        return 1
    return 1 / 4 if row in RELEASE_ROWS else 1 / 12


def stopping_rule(load: str, options: argparse.Namespace) -> Callable[[Rounds, Rounds], bool]:
    """Tells whether a load that begins now has enough rounds."""
    began_s = time.monotonic()
    ends_s = {
        row: began_s + options.limit * share_of_limit(row) for row in ROWS if row.load == load
    }

    def is_enough(ours: Rounds, theirs: Rounds) -> bool:
        rounds = max(map(len, ours.values()))
        if options.rounds:
            return rounds >= options.rounds
        if rounds < ROUNDS_MINIMUM or rounds % 2:  # each side must be the first equally often
            return False
        return all(
            time.monotonic() >= end_s
            or Compared.of(row.figure, ours, theirs, row.peer).verdict is not Verdict.UNCLEAR
            for row, end_s in ends_s.items()
        )

    return is_enough


def peers_of(load: str) -> list[str]:
    return [row.peer for row in ROWS if row.load == load and row.peer]


def release_of(load: str) -> list[str]:
    """It is saved with the figures, because "baseline release" later means another one."""
    if not any(row.load == load for row in RELEASE_ROWS):
        return []

    return [f"baseline release {RELEASE}"]


def measure(group: Group, options: argparse.Namespace) -> Iterator[tuple[str, Measured]]:
    """The selected loads that succeed. After one that fails, the next gets new clusters."""
    waiting = [name for name in group.loads if name in options.loads]
    limit_s = ROUND_LIMIT_S * max(1, options.seconds, options.scale)
    while waiting:
        name = None
        where = (circumstances.commit(), circumstances.machine())
        versions = circumstances.versions()
        try:
            with group.start(options.scale) as pair:
                versions += [pair.version] if pair.version else []
                while waiting:
                    name = waiting.pop(0)
                    is_enough = stopping_rule(name, options)
                    load = group.loads[name]
                    peers = peers_of(name)
                    sides = alternate(pair, load, is_enough, options.seconds, limit_s, peers)
                    used = versions + release_of(name)
                    yield name, Measured(*sides, options.seconds, *where, used)
        except Exception as error:  # the other loads can still be measured
            if not isinstance(error, AbsentError):
                traceback.print_exc()
            tell(f"{name or ', '.join(waiting)}: {error}")
            if name is None:
                return


def text_of(name: str, measured: Measured) -> str:
    """All figures of a load, also those that the results leave out."""
    rows = []
    shown = {row.figure for row in ROWS if row.load == name}
    for (figure, ours), peer in product(measured.ours.items(), peers_of(name) or [""]):
        key = data.key_of(figure, peer)
        theirs = measured.theirs.get(key, [])
        cells = [spread_text(side) if side else "" for side in (ours, theirs)]
        has_ratio = theirs and all(ours) and all(theirs)
        ratio = Estimate.of(ours, theirs).text() if has_ratio else ""
        verdict = Compared.of(figure, *measured[:2], peer).verdict.name if figure in shown else ""
        rows.append([key, *cells, ratio, str(len(ours)), verdict.lower()])
    return table([name, "raftudp", "other side", "ratio", "rounds", "raftudp is"], rows)


def run(options: argparse.Namespace) -> list[str]:
    """Print and save each load as soon as it is measured. Returns those that were not."""
    missing = list(options.loads)
    began_s = time.monotonic()
    try:
        for group in GROUPS:
            with closing(measure(group, options)) as results:
                for name, measured in results:
                    if options.output:
                        data.save(options.output, name, measured)
                    elif options.save:
                        shown = {row.figure for row in ROWS if row.load == name}
                        data.save(data.FILE, name, measured.only(shown))
                    missing.remove(name)
                    print(text_of(name, measured), end="\n\n", flush=True)
                    tell(
                        f"{name} done after {time.monotonic() - began_s:.0f} s; {len(missing)} left"
                    )
    except KeyboardInterrupt:
        tell("interrupted")
    return missing


def main() -> None:
    options = parse_options(sys.argv[1:])
    if options.list:
        print(*LOADS, sep="\n")
        return
    try:
        enter_ethernet()
    except AbsentError as error:
        sys.exit(f"not measured: {error}")
    if options.save and replica_host() != HOST:
        sys.exit("--save needs Ethernet's packet size: unset BENCHMARK_HOST")
    for number in (signal.SIGTERM, signal.SIGHUP):  # asyncio swallows most other exceptions
        signal.signal(number, signal.default_int_handler)
    write_bytecode(ROOT / "raftudp", ROOT / "shell")
    if missing := run(options):
        tell(f"not measured: {' '.join(missing)}")
    if options.save:
        for page, text in map(render, ("results_page", "results_chart", "results_headlines")):
            page.write_text(text, "utf-8")
    sys.exit(1 if missing else 0)


if __name__ == "__main__":
    main()
