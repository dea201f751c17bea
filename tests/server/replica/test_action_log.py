"""A replica logs each administrative action and each restore that it accepts, once."""

from typing import Any

from structlog.testing import capture_logs

from raftudp.core.store.commands import Put
from raftudp.core.store.restores.commands import BeginRestore, CancelRestore, Source
from raftudp.feature_level import FLOOR, LEVEL_SUPPORTED
from raftudp.formats.wire.admin_messages import (
    AddMember,
    Admin,
    OpenCluster,
    OpenForRestore,
    RaiseLevel,
    RecoverEpoch,
    RemoveMember,
    Stop,
    Transfer,
)
from raftudp.server.runtime.log.telemetry import Telemetry
from tests.in_memory_cluster import ELECTION_US, InMemoryClient, InMemoryCluster


def action_lines(cluster: InMemoryCluster) -> list[Any]:
    """The new lines of all replicas."""
    with capture_logs() as lines:
        for name, node in cluster.nodes.items():
            telemetry = Telemetry(name)
            while node.watcher.reports:
                telemetry.handle_request(node.watcher.reports.pop(0), 0)
    return [line for line in lines if line["event"] == "admin_action"]


def test_a_new_cluster_is_logged_but_not_opened_twice() -> None:
    cluster = InMemoryCluster(3).create_cluster()
    InMemoryClient(cluster).command(cluster.leader(), OpenCluster(cluster.identity))

    operations = sorted(line["operation"] for line in action_lines(cluster))
    assert operations == ["create-cluster"] * 3 + ["open-cluster"]


def test_an_opening_for_a_restore_is_logged_once() -> None:
    cluster = InMemoryCluster(3).create_cluster(is_open=False)
    action_lines(cluster)

    for _ in range(2):
        InMemoryClient(cluster).command(cluster.leader(), OpenForRestore(cluster.identity))

    assert [line["operation"] for line in action_lines(cluster)] == ["open-for-restore"]


def test_a_recovery_is_logged_once(cluster: InMemoryCluster, client: InMemoryClient) -> None:
    action_lines(cluster)

    cluster.recover()
    client.command(cluster.leader(), RecoverEpoch(cluster.identity))

    recovered, opened = action_lines(cluster)
    assert (recovered["operation"], recovered["epoch"]) == ("recover", cluster.identity.epoch)
    assert opened["operation"] == "open-cluster"


def test_a_member_is_logged_only_when_it_is_removed_or_allowed(
    cluster: InMemoryCluster, client: InMemoryClient
) -> None:
    leader = cluster.leader()
    name = cluster.follower().name
    action_lines(cluster)

    for action in (RemoveMember(name), RemoveMember(name), AddMember(name), AddMember(name)):
        client.send(leader, Admin(client.request(), client.challenge(leader), action))
        cluster.run(ELECTION_US)
        client.take(leader)

    logged = [(line["operation"], line["other"]) for line in action_lines(cluster)]
    assert logged == [("remove-member", name), ("add-member", name)]


def test_a_level_is_logged_for_the_request_that_raises_it() -> None:
    """That request is refused until the level is committed, and its client may not ask again."""
    cluster = InMemoryCluster(3).create_upgraded_cluster()
    client = InMemoryClient(cluster)
    leader = cluster.leader()
    client.command(leader, RaiseLevel(FLOOR))
    action_lines(cluster)

    client.command(leader, RaiseLevel(FLOOR))
    client.command(leader, RaiseLevel(LEVEL_SUPPORTED, only_checks=True))
    client.command(cluster.follower(), RaiseLevel(LEVEL_SUPPORTED))
    assert not action_lines(cluster)

    client.command(leader, RaiseLevel(LEVEL_SUPPORTED))
    (line,) = action_lines(cluster)
    assert (line["operation"], line["feature_level"]) == ("raise-level", LEVEL_SUPPORTED)
    assert (line["address"], line["outcome"]) == ("10.0.0.9", "accepted")

    client.command(leader, RaiseLevel(LEVEL_SUPPORTED))
    assert not action_lines(cluster)


def test_a_repeated_or_refused_request_adds_no_line(
    cluster: InMemoryCluster, client: InMemoryClient
) -> None:
    leader = cluster.leader()
    action_lines(cluster)

    client.command(leader, Transfer("nobody"))
    stop = Admin(client.request(), client.challenge(leader), Stop())
    client.send(leader, stop)
    client.send(leader, stop)

    assert [line["operation"] for line in action_lines(cluster)] == ["stop"]


def test_a_restore_is_logged_but_no_write(cluster: InMemoryCluster, client: InMemoryClient) -> None:
    leader = cluster.leader()
    action_lines(cluster)

    begin = BeginRestore(7, "monday", Source.SAME_CLUSTER, 3, 1_000, expects_empty=False)
    refused = begin._replace(expects_empty=True)
    operations = [Put(b"key", b"value"), refused, begin, CancelRestore(7), CancelRestore(7)]
    for sequence, operation in enumerate(operations, 1):
        for node in (cluster.follower(), leader, leader):
            client.send(node, client.write(node, {sequence: operation}))

    began, cancelled = action_lines(cluster)
    assert (began["operation"], began["file"], began["address"]) == (
        "restore",
        "monday",
        "10.0.0.9",
    )
    assert cancelled["operation"] == "cancel-restore"
