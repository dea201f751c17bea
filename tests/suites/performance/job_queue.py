"""How fast many workers finish jobs in a long queue, compared with a short one.

    python -m tests.suites.performance.job_queue

Each worker has a client of its own, and all share one process. The jobs do nothing, so workers
conflict as often as possible. The three replicas have their data on disk.
"""

from __future__ import annotations

import asyncio
import signal
import time
from contextlib import AsyncExitStack
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from raftudp import AsyncClient, AsyncJob
from tests.suites.integration.released_version import NEW, cluster_of
from tests.suites.integration.replicas import RealCluster
from tests.suites.performance.figures import table
from tests.suites.performance.measuring import in_turn, parser_for, processor_s, tell

TIMEOUT_S = 60
TTL_S = 120
"""So that no worker loses its lease on a busy machine."""
JOBS_PER_WRITE = 1_000


class Costs(NamedTuple):
    """Of one job."""

    seconds: float
    requests: float
    workers_s: float
    replicas_s: float


class CountingClient(AsyncClient):
    requests = 0

    def _begin(self, *arguments: Any) -> int:
        CountingClient.requests += 1
        return super()._begin(*arguments)


def fill(cluster: RealCluster, count: int) -> None:
    with cluster.client(timeout=TIMEOUT_S) as client:
        client.delete_prefix("jobs/")
        for first in range(0, count, JOBS_PER_WRITE):
            numbers = range(first, min(first + JOBS_PER_WRITE, count))
            client.transact(put={f"jobs/waiting/{number:032}": "x" * 64 for number in numbers})


async def measure(cluster: RealCluster, workers: int, jobs: int) -> Costs:
    """Run `jobs` jobs, after a quarter as many to warm up."""
    replicas = [cluster.process(name).pid for name in cluster.names]
    samples: list[Costs] = []
    done, count = asyncio.Event(), -(jobs // 4)

    async def run(_: AsyncJob[str]) -> None:
        nonlocal count
        if count in (0, jobs):
            used = time.process_time(), processor_s(replicas)
            samples.append(Costs(time.monotonic(), CountingClient.requests, *used))
        if count == jobs:
            done.set()
        count += 1

    async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
        tasks = []
        for _ in range(workers):
            client = CountingClient(cluster.servers, key_file=cluster.key_file, timeout=TIMEOUT_S)
            await stack.enter_async_context(client)
            tasks.append(group.create_task(client.queue("jobs/", str, ttl=TTL_S).work(run)))
        await done.wait()
        for task in tasks:
            task.cancel()
    return Costs(*((last - first) / jobs for first, last in zip(*samples, strict=True)))


def main() -> None:
    parser = parser_for(__doc__)
    parser.add_argument("--workers", type=int, default=100)
    parser.add_argument("--waiting", type=int, default=100_000, help="jobs in the long queue")
    parser.add_argument("--jobs", type=int, default=1_000, help="of each measurement")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    short = 2 * options.jobs
    if options.waiting <= short:
        parser.error("--waiting must be more than twice --jobs")
    cases = [(1, short), (options.workers, short), (options.workers, options.waiting)]
    rounds: dict[tuple[int, int], list[Costs]] = {case: [] for case in cases}
    with TemporaryDirectory() as directory, cluster_of(NEW, "disk", Path(directory)) as cluster:
        for number, (workers, waiting) in in_turn(options.rounds, cases):
            tell(f"round {number + 1}: {workers} workers, {waiting:,} jobs")
            fill(cluster, waiting)
            rounds[workers, waiting].append(asyncio.run(measure(cluster, workers, options.jobs)))
    costs = [Costs(*map(median, zip(*rounds[case], strict=True))) for case in cases]
    heads = ["workers", "waiting jobs", "jobs a second", "requests a job"]
    rows = [
        [
            *(f"{number:,.0f}" for number in (*case, 1 / one.seconds)),
            f"{one.requests:.1f}",
            f"{one.workers_s * 1_000:.1f} + {one.replicas_s * 1_000:.1f} ms",
        ]
        for case, one in zip(cases, costs, strict=True)
    ]
    print(table([*heads, "processor time a job: workers + replicas"], rows))
    ratio = costs[1].seconds / costs[2].seconds
    print(f"\nThe long queue has {ratio:.2f} times the rate of the short one.")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so the replicas are stopped
    main()
