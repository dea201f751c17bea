"""This version as a member that lacks the feature level of its cluster."""

from raftudp.core.store.commands import Put
from raftudp.core.store.keys.changes import Place
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as w
from tests.in_memory_cluster import ELECTION_US, InMemoryCluster


def test_it_serves_nobody_and_is_not_ready() -> None:
    """It has gone back while it was cut off. The leader goes on, and does not count on it."""
    cluster = InMemoryCluster(3).run_version(LEVEL_SUPPORTED - 1).create_cluster()
    client = cluster.connect()
    leader = cluster.leader()
    old = cluster.follower()
    client.result(Put(b"a", b"1"))
    cluster.run_version(LEVEL_SUPPORTED).run(ELECTION_US)
    state = old.replica._server._state
    state.configuration = state.configuration._replace(level=LEVEL_SUPPORTED - 1)
    cluster.cut_off.add(old.name)
    client.command(leader, admin_wire.RaiseLevel(LEVEL_SUPPORTED))
    cluster.cut_off.clear()
    cluster.run(ELECTION_US)
    assert client.ask(old, w.Status(1), w.StatusAnswer).state == "outdated"
    for asked in (w.Read(True, (w.GetRequest(2, b"a"),)), w.watch_of(3, b"", Place(1), 0)):
        assert client.ask(old, asked, w.RequestRefused).reason is w.RefusalReason.NOT_LEADER
    followers = leader.replica.status(cluster.now_us).followers
    assert [one.name for one in followers if one.is_left_behind] == [old.name]
