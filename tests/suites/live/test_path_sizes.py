"""Datagrams have the size that each path carries, on real networks and without a setting."""

import json
import sys
from collections.abc import Callable, Mapping
from pathlib import Path

import pytest

from tests.suites.integration.replicas import RealCluster, until_timeout
from tests.suites.live.lab import Lab, run, tell, why_not
from tests.suites.live.router import MTU, Router

WHY_NOT = why_not()
NAMES = ["a", "b", "c"]
HOSTS = [*NAMES, "client"]
VALUE_BYTES = 300_000

pytestmark = [
    pytest.mark.skipif(WHY_NOT is not None, reason=f"no live lab: {WHY_NOT}"),
    pytest.mark.timeout(300),
]

CLIENT = f"""
import os, sys, time
from raftudp import Client
with Client(sys.argv[1], key_file=sys.argv[2], timeout=60) as client:
    for _ in sys.stdin:
        value = os.urandom({VALUE_BYTES})
        client.put("key", value)
        assert client.get("key").value == value
        while len({{one.answer and one.answer.last_log_index for one in client.status()}}) > 1:
            time.sleep(0.05)
        print("done", flush=True)
"""


def start_client(cluster: RealCluster, lab: Lab) -> Callable[[], None]:
    """A function that writes and reads a large value, and waits until all replicas have it."""
    words = [sys.executable, "-c", CLIENT, cluster.servers, str(cluster.key_file)]
    process = lab.start("client", *words)

    def transfer() -> None:
        tell(process)
        assert process.stdout.readline() == "done\n"

    return transfer


def logged_sizes(cluster: RealCluster, name: str) -> dict[str, int]:
    """The latest size that this replica has logged for each peer."""
    lines = cluster.lines(name, "path_measured", "path_too_narrow")
    return {line["peer"]: line["datagram_bytes"] for line in lines}


def expect_full_packets(
    cluster: RealCluster, router: Router, transfer: Callable[[], None], mtus: Mapping[str, int]
) -> None:
    """Soon a transfer has packets as large as the MTU towards each host, and no fragments."""
    leader = cluster.last_elected()
    paths = [("client", leader), *((leader, host) for host in HOSTS if host != leader)]
    headers_bytes = 48 if cluster.addresses[leader].startswith("[") else 28
    sizes = {name: mtus[name] - headers_bytes for name in NAMES if name != leader}
    seen = None
    # A piece is cut for its longest fields, so it can be some bytes shorter than a probe.
    counts = {
        path: router.count_packets(*path, mtus[path[1]] - 64, mtus[path[1]]) for path in paths
    }
    for _ in until_timeout():
        before = {path: count() for path, count in counts.items()}
        fragments = list(map(router.reassembled, HOSTS))
        transfer()
        not_full = [
            path
            for path, count in counts.items()
            if (count() - before[path]) * mtus[path[1]] < 0.9 * VALUE_BYTES
        ]
        seen = (
            not_full,
            list(map(router.reassembled, HOSTS)) == fragments,
            logged_sizes(cluster, leader),
        )
        if seen == ([], True, sizes):
            return
    pytest.fail(f"paths without full packets, free of fragments, logged sizes: {seen}")


@pytest.mark.parametrize(
    ("has_ipv6", "drops_icmp", "narrowest"),
    [
        (False, False, 1_400),
        pytest.param(False, True, 1_150, marks=pytest.mark.release),
        (True, True, 1_280),
    ],
)
def test_each_path_gets_its_size_also_after_it_has_shrunk(
    tmp_path: Path, has_ipv6: bool, drops_icmp: bool, narrowest: int
) -> None:
    """The hosts have jumbo frames, and the router has another MTU towards each of them.

    Then all paths shrink. With IPv6 and without ICMP, large datagrams vanish until that is noticed.
    No request fails, and the leader stays.
    """
    mtus = {"a": MTU, "b": 1_500, "c": 1_420, "client": 4_000}
    with Lab(HOSTS) as lab:
        router = Router(lab, has_ipv4=not has_ipv6, has_ipv6=has_ipv6, drops_icmp=drops_icmp)
        for host, mtu in mtus.items():
            router.narrow(host, mtu)
        options = ("--election-timeout-ms", "1000-2000")  # shorter than it takes to notice
        with lab.cluster(NAMES, tmp_path, options=options) as cluster:
            transfer = start_client(cluster, lab)
            expect_full_packets(cluster, router, transfer, mtus)
            assert list(map(router.reassembled, HOSTS)) == [0, 0, 0, 0]
            elections = cluster.elections()
            for host in HOSTS:
                router.narrow(host, narrowest)
            expect_full_packets(cluster, router, transfer, dict.fromkeys(HOSTS, narrowest))
            assert cluster.elections() == elections
            where = ("--servers", cluster.servers, "--key-file", str(cluster.key_file))
            status = (sys.executable, "-m", "raftudp", "status", cluster.last_elected(), "--json")
            told = json.loads(run(*lab.command("client", *status, *where)))
            assert told["datagram_bytes"] == narrowest - (48 if has_ipv6 else 28)
