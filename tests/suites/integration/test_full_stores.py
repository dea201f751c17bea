"""Real replicas refuse writes that add data beyond their limit, and no others."""

import urllib.request
from itertools import count
from pathlib import Path

import pytest

from raftudp import Client, StoreFull
from tests.suites.integration.replicas import (
    STABLE_LEADER,
    TIMEOUT_S,
    RealCluster,
    until_timeout,
    wait_until,
)

SETTING = "RAFTUDP_DATA_BYTES_MAXIMUM"
VALUE = bytes(1_000)


def fill(client: Client, prefix: str) -> int:
    """Write new keys until the store is full. Returns how many."""
    for number in count():
        try:
            client.put(f"{prefix}{number}", VALUE)
        except StoreFull:
            return number
    raise AssertionError("unreachable")


def gauge(cluster: RealCluster, server: str, name: str) -> float:
    """A value of a replica's metrics."""
    url = f"http://127.0.0.1:{cluster.http[server]}/metrics"
    with urllib.request.urlopen(url, timeout=TIMEOUT_S) as page:
        values = dict(line.rsplit(" ", 1) for line in page.read().decode().splitlines())
    return float(values[name])


def wait_for_event(cluster: RealCluster, server: str, event: str, times: int = 1) -> None:
    """Wait until a replica has logged an event so often."""
    for _ in until_timeout():
        if len(cluster.lines(server, event)) >= times:
            return
    raise AssertionError(f"{server} did not log {event}")


def test_a_full_store_works_again_after_a_delete(tmp_path: Path) -> None:
    """The metrics and the log tell about it. A replica that restarts empty gets all the data."""
    cluster = RealCluster(tmp_path, 3, options=["--data-bytes-maximum", "100kB", *STABLE_LEADER])
    with cluster, cluster.client() as client:
        leader = cluster.leader(client)
        keys = fill(client, "k")
        assert client.get(f"k{keys}") is None, "a refused write is not done"
        assert keys == 100_000 // (2 + 160 + 1_000) - 1 or keys == 100_000 // (3 + 160 + 1_000)
        client.put("k0", VALUE[::-1])
        assert client.transact(put={"k-new": VALUE}, delete=["k1"])
        with pytest.raises(StoreFull):
            client.transact(put={"k1": VALUE, "k2": VALUE})
        wait_for_event(cluster, leader, "data_full")
        assert len(cluster.lines(leader, "data_nearly_full")) <= 1
        assert gauge(cluster, leader, "raftudp_data_bytes_maximum") == 100_000
        wait_until(lambda: gauge(cluster, leader, "raftudp_writes_refused_store_full_total") >= 1)

        other = next(name for name in cluster.names if name != leader)
        cluster.restart(other)
        for _ in until_timeout():
            if cluster.became_voter(other) is not None:
                break
        wait_until(lambda: client.store(other).items == tuple(client.list()))

        for number in range(2, keys):
            client.delete(f"k{number}")
        wait_for_event(cluster, leader, "data_has_room")
        assert len(cluster.lines(leader, "data_full")) == 1, "it is told once"
        client.put("k1", VALUE)


def test_a_leader_with_another_limit(tmp_path: Path) -> None:
    """The leader's limit counts, and all replicas hold the same data."""
    cluster = RealCluster(tmp_path, 3, options=STABLE_LEADER)
    cluster.environment = {SETTING: "50000"}
    with cluster, cluster.client() as client:
        small = cluster.leader(client)
        large = next(name for name in cluster.names if name != small)
        cluster.kill(large)
        cluster.environment = {SETTING: "100 kB"}
        cluster.start(large)
        few = fill(client, "a")
        for _ in until_timeout():
            if cluster.became_voter(large) is not None:
                break
        client.transfer(large)
        for _ in until_timeout():
            if cluster.leader(client) == large:
                break
        assert fill(client, "b") > few // 2
        client.transfer(small)
        for _ in until_timeout():
            if cluster.leader(client) == small:
                break
        with pytest.raises(StoreFull):
            client.put("c", "")
        client.put("a0", "smaller")
        client.delete("a1")
        expected = tuple(client.list())
        for name in cluster.names:
            for _ in until_timeout():
                if client.store(name).items == expected:
                    break
            assert client.store(name).items == expected


def test_a_replica_becomes_ready_far_above_a_limit_that_the_user_has_set(tmp_path: Path) -> None:
    """Only a limit that comes from the memory can fail the readiness probe."""
    cluster = RealCluster(tmp_path, 1, disks={"ss-0": tmp_path / "data"})
    with cluster, cluster.client(timeout=TIMEOUT_S) as client:
        client.put("large", 200 * VALUE)

        cluster.kill("ss-0")
        cluster.environment = {SETTING: "100kB"}
        cluster.start("ss-0")
        wait_for_event(cluster, "ss-0", "data_full")
        wait_until(lambda: gauge(cluster, "ss-0", "raftudp_ready") == 1)

        url = f"http://127.0.0.1:{cluster.http['ss-0']}/readyz"
        with urllib.request.urlopen(url, timeout=TIMEOUT_S) as page:
            assert page.read().startswith(b"ready")
