"""Compares raftudp with etcd, PySyncObj and a lower limit, and measures growth and failures.

    python -m tests.suites.performance.compare                    everything; about 50 minutes
    python -m tests.suites.performance.compare --quick     a short test; its figures mean little
    python -m tests.suites.performance.compare --only peers --only failover
    python -m tests.suites.performance.compare --only release --seconds 1      two or three minutes
    python -m tests.suites.performance.compare --only stress --update   replace only this section

etcd, etcdctl, etcd-benchmark and kube-apiserver are taken from the PATH.
The part `links` needs root.
All parts run with Ethernet's packet size: see `ethernet.py`.
A run in which all parts succeed replaces tests/suites/performance/RESULTS.md. Other runs only
print, unless you give --results or --update.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from raftudp_shell.signals import ending_by_signals
from tests.suites.performance import coordination, failover, growth, peers, start_up, values
from tests.suites.performance.ethernet import enter_ethernet
from tests.suites.performance.figures import ROOT, runs_text, update_results, write_results
from tests.suites.performance.measuring import AbsentError, tell
from tests.suites.performance.sides import comparison_parser

RESULTS = ROOT / "tests/suites/performance/RESULTS.md"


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
    rounds, seconds = f"--rounds={options.rounds}", f"--seconds={options.seconds}"
    locking = f"--seconds={4 * options.seconds}"
    links = ["backup-30"] if quick else []
    stress = ["watches", "nested", "--scale=0.1"] if quick else []
    restores = ["--keys=10000"] if quick else []
    kubernetes = ["--objects=200", seconds] if quick else []
    return {
        "peers": ("Compared with other systems", lambda: peers.measure_systems(*runs)),
        "values": ("Values of 64 bytes to 1 MB", lambda: values.measure(*runs)),
        "release": ("Compared with the release", lambda: peers.measure_release(*runs)),
        "programs": ("Used from Python programs", lambda: peers.measure_programs(*runs)),
        "coordination": ("Transactions, leases and watches", lambda: coordination.measure(*runs)),
        "locks": ("Contended locks", lambda: printed_by("lock_handover", locking)),
        "etcd-api": ("Through etcd's API", lambda: printed_by("etcd_api", rounds, seconds)),
        "kubernetes": (
            "Under Kubernetes' API servers",
            lambda: printed_by("api_servers", rounds, *kubernetes),
        ),
        "links": ("On real links", lambda: printed_by("links", "--without-goals", *links)),
        "start": ("Start-up time", lambda: start_up.measure(starts)),
        "failover": ("Fail-over", lambda: failover.measure(*kills)),
        "stress": ("Under stress", lambda: printed_by("stress", *stress)),
        "restores": (
            "Restore, backup, restart and catch-up",
            lambda: printed_by("restores", rounds, *restores),
        ),
        "store": ("As the store grows", lambda: growth.measure_store(stores, *runs)),
        "log": ("As the log grows", lambda: growth.measure_log(*log)),
        "sizes": ("Three, five and seven servers", lambda: growth.measure_sizes(servers, *runs)),
    }


def printed_by(module: str, *words: str) -> str:
    """The output of a benchmark that is a program of its own. Raises AbsentError."""
    command = [sys.executable, "-m", f"tests.suites.performance.{module}", *words]
    pipe, last_line = subprocess.PIPE, ""
    with subprocess.Popen(command, stdout=pipe, stderr=pipe, text=True, cwd=ROOT) as process:
        assert process.stdout is not None and process.stderr is not None
        try:
            for line in process.stderr:
                tell(last_line := line.rstrip())
            text = process.stdout.read()  # a few tables, which fit into the pipe
            process.wait()
        finally:
            process.terminate()  # not SIGKILL: it must end its servers
    if process.returncode:
        raise AbsentError(last_line.removeprefix("not measured: "))
    return text


def main() -> None:
    parser = comparison_parser(__doc__)
    parser.add_argument("--quick", action="store_true", help="a few minutes; writes no results")
    parser.add_argument(
        "--results", type=Path, help="save the results as this file, not RESULTS.md"
    )
    parser.add_argument(
        "--update", action="store_true", help="replace only the measured sections of the results"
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
    parser.add_argument(
        "--only",
        action="append",
        type=lambda name: "etcd-api" if name == "gateway" else name,  # it was a part of its own
        choices=known,
        help="this part; repeatable",
    )
    options = parser.parse_args()
    if options.quick:
        vars(options).update(QUICK)
    if options.rounds < 1 or not 0.1 <= options.seconds <= 60:
        parser.error("--rounds must be at least 1, --seconds from 0.1 to 60")
    if options.update and not (options.results or RESULTS).is_file():
        parser.error("--update needs a file that has results already")
    if options.update and options.quick and not options.results:
        parser.error("the figures of --quick mean little: give --results to update another file")
    try:
        enter_ethernet()
    except AbsentError as error:
        sys.exit(f"not measured: {error}")
    with ending_by_signals():  # so that SIGTERM also ends all processes
        failed = measure(options)
    if failed:
        sys.exit(f"not measured, for the reasons above: {', '.join(failed)}")


def measure(options: argparse.Namespace) -> list[str]:
    """Measure the selected parts. Returns those that failed."""
    sections, failed, load_before = {}, [], os.getloadavg()[0]
    print(runs := runs_text(options.rounds, options.seconds), flush=True)
    for name, (title, run) in parts(options).items():
        if options.only and name not in options.only:
            continue
        tell(f"{title} ...")
        began = time.monotonic()
        try:
            sections[title] = run()
        except Exception as error:  # the other parts can still be measured
            if not isinstance(error, AbsentError):
                traceback.print_exc()
            sections[title] = f"Not measured: {error}."
            failed.append(name)
        print(f"\n## {title}\n\n{sections[title]}\n", flush=True)
        tell(f"{name} took {time.monotonic() - began:.0f} s")
    if options.update:
        titles = {name: title for name, (title, _) in parts(options).items()}
        for name in failed:  # its earlier figures stay
            del sections[titles[name]]
        update_results(options.results or RESULTS, sections, [*titles.values()], load_before, runs)
    elif file := options.results or (None if options.quick or options.only or failed else RESULTS):
        write_results(file, sections, load_before, runs)
    return failed


if __name__ == "__main__":
    main()
