"""Three replicas in memory, whose leader is replaced without its knowledge.

The former leader has the old data, and the other two have the new data. A client that has spoken
only to the former leader sends its next read there. A stale read is then answered with the old
data. A linearizable read is not, because no majority confirms it, so it moves on to the new leader.
"""

import threading
from collections.abc import Callable, Sequence
from typing import Any

from raftudp.client.connection.link import Link
from raftudp.client.locks.lock_progress import LOCK_PREFIX
from raftudp.client.session.client_session import Completion
from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.consensus.state import NEVER
from raftudp.core.consensus.vocabulary import Cluster, Role
from raftudp.core.store.commands import Call, Put
from raftudp.core.store.keys.commands import DeleteRange, GrantLease, PutKey, Txn
from raftudp.formats.encoding.stored_tokens import TokenHash
from raftudp.formats.wire.admin_messages import StartMachine
from raftudp.formats.wire.client_messages import Backup, MemberBackup, Request
from raftudp.gateways.shared.access.management import rights_from
from raftudp.gateways.shared.access.tokens import (
    TokenRecord,
    encode_record,
    hash_of,
    new_token,
    record_key,
)
from raftudp.limits import DATAGRAM_BYTES_LOOPBACK, KIB
from raftudp.server.replica.received import ReceivedRequest
from tests.in_memory_async_client import InMemoryLink
from tests.in_memory_cluster import ELECTION_US, SETTLING_US, InMemoryClient, InMemoryCluster, Node
from tests.suites.integration.http_gateway.notes import Notes

OLD = "old-data"
NEW = "new-data"
KEY = "app/colour"
LEASE = 0x1111
NEW_LEASE = 0x2222
TOKEN = new_token("reader")
LEASE_MS = 600_000


class OutdatedReplica:
    """Wraps a former leader, and stops its clock, so that it still believes that it leads.

    When it leaves a request unanswered, its clock runs until it has stepped down. So a linearizable
    read gets a refusal, and need not wait for a timeout.
    """

    def __init__(self, node: Node, now_us: int) -> None:
        self._node = node
        self._replica = node.replica
        self._now_us = now_us

    def __getattr__(self, name: str) -> Any:
        return getattr(self._replica, name)

    def next_deadline(self) -> int:
        return NEVER

    def handle(
        self, messages: Sequence[AddressedMessage], requests: Sequence[ReceivedRequest], _: int
    ) -> None:
        answer_count = len(self._node.answers)
        self._replica.handle(messages, requests, self._now_us)
        while self._replica.next_deadline() <= self._now_us:
            self._replica.handle([], [], self._now_us)

        is_answered = len(self._node.answers) > answer_count
        needs_timer = any(isinstance(one.request, MemberBackup) for one in requests)
        if is_answered and not needs_timer:
            return

        while self._replica.latest_status.role is Role.LEADER:
            self._now_us = max(self._now_us, self._replica.next_deadline())
            self._replica.handle([], [], self._now_us)


class ChangingCluster(InMemoryCluster):
    """A cluster that has the old data until `replace_leader_and_write` is called."""

    def __init__(self) -> None:
        super().__init__(3, machine=Notes, body_bytes=DATAGRAM_BYTES_LOOPBACK - KIB)
        self.lock = threading.RLock()
        """Keeps the thread of a blocking client out while the test changes the cluster."""

        self.create_cluster()
        self.first_leader = self.leader()
        InMemoryClient(self).command(self.first_leader, StartMachine())

        self.write(GrantLease(LEASE, LEASE_MS))
        self._write_data(OLD)

    @property
    def revision(self) -> int:
        """The revision of the latest acknowledged write."""
        item = self.leader().state.get(KEY.encode())
        assert item is not None
        return item.revision

    def replace_leader_and_write(self) -> None:
        """Cut the leader off from the other replicas, and let their new leader commit new data."""
        with self.lock:
            former = self.first_leader
            former.replica = OutdatedReplica(former, self.now_us)
            self.cut_off.add(former.name)

            others = [node for node in self.nodes.values() if node is not former]
            end_us = self.now_us + ELECTION_US
            while not any(node.replica.latest_status.role is Role.LEADER for node in others):
                assert self.now_us < end_us, "no leader was elected"
                self.run(SETTLING_US)

            self.write(GrantLease(NEW_LEASE, LEASE_MS))
            self._write_data(NEW)

    def _write_data(self, text: str) -> None:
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

        self.write(Call(value))
        self.write(Put(LOCK_PREFIX + b"nightly", b"1 " + value))
        self.write(Put(record_key("reader"), encode_record(token)))
        self.write(Txn((), steps))
        assert self.value(KEY.encode()) == value

    def new_link(
        self, servers: Sequence[str], _key: object, places: Any, wake: Callable[[], None], **_: Any
    ) -> Link:
        """Open a link. This method replaces the class `Link`, so that any client reaches this
        cluster.
        """
        return LockingLink(self, places, wake, servers)


class LockingLink(InMemoryLink):
    """A link that the thread of a blocking client can use."""

    _replicas: ChangingCluster

    def _deliver_request(self, server: str, cluster: Cluster | None, request: Request) -> None:
        with self._replicas.lock:
            super()._deliver_request(server, cluster, request)

            if isinstance(request, Backup | MemberBackup):
                self._replicas.run(SETTLING_US)  # a backup may begin only with the next heartbeat

    def send_submitted(self) -> list[Completion]:
        """Also take the answers, because they don't arrive at the socket."""
        return self.turn()
