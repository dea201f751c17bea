"""Clusters on networks with IPv6, or with several addresses for a host."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.suites.integration.replicas import ROOT, TIMEOUT_S, RealCluster, clean_environment
from tests.suites.live.lab import PORT, Lab, run, why_not
from tests.suites.live.router import Router

WHY_NOT = why_not()
NAMES = ["a", "b", "c"]
VALUE_BYTES = 20_000

pytestmark = [
    pytest.mark.skipif(WHY_NOT is not None, reason=f"no live lab: {WHY_NOT}"),
    pytest.mark.timeout(300),
]

WRITE = """
import sys
from raftudp import Client
servers, key_file, key = sys.argv[1:]
with Client(servers, key_file=key_file, timeout=60) as client:
    client.put(key, "v" * {bytes})
    assert len(client.get(key).value) == {bytes}
"""
FETCH = "import sys, urllib.request; urllib.request.urlopen(sys.argv[1], timeout=10)"


def use(cluster: RealCluster, lab: Lab, host: str, program: str, *words: str) -> int:
    """Run a small client on a host. Returns its exit status."""
    command = lab.command(host, sys.executable, "-c", program.format(bytes=VALUE_BYTES))
    return subprocess.run(
        [*command, words[0], str(cluster.key_file), *words[1:]],
        check=False,
        cwd=ROOT,
        env=clean_environment(),
        timeout=5 * TIMEOUT_S,
    ).returncode


def test_a_cluster_works_where_there_is_ipv6_alone(tmp_path: Path) -> None:
    """Replicas, clients and probes must work with IPv6, whichever wildcard address a replica
    listens on.
    """
    wildcards = {"a": "0.0.0.0", "b": "[::]", "c": ""}
    listen = {name: f"{host}:{PORT}" for name, host in wildcards.items()}
    with Lab(NAMES) as lab:
        Router(lab, has_ipv4=False, has_ipv6=True)
        options = ("--http", "[::]:8080")
        with lab.cluster(NAMES, tmp_path, listen=listen, options=options) as cluster:
            for name in NAMES:
                assert use(cluster, lab, "b", WRITE, cluster.addresses[name], name) == 0
                place = f"http://{lab.addresses[name]}:8080/livez"
                run(*lab.command("b", sys.executable, "-c", FETCH, place))


def test_a_name_with_an_unreachable_address_is_reached_by_its_other_one(tmp_path: Path) -> None:
    """In a dual-stack cluster, DNS returns addresses of both families.

    Here the IPv6 address is unreachable.
    """
    with Lab(NAMES) as lab:
        router = Router(lab, has_ipv6=True)
        nowhere = [(f"fd18:99::{number}", f"{name}.example") for number, name in enumerate(NAMES)]
        router.name_hosts(nowhere + [(lab.addresses[name], f"{name}.example") for name in NAMES])
        addresses = {name: f"{name}.example:{PORT}" for name in NAMES}
        listen = dict.fromkeys(NAMES, f"[::]:{PORT}")
        with RealCluster(tmp_path, addresses, listen=listen, on_host=lab.command) as cluster:
            servers = ",".join(addresses.values())
            assert use(cluster, lab, "b", WRITE, servers, "key") == 0


def test_an_answer_passes_a_firewall_that_knows_the_request(tmp_path: Path) -> None:
    """A client writes to a floating address of a replica, and its own host accepts only answers."""
    floating = "10.118.1.200"
    with Lab([*NAMES, "client"]) as lab:
        Router(lab)
        lab.ip("a", f"address add {floating}/24 dev eth0")
        listen = dict.fromkeys(NAMES, f"[::]:{PORT}")
        with lab.cluster(NAMES, tmp_path, listen=listen) as cluster:
            firewall = ["-w", "-A", "INPUT", "-m", "conntrack", "--ctstate", "NEW", "-j", "DROP"]
            run(*lab.command("client", "iptables", *firewall))
            assert use(cluster, lab, "client", WRITE, f"{floating}:{PORT}", "key") == 0
