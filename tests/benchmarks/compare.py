"""Compares raftudp with etcd, PySyncObj and a lower limit, and measures growth and failures.

    python -m tests.benchmarks.compare                    everything; about 20 minutes
    python -m tests.benchmarks.compare --quick            a short test; its figures mean little
    python -m tests.benchmarks.compare --only peers --only failover
    python -m tests.benchmarks.compare --only release --seconds 1      two or three minutes

etcd, etcdctl and etcd-benchmark are taken from the PATH. Writes a section for each part
into tests/benchmarks/RESULTS.md, or into the file of --results.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from raftudp_shell.signals import ending_by_signals
from tests.benchmarks import failover, growth, peers, start_up
from tests.benchmarks.figures import ROOT, ResultsFile
from tests.benchmarks.measuring import tell
from tests.benchmarks.sides import comparison_parser

RESULTS = ROOT / "tests" / "benchmarks" / "RESULTS.md"


STORE_SIZES = (1_000, 10_000, 100_000, 1_000_000)
QUICK = {"rounds": 1, "seconds": 0.5, "keys": 10_000}
"""The options with --quick."""


def parts(options: argparse.Namespace) -> dict[str, tuple[str, Callable[[], str]]]:
    """The title and the function of each section of the results, in their order."""
    quick, runs = options.quick, (options.rounds, options.seconds)
    starts = 1 if quick else 5 * options.rounds
    kills = (3, 30) if quick else (50, 180)
    stores = [size for size in STORE_SIZES if size <= options.keys]
    log = (50_000, 10, 2) if quick else (10_000_000, options.log_seconds, 10)
    servers = (3, 5) if quick else (3, 5, 7)
    return {
        "peers": ("Compared with other systems", lambda: peers.measure_systems(*runs)),
        "release": ("Compared with the release", lambda: peers.measure_release(*runs)),
        "programs": ("Used from Python programs", lambda: peers.measure_programs(*runs)),
        "start": ("Start-up time", lambda: start_up.measure(starts)),
        "failover": ("Fail-over", lambda: failover.measure(*kills)),
        "store": ("As the store grows", lambda: growth.measure_store(stores, *runs)),
        "log": ("As the log grows", lambda: growth.measure_log(*log)),
        "sizes": ("Three, five and seven servers", lambda: growth.measure_sizes(servers, *runs)),
    }


def main() -> None:
    parser = comparison_parser(__doc__)
    parser.add_argument("--quick", action="store_true", help="a minute or two; writes no results")
    parser.add_argument(
        "--results", type=Path, help="the file for the results; default: RESULTS.md"
    )
    parser.add_argument(
        "--keys", type=int, choices=STORE_SIZES, default=STORE_SIZES[-1], help="the largest store"
    )
    parser.add_argument(
        "--log-seconds",
        type=float,
        default=180,
        help="time limit for growing the log to 10,000,000",
    )
    known = list(parts(parser.parse_args([])))
    parser.add_argument("--only", action="append", choices=known, help="this part; repeatable")
    options = parser.parse_args()
    if options.quick:
        vars(options).update(QUICK)
    if options.rounds < 1 or not 0.1 <= options.seconds <= 60:
        parser.error("--rounds must be at least 1, --seconds from 0.1 to 60")
    with ending_by_signals():  # so that SIGTERM also ends all processes
        failed = measure(options)
    if failed:
        sys.exit(f"not measured, for the reasons above: {', '.join(failed)}")


def measure(options: argparse.Namespace) -> list[str]:
    """Measure the selected parts. Returns those that failed."""
    file = options.results or (None if options.quick else RESULTS)
    failed = []
    # the load of other programs; later it includes the first parts
    load_before = os.getloadavg()[0]
    for name, (title, run) in parts(options).items():
        if options.only and name not in options.only:
            continue
        tell(f"{title} ...")
        began = time.monotonic()
        try:
            text = run()
        except Exception:  # the other parts can still be measured
            traceback.print_exc()
            failed.append(name)
            continue
        print(f"\n## {title}\n\n{text}\n", flush=True)
        tell(f"{name} took {time.monotonic() - began:.0f} s")
        if file is not None:
            ResultsFile(file).put(title, text, load_before)
    return failed


if __name__ == "__main__":
    main()
