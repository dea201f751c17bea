"""Compares raftudp with etcd, in turns.

    python -m tests.suites.performance.compare --save              measure and rewrite the results
    python -m tests.suites.performance.compare --save failover     the same for one load
    python -m tests.suites.performance.compare --previous 'loss*'  also with the previous release

tests/suites/performance/README.md says what the loads need.
"""

import argparse
import signal
import sys
import time
import traceback
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from fnmatch import filter as matching
from functools import partial
from pathlib import Path

from tests.suites.performance import circumstances, figures
from tests.suites.performance.ethernet import enter_ethernet, is_in_own_namespace
from tests.suites.performance.figures import ROOT, Measured, Results, Run
from tests.suites.performance.loads import groups
from tests.suites.performance.measuring import AbsentError, parser_for, tell, write_bytecode
from tests.suites.performance.release import released_source
from tests.suites.performance.report import group_tables
from tests.suites.performance.rounds import Group, LoadError, Round, one_round
from tests.suites.performance.sides import Side
from tests.suites.repository.generated import render

LOADS = [load.name for group in groups() for load in group.loads]
ROUNDS = 6
SECONDS = 2
TURN_LIMIT_S = 90
"""With the default options. A load that hangs must not stop the others."""
PAGES = ("results_page", "results_headlines", "results_summary")

type Sides = dict[str, Callable[[], Side]]


def parse_options(words: Sequence[str]) -> argparse.Namespace:
    parser = parser_for(__doc__)
    parser.add_argument("loads", nargs="*", help="names, or patterns with *; default: all")
    parser.add_argument("--list", action="store_true", help="print the names of all loads")
    parser.add_argument("--rounds", type=int, default=ROUNDS, help="default: %(default)s")
    parser.add_argument("--seconds", type=float, default=SECONDS, help="default: %(default)s")
    parser.add_argument("--scale", type=float, default=1, help="a factor for keys and watches")
    parser.add_argument("--previous", action="store_true", help="add the previous release")
    parser.add_argument("--no-peer", action="store_true", help="leave out etcd")
    where = parser.add_mutually_exclusive_group()
    where.add_argument("--save", action="store_true", help="replace the published figures")
    where.add_argument("--output", type=Path, help="save the figures in this JSON file instead")
    options = parser.parse_intermixed_args(words)

    for pattern in options.loads:
        if not matching(LOADS, pattern):
            parser.error(f"no load matches {pattern!r}; --list prints their names")
    if options.rounds < 1 or not 0.1 <= options.seconds <= 60 or not 0.01 <= options.scale <= 100:
        parser.error(
            "give at least 1 for --rounds, 0.1 to 60 --seconds, and a --scale of 0.01 to 100"
        )
    if options.output and not options.output.parent.is_dir():
        parser.error(f"--output: the folder {options.output.parent} does not exist")

    if options.save:
        if options.rounds < ROUNDS or options.rounds % 2 or options.seconds < SECONDS:
            parser.error(f"--save needs an even number of rounds, at least {ROUNDS} of {SECONDS} s")
        if options.scale != 1 or options.no_peer:
            parser.error("--save allows neither --scale nor --no-peer")
        options.output = figures.FILE

    chosen = {name for pattern in options.loads or ["*"] for name in matching(LOADS, pattern)}
    options.loads = [name for name in LOADS if name in chosen]
    return options


def sides_of(group: Group, options: argparse.Namespace, previous: Path | None) -> Sides:
    """This checkout is in the middle, so that its turn is next to that of each other side."""
    sides: Sides = {} if options.no_peer else {"peer": group.peer}
    sides["ours"] = partial(group.ours, ROOT)
    if previous and group.runs_previous:
        sides["previous"] = partial(group.ours, previous)
    return sides


def measure(group: Group, sides: Sides, options: argparse.Namespace) -> Results:
    """The chosen loads that succeed. If one fails, the others repeat that round without it."""
    loads = [load for load in group.loads if load.name in options.loads]
    limit_s = TURN_LIMIT_S * max(1, options.seconds / SECONDS, options.scale)
    run = Run(
        circumstances.commit(), circumstances.machine(), circumstances.python(), options.seconds
    )

    rounds: list[Round] = []
    while loads and len(rounds) < options.rounds:
        tell(f"{group.title}: round {len(rounds) + 1} of {options.rounds}")
        order = dict(reversed(sides.items())) if len(rounds) % 2 else sides
        try:
            rounds.append(one_round(order, loads, options.seconds, limit_s))
        except LoadError as error:
            tell_failure(error.load.name, error.__cause__)
            loads.remove(error.load)
        except Exception as error:  # the other groups can still be measured
            tell_failure(group.title, error)
            return {}

    results = {}
    for load in loads:
        values = {side: [one.values[load.name, side] for one in rounds] for side in sides}
        processor_us = None
        if (load.name, "ours") in rounds[0].processor_us:
            processor_us = {
                side: [one.processor_us[load.name, side] for one in rounds] for side in sides
            }
        results[load.name] = Measured(values, rounds[0].versions, run, processor_us)
    return results


def tell_failure(what: str, error: BaseException | None) -> None:
    if not isinstance(error, AbsentError):
        traceback.print_exception(error)
    tell(f"{what}: {error}")


def run_groups(
    chosen: Sequence[Group], options: argparse.Namespace, previous: Path | None = None
) -> list[str]:
    """Print and save each group as soon as it is measured. Returns the loads that were not."""
    missing = list(options.loads)
    began_s = time.monotonic()
    try:
        for group in chosen:
            if not (results := measure(group, sides_of(group, options, previous), options)):
                continue

            if options.output:
                figures.save(options.output, results)
            missing = [name for name in missing if name not in results]
            print(group_tables(group, results), end="\n\n", flush=True)
            tell(f"{time.monotonic() - began_s:.0f} s have passed; {len(missing)} loads are left")
    except KeyboardInterrupt:
        tell("interrupted")
    return missing


def main() -> None:
    options = parse_options(sys.argv[1:])
    if options.list:
        print(*LOADS, sep="\n")
        return

    for number in (signal.SIGTERM, signal.SIGHUP):  # asyncio swallows most other exceptions
        signal.signal(number, signal.default_int_handler)
    try:
        enter_ethernet()
        if options.save and not is_in_own_namespace():
            sys.exit("--save needs Ethernet's packet size: unset BENCHMARK_HOST")

        write_bytecode(ROOT / "raftudp", ROOT / "shell")
        with released_source() if options.previous else nullcontext() as previous:
            missing = run_groups(groups(options.scale), options, previous)
    except AbsentError as error:
        sys.exit(f"not measured: {error}")

    if options.save:
        for page, text in map(render, PAGES):
            page.write_text(text, "utf-8")
    if missing:
        sys.exit(f"not measured: {' '.join(missing)}")


if __name__ == "__main__":
    main()
