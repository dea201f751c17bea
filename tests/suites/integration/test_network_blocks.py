"""Large values travel as blocks while the network loses nothing, and stay right when it does."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from raftudp import Client
from tests.suites.integration.block_paths import ETHERNET, metrics_of, peers_with_blocks
from tests.suites.integration.released_version import NEW, check_all_understood, python_of
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, until_timeout

pytestmark = pytest.mark.timeout(300)
SIZES = (100, 4_000, 20_000, 59_000, 61_000, 300_000)


def write_and_read(client: Client) -> None:
    """Write and read values of many sizes, first one at a time, and then all at once."""

    def check(size: int) -> None:
        value = os.urandom(size)
        revision = client.put(f"value/{size}", value).revision
        item = client.get(f"value/{size}")
        assert (item.value, item.revision) == (value, revision)

    for size in SIZES:
        check(size)
    with ThreadPoolExecutor(len(SIZES)) as pool:
        list(pool.map(check, SIZES))


def test_blocks_begin_and_loss_ends_them(tmp_path: Path) -> None:
    def work_until(path_count: int) -> str:
        """Work until the leader sends blocks to so many followers and clients. Returns its name."""
        for _ in until_timeout(timeout_s=2 * TIMEOUT_S):
            write_and_read(client)
            leader = cluster.leader(client)
            has_client = "\nraftudp_clients_with_blocks 1" in metrics_of(cluster, leader)
            if len(peers_with_blocks(cluster, leader)) + has_client == path_count:
                return leader
        raise AssertionError(f"the leader never has {path_count} paths with blocks")

    with RealCluster(tmp_path, 3, ETHERNET) as cluster, cluster.client(timeout=60) as client:
        leader = work_until(3)
        status = json.loads(python_of(NEW, cluster, "-m", "raftudp", "status", leader, "--json"))
        assert status["block_paths"] >= 1
        assert any(follower["blocks"] for follower in status["followers"])

        cluster.blow(replace(ETHERNET, loss=0.05))
        work_until(0)
        write_and_read(client)

        assert client.compare().equal
        check_all_understood(cluster)
        assert not any(cluster.lines(name, "datagrams_refused") for name in cluster.names)
