"""Real replicas whose syncs suddenly take longer than any election timeout."""

import time
from pathlib import Path

import pytest

from raftudp import LocalCluster
from raftudp.operations.local import replica_processes
from raftudp.operations.local.local_cluster import processes_of
from tests.suites.integration.failing_disk import FailingCalls, why_no_library
from tests.suites.integration.released_version import NEW, cluster_of, roll
from tests.suites.integration.replicas import until_timeout, wait_until
from tests.suites.released.sources import PREVIOUS

pytestmark = [
    pytest.mark.timeout(240),
    pytest.mark.skipif(why_no_library() is not None, reason=str(why_no_library())),
]


def events(cluster: LocalCluster, name: str) -> int:
    """How often the replicas have logged this event."""
    logs = [(cluster.directory / f"{each}.log").read_text() for each in cluster.names]
    return sum(log.count(f'"event": "{name}"') for log in logs)


def test_the_leader_stays_and_a_dead_one_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each replica is in a sync of its event loop when the disk becomes slow."""
    disk = FailingCalls(tmp_path)
    for name, value in disk.environment.items():
        monkeypatch.setenv(name, value)
    with LocalCluster(has_disks=True) as cluster, cluster.client(timeout=60) as client:
        client.put("a", "0")
        leader = cluster.leader()
        elections = events(cluster, "become_leader")
        assert elections
        disk.fail("slow")
        for value in "12":
            client.put("a", value)
        assert client.get("a").value == b"2"
        assert events(cluster, "become_leader") == elections
        assert client.explain().cause == "slow-disk"
        cluster.kill(leader)
        client.put("a", "3")
        assert events(cluster, "become_leader") == elections + 1


@pytest.mark.release
def test_a_leader_with_a_hung_disk_hands_over_and_a_stop_waits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replica_processes, "STOP_TIMEOUT_S", 120)
    disk = FailingCalls(tmp_path)
    for name, value in disk.environment.items():
        monkeypatch.setenv(name, value)
    with LocalCluster(has_disks=True) as cluster, cluster.client(timeout=60) as client:
        client.put("a", "0")
        leader = cluster.leader()
        processes = processes_of(cluster)._processes
        follower = next(processes[name] for name in cluster.names if name != leader)
        log = cluster.directory / f"{leader}.log"
        disk.hang(processes[leader].pid)
        try:
            client.put("a", "1")
            follower.terminate()
            for _ in until_timeout():
                client.put("a", "2")
                if cluster.leader() != leader:
                    break
            assert cluster.leader() != leader
            client.put("a", "3")
            assert follower.poll() is None
            assert f"The disk of {leader} has lacked a committed entry" in log.read_text()
            assert '"event": "disk_slow"' in log.read_text()
            assert f"The disk of {leader} hangs" in client.explain().text
        finally:
            disk.mend()
        assert follower.wait(60) == 0
        client.put("a", "4")


@pytest.mark.release
@pytest.mark.parametrize("followers", [NEW, PREVIOUS])
def test_a_leader_with_a_hung_disk_serves_until_a_second_disk_is_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, followers: str
) -> None:
    """Followers of the previous release accept the entry that tests their disks."""
    disk = FailingCalls(tmp_path)
    for name, value in disk.environment.items():
        monkeypatch.setenv(name, value)
    with cluster_of(followers, "disk", tmp_path) as cluster, cluster.client(timeout=60) as client:
        roll(cluster, client, NEW, "ss-0")
        client.transfer("ss-0")
        wait_until(lambda: cluster.leader(client) == "ss-0")
        try:
            with client.lease(10) as held:
                disk.hang(cluster.process("ss-0").pid)
                client.put("a", "1")
                disk.hang(cluster.process("ss-1").pid)
                for _ in range(25):
                    time.sleep(1)
                    assert client.get("a").value == b"1"
                assert cluster.leader(client) == "ss-0"
                disk.end_hang(cluster.process("ss-1").pid)
                wait_until(lambda: cluster.leader(client) in ("ss-1", "ss-2"))
                client.put("a", "2")
                held.check()
        finally:
            disk.mend()
        roll(cluster, client, followers)  # they also read that entry from each disk
        assert client.get("a").value == b"2"
