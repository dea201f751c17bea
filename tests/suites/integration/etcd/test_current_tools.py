"""What current versions of etcdctl and Kubernetes expect, and what the reported version means."""

from pathlib import Path

import grpc
import pytest

from raftudp import LocalCluster
from raftudp.gateways.etcd.protocol.messages import pb
from tests.suites.integration.etcd.clients import Grpc, Json
from tests.suites.integration.etcd.servers import administrator_token, real_etcd, server
from tests.suites.integration.http_gateway.callers import TIMEOUT_S, until


def get(port: int, path: str) -> tuple[int, bytes]:
    with Json(port).open(path, None) as response:
        return response.status, response.read()


def test_checks_answer_as_in_etcd(port: int, tmp_path: Path) -> None:
    """etcd has `non_learner` only from 3.5.19 on."""
    names = "serializable_read", "linearizable_read", "data_corruption"
    with real_etcd(tmp_path) as theirs:
        for path in ("/livez/serializable_read", *(f"/readyz/{name}" for name in names)):
            for query in ("", "?verbose"):
                assert get(port, path + query) == get(theirs, path + query)
    assert get(port, "/readyz/non_learner") == (200, b"ok\n")


def test_status_and_checks_with_and_without_a_leader(tmp_path: Path) -> None:
    """The size is never 0, because etcdctl 3.7 divides by it."""
    users = tmp_path / "users.toml"
    users.write_text('[users.app]\nread = ["a"]\n')
    with (
        LocalCluster(3) as cluster,
        server(cluster, "--users-file", users, "--anonymous-token", "app") as port,
        Grpc(port) as limited,
        Grpc(port, administrator_token(cluster)) as client,
    ):
        client("Put", key=b"a", value=bytes(5_000))
        assert limited("Status").dbSize == 1
        until(lambda: limited("Status").dbSizeQuota > client("Status").dbSize > 5_000)
        for name in set(cluster.names) - {cluster.leader()}:
            cluster.kill(name)

        def reports_size_without_leader() -> bool:
            status = client("Status")
            return not status.leader and status.dbSizeQuota > status.dbSize > 5_000

        until(reports_size_without_leader)
        assert get(port, "/readyz/linearizable_read")[0] == 503
        until(lambda: get(port, "/livez/serializable_read")[0] == 200)


def test_a_list_falls_back_from_range_stream(client: Grpc) -> None:
    """Kubernetes 1.37 uses Range only if this code comes before any message."""
    client("Put", key=b"pods/a")
    keys = {"key": b"pods/", "range_end": b"pods0"}
    call = client.channel.unary_stream("/etcdserverpb.KV/RangeStream")
    with pytest.raises(grpc.RpcError) as refused:
        next(call(pb.RangeRequest(**keys).SerializeToString(), TIMEOUT_S))
    assert refused.value.code() == grpc.StatusCode.UNIMPLEMENTED
    assert "use Range" in refused.value.details()
    assert client("Range", **keys).count == 1


def test_a_watch_from_the_compacted_revision_gets_its_delete(client: Grpc) -> None:
    """As in etcd 3.5.18."""
    client("Put", key=b"deleted")
    revision = client("DeleteRange", key=b"deleted").header.revision
    client("Compact", revision=revision, physical=True)
    with client.stream("Watch") as stream:
        stream.ask(create_request={"key": b"deleted", "start_revision": revision})
        assert [event.type for event in stream.events(1)] == [pb.EventType.DELETE]


def test_a_watch_from_a_future_revision_gets_nothing_earlier(client: Grpc) -> None:
    """As in etcd 3.5.22. A report of progress must not make the client resume before its start."""
    start = client("Put", key=b"future").header.revision + 20
    with client.stream("Watch") as stream:
        stream.ask(create_request={"key": b"future", "start_revision": start})
        stream.send(progress_request={})
        while (revision := client("Put", key=b"future").header.revision) < start:
            pass
        while not (response := stream.receive()).events:
            assert response.header.revision >= start - 1
        assert [event.kv.mod_revision for event in response.events] == [revision]


def test_a_revoked_lease_is_not_renewed(client: Grpc) -> None:
    """As in etcd 3.5.23."""
    lease = client("LeaseGrant", TTL=600).ID
    with client.stream("LeaseKeepAlive") as stream:
        assert stream.ask(ID=lease).TTL == 600
        client("LeaseRevoke", ID=lease)
        assert stream.ask(ID=lease).TTL == 0
