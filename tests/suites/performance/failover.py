"""Measures the time from `kill -9` of the leader to the next committed write, several times."""

from __future__ import annotations

import tempfile
import time
from pathlib import Path

from tests.suites.integration.replicas import RealCluster, until_timeout
from tests.suites.performance.ethernet import replica_host
from tests.suites.performance.figures import table
from tests.suites.performance.measuring import tell

WRITE_TIMEOUT_S = 30.0


def measure(times: int, limit_s: float) -> str:
    """Kill the leader this many times, or until the time limit, with default settings."""
    deadline = time.monotonic() + limit_s
    took_ms: list[float] = []
    with (
        tempfile.TemporaryDirectory(prefix="raftudp-benchmark-") as directory,
        RealCluster(Path(directory), 3, host=replica_host()) as cluster,
        cluster.client(timeout=WRITE_TIMEOUT_S) as client,
    ):
        while len(took_ms) < times and time.monotonic() < deadline:
            leader = cluster.leader(client)
            client.put("failover", str(len(took_ms)))
            began = time.monotonic()
            cluster.kill(leader)
            client.put("failover", "again")
            took_ms.append((time.monotonic() - began) * 1e3)
            tell(
                f"{len(took_ms)}: {leader} was killed; a write was committed after"
                f" {took_ms[-1]:.0f} ms"
            )
            cluster.start(leader)
            for _ in until_timeout():
                if cluster.became_voter(leader):
                    break
    return _text(sorted(took_ms), times, limit_s)


def _text(took_ms: list[float], times: int, limit_s: float) -> str:
    count = len(took_ms)
    if not count:
        return "Not once within the time limit."
    figures = {
        "median": took_ms[count // 2],
        "nine of ten within": took_ms[min(count * 9 // 10, count - 1)],
        "worst": took_ms[-1],
    }
    rows = [[what, f"{ms:,.0f}"] for what, ms in figures.items()]
    about = (
        f"{count} times the leader of three servers was killed (`kill -9`), in memory, with default"
        " settings. The figure is the time until a client's next write was committed. The killed"
        " server was restarted each time, and was a member again before the next kill."
    )
    if count < times:
        about += f" Not {times} times, for {limit_s:g} s were over."
    return f"{about}\n\n{table(['', 'ms'], rows)}"
