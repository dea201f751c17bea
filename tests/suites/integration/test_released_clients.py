"""Clients and gateways of the previous release at new replicas, and new ones at its replicas."""

from pathlib import Path

import pytest

from raftudp import __version__
from tests.suites.integration.etcd.clients import Grpc
from tests.suites.integration.released_servers import servers_of
from tests.suites.integration.released_version import (
    LEVELS,
    NEW,
    check_all_understood,
    cluster_of,
    run_program,
    running_at,
)
from tests.suites.integration.replicas import (
    STABLE_LEADER,
    TIMEOUT_S,
    RealCluster,
    wait_until,
)
from tests.suites.released.sources import PREVIOUS

pytestmark = pytest.mark.timeout(300)

SMALL_STORE = (
    "--data-bytes-maximum",
    "3MB",
    "--machine",
    "tests.suites.integration.released_program:Sum",
)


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
            etcd("Unlock", key=etcd("Lock", name=b"lock", lease=lease).key)
            last = etcd("LeaseRevoke", ID=lease).header.revision
            assert [one.kv.value for one in watch.events(3)] == [b"1", large, b""]
        etcd("Compact", revision=last)
        assert "compacted" in (etcd.error("Range", **keys, revision=first) or "")
        token = http("POST /v1/locks/job?ttl=600")["token"]
        assert http("POST /v1/locks/job?wait=0.1").status == 409
        assert http(f"DELETE /v1/locks/job?token={token}").status == 200
        assert http("GET /v1/status")["servers"] and etcd("Status").leader


def test_clients_and_gateways_can_be_upgraded_last(tmp_path: Path) -> None:
    """They use all that their release offers."""
    with cluster_of(NEW, "memory", tmp_path, options=[*SMALL_STORE, *STABLE_LEADER]) as cluster:
        use_servers(PREVIOUS, cluster)
        assert run_program(PREVIOUS, cluster, "use_all") == PREVIOUS
        check_all_understood(cluster)


@pytest.mark.parametrize("level", LEVELS)
def test_clients_and_gateways_can_be_upgraded_first(level: int, tmp_path: Path) -> None:
    """The release understands all that they send, and its level stays."""
    with running_at(level, "disk", tmp_path, 1, options=SMALL_STORE) as cluster:
        use_servers(NEW, cluster)
        assert run_program(NEW, cluster, "use_all") == __version__
        check_all_understood(cluster)

        with cluster.client(timeout=TIMEOUT_S) as client:
            assert client.feature_level().level == level
