"""A member is down while the feature level rises, and returns with the previous release."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from raftudp import Client
from raftudp.client.calls import run
from raftudp.client.coroutines import run_blocking
from raftudp.client.requests import Administer
from raftudp.client.results import Administered
from raftudp.client.session import left_behind
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.wire.client_messages import ForceLevel
from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.etcd.clients import Grpc
from tests.suites.integration.gateway.callers import Http
from tests.suites.integration.released_servers import servers_of
from tests.suites.integration.released_version import NEW, cluster_of, python_of, start
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until
from tests.suites.released.sources import PREVIOUS

pytestmark = pytest.mark.timeout(300)
OLD = "ss-0"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealCluster]:
    """The old member has a snapshot, so it can answer without a leader. It lacks the key `late`."""
    directory = tmp_path_factory.mktemp("outdated")
    cluster = cluster_of(PREVIOUS, "disk", directory)
    with cluster, cluster.client(timeout=TIMEOUT_S) as client:
        wait_for_voters(client, *cluster.names)
        while not any((directory / f"data-{OLD}").glob("snapshot-*[0-9]")):
            client.put("early", bytes(1_000_000))
        cluster.end()
        start(cluster, NEW, "ss-1", "ss-2")
        as_in_a_restore = Administer(None, ForceLevel(LEVEL_SUPPORTED))
        run_blocking(run, client, as_in_a_restore, Administered, TIMEOUT_S)
        client.put("late", "1")
        wait_until(lambda: all(len(client.store(name).items) == 2 for name in ("ss-1", "ss-2")))
        start(cluster, PREVIOUS, OLD)
        assert [item.key for item in client.store(OLD).items] == [b"early"]
        yield cluster


@pytest.mark.parametrize("count", [1, 3])
def test_new_clients_avoid_it(
    cluster: RealCluster, count: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also in their first call, and if they were given no other server."""
    monkeypatch.setattr(left_behind, "WAIT_US", int(TIMEOUT_S * 1e6))  # the machine may be slow

    def connect() -> Client:
        servers = [*cluster.addresses.values()][:count]
        return Client(servers, key_file=cluster.key_file, timeout=TIMEOUT_S)

    with connect() as client:
        assert client.get("late", stale=True)
    with connect() as client:
        assert client.list("late", stale=True)
    with connect() as writer, writer.watch("watched") as first, connect() as client:
        first.read()
        revision = writer.put("watched", "").revision
        with client.watch("watched", after=first.position) as watch:
            assert next(watch).revision == revision


def test_servers_avoid_it(cluster: RealCluster) -> None:
    """They are clients too."""
    with servers_of(NEW, cluster) as (http, other), Grpc(other.port) as etcd:
        wait_until(lambda: http("GET /readyz").status == other("GET /readyz").status == 200)
        for _ in range(10):
            assert http("GET /v1/status")["servers"]
            assert http("GET /v1/keys/late?stale=true").body == b"1"
            assert etcd("Range", key=b"late", serializable=True).count == 1


def test_it_is_named_and_not_ready_until_it_is_upgraded(cluster: RealCluster) -> None:
    """Then it gets the data. This test must be the last one."""
    with cluster.client(timeout=TIMEOUT_S) as client:

        def metrics() -> str:
            return Http(cluster.http[cluster.leader(client)])("GET /metrics").body.decode()

        wait_until(lambda: f'raftudp_peer_outdated{{peer="{OLD}"}} 1' in metrics())
        wait_until(lambda: "raftudp_failures_tolerated 0" in metrics())
        wait_until(lambda: Http(cluster.http[OLD])("GET /readyz").status == 503)
        wait_until(lambda: client.explain().cause == "member-outdated")

        def shell(*words: str) -> str:
            return python_of(NEW, cluster, "-m", "raftudp", *words, status=None)

        wait_until(lambda: f"Upgrade {OLD} before" in shell("why"))
        wait_until(lambda: '"state": "outdated"' in shell("status", OLD, "--json"))
        wait_until(lambda: f"Upgrade {OLD} before" in shell("level"))
        cluster.kill(OLD)
        start(cluster, NEW, OLD)
        wait_for_voters(client, *cluster.names)
        wait_until(lambda: client.get("late") in client.store(OLD).items)
