"""Measures the cost of a large store, a long log, and more members."""

from __future__ import annotations

import shutil
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from raftudp_shell.signals import ending_by_signals
from tests.suites.integration.replicas import RealCluster, time_s, until_timeout
from tests.suites.performance.ethernet import enter_ethernet
from tests.suites.performance.figures import Figure, Spread, ratio, table
from tests.suites.performance.measuring import (
    AbsentError,
    in_turn,
    parser_for,
    resident_bytes,
    tell,
)
from tests.suites.performance.sides import Load, Raftudp

LOADS = (Load("write", 1, 64), Load("write", 1, 1_000))
LATENCY_LOAD = Load("write", 64, 64)
RETURN_TIMEOUT_S = 120.0


def resident_mb(side: Raftudp) -> float:
    """The resident memory of the replica that uses most."""
    return max(map(resident_bytes, side.processes())) / 1e6


def fill(side: Raftudp, keys: int) -> None:
    """Write this number of keys."""
    side.benchmark(
        *("--keys", str(keys), "--read-share", "1", "--outstanding", "1", "--seconds", "0.1")
    )


def write(side: Raftudp, load: Load, seconds: float, keys: int) -> Figure:
    """Overwrite random keys."""
    return side.benchmark(f"--clients={load.clients}", f"--keys={keys}", *load.options(seconds))


def bring_back(cluster: RealCluster) -> float | None:
    """Kill a follower and restart it without data.

    Returns the seconds from its start until it votes.
    """
    with cluster.client() as client:
        leader = cluster.leader(client)
    victim = next(name for name in cluster.names if name != leader)
    cluster.kill(victim)
    if (disk := cluster.directory / f"data-{victim}").exists():
        shutil.rmtree(disk)
    cluster.start(victim)
    for _ in until_timeout(timeout_s=RETURN_TIMEOUT_S):
        voter = cluster.became_voter(victim)
        if voter:
            return time_s(voter) - cluster.started_s[victim]
    return None


def measure_store(sizes: Sequence[int], rounds: int, seconds: float) -> str:
    """Measure memory and the cost of snapshots by the size of the store.

    At the end, compare the rates of a large and a small store in turn.
    """
    rows = []
    with ExitStack() as stack:
        small, large = Raftudp(), Raftudp()
        stack.enter_context(large)
        time.sleep(1)
        empty_mb = resident_mb(large)
        for keys in sizes:
            fill(large, keys)
            rows.append([f"{keys:,}", *_at_size(large, keys, empty_mb, seconds)])
            tell(f"{keys:,} keys: {' '.join(rows[-1][1:])}")
        stack.enter_context(small)
        fill(small, sizes[0])
        rates = _rates_in_turn((small, sizes[0]), (large, sizes[-1]), rounds, seconds)
    heads = ["keys", "MB a replica", "bytes a key", "p99.9 ms", "during a restart"]
    memory = (
        "Without disks. The memory is the resident memory of the replica that uses most:"
        f" {empty_mb:.0f} MB when it is empty, and"
        f" {rows[-1][1]} MB with {sizes[-1]:,} keys."
        " For a restart, a follower is killed (`kill -9`) and starts"
        " without its data."
        f" The last two columns are measured with {LATENCY_LOAD}: without a restart, and"
        " during one, for which the leader makes a snapshot."
    )
    return f"{memory}\n\n{table(heads, rows)}\n\n{rates}"


def _at_size(side: Raftudp, keys: int, empty_mb: float, seconds: float) -> list[str]:
    """The columns for one size."""
    held_mb = resident_mb(side)
    alone = write(side, LATENCY_LOAD, 2 * seconds, keys)
    with ThreadPoolExecutor(1) as other_thread:  # a replica ends with the thread that started it
        writing = other_thread.submit(write, side, LATENCY_LOAD, 2 * seconds, keys)
        time.sleep(seconds / 4)
        bring_back(side.cluster)
        beside = writing.result()
    return [
        f"{held_mb:.0f}",
        f"{(held_mb - empty_mb) * 1e6 / keys:,.0f}",
        f"{alone.p999_ms:.3g}",
        f"{beside.p999_ms:.3g}",
    ]


def _rates_in_turn(
    small: tuple[Raftudp, int], large: tuple[Raftudp, int], rounds: int, seconds: float
) -> str:
    """Both clusters run, and only one at a time gets load."""
    rows = []
    for load in LOADS:
        rates: tuple[list[float], list[float]] = ([], [])
        for _, ((side, keys), into) in in_turn(rounds, [(small, rates[0]), (large, rates[1])]):
            into.append(write(side, load, seconds, keys).rate_per_s)
            tell(f"{keys:,} keys, {load}: {into[-1]:,.0f} a second")
        of_large = ratio(rates[1], rates[0])
        spreads = [Spread.of(each).text(0) for each in rates]
        rows.append([str(load), *spreads, of_large.text(2)])
    heads = ["load", f"{small[1]:,} keys, a second", f"{large[1]:,} keys", "ratio"]
    return table(heads, rows)


def measure_log(entries: int, limit_s: float, chunk_s: float) -> str:
    """Write without a break, and measure how the rate and the memory change."""
    rows = []
    with Raftudp() as side:
        written, deadline = 0, time.monotonic() + limit_s
        while written < entries and time.monotonic() < deadline:
            figure = write(side, LOADS[-1], chunk_s, 10_000)
            written += int(figure.rate_per_s * chunk_s)
            memory_mb = resident_mb(side)
            rate = f"{figure.rate_per_s:,.0f}"
            rows.append([f"{written:,}", rate, f"{figure.p999_ms:.3g}", f"{memory_mb:.0f}"])
            tell(f"{written:,} entries: {rate} a second")
    about = f"{LOADS[-1]}, over 10,000 keys, in memory."
    if written < entries:
        about += f" The run ended at its time limit of {limit_s:g} s."
    step = max(1, len(rows) // 10)
    shown = [*rows[:-1:step], rows[-1]]
    return f"{about}\n\n{table(['entries', 'a second', 'p99.9 ms', 'MB a replica'], shown)}"


def measure_sizes(sizes: Sequence[int], rounds: int, seconds: float) -> str:
    """Measure the same loads on clusters of several sizes, in turn."""
    loads = (Load("write", 1, 1), *LOADS)
    figures: dict[tuple[int, Load], list[Figure]] = {}
    for _, size in in_turn(rounds, sizes):
        with Raftudp(replicas=size) as side:
            for load in loads:
                figure = write(side, load, seconds, 10_000)
                figures.setdefault((size, load), []).append(figure)
                tell(f"{size} servers, {load}: {figure.rate_per_s:,.0f} a second")
    rows = []
    for size in sizes:
        for load in loads:
            here = [figure.rate_per_s for figure in figures[size, load]]
            first = [figure.rate_per_s for figure in figures[sizes[0], load]]
            p50_ms = Spread.of([figure.p50_ms for figure in figures[size, load]]).median
            rows.append(
                [f"{size}", str(load), Spread.of(here).text(0), f"{p50_ms:.3g}",
                 ratio(here, first).text(2)]
            )  # fmt: skip
    heads = ["servers", "load", "a second", "p50 ms", f"of {sizes[0]} servers"]
    return f"In memory, all servers on this one machine.\n\n{table(heads, rows)}"


def main() -> None:
    parser = parser_for(__doc__)
    parser.add_argument("part", choices=["store", "log", "members"])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2, help="of each measurement")
    parser.add_argument("--keys", type=int, nargs="+", default=[1_000, 10_000, 100_000, 1_000_000])
    parser.add_argument("--members", type=int, nargs="+", choices=range(1, 8), default=[3, 5, 7])
    parser.add_argument("--log-seconds", type=float, default=180, help="the time limit of `log`")
    options = parser.parse_args()
    if min(options.rounds, options.log_seconds, *options.keys) < 1 or options.seconds < 0.1:
        parser.error("--seconds must be at least 0.1, and the other numbers at least 1")
    enter_ethernet()
    with ending_by_signals():
        if options.part == "store":
            print(measure_store(sorted(options.keys), options.rounds, options.seconds))
        elif options.part == "log":
            print(measure_log(10_000_000, options.log_seconds, 5 * options.seconds))
        else:
            print(measure_sizes(options.members, options.rounds, options.seconds))


if __name__ == "__main__":
    try:
        main()
    except AbsentError as error:
        sys.exit(f"not measured: {error}")
