"""The real blocking `Client` on an `InMemoryCluster`. No call waits for real time.

    cluster = InMemoryCluster(3).create_cluster()
    stop(cluster, "ss-2")
    with connect(cluster) as client:
        assert client.status()[2].answer is None

While a call waits, the cluster's clock runs ahead, until the answer comes or the call's time is
over. A question to one replica, such as `status`, leaves that clock alone, and so does a watch.
Followers learn of the latest commit from a heartbeat, so run the clock before you ask them for it.
"""

import threading
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import Any
from unittest import mock

from raftudp import Client
from raftudp.client.connection import link
from raftudp.client.requests import ClientOperation, Question, ReadChanges
from raftudp.client.session.client_session import Completion
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.diagnosis.places import NOWHERE, Places
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, DiagnosisRequest, DigestRequest
from raftudp.formats.wire.client_messages import Backup, MemberBackup, Request
from raftudp.server.replica.received import AnswerTo
from tests.in_memory_async_client import InMemoryLink
from tests.in_memory_cluster import InMemoryCluster

STEP_US = 50_000
"""How far the clock runs before the client looks for answers again."""
TURN = threading.Lock()
"""Keeps two threads from running a cluster at the same time."""


def connect(cluster: InMemoryCluster, servers: Sequence[str] = (), **options: Any) -> Client:
    """A new client, which the caller must close. It lists all replicas, or else `servers`."""
    with all_clients_at(cluster):
        return Client(servers or [node.address for node in cluster.nodes.values()], **options)


def all_clients_at(cluster: InMemoryCluster) -> AbstractContextManager[object]:
    """Each client that is made in this block reaches the cluster, also that of a command."""

    def new_link(
        servers: Sequence[str], _key: object, places: Places, wake: Callable[[], None], **_: Any
    ) -> SkippingLink:
        return SkippingLink(cluster, places, wake, servers)

    return mock.patch.object(link, "Link", new_link)


def stop(cluster: InMemoryCluster, *names: str) -> InMemoryCluster:
    """End these replicas, as `Client.stop` does: they answer neither replicas nor clients."""
    for name in names:
        cluster.nodes[name].replica.stop_requested = True
        cluster.cut_off.add(name)
    return cluster


def stopped(cluster: InMemoryCluster) -> set[str]:
    """The names of the replicas that `stop` or a client has ended."""
    return {name for name, node in cluster.nodes.items() if node.replica.stop_requested}


class SkippingLink(InMemoryLink):
    """A link that ends each call within one turn, by skipping the time that it would wait."""

    skips_waits = True
    """Tells `sleep_check` that a timeout has taken no real time."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._awaited: dict[int, ClientOperation] = {}
        """The calls that must end in this turn, by handle."""
        self._skipped_us = 0
        """How far the client's clock is ahead of the cluster's."""

    def _now_us(self) -> int:
        return self._replicas.now_us + self._skipped_us

    def separate(self, wake: Callable[[], None]) -> SkippingLink:
        return SkippingLink(self._replicas, NOWHERE, wake, self.servers)

    def submit(self, operation: ClientOperation, time_us: int, deadline_us: int) -> int:
        # On a busy machine, the time may be over before the client's thread has run.
        left_us = max(deadline_us - time_us, STEP_US)
        with TURN:
            handle = super().submit(operation, self._now_us(), self._now_us() + left_us)
        if not isinstance(operation, ReadChanges):
            self._awaited[handle] = operation
        return handle

    def turn(self) -> list[Completion]:
        completions: list[Completion] = []
        with TURN:
            while True:
                completions += super().turn()
                for handle, _ in completions:
                    self._awaited.pop(handle, None)
                if self._arrived:
                    continue
                if not self._awaited:
                    return completions
                self._skip_time()

    def _skip_time(self) -> None:
        """A replica answers a question at once or never, so the cluster need not run for it."""
        if all(isinstance(operation, Question) for operation in self._awaited.values()):
            self._skipped_us = self.session.next_deadline() - self._replicas.now_us
        else:
            self._replicas.run(STEP_US)

    def send_submitted(self) -> list[Completion]:
        return self.turn()

    def wait_s(self) -> None:
        """Real time makes no timer due."""

    def _deliver_request(self, server: str, cluster: Cluster | None, request: Request) -> None:
        node = self._replicas.nodes.get(self._node_names.get(server, ""))
        if node is None or node.replica.stop_requested:
            return

        if isinstance(request, DiagnosisRequest):  # a replica leaves this to its transport
            answer = DiagnosisAnswer(request.request, (), "", ())
            node.send_answers([AnswerTo(self._origin, answer)])
            self._replicas.run(0)
        else:
            super()._deliver_request(server, cluster, request)

        if isinstance(request, DigestRequest | Backup | MemberBackup):
            self._replicas.run(STEP_US)  # these may begin only with the next heartbeat
        if node.replica.stop_requested:
            stop(self._replicas, node.name)
