"""Compares `raftudp etcd` with etcd by etcd's load generator. It takes about two minutes.

    python -m tests.benchmarks.etcd_api

`etcd`, `etcdctl` and `etcd-benchmark` must be on the PATH. Both have three replicas with disks.
All reads are of one key, so those that arrive together at `raftudp etcd` share one request.
"""

from __future__ import annotations

import re
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager

from raftudp import LocalCluster
from raftudp_shell.signals import ending_by_signals
from tests.benchmarks.etcd_members import etcd_generator
from tests.benchmarks.figures import Spread, ratio, table
from tests.benchmarks.measuring import AbsentError, in_turn, parser_for
from tests.benchmarks.sides import Etcd
from tests.integration.etcd.clients import Grpc
from tests.integration.etcd.servers import OPEN, server

LOADS = {
    "writes": ("put", "--key-size=16", "--val-size=64", "--key-space-size=10000"),
    "linearizable reads": ("range", "benchmark-000000"),
}
CLIENTS = ("--conns=64", "--clients=64")
ONE = "one `raftudp etcd`"


def rate(endpoints: str, words: Sequence[str], total: int) -> float:
    command = [etcd_generator(), f"--endpoints={endpoints}", *CLIENTS, *words, f"--total={total}"]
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
        yield {"etcd": [etcd.where[1]], ONE: addresses[:1], "two servers": addresses}


def measure(rounds: int, total: int, log_level: str) -> str:
    """A table of rates, and a table of the delays of events."""
    etcd_generator()  # if it is missing, start nothing
    rates, delays = [], []
    with sides(log_level) as addresses:
        for load, words in LOADS.items():
            measured: dict[str, list[float]] = {side: [] for side in addresses}
            for _, side in in_turn(rounds, list(addresses)):
                measured[side].append(rate(",".join(addresses[side]), words, total))
            theirs = measured.pop("etcd")
            shares = [ratio(ours, theirs).text(2) for ours in measured.values()]
            rates.append([load, Spread.of(theirs).text(0), *shares])
        for side in ("etcd", ONE):
            port = int(addresses[side][0].rpartition(":")[2])
            delays.append([side, Spread.of(watch_delays_ms(port)).text(1)])
    about = (
        f"etcd's load generator with 64 clients; {rounds} rounds of {total:,} requests. All reads"
        " are of one key. `raftudp etcd` joins equal reads that arrive together, so reads of"
        " different keys are slower."
    )
    heads = ["load", "etcd, per second", f"ratio with {ONE}", "with two"]
    watches = table(["server", "from the start of a put to its event, ms"], delays)
    return f"{about}\n\n{table(heads, rates)}\n\n{watches}"


def main() -> None:
    parser = parser_for(__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--total", type=int, default=20_000, help="requests in each run")
    parser.add_argument("--log-level", default="info", help="`warning` has no audit lines")
    options = parser.parse_args()
    with ending_by_signals():
        try:
            print(measure(options.rounds, options.total, options.log_level))
        except AbsentError as error:
            sys.exit(f"not measured: {error}")


if __name__ == "__main__":
    main()
