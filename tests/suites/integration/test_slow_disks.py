"""Real replicas whose syncs suddenly take longer than any election timeout."""

from __future__ import annotations

from pathlib import Path

import pytest

from raftudp import LocalCluster
from tests.suites.integration.failing_disk import FailingCalls, why_no_library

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
        leader, elections = cluster.leader(), events(cluster, "become_leader")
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
