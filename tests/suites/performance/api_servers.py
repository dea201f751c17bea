"""Compares raftudp with etcd as the store of three of Kubernetes' API servers.

    python -m tests.suites.performance.api_servers
    python -m tests.suites.performance.api_servers --objects 200 --rounds 1 --seconds 2

`etcd` and `kube-apiserver` must be on the PATH. Packets have Ethernet's size: see `ethernet.py`.
"""

from __future__ import annotations

import secrets
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import cycle
from pathlib import Path
from statistics import median
from typing import NamedTuple

from raftudp_shell.signals import ending_by_signals
from tests.suites.integration.etcd.servers import OPEN, tcp_ports
from tests.suites.performance.api_loads import Result
from tests.suites.performance.etcd_members import etcd_program, program
from tests.suites.performance.ethernet import enter_ethernet
from tests.suites.performance.figures import goal_text, ratio, runs_text, table
from tests.suites.performance.measuring import AbsentError, in_turn, processor_s, tell
from tests.suites.performance.sides import Etcd, Raftudp, comparison_parser, output_of
from tests.suites.programs.kubernetes import ON_LOOPBACK, Api, ApiServerAlone
from tests.suites.programs.workloads import CONFIG_MAPS, new_object

CALLERS = 48
GOAL = 0.5
"""The highest ratio of the processor times."""
ABOUT = """\
{callers} callers patch {objects:,} ConfigMaps of 2 kB through three API servers of {version}, for
{seconds:g} s in each round. Each API server knows all three etcd gateways, or all three members of
etcd. Both stores have disks, and are reached without TLS. Processor times are for one update."""


class Store(NamedTuple):
    directory: Path
    urls: list[str]
    gateways: list[int]
    replicas: list[int]


@contextmanager
def raftudp() -> Iterator[Store]:
    with Raftudp(on_disk=True) as side:
        ports = tcp_ports(3)
        gateways = [side.start_server("etcd", port, *OPEN) for port in ports]
        urls = [f"http://127.0.0.1:{port}" for port in ports]
        yield Store(side.directory, urls, gateways, side.processes())


@contextmanager
def etcd() -> Iterator[Store]:
    with Etcd() as side:
        yield Store(side.directory, side.urls(), [], side.processes())


def new_data() -> dict[str, object]:
    """An API server does not store a patch that changes nothing."""
    return {"data": {"text": secrets.token_hex(1_000)}}


class Caller:
    """Has its own connection and its own objects. A failed request ends the benchmark."""

    def __init__(self, api: Api, numbers: range) -> None:
        self._api, self._names = api, [f"load-{number}" for number in numbers]
        self._paths = cycle(f"{CONFIG_MAPS}/{name}" for name in self._names)

    def create(self) -> None:
        for name in self._names:
            self._api.text("POST", CONFIG_MAPS, new_object(CONFIG_MAPS, name) | new_data())

    def patch(self, seconds: float) -> int:
        count, deadline = 0, time.monotonic() + seconds
        while time.monotonic() < deadline:
            self._api.text("PATCH", next(self._paths), new_data())
            count += 1
        return count


def measure(store: Store, objects: int, seconds: float) -> Result:
    """The API servers count as the load generator."""
    servers = [ApiServerAlone(store.directory / f"node-{number}") for number in range(3)]

    def read() -> list[float]:
        groups = store.gateways, store.replicas, [server.process.pid for server in servers]
        return [time.monotonic(), *map(processor_s, groups)]

    with ThreadPoolExecutor(CALLERS) as pool, ExitStack() as stack:
        for server in servers:
            stack.callback(server.end)
            server.start(",".join(store.urls), ON_LOOPBACK)
            stack.callback(server.stop_api_server)
        callers = [
            Caller(stack.enter_context(servers[n % 3].connect()), range(n, objects, CALLERS))
            for n in range(CALLERS)
        ]
        list(pool.map(Caller.create, callers))
        list(pool.map(lambda caller: caller.patch(seconds / 5), callers))  # the warm-up
        before = read()
        count = sum(pool.map(lambda caller: caller.patch(seconds), callers))
        took_s, *used_s = (end - start for start, end in zip(before, read(), strict=True))
    return Result(count / took_s, *(each / count for each in used_s))


def report(ours: Sequence[Result], theirs: Sequence[Result]) -> str:
    def row(title: str, field: str, factor: float, goal: float | None = None) -> list[str]:
        sides = [[getattr(each, field) * factor for each in side] for side in (ours, theirs)]
        share = ratio(*sides)
        verdict = goal_text(goal, is_met=share.median <= goal) if goal else ""
        return [title, *(f"{median(side):,.0f}" for side in sides), share.text(2), verdict]

    rows = [
        row("updates per second", "rate_per_s", 1),
        row("processor time of the store, us", "total_s", 1e6, GOAL),
        row("the same without the gateways, us", "replicas_s", 1e6),
        row("processor time of the API servers, us", "generator_s", 1e6),
    ]
    return table(["figure", "raftudp", "etcd", "ratio", "goal: at most"], rows)


def main() -> None:
    parser = comparison_parser(__doc__)
    parser.set_defaults(seconds=20)
    parser.add_argument("--objects", type=int, default=5_000, help="the number of ConfigMaps")
    options = parser.parse_args()
    if options.rounds < 1 or options.seconds < 0.1 or options.objects < CALLERS:
        parser.error(f"the minimum is 1 for --rounds, 0.1 for --seconds, {CALLERS} for --objects")
    etcd_program()
    api_server = program("kube-apiserver", advice="install conda-forge's `kubernetes-server`")
    enter_ethernet()
    tell(runs_text(options.rounds, options.seconds))
    ours: list[Result] = []
    theirs: list[Result] = []
    with ending_by_signals():
        for _, (side, results) in in_turn(options.rounds, [(raftudp, ours), (etcd, theirs)]):
            with side() as store:
                results.append(result := measure(store, options.objects, options.seconds))
            used_us = result.total_s * 1e6
            tell(f"{side.__name__}: {result.rate_per_s:,.0f} a second, {used_us:,.0f} us")
    version = output_of([api_server, "--version"]).strip()
    print(ABOUT.format(callers=CALLERS, version=version, **vars(options)), end="\n\n")
    print(report(ours, theirs))


if __name__ == "__main__":
    try:
        main()
    except AbsentError as error:
        sys.exit(f"not measured: {error}")
