"""A real replica tells its clients before it ends."""

from __future__ import annotations

from unittest import mock

from raftudp.client.session.change_requests import WatchedServers
from raftudp.operations.local.local_cluster import LocalCluster


def test_a_watch_learns_of_the_end_of_its_replica() -> None:
    original = WatchedServers.note_end
    with (
        mock.patch.object(WatchedServers, "note_end", autospec=True, side_effect=original) as told,
        LocalCluster() as cluster,
    ):
        client, old = cluster.client(), cluster.leader()
        with client.mirror("a") as mirror:
            client.stop(old)
            assert cluster.processes.wait_until_ended(old, 30)
            client.put("a", "1")
            mirror.sync()
            assert mirror[b"a"] == b"1"
            assert [call.args[1].name for call in told.call_args_list] == [old]
