"""Three replicas in memory, whose leader is replaced without its knowledge.

The former leader has the old data, and the other two have the new data. A client that has spoken
only to the former leader sends its next read there. A stale read is then answered with the old
data. A linearizable read is not, because no majority confirms it, so it moves on to the new leader.
"""

from collections.abc import Sequence
from typing import Any

from raftudp.client.locks.lock_progress import LOCK_PREFIX
from raftudp.core.consensus.vocabulary import Role
from raftudp.core.store.commands import Call, Put
from raftudp.core.store.keys.commands import DeleteRange, GrantLease, PutKey, Txn
from raftudp.formats.encoding.stored_tokens import TokenHash
from raftudp.formats.wire.admin_messages import StartMachine
from raftudp.formats.wire.client_messages import Watch
from raftudp.gateways.shared.access.management import rights_from
from raftudp.gateways.shared.access.tokens import (
    TokenRecord,
    encode_record,
    hash_of,
    new_token,
    record_key,
)
from raftudp.limits import DATAGRAM_BYTES_LOOPBACK, KIB
from tests.in_memory_blocking_client import TURN
from tests.in_memory_cluster import SETTLING_US, InMemoryClient, InMemoryCluster, Node
from tests.suites.integration.http_gateway.notes import Notes

OLD = "old-data"
NEW = "new-data"
KEY = "app/colour"
LEASE = 0x1111
NEW_LEASE = 0x2222
TOKEN = new_token("reader")
LEASE_MS = 600_000


def cluster_with_old_data() -> InMemoryCluster:
    cluster = InMemoryCluster(3, machine=Notes, body_bytes=DATAGRAM_BYTES_LOOPBACK - KIB)
    cluster.create_cluster()
    InMemoryClient(cluster).command(cluster.leader(), StartMachine())

    cluster.write(GrantLease(LEASE, LEASE_MS))
    _write_data(cluster, OLD)
    return cluster


def replace_leader_and_write(cluster: InMemoryCluster) -> None:
    """Depose the leader, and let the next one commit new data."""
    with TURN, cluster.deposing_leader() as former:
        cluster.await_leader()
        cluster.write(GrantLease(NEW_LEASE, LEASE_MS))
        _write_data(cluster, NEW)

    def iterate(messages: Sequence[Any], requests: Sequence[Any], now_us: int) -> None:
        """Time passes until it steps down, so that a gateway's read needs no timeout. A watch must
        not cause that, or the read that follows it would find no leader here.
        """
        answer_count = len(former.answers)
        Node.iterate(former, messages, requests, now_us)
        has_read = any(not isinstance(one.request, Watch) for one in requests)
        if has_read and len(former.answers) == answer_count:
            while former.replica.latest_status.role is Role.LEADER:
                cluster.run(SETTLING_US)

    former.iterate = iterate


def _write_data(cluster: InMemoryCluster, text: str) -> None:
    """Put `text` into each kind of data, and add a key and a failed job with that name."""
    value = text.encode()
    token = TokenRecord("reader", rights_from([text], (), ()), (TokenHash(hash_of(TOKEN)),))
    steps = (
        PutKey(KEY.encode(), value),
        PutKey(b"app/" + value, b"", LEASE),
        PutKey(b"jobs/failed/" + value, value),
        DeleteRange(b"election/", b"election0"),
        PutKey(b"election/" + value, value, LEASE),
    )

    cluster.write(Call(value))
    cluster.write(Put(LOCK_PREFIX + b"nightly", b"1 " + value))
    cluster.write(Put(record_key("reader"), encode_record(token)))
    cluster.write(Txn((), steps))
    assert cluster.value(KEY.encode()) == value
