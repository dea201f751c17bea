"""Callers of one server never see older data or a lower term than before."""

import grpc
import pytest

from raftudp import LocalCluster, NoAnswer, RaftudpError
from tests.suites.integration.etcd.clients import Grpc
from tests.suites.integration.etcd.servers import OPEN, server
from tests.suites.integration.http_gateway.callers import until

QUIET = (*OPEN, "--advertise-urls", "http://127.0.0.1:2379")
"""Such a server reads and writes nothing for its list of members."""


def test_a_replica_that_is_cut_off_serves_no_old_value() -> None:
    """Reads wait while the others are late, and need no quorum when one of them is back."""
    with LocalCluster(3) as cluster, server(cluster, *QUIET) as port, Grpc(port) as etcd:
        client = cluster.client()
        leader = cluster.leader()
        behind, follower = [name for name in cluster.names if name != leader]
        etcd("Put", key=b"k", value=b"old")
        until(lambda: client.store(behind).items)
        try:
            cluster.partition(behind)
        except RaftudpError as error:
            pytest.skip(str(error))
        revision = client.put("k", "new").revision
        assert etcd("Range", key=b"k").kvs[0].value == b"new"
        until(lambda: client.store(follower).applied_index >= revision)
        cluster.pause(leader)
        cluster.pause(follower)
        timeout_s = etcd.timeout_s
        etcd.timeout_s = 1
        with pytest.raises(grpc.RpcError):
            print(etcd("Range", key=b"k", serializable=True))
        with pytest.raises(NoAnswer):
            print(client.get("k", stale=True, timeout=1))
        etcd.timeout_s = timeout_s
        assert etcd("Defragment").header.revision >= revision
        cluster.resume(follower)
        for end in (b"", b"l"):
            assert etcd("Range", key=b"k", range_end=end, serializable=True).kvs[0].value == b"new"
        assert client.get("k", stale=True).value == b"new"
        cluster.resume(leader)


def test_idle_and_new_servers_have_the_current_term() -> None:
    """Patroni leaves a server whose term is lower than one that it has seen."""
    with LocalCluster(3) as cluster, server(cluster, *QUIET) as port, Grpc(port) as idle:
        client = cluster.client()
        term = idle("Put", key=b"k").header.raft_term
        for _ in range(2):
            cluster.wait_until_ready()
            cluster.wipe(cluster.leader())
            cluster.wait_until_ready()
            before = term
            term = max(r.answer.last_log_term for r in client.status() if r.answer)
            assert idle("Range", key=b"k").header.raft_term >= term > 1
            assert term >= before
        with server(cluster, *QUIET) as new_port, Grpc(new_port) as new:
            assert new("Range", key=b"k").header.raft_term >= term
            assert new("MemberList").header.raft_term == 0
