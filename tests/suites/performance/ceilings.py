"""Calculates the highest rates on separate hosts, and checks the calculation with two processors.

A replica or a gateway does almost all its work on one processor. So no rate is higher than one
second divided by the processor time that the busiest process needs for an operation.

For the check, that process gets one processor, and all others share a second one with the load
generator. The same calculation then predicts the rate from the busier of the two processors.
"""

import os
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from statistics import median

from tests.suites.integration.etcd.servers import OPEN, tcp_ports
from tests.suites.performance import api_loads
from tests.suites.performance.comparison.group import Values
from tests.suites.performance.ethernet import enter_ethernet
from tests.suites.performance.figures import table
from tests.suites.performance.measuring import AbsentError, parser_for, processor_s
from tests.suites.performance.sides import Load, Raftudp

LOADS = (Load("write", 256, 256), Load("write", 1, 1_000), Load("read", 256, 256))
HEADS = ["load", "busiest", "its µs", "ceiling/s", "pinned: predicted/s", "pinned: measured/s"]


def pin(processes: Iterable[int], processors: Iterable[int]) -> None:
    for process in processes:
        for thread in Path(f"/proc/{process}/task").iterdir():
            with suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), processors)


def row(measure: Callable[[], Values], roles: dict[int, str], rounds: int) -> list[str]:
    """Medians of rounds without and with pinning. `roles` has the processes of the servers."""
    processors = sorted(os.sched_getaffinity(0))
    everyone = [*roles, os.getpid()]
    figures = []
    for _ in range(rounds):
        before_s = {process: processor_s([process]) for process in roles}
        free = measure()
        used_s = {process: processor_s([process]) - before_s[process] for process in roles}
        busiest = max(roles, key=used_s.__getitem__)
        busiest_us = free["servers_us"] * used_s[busiest] / sum(used_s.values())
        others_us = free["servers_us"] + free["generator_us"] - busiest_us
        if not busiest_us:
            raise AbsentError("the kernel has counted no processor time: give more --seconds")
        pin(everyone, processors[1:2])
        pin([busiest], processors[:1])
        predicted = 1e6 / max(busiest_us, others_us)
        figures.append((busiest_us, 1e6 / busiest_us, predicted, measure()["rate_per_s"]))
        pin(everyone, processors)
    return [roles[busiest], *(f"{median(column):,.0f}" for column in zip(*figures, strict=True))]


def rows(seconds: float, rounds: int) -> Iterable[list[str]]:
    with Raftudp(on_disk=True) as side:

        def measure(load: Load) -> Values:
            return side.measure(load, seconds).values()

        roles = dict.fromkeys(side.processes(), "follower") | {side.leader_process(): "leader"}
        for load in LOADS:
            yield [str(load), *row(partial(measure, load), roles, rounds)]
        (port,) = tcp_ports(1)
        gateway = side.start_server("etcd", port, *OPEN)
        roles[gateway] = "gateway"
        target = api_loads.Target(lambda: port, [gateway], side.processes())
        for name, calls in ("updates", api_loads.update_objects), ("reads", api_loads.read_keys):
            yield [f"{name}, etcd's API", *row(partial(calls, target, seconds), roles, rounds)]


def main() -> None:
    parser = parser_for(__doc__)
    parser.add_argument("--seconds", type=float, default=2, help="of a round; default: 2")
    parser.add_argument("--rounds", type=int, default=3, help="default: 3")
    options = parser.parse_args()
    if options.rounds < 1 or len(os.sched_getaffinity(0)) < 2:
        parser.error("this needs at least one round, and two processors")
    try:
        enter_ethernet()
        print(table(HEADS, list(rows(options.seconds, options.rounds))))
    except AbsentError as error:
        sys.exit(f"not measured: {error}")


if __name__ == "__main__":
    main()
