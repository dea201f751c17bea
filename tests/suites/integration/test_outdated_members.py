"""Replicas and clients of a release before 0.11.0 meet this version."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.http_gateway.callers import Http
from tests.suites.integration.released_version import (
    NEW,
    cluster_of,
    in_tiers,
    python_of,
    start,
    stop,
)
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until
from tests.suites.released.sources import LAST_AT_FLOOR

pytestmark = pytest.mark.timeout(300)
OLD = "ss-0"
TOO_OLD = "0.10.0"
RELEASES = in_tiers(["0.7.0", "0.9.0", TOO_OLD], TOO_OLD)


def is_ready(cluster: RealCluster, name: str) -> bool:
    return Http(cluster.http[name])("GET /readyz").status == 200


def wait_until_ready(cluster: RealCluster, *names: str) -> None:
    cluster.wait_until_started()
    wait_until(lambda: all(is_ready(cluster, name) for name in names))


@pytest.fixture
def real(release: str, tmp_path: Path) -> Iterator[RealCluster]:
    """The old member lacks the key `late`."""
    cluster = cluster_of(release, "disk", tmp_path)
    with cluster, cluster.client(timeout=TIMEOUT_S) as client:
        wait_until_ready(cluster, *cluster.names)
        cluster.end()
        start(cluster, NEW, "ss-1", "ss-2")
        client.put("late", "1")
        start(cluster, release, OLD)
        yield cluster


@pytest.mark.parametrize("release", RELEASES)
def test_it_is_named_and_not_ready_until_it_is_upgraded(real: RealCluster) -> None:
    """Then it gets the data."""
    with real.client(timeout=TIMEOUT_S) as client:

        def metrics() -> str:
            return Http(real.http[real.leader(client)])("GET /metrics").body.decode()

        wait_until(lambda: f'raftudp_peer_outdated{{peer="{OLD}"}} 1' in metrics())
        wait_until(lambda: "raftudp_failures_tolerated 0" in metrics())
        wait_until(lambda: not is_ready(real, OLD))
        lines = [line for name in real.names for line in real.lines(name, "outdated_version")]
        assert {line["other"] for line in lines} == {OLD}

        def shell(*words: str) -> str:
            return python_of(NEW, real, "-m", "raftudp", *words, status=None)

        wait_until(lambda: client.explain().cause == "member-outdated")
        wait_until(lambda: f"Upgrade {OLD} before" in shell("why"))
        wait_until(lambda: '"state": "outdated"' in shell("status", OLD, "--json"))
        wait_until(lambda: f"Upgrade {OLD} before" in shell("level"))
        real.kill(OLD)
        start(real, NEW, OLD)
        wait_for_voters(client, *real.names)
        wait_until(lambda: client.get("late") in client.store(OLD).items)


@pytest.mark.parametrize("durability", ["memory", "disk"])
@pytest.mark.parametrize("release", RELEASES)
def test_a_rollout_that_skips_0_11_stops_and_can_go_back(
    release: str, durability: str, tmp_path: Path
) -> None:
    """The upgraded replica is not ready, and does not lead when the others lose their leader."""
    cluster = cluster_of(release, durability, tmp_path)

    def old_shell(*words: str) -> str:
        return python_of(release, cluster, "-m", "raftudp", *words)

    with cluster:
        wait_until_ready(cluster, *cluster.names)
        old_shell("put", "before", "1")
        stop(cluster, "ss-2")
        start(cluster, NEW, "ss-2")
        wait_until(lambda: cluster.lines("ss-2", "replica_too_old"))
        line = cluster.lines("ss-2", "replica_too_old")[0]
        assert line["other"] in ("ss-0", "ss-1") and "0.11.13" in line["what_to_do"]
        wait_until(lambda: not is_ready(cluster, "ss-2"))
        assert "Install 0.11.13" in python_of(NEW, cluster, "-m", "raftudp", "why", status=None)

        leader = cluster.last_elected()
        (follower,) = {"ss-0", "ss-1"} - {leader}
        cluster.pause(leader)
        wait_until(lambda: not is_ready(cluster, follower))
        cluster.resume(leader)
        old_shell("put", "during", "2")
        assert cluster.last_elected() != "ss-2" and not is_ready(cluster, "ss-2")

        stop(cluster, "ss-2")
        start(cluster, release, "ss-2")
        wait_until_ready(cluster, *cluster.names)
        assert "before = 1" in old_shell("get", "before")
        assert "during = 2" in old_shell("get", "during")


def test_an_old_member_under_a_leader_of_0_11_stops_the_rollout(tmp_path: Path) -> None:
    with cluster_of(TOO_OLD, "memory", tmp_path) as cluster:
        wait_until_ready(cluster, *cluster.names)
        for name in ("ss-2", "ss-1"):
            stop(cluster, name)
            start(cluster, LAST_AT_FLOOR, name)
            wait_until_ready(cluster, *cluster.names)
        python_of(LAST_AT_FLOOR, cluster, "-m", "raftudp", "leader", "transfer", "ss-1")

        stop(cluster, "ss-2")
        start(cluster, NEW, "ss-2")

        wait_until(lambda: cluster.lines("ss-2", "replica_too_old"))
        assert cluster.lines("ss-2", "replica_too_old")[0]["other"] == OLD
        wait_until(lambda: b"ss-0 runs a version" in Http(cluster.http["ss-2"])("GET /readyz").body)
        assert not is_ready(cluster, "ss-2")


def test_an_old_client_changes_nothing_and_is_named(tmp_path: Path) -> None:
    cluster = cluster_of(NEW, "memory", tmp_path, count=1)
    with cluster, cluster.client(timeout=TIMEOUT_S) as client:
        python_of(TOO_OLD, cluster, "-m", "raftudp", "put", "a", "1", "--timeout", "2", status=None)

        wait_until(lambda: cluster.lines("ss-0", "client_too_old"))
        line = cluster.lines("ss-0", "client_too_old")[0]
        assert line["address"] == "127.0.0.1" and "0.11.13 or later" in line["what_to_do"]
        assert client.get("a") is None
