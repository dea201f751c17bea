"""Commands for a lease with two keys, and the number of keys at the leader."""

from raftudp.core.store.keys import commands as k
from tests.in_memory_cluster import InMemoryCluster

SECOND = 1_000_000
GRANT = k.GrantLease(7, 10_000)
LEASED = k.Txn((), tuple(k.PutKey(key, b"", 7, False, False) for key in (b"a", b"b")), ())


def keys_count(cluster: InMemoryCluster) -> int:
    return cluster.leader().replica.state_machine.keys_count
