"""A member is down during an upgrade, and returns with a release that is too old."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.http_gateway.callers import Http
from tests.suites.integration.released_version import NEW, cluster_of, python_of, start
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until
from tests.suites.released.sources import TOO_OLD

pytestmark = pytest.mark.timeout(300)
OLD = "ss-0"


@pytest.fixture
def cluster(release: str, tmp_path: Path) -> Iterator[RealCluster]:
    """The old member lacks the key `late`."""
    cluster = cluster_of(release, "disk", tmp_path)
    with cluster, cluster.client(timeout=TIMEOUT_S) as client:
        wait_for_voters(client, *cluster.names)
        cluster.end()
        start(cluster, NEW, "ss-1", "ss-2")
        client.put("late", "1")
        start(cluster, release, OLD)
        yield cluster


@pytest.mark.parametrize("release", [pytest.param("0.7.0", marks=pytest.mark.release), TOO_OLD])
def test_it_is_named_and_not_ready_until_it_is_upgraded(cluster: RealCluster) -> None:
    """Then it gets the data."""
    with cluster.client(timeout=TIMEOUT_S) as client:

        def metrics() -> str:
            return Http(cluster.http[cluster.leader(client)])("GET /metrics").body.decode()

        wait_until(lambda: f'raftudp_peer_outdated{{peer="{OLD}"}} 1' in metrics())
        wait_until(lambda: "raftudp_failures_tolerated 0" in metrics())
        wait_until(lambda: Http(cluster.http[OLD])("GET /readyz").status == 503)

        def shell(*words: str) -> str:
            return python_of(NEW, cluster, "-m", "raftudp", *words, status=None)

        wait_until(lambda: client.explain().cause == "member-outdated")
        wait_until(lambda: f"Upgrade {OLD} before" in shell("why"))
        wait_until(lambda: '"state": "outdated"' in shell("status", OLD, "--json"))
        wait_until(lambda: f"Upgrade {OLD} before" in shell("level"))
        cluster.kill(OLD)
        start(cluster, NEW, OLD)
        wait_for_voters(client, *cluster.names)
        wait_until(lambda: client.get("late") in client.store(OLD).items)
