"""Compares `raftudp etcd` and `raftudp http` with etcd. It takes about five minutes.

    python -m tests.suites.performance.etcd_api                              all rows
    python -m tests.suites.performance.etcd_api writers http --rounds 1   rows whose names begin so

`etcd`, `etcdctl` and `etcd-benchmark` must be on the PATH.

Packets have Ethernet's size: see `ethernet.py`.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from statistics import median
from typing import NamedTuple

from raftudp.serving.access.management import add_token, rights_from
from raftudp_shell.signals import ending_by_signals
from tests.suites.integration.etcd.servers import OPEN, tcp_ports
from tests.suites.performance import api_loads as loads
from tests.suites.performance.api_loads import Generated, Result, Target
from tests.suites.performance.ethernet import enter_ethernet
from tests.suites.performance.figures import goal_text, ratio, runs_text, table
from tests.suites.performance.http_load import etcd_request, gateway_request, http_load
from tests.suites.performance.measuring import AbsentError, in_turn, processor_s, tell
from tests.suites.performance.sides import Etcd, Raftudp, comparison_parser

PAUSE_S, PAUSES_MAXIMUM = 0.2, 10
IDLE_SHARE = 0.25
"""Both sides count as idle if they use less of a processor during a pause."""

PUT = ("put", "--key-size=16", "--val-size=64", "--key-space-size=10000")
TRANSACTION = ("txn-put", *PUT[1:])
THREE_PUTS = (*TRANSACTION, "--txn-ops=3")
GET = ("range", "benchmark-000000")


class Row(NamedTuple):
    """One load."""

    name: str
    title: str
    run: Callable[[Target, float], Result]
    """Measures for about so many seconds."""
    goal: float
    keys: int = 0
    """So many of `loads.key` must exist."""


def _range(keys: int) -> tuple[str, ...]:
    return "range", loads.key(0).decode(), loads.key(keys).decode()


def _put(value_bytes: int) -> tuple[str, ...]:
    return "put", "--key-size=16", f"--val-size={value_bytes}", "--key-space-size=10"


RATES = (
    Row("writers-64", "64 writers", Generated(PUT, 64, 64), 1.1),
    Row("readers-64", "64 readers of one key", Generated(GET, 64, 64), 1.1),
    Row("readers-different", "64 readers of different keys *", loads.read_keys, 1.1, loads.KEYS),
    Row("writers-500", "500 writers on 5 connections", Generated(PUT, 500, 5), 1.1),
    Row("transactions", "64 writers of transactions", Generated(TRANSACTION, 64, 64), 1.1),
    Row(
        "three-puts", "64 writers of transactions of three puts", Generated(THREE_PUTS, 64, 64), 1.1
    ),
    Row("kubernetes", "64 writers of Kubernetes' updates *", loads.update_objects, 1.1),
    Row("ranges", "16 readers of 100 keys", Generated(_range(100), 16, 16), 1.1, 100),
    Row("one-writer", "one writer", Generated(PUT, 1, 1), 0.8),
    Row("one-reader", "one reader", Generated(GET, 1, 1), 0.8),
    Row("http-put", "HTTP gateway, 32 writers *", partial(http_load, "PUT", 32), 1.1),
    Row("http-get", "HTTP gateway, 32 readers of one key *", partial(http_load, "GET", 32), 1.1),
    Row("values-4kB", "64 writers of 4 kB", Generated(_put(4_000), 64, 64), 1.1),
    Row("values-1MB", "2 writers of 1 MB", Generated(_put(1_000_000), 2, 2), 1),
)
"""The goal is the lowest ratio of the rates."""
COSTS = (
    Row("watches-create", "creating 1,000 watches *", loads.create_watches, 1.5),
    Row("watches-event", "one put of 100 kB to 1,000 watchers *", loads.put_to_watchers, 1.5),
    # This is the last row, so that its keys are not in the store for the others.
    Row("large-range", "a range of 100,000 keys", Generated(_range(100_000), 1, 1), 1.5, 100_000),
)
"""The goal is the highest ratio of the processor times."""


class Measured(NamedTuple):
    """The rounds of one row."""

    row: Row
    ours: list[Result]
    theirs: list[Result]

    def processor_times(self, units_per_s: float) -> list[str]:
        """Of our server, of our replicas, and of etcd's members."""
        columns = (
            [result.server_s for result in self.ours],
            [result.replicas_s for result in self.ours],
            [result.total_s for result in self.theirs],
        )
        return [f"{median(column) * units_per_s:,.0f}" for column in columns]

    def rate_cells(self) -> list[str]:
        ours, theirs = ([each.rate_per_s for each in side] for side in (self.ours, self.theirs))
        share = ratio(ours, theirs)
        rates = [f"{median(side):,.0f}" for side in (ours, theirs)]
        goal = goal_text(self.row.goal, is_met=share.median >= self.row.goal)
        generator = " / ".join(
            f"{median(each.generator_s for each in side) * 1e6:,.0f}"
            for side in (self.ours, self.theirs)
        )
        return [self.row.title, *rates, share.text(2), goal, *self.processor_times(1e6), generator]

    def cost_cells(self) -> list[str]:
        share = ratio([each.total_s for each in self.ours], [each.total_s for each in self.theirs])
        goal = goal_text(self.row.goal, is_met=share.median <= self.row.goal)
        return [self.row.title, *self.processor_times(1e3), share.text(2), goal]


@contextmanager
def targets(log_level: str) -> Iterator[tuple[Target, Target]]:
    """raftudp and etcd."""
    with Etcd() as etcd, Raftudp(on_disk=True) as side:
        with side.cluster.client() as client:
            client.put("benchmark-000000", loads.VALUE)
            token = add_token(client, "load", rights_from([""], [""], []))
        grpc_port, http_port = tcp_ports(2)
        servers = [
            side.start_server("etcd", grpc_port, *OPEN, f"--log-level={log_level}"),
            side.start_server("http", http_port, f"--log-level={log_level}"),
        ]

        def leader_port() -> int:
            return int(etcd.where[1].rpartition(":")[2])

        request = partial(gateway_request, token)
        ours = Target(lambda: grpc_port, lambda: http_port, request, servers, side.processes())
        yield ours, Target(leader_port, leader_port, etcd_request, [], etcd.processes())


def wait_until_idle(*sides: Target) -> None:
    """What is left from one measurement, such as ending its watches, must not count in the next."""
    processes = [process for side in sides for process in (*side.servers, *side.replicas)]
    for _ in range(PAUSES_MAXIMUM):
        before_s = processor_s(processes)
        time.sleep(PAUSE_S)
        if processor_s(processes) - before_s < IDLE_SHARE * PAUSE_S:
            return


def measure(row: Row, ours: Target, theirs: Target, rounds: int, seconds: float) -> Measured:
    measured = Measured(row, [], [])
    sides = [("raftudp", ours, measured.ours), ("etcd", theirs, measured.theirs)]
    for _, target, _ in sides:
        loads.fill(target, row.keys)
    for _, (name, target, results) in in_turn(rounds, sides):
        wait_until_idle(ours, theirs)
        results.append(result := row.run(target, seconds))
        used = f"{result.server_s * 1e6:,.0f} + {result.replicas_s * 1e6:,.0f} us"
        tell(f"{row.name}, {name}: {result.rate_per_s:,.1f} a second, {used}")
    return measured


def report(measured: Sequence[Measured], log_level: str) -> str:
    """The section of the results."""
    parts = [ABOUT.format(log_level=log_level)]
    if rates := [each.rate_cells() for each in measured if each.row in RATES]:
        heads = ["load", "raftudp, per second", "etcd", "ratio", "goal: at least"]
        times = ["gateway, us", "replicas, us", "etcd, us", "load generator, us"]
        parts.append(table([*heads, *times], rates))
    if costs := [each.cost_cells() for each in measured if each.row in COSTS]:
        heads = ["processor time of", "gateway, ms", "replicas, ms", "etcd, ms"]
        parts.append(table([*heads, "ratio", "goal: at most"], costs))
    return "\n\n".join(parts)


ABOUT = """\
Each side has three members on disks.

- The load comes from etcd's own generator. It can't make the loads with a star, so both sides get
  those from a small client in Python.
- etcd's callers go to its leader, without authentication. Ours go to one `raftudp etcd` or one
  `raftudp http`, which checks their rights and has the log level `{log_level}`. The HTTP gateway is
  compared with etcd's JSON API.
- Reads are linearizable. The watches are on ten connections.
- A transaction has no comparison, and one put unless its row says three.
- An update of Kubernetes compares `mod_revision` and puts 2 kB, or else reads the key.
  Each writer has its own key, so the comparison succeeds.
- The processor times are those of our gateway, of our three replicas together, of etcd's three
  members together, and of the load generator with raftudp / with etcd."""


def main() -> None:
    parser = comparison_parser(__doc__)
    parser.set_defaults(rounds=5, seconds=1.5)
    known = ", ".join(row.name for row in (*RATES, *COSTS))
    parser.add_argument("rows", nargs="*", help=f"beginnings of these names: {known}")
    parser.add_argument("--log-level", default="info", help="`warning` has no audit lines")
    options = parser.parse_args()
    for name in options.rows:
        if not any(row.name.startswith(name) for row in (*RATES, *COSTS)):
            parser.error(f"no row begins with {name!r}. The rows are: {known}")
    if options.rounds < 1 or options.seconds < 0.1:
        parser.error("--rounds must be at least 1, and --seconds at least 0.1")
    rows = [row for row in (*RATES, *COSTS) if row.name.startswith(tuple(options.rows or [""]))]
    enter_ethernet()
    tell(runs_text(options.rounds, options.seconds))
    with ending_by_signals(), targets(options.log_level) as (ours, theirs):
        measured = [measure(row, ours, theirs, options.rounds, options.seconds) for row in rows]
    print(report(measured, options.log_level))


if __name__ == "__main__":
    try:
        main()
    except AbsentError as error:
        sys.exit(f"not measured: {error}")
