"""Puts load on a raftudp cluster, with the load generator of `raftudp benchmark`.

Also measures the processor time of the replicas and of the load generator, from the first operation
to the last one. So the time to load Python and to open sessions does not count.

Usage: `python -m tests.suites.performance.load_generator --servers ... --processes PID,... ...`.
"""

import argparse
import json
import time
from itertools import cycle
from pathlib import Path

from raftudp.operations.benchmark.load import Level, LoadGenerator
from raftudp.operations.benchmark.workload import Workload
from tests.suites.performance.figures import Figure
from tests.suites.performance.measuring import processor_s

TIMEOUT_US = 10_000_000


def run(options: argparse.Namespace) -> Figure:
    """Measure one kind of operation for this time."""
    is_read = options.kind == "read"
    workload = Workload(16, options.value_bytes, float(is_read), options.keys)
    replicas = [int(process) for process in options.processes.split(",")]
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
    level = Level(options.clients, options.outstanding)
    replicas_s = processor_s(replicas)
    own_s = time.process_time()
    leader_s = processor_s([options.leader])
    load.run(workload.operations(puts), level, options.seconds)
    replicas_s = processor_s(replicas) - replicas_s
    own_s = time.process_time() - own_s
    leader_s = processor_s([options.leader]) - leader_s
    load.close()
    tally = level.reads if is_read else level.writes
    if tally.errors or not tally.latencies.count:
        raise SystemExit(f"{sum(tally.errors.values())} operations failed, or none succeeded")
    figure = Figure.of(level.rate(tally), tally.latencies)
    figure = figure._replace(leader_us=leader_s * 1e6 / tally.latencies.count)
    return figure.with_processor_time(replicas_s, own_s, tally.latencies.count)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--servers", required=True)
    parser.add_argument("--key-file", type=Path, required=True)
    parser.add_argument("--processes", required=True, help="the replicas' process IDs")
    parser.add_argument("--leader", type=int, required=True, help="the leader's process ID")
    parser.add_argument("--kind", choices=["read", "write"], default="write")
    parser.add_argument("--clients", type=int, default=1)
    parser.add_argument("--outstanding", type=int, default=1)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--value-bytes", type=int, default=64)
    parser.add_argument("--keys", type=int, default=10_000)
    print(json.dumps(run(parser.parse_args())._asdict()))


if __name__ == "__main__":
    main()
