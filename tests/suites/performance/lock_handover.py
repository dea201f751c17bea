"""How fast a contended lock goes from one worker to the next, and how many writes this takes.

    python -m tests.suites.performance.lock_handover --workers 40 1000

Each worker takes the lock, releases it at once, and wants it again. The workers run in several
processes, and the replicas have their data on disk.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from raftudp import AsyncClient, NotDone
from raftudp.operations.local.local_cluster import LocalCluster
from raftudp_shell.signals import ending_by_signals
from tests.suites.integration.replicas import clean_environment
from tests.suites.performance.figures import ROOT, table
from tests.suites.performance.measuring import parser_for

PROCESSES = 4
TIMEOUT_S = 10.0
"""How long a worker waits for the lock. This is the default of clients."""
WARM_UP_S = 2.0


class Told(NamedTuple):
    """What the workers of one process did."""

    turns: list[int]
    """How often each worker had the lock."""
    gave_up: int
    longest_wait_s: float
    """For a turn."""


async def work(servers: list[str], key_file: str, workers: int, seconds: float) -> Told:
    """Take the lock again and again, with all workers of one process."""
    turns, waits_s, gave_up = [0] * workers, [0.0], 0

    async def loop(client: AsyncClient, number: int) -> None:
        nonlocal gave_up
        while (began := time.monotonic()) < end:
            try:
                async with client.lock("handover", timeout=TIMEOUT_S):
                    got = time.monotonic()
            except NotDone:  # also if the time ends during the last attempt
                gave_up += 1
            else:
                turns[number] += start <= got < end
                waits_s.append(got - began)

    async with AsyncClient(servers, key_file=key_file) as client:
        await client.get("handover")
        print("ready", flush=True)
        start = float(await asyncio.to_thread(sys.stdin.readline))
        end = start + seconds
        await asyncio.gather(*(loop(client, number) for number in range(workers)))
    return Told(turns, gave_up, max(waits_s))


def measure(workers: int, seconds: float) -> list[str]:
    """A row of the table."""
    with LocalCluster(has_disks=True) as cluster, cluster.client() as client:
        words = [sys.executable, "-m", __spec__.name, "--key-file", str(cluster.key_file)]
        words += ["--servers", ",".join(cluster.addresses.values()), "--seconds", str(seconds)]
        processes = [
            subprocess.Popen(
                [*words, "--workers", str(workers // PROCESSES)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                cwd=ROOT,
                env=clean_environment(),
            )
            for _ in range(PROCESSES)
        ]
        try:
            for process in processes:
                assert process.stdout is not None and process.stdout.readline() == "ready\n"
            start = time.monotonic() + WARM_UP_S
            for process in processes:
                assert process.stdin is not None
                process.stdin.write(f"{start}\n")
                process.stdin.flush()
            time.sleep(WARM_UP_S)
            first = client.put("writes", "first").revision
            time.sleep(max(0, start + seconds - time.monotonic()))
            writes = client.put("writes", "last").revision - first - 1
            told = [Told(**json.loads(process.communicate()[0])) for process in processes]
        finally:
            for process in processes:
                process.kill()
                process.communicate()
    turns = [count for one in told for count in one.turns]
    return [
        f"{len(turns):,}",
        f"{sum(turns) / seconds:.0f}",
        f"{writes / max(sum(turns), 1):.1f}",
        f"{sum(one.gave_up for one in told)}",
        f"{max(one.longest_wait_s for one in told):.1f}",
        f"{min(turns)} to {max(turns)}",
    ]


def main() -> None:
    parser = parser_for(__doc__)
    parser.add_argument("--workers", type=int, nargs="+", default=[40, 1_000])
    parser.add_argument("--seconds", type=float, default=10.0, help="of each measurement")
    parser.add_argument("--servers", help=argparse.SUPPRESS)
    parser.add_argument("--key-file", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.servers:  # one process of workers
        servers, key_file = options.servers.split(","), str(options.key_file)
        told = asyncio.run(work(servers, key_file, options.workers[0], options.seconds))
        print(json.dumps(told._asdict()))
        return
    heads = ["workers", "turns a second", "writes a turn", "gave up", "longest wait, s"]
    with ending_by_signals():
        rows = [measure(workers, options.seconds) for workers in options.workers]
    print(f"Workers take one lock in turn. A worker gives up after waiting for {TIMEOUT_S:g} s.\n")
    print(table([*heads, "turns of a worker"], rows))


if __name__ == "__main__":
    main()
