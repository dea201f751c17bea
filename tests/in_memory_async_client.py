"""A real replica in memory, and a client whose requests a test can delay or lose."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from raftudp import AsyncClient
from raftudp.client.connection.link import Link
from raftudp.client.results import Listing
from raftudp.client.session.request_transport import Outgoing
from raftudp.client.session.roster import AnswerSource
from raftudp.common.clock import monotonic_us
from raftudp.core.congestion.runs import Run
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import ClientError, OutcomeUnknown
from raftudp.feature_level import FLOOR
from raftudp.formats.wire.admin_messages import OpenCluster, RaiseLevel, RecoverEpoch
from raftudp.formats.wire.client_messages import Answer, Request
from raftudp.formats.wire.codec import decode_request, encode_answer, encode_request
from raftudp.limits import DATAGRAM_BYTES_LOOPBACK, KIB
from raftudp.server.replica.received import Origin, ReceivedRequest
from tests.in_memory_cluster import CLUSTER, ELECTION_US, InMemoryCluster

ADDRESS = "127.0.0.1:6000"
"""Only a name: nothing is sent to it."""
Fault = Callable[[Any], Awaitable[None]]
"""Gets each request. It may wait, or raise ClientError."""


class MemoryStore:
    """A cluster with one replica. Its clock stands still, so no key expires before `run`."""

    def __init__(self, *, is_upgraded: bool = False) -> None:
        """An upgraded cluster was created by version 0.5.0."""
        self._replicas = InMemoryCluster(1, body_bytes=DATAGRAM_BYTES_LOOPBACK - KIB)
        replicas = self._replicas
        create = replicas.create_upgraded_cluster if is_upgraded else replicas.create_cluster
        self._writer = create().connect()
        self._node = self._replicas.leader()
        if is_upgraded:  # as the first leader of this version does
            self._writer.command(self._node, RaiseLevel(FLOOR))
        self.cluster = CLUSTER
        self.links: dict[Origin, MemoryLink] = {}
        self.listed: list[bytes] = []
        """The keys that lists have returned."""

    @property
    def state(self) -> ReplicatedState:
        return self._node.replica._state_machine

    def value(self, key: bytes) -> bytes | None:
        item = self.state.get(key)
        return None if item is None else item.value

    def ttl_s(self, key: bytes) -> float:
        return self.state.ttls.get(key).ttl_ms / 1_000

    def write(self, operation: Any) -> None:
        """Execute a command at once."""
        self._writer.execute(operation)
        self.run(0)

    def raise_level(self, level: int) -> None:
        self._writer.command(self._node, RaiseLevel(level))
        self.run(0)

    def recover(self) -> None:
        """Start the next recovery epoch."""
        self.cluster = self.cluster._replace(epoch=self.cluster.epoch + 1, epoch_id=b"r" * 16)
        self._writer.command(self._node, RecoverEpoch(self.cluster))
        self.run(ELECTION_US)
        self._writer.cluster = self.cluster
        self._writer.command(self._node, OpenCluster(self.cluster))
        self.run(0)
        self._writer.open_session(self._node)

    def receive(self, request: ReceivedRequest) -> None:
        self._node.replica.handle([], [request], self._replicas.now_us)
        self.run(0)

    def run(self, duration_us: int) -> None:
        """Let time pass, and deliver the answers."""
        self._replicas.run(duration_us)
        node = self._node
        answers, node.answers = node.answers, []
        for each in answers:
            if link := self.links.get(each.origin):
                link.deliver(
                    AnswerSource(ADDRESS, node.identity, node.process, self.cluster), each.answer
                )


class MemoryLink(Link):
    """A real session, whose datagrams go straight to the store."""

    def __init__(self, store: MemoryStore, places: Any, wake: Callable[[], None]) -> None:
        super().__init__([ADDRESS], None, places, wake, lambda _: None)
        self._store, self._wake = store, wake
        self._origin = Origin(("127.0.0.1", len(store.links) + 1), self._identity.instance_id)
        self._arrived: list[tuple[AnswerSource, bytes]] = []
        store.links[self._origin] = self

    def deliver(self, source: AnswerSource, answer: Answer | bytes) -> None:
        self._arrived.append((source, answer if type(answer) is bytes else encode_answer(answer)))
        self._wake()

    def receive(self, maximum: int = 0) -> int:
        time_us, arrived, self._arrived = monotonic_us(), self._arrived, []
        for source, body in arrived:
            self.session.receive(source, body, time_us)
        self.session.handle_timer(time_us)
        return time_us

    def _send_request(
        self, _server: str, cluster: Cluster | None, request: Request, _: int
    ) -> None:
        request = decode_request(encode_request(request))
        self._store.receive(ReceivedRequest(self._origin, request, cluster))

    def _send(self, outgoing: list[Outgoing], time_us: int) -> set[str]:
        for _, body, cluster, request in outgoing:
            received = request if isinstance(request, Run) else decode_request(body)
            self._store.receive(ReceivedRequest(self._origin, received, cluster))
        return set()


async def no_fault(_operation: Any) -> None:
    """The request goes on at once."""


class MemoryClient(AsyncClient):
    """It sends no datagram."""

    def __init__(self, store: MemoryStore, timeout_s: float) -> None:
        self._store = store
        super().__init__([ADDRESS], timeout=timeout_s)
        self.before: Fault = no_fault
        """Runs on the way to the store."""
        self.after: Fault = no_fault
        """Runs on the way back."""

    def _start(self) -> Link:
        self._open_link = lambda wake: MemoryLink(self._store, self._places, wake)
        return super()._start()

    async def status(self, **_: Any) -> list[Any]:
        return []

    async def _result_of(self, operation: Any, timeout_s: float) -> Any:
        try:
            await self.before(operation)
            result = await super()._result_of(operation, timeout_s)
            if isinstance(result, Listing):
                self._store.listed += [item.key for item in result.items]
            await self.after(operation)
        except ClientError as error:
            return error
        return result

    def _begin_for(self, operation: Any, timeout_s: float, receive: Any) -> Any:
        """Faults may wait, so they need a task."""

        async def run() -> None:
            try:
                receive(await self._result_of(operation, timeout_s))
            except Exception as bug:
                receive(bug)

        task, given_up = self._loop.create_task(run()), OutcomeUnknown("it was cancelled", "")
        task.add_done_callback(lambda _: task.cancelled() and receive(given_up))
        return task.cancel


class Pause:
    """A fault that holds the first request for which `applies` is true, until `resume`."""

    def __init__(self, applies: Callable[[Any], bool]) -> None:
        self._applies = applies
        self._resumed = asyncio.Event()
        self.is_reached = False

    async def __call__(self, operation: Any) -> None:
        if not self.is_reached and self._applies(operation):
            self.is_reached = True
            await self._resumed.wait()

    def resume(self) -> None:
        self._resumed.set()


def failing(error: Exception, applies: Callable[[Any], bool]) -> Fault:
    """A fault that raises an error for some requests."""

    async def fault(operation: Any) -> None:
        if applies(operation):
            raise error

    return fault
