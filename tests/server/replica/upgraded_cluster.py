"""Clusters in the state that an earlier release has left."""

from raftudp.common.old_data.levels import ONE_REVISION
from raftudp.core.store.commands import Delete
from raftudp.formats.wire import admin_messages as admin_wire
from tests.in_memory_cluster import ELECTION_US, InMemoryClient, InMemoryCluster, Node


def upgraded(level: int) -> InMemoryClient:
    """A client of an upgraded cluster with this feature level."""
    cluster = InMemoryCluster(3).run_version(level).create_cluster()
    cluster.run_version(ONE_REVISION).run(ELECTION_US)
    client = cluster.connect()
    assert client.replicas.leader().state.level == level
    return client


def recover(client: InMemoryClient, survivor: Node) -> None:
    """The steps of `raftudp recover`."""
    assert client.cluster is not None
    client.cluster = client.cluster._replace(epoch=client.cluster.epoch + 1)
    client.command(survivor, admin_wire.RecoverEpoch(client.cluster))
    client.replicas.run(ELECTION_US)
    client.command(survivor, admin_wire.OpenCluster(client.cluster))


def recover_without_advance(client: InMemoryClient, survivor: Node) -> None:
    """As earlier releases did below the floor. The next request causes the advance."""
    service = survivor.replica.service
    service.administration._advance_for = lambda _: client.encoded(98, Delete(b"absent"))
    recover(client, survivor)
    service._keyspace.is_advance_wanted = False
