"""Clients and servers of each release at new replicas, and new ones at compatible releases."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.suites.integration.etcd.clients import Grpc
from tests.suites.integration.released_servers import servers_of
from tests.suites.integration.released_version import (
    NEW,
    check_all_understood,
    cluster_of,
    in_tiers,
    run_program,
)
from tests.suites.integration.replicas import (
    ROOT,
    STABLE_LEADER,
    TIMEOUT_S,
    RealCluster,
    wait_until,
)
from tests.suites.released.sources import COMPATIBLE, PREVIOUS, RELEASES

pytestmark = pytest.mark.timeout(300)


@contextmanager
def small_store(release: str, directory: Path, count: int) -> Iterator[RealCluster]:
    options = ["--data-bytes-maximum", "3MB", *(STABLE_LEADER if count > 1 else ())]
    options += ["--machine", "tests.suites.integration.released_program:Sum"]
    cluster = cluster_of(release, "memory", directory, count, options=options)
    cluster.environment = {"PYTHONPATH": str(ROOT)}
    with cluster:
        yield cluster
        check_all_understood(cluster)


@pytest.fixture(scope="module")
def new_replicas(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealCluster]:
    with small_store(NEW, tmp_path_factory.mktemp("new"), 3) as cluster:
        yield cluster


@pytest.fixture
def cluster(new_replicas: RealCluster) -> RealCluster:
    with new_replicas.client(timeout=TIMEOUT_S) as client:
        client.delete_prefix("")
    return new_replicas


def use_servers(release: str, cluster: RealCluster) -> None:
    """Keys, lists, watches, locks and leases, through the gateway and etcd's API."""
    large = b"x" * 200_000
    with servers_of(release, cluster) as (http, other), Grpc(other.port) as etcd:
        wait_until(lambda: http("GET /readyz").status == other("GET /readyz").status == 200)
        first = http("PUT /v1/keys/s/a", b"1")["revision"]
        with http.watch("prefix=s/") as events, etcd.stream("Watch") as watch:
            keys = {"key": b"s/", "range_end": b"s0"}
            assert watch.ask(create_request={**keys, "start_revision": first}).created
            lease = etcd("LeaseGrant", TTL=600).ID
            etcd("Txn", success=[{"request_put": {"key": b"s/b", "value": large, "lease": lease}}])
            assert http("GET /v1/keys/s/b").body == large
            assert [one["key"] for one in http("GET /v1/keys?prefix=s/")["items"]] == ["s/a", "s/b"]
            assert [one.lease for one in etcd("Range", **keys).kvs] == [0, lease]
            assert etcd("Range", **keys, revision=first, count_only=True).count == 1
            assert any("s/b" in str(event.data) for event in events)
            with etcd.stream("LeaseKeepAlive") as renewals:
                assert renewals.ask(ID=lease).TTL == 600
            assert etcd("LeaseTimeToLive", ID=lease, keys=True).keys == [b"s/b"]
            assert [one.ID for one in etcd("LeaseLeases").leases] == [lease]
            if release != "0.5.0":
                etcd("Unlock", key=etcd("Lock", name=b"lock", lease=lease).key)
            last = etcd("LeaseRevoke", ID=lease).header.revision
            assert [one.kv.value for one in watch.events(3)] == [b"1", large, b""]
        etcd("Compact", revision=last)
        assert "compacted" in (etcd.error("Range", **keys, revision=first) or "")
        token = http("POST /v1/locks/job?ttl=600")["token"]
        assert http("POST /v1/locks/job?wait=0.1").status == 409
        assert http(f"DELETE /v1/locks/job?token={token}").status == 200
        assert http("GET /v1/status")["servers"] and etcd("Status").leader


@pytest.mark.parametrize("release", in_tiers(RELEASES, RELEASES[0], *COMPATIBLE))
def test_programs_keep_working(release: str, cluster: RealCluster) -> None:
    """With all that the client of their release offers."""
    assert run_program(release, cluster, "use_all") == release


@pytest.mark.parametrize("release", in_tiers(RELEASES[RELEASES.index("0.5.0") :], PREVIOUS))
def test_servers_keep_working(release: str, cluster: RealCluster) -> None:
    """They are clients too, and may be upgraded last."""
    use_servers(release, cluster)


@pytest.mark.parametrize("release", in_tiers(COMPATIBLE, PREVIOUS))
def test_clients_and_servers_can_be_upgraded_first(release: str, tmp_path: Path) -> None:
    """The release understands all that they send."""
    with small_store(release, tmp_path, 1) as cluster:
        use_servers(NEW, cluster)
        run_program(NEW, cluster, "use_all")
