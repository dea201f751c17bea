"""A member of the previous release in a cluster whose feature level it does not support."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from raftudp.feature_level import LEVEL_SUPPORTED
from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.http_gateway.callers import Http
from tests.suites.integration.released_version import (
    NEW,
    cluster_of,
    python_of,
    start,
    stop,
)
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until
from tests.suites.released.sources import PREVIOUS, PREVIOUS_LEVEL

pytestmark = [
    pytest.mark.timeout(300),
    pytest.mark.skipif(
        LEVEL_SUPPORTED == PREVIOUS_LEVEL, reason="the previous release supports each level"
    ),
]
OLD = "ss-0"


def is_ready(cluster: RealCluster, name: str) -> bool:
    return Http(cluster.http[name])("GET /readyz").status == 200


@pytest.fixture
def real(tmp_path: Path) -> Iterator[RealCluster]:
    """A cluster at the newest level, whose member `OLD` has gone back to the previous release.

    That member has no disk, because it would refuse to start on one with this level.
    """
    cluster = cluster_of(NEW, "memory", tmp_path)
    with cluster, cluster.client(timeout=TIMEOUT_S) as client:
        wait_for_voters(client, *cluster.names)
        wait_until(lambda: client.feature_level().level == LEVEL_SUPPORTED)

        stop(cluster, OLD)
        client.put("late", "1")
        start(cluster, PREVIOUS, OLD)
        cluster.wait_until_started()
        yield cluster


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
