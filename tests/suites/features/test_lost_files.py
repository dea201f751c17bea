"""Files of running replicas are deleted. The replicas write them again from memory."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

from raftudp import Client
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until

NAMES = ["ss-0", "ss-1", "ss-2"]


def wait_for_rewrites(cluster: RealCluster, name: str, count: int = 1) -> None:
    wait_until(lambda: len(cluster.lines(name, "data_rewritten")) >= count)


def restart_all(cluster: RealCluster) -> None:
    """Kill all replicas. Each must come back as the same instance."""
    cluster.kill(*cluster.running())
    cluster.start(*cluster.names)
    cluster.wait_until_ready()

    for name in cluster.names:
        assert len({line["incarnation_whole"] for line in cluster.lines(name, "incarnation")}) == 1


def write_until(client: Client, stop: Event) -> int:
    count = 0
    while not stop.is_set():
        client.put(f"key-{count}", f"value-{count}")
        count += 1
    return count


def test_two_of_three_replicas_lose_files_during_writes(tmp_path: Path) -> None:
    disks = {name: tmp_path / name for name in NAMES}
    stop = Event()
    with RealCluster(tmp_path, 3, disks=disks) as cluster:
        with cluster.client(timeout=TIMEOUT_S) as client, ThreadPoolExecutor() as threads:
            client.put("first", "kept")
            leader = cluster.leader(client)
            follower, spared = (name for name in NAMES if name != leader)

            writes = threads.submit(write_until, client, stop)
            try:
                shutil.rmtree(disks[leader], ignore_errors=True)  # the leader makes new files
                (disks[follower] / "log-000000000001").unlink()
                wait_for_rewrites(cluster, leader)
                wait_for_rewrites(cluster, follower)
            finally:
                stop.set()
            count = writes.result()

        assert cluster.lines(follower, "data_files_lost")[0]["files"] == ["log-000000000001"]
        assert not cluster.lines(spared, "data_files_lost")
        restart_all(cluster)

        with cluster.client(timeout=TIMEOUT_S) as client:
            assert client.get("first").value == b"kept"
            assert count and all(
                client.get(f"key-{number}").value == b"value-%d" % number for number in range(count)
            )


def test_an_idle_replica_without_a_quorum_loses_files(tmp_path: Path) -> None:
    """First with a store, and after a restart with a log of which nothing is applied."""
    disks = {name: tmp_path / name for name in NAMES[:2]}
    with RealCluster(tmp_path, 2, disks=disks) as cluster:
        with cluster.client(timeout=TIMEOUT_S) as client:
            client.put("colour", "red")

        cluster.kill("ss-1")
        (disks["ss-0"] / "manifest").unlink()
        wait_for_rewrites(cluster, "ss-0")
        assert [line["files"] for line in cluster.lines("ss-0", "data_files_lost")] == [
            ["manifest"]
        ]

        cluster.kill("ss-0")
        cluster.start("ss-1")
        wait_until(lambda: bool(cluster.lines("ss-1", "recovered")))
        shutil.rmtree(disks["ss-1"], ignore_errors=True)
        wait_for_rewrites(cluster, "ss-1")
        restart_all(cluster)

        with cluster.client(timeout=TIMEOUT_S) as client:
            assert client.get("colour").value == b"red"


def test_a_replica_ends_if_it_cannot_write_its_files_again(tmp_path: Path) -> None:
    disk = tmp_path / "data"
    with RealCluster(tmp_path, 1, disks={"ss-0": disk}) as cluster:
        (disk / "aside-manifest").mkdir()
        (disk / "manifest").unlink()

        assert cluster.wait_until_ended("ss-0") == 1
        assert "could not be written again" in cluster.log("ss-0").splitlines()[-1]
