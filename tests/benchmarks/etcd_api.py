"""Compares `raftudp etcd` with etcd by etcd's load generator. It takes about two minutes.

    python -m tests.benchmarks.etcd_api

`etcd`, `etcdctl` and `etcd-benchmark` must be on the PATH. Both have three replicas with disks.
All reads are of one key, so those that arrive together at `raftudp etcd` share one request.
"""

from __future__ import annotations

import argparse
import re
import statistics
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager

from raftudp import LocalCluster
from tests.benchmarks.sides import Etcd
from tests.integration.etcd.clients import Grpc
from tests.integration.etcd.servers import OPEN, server

LOADS = {
    "writes": ("put", "--key-size=16", "--val-size=64", "--key-space-size=10000"),
    "linearizable reads": ("range", "benchmark-000000"),
}
CLIENTS = ("--conns=64", "--clients=64")


def rate(endpoints: str, words: Sequence[str], total: int) -> float:
    command = ["etcd-benchmark", f"--endpoints={endpoints}", *CLIENTS, *words, f"--total={total}"]
    told = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert "Error distribution" not in told, told
    return float(re.findall(r"Requests/sec:\s+(\S+)", told)[-1])


def watch_delays_ms(port: int) -> list[float]:
    """From the start of a put to its event, in a quiet cluster."""
    delays = []
    with Grpc(port) as client, client.stream("Watch") as stream:
        stream.ask(create_request={"key": b"watched"})
        for _ in range(50):
            time.sleep(0.07)
            began_s = time.monotonic()
            client("Put", key=b"watched")
            stream.events(1)
            delays.append((time.monotonic() - began_s) * 1_000)
    return delays


@contextmanager
def sides(log_level: str) -> Iterator[dict[str, list[str]]]:
    """The addresses of each side."""
    with ExitStack() as stack:
        etcd = stack.enter_context(Etcd())
        cluster = stack.enter_context(LocalCluster(3, has_disks=True))
        cluster.client().put("benchmark-000000", "v" * 64)
        ports = [
            stack.enter_context(server(cluster, *OPEN, "--log-level", log_level)) for _ in "ab"
        ]
        addresses = [f"127.0.0.1:{port}" for port in ports]
        yield {"etcd": [etcd.where[1]], "one server": addresses[:1], "two servers": addresses}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--total", type=int, default=20_000, help="requests in each run")
    parser.add_argument("--log-level", default="info", help="`warning` has no audit lines")
    options = parser.parse_args()
    with sides(options.log_level) as addresses:
        for load, words in LOADS.items():
            rounds = [
                {
                    side: rate(",".join(each), words, options.total)
                    for side, each in addresses.items()
                }
                for _ in range(options.rounds)
            ]
            for side in addresses:
                median = statistics.median(one[side] for one in rounds)
                share = statistics.median(one[side] / one["etcd"] for one in rounds)
                print(f"{load}, {side}: {median:,.0f} per second, {share:.2f} of etcd")
        for side in ("etcd", "one server"):
            delays = watch_delays_ms(int(addresses[side][0].rpartition(":")[2]))
            median, worst = statistics.median(delays), max(delays)
            print(f"from put to event, {side}: median {median:.1f} ms, at most {worst:.1f} ms")


if __name__ == "__main__":
    main()
