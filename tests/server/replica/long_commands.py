"""Commands that a replica applies over several iterations."""

from collections.abc import Callable

from raftudp.common.old_data.levels import KEYSPACE
from raftudp.core.store.commands import Operation, Transaction
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.limits import UNAPPLIED_SHARES_MAXIMUM
from raftudp.server.replica.snapshots.compaction import Compaction
from tests.in_memory_cluster import InMemoryClient, InMemoryCluster

SHARE = 32
KEYS = [b"key-%03d" % number for number in range(200)]


def small_shares(
    size: int = 1,
    compaction: Compaction = Compaction(),  # noqa: B008  # immutable
    level: int = LEVEL_SUPPORTED,
) -> InMemoryCluster:
    cluster = InMemoryCluster(size, compaction, body_bytes=60_000)
    cluster.run_version(level).create_cluster()
    cluster.raise_level(KEYSPACE)
    for node in cluster.nodes.values():
        node.replica.budget.share = SHARE
        node.replica.service.log_work._work_maximum = UNAPPLIED_SHARES_MAXIMUM * SHARE
    return cluster


def set_all(value: bytes) -> Transaction:
    """A long command."""
    return Transaction((), tuple((key, value) for key in KEYS), ())


def iterate_until(cluster: InMemoryCluster, is_done: Callable[[], object]) -> None:
    """One iteration after the other, with 0.1 ms for each."""
    for _ in range(20_000):
        if is_done():
            return
        cluster.now_us += 100
        for node in cluster.nodes.values():
            node.iterate([], [], cluster.now_us)
        cluster.deliver()
    raise AssertionError("it does not happen")


def begin(client: InMemoryClient, operation: Operation) -> int:
    """Let the leader make some of the changes of a command. Returns its index."""
    state = client.replicas.leader().state
    client.execute(operation)
    iterate_until(client.replicas, lambda: state.is_half_applied)
    return state.last_applied + 1
