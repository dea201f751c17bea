"""Puts load on a cluster with the load generator of `raftudp benchmark`.

It prints the number of calls, and the seconds that they took.
"""

import argparse
import time
from itertools import cycle
from pathlib import Path

from raftudp.operations.benchmark.load import Level, LoadGenerator
from raftudp.operations.benchmark.workload import Workload

TIMEOUT_US = 10_000_000


def run(options: argparse.Namespace) -> tuple[int, float]:
    """Measure one kind of operation for this time."""
    is_read = options.kind == "read"
    workload = Workload(16, options.value_bytes, float(is_read), options.keys)
    load = LoadGenerator(
        options.servers.split(","),
        options.key_file,
        clients=options.clients,
        timeout_us=TIMEOUT_US,
    )
    puts = workload.puts()
    if error := load.open(cycle(puts), lambda: None):
        raise SystemExit(str(error))
    if is_read:
        load.run(iter(puts), Level(options.clients, options.clients), None)

    level = Level(options.clients, options.clients)
    began_s = time.monotonic()
    load.run(workload.operations(puts), level, options.seconds)
    took_s = time.monotonic() - began_s
    load.close()

    tally = level.reads if is_read else level.writes
    if tally.errors or not tally.latencies.count:
        raise SystemExit(f"{sum(tally.errors.values())} operations failed, or none succeeded")
    # As in etcd's generator, the time lasts until the last answer, and all operations count.
    return tally.latencies.count, took_s


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--servers", required=True)
    parser.add_argument("--key-file", type=Path, required=True)
    parser.add_argument("--kind", choices=["read", "write"], default="write")
    parser.add_argument("--clients", type=int, default=1)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--value-bytes", type=int, default=64)
    parser.add_argument("--keys", type=int, default=10_000)
    print(*run(parser.parse_args()))


if __name__ == "__main__":
    main()
