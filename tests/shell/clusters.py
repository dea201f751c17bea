"""Brings an `InMemoryCluster` into the states in which the tests run the shell."""

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from raftudp.client.results import ServerReport
from raftudp.core.consensus.vocabulary import Membership
from raftudp.core.store.commands import Put
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.server.replica.received import AnswerTo
from tests.in_memory_blocking_client import connect, stop
from tests.in_memory_cluster import ELECTION_US, SETTLING_US, InMemoryCluster, one_replica

MEMBERSHIP = InMemoryCluster(3).membership
ADDRESSES = {member.name: member.address for member in MEMBERSHIP.members}


def with_keys(
    values: Mapping[bytes, bytes], cluster: InMemoryCluster | None = None
) -> InMemoryCluster:
    """Write these keys in their order, to `cluster` or to one new replica. On a new cluster, the
    first one gets the revision 6.
    """
    cluster = cluster or one_replica()
    if values:
        cluster.connect().execute(*(Put(key, value) for key, value in values.items()))
        cluster.run(SETTLING_US)
    return cluster


def values_of(cluster: InMemoryCluster) -> dict[bytes, bytes]:
    with connect(cluster) as client:
        return {item.key: item.value for item in client.list("")}


def status_of(cluster: InMemoryCluster) -> list[ServerReport]:
    with connect(cluster) as client:
        return client.status()


def three_replicas(
    leader: str = "ss-0",
    *,
    stopped: Collection[str] = (),
    emptied: Collection[str] = (),
    **reported: Any,
) -> InMemoryCluster:
    """A cluster in term 2, in which some replicas have just stopped or restarted empty.

    `reported` has fields of the status that all replicas change, as for `change_answers`.
    """
    cluster = InMemoryCluster(3)
    members = sorted(MEMBERSHIP.members, key=lambda member: member.name == leader)
    cluster.membership = Membership(tuple(members))  # the last member begins the first election
    cluster.create_cluster()

    for name in cluster.nodes.keys() - {*emptied}:
        change_answers(cluster, name, **reported)
    return stop(restart_empty(cluster, *emptied), *stopped)


def restart_empty(cluster: InMemoryCluster, *names: str) -> InMemoryCluster:
    """Restart these replicas without their data. Their marker file tells them of the cluster."""
    for name in names:
        cluster.restart(name).replica.note_marker(tells_of_cluster=True)
    cluster.run(0)
    return cluster


def quorum_lost() -> InMemoryCluster:
    """Only ss-0 has data."""
    cluster = three_replicas(emptied={"ss-1", "ss-2"})
    cluster.run(ELECTION_US)
    return cluster


def total_loss() -> InMemoryCluster:
    return restart_empty(InMemoryCluster(3), *ADDRESSES)


def without_leader(cluster: InMemoryCluster) -> InMemoryCluster:
    """Cut the replicas off from each other, until they all know that no one leads."""
    cluster.cut_off.update(cluster.nodes)
    cluster.run(ELECTION_US)
    return cluster


def change_answers(
    cluster: InMemoryCluster, name: str, kind: type = StatusAnswer, /, **fields: Any
) -> InMemoryCluster:
    """Change fields in one replica's answers of a kind, for a state that is costly to reach."""
    node = cluster.nodes[name]
    send = node.send_answers

    def changed(one: AnswerTo) -> AnswerTo:
        if not isinstance(one.answer, kind):
            return one
        return one._replace(answer=one.answer._replace(**fields))

    def send_changed(answers: Sequence[AnswerTo]) -> None:
        send([changed(one) for one in answers])

    node.send_answers = send_changed
    return cluster
