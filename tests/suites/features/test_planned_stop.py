"""A real replica tells its clients before it ends."""

from __future__ import annotations

from raftudp.operations.local.local_cluster import LocalCluster


def test_a_watch_leaves_a_stopped_leader_without_a_timeout() -> None:
    with LocalCluster() as cluster:
        client, old = cluster.client(), cluster.leader()
        with client.mirror("a") as mirror:
            cluster.stop(old)
            client.put("a", "1")
            mirror.sync()
            assert mirror[b"a"] == b"1"
            servers = client._link.session.roster.servers.values()
            assert [server.name for server in servers if server.ended_process] == [old]
