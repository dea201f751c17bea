"""The real client on an `InMemoryCluster`. A test can delay or lose its requests.

The clock of the cluster stands still, so no key expires outside `InMemoryCluster.run` and
`run_async`.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any

from raftudp import AsyncClient
from raftudp.client.async_state import AsyncState
from raftudp.client.connection.link import Link
from raftudp.client.results import Listing
from raftudp.client.session.client_session import Completion
from raftudp.client.session.confirmed_reads import Addressed
from raftudp.client.session.request_transport import Outgoing
from raftudp.client.session.roster import AnswerSource
from raftudp.common.clock import monotonic_us
from raftudp.core.congestion.runs import Run
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.diagnosis.places import NOWHERE
from raftudp.errors import ClientError, OutcomeUnknown
from raftudp.formats.wire.client_messages import Answer, Request
from raftudp.formats.wire.codec import decode_request, encode_message
from raftudp.server.replica.received import Origin, ReceivedRequest
from tests.in_memory_cluster import InMemoryCluster, Node

Fault = Callable[[Any], Awaitable[None]]
"""Gets each request. It may wait, or raise ClientError."""


class InMemoryLink(Link):
    """A real session, whose datagrams go straight to the replicas."""

    def __init__(
        self,
        replicas: InMemoryCluster,
        places: Any,
        wake: Callable[[], None],
        servers: Sequence[str] = (),
    ) -> None:
        self._node_names = {node.address: name for name, node in replicas.nodes.items()}
        super().__init__(servers or list(self._node_names), None, places, wake, lambda _: None)
        self._replicas = replicas
        self._wake = wake
        port = len(replicas.receivers) + 1
        self._origin = Origin(("127.0.0.1", port), self._identity.instance_id)
        self._arrived: list[tuple[AnswerSource, bytes]] = []
        self._is_blocked = False
        replicas.receivers[self._origin] = self._deliver_answer

    @contextmanager
    def blocked(self) -> Iterator[None]:
        """Process neither answers nor timers during a block, like a blocked event loop."""
        self._is_blocked = True
        yield
        self._is_blocked = False
        self._wake()

    def turn(self) -> list[Completion]:
        return [] if self._is_blocked else super().turn()

    def wait_s(self) -> float | None:
        return None if self._is_blocked else super().wait_s()

    def _deliver_answer(self, node: Node, answer: Answer | bytes) -> None:
        cluster = node.replica.latest_status.cluster
        source = AnswerSource(node.address, node.identity, node.process, cluster)
        self._arrived.append((source, answer if type(answer) is bytes else encode_message(answer)))
        self._wake()

    def _deliver_request(self, server: str, cluster: Cluster | None, request: Request) -> None:
        node = self._replicas.nodes[self._node_names[server]]
        self._replicas.carry_request(node, ReceivedRequest(self._origin, request, cluster))

    def _now_us(self) -> int:
        return monotonic_us()

    def receive(self, maximum: int = 0) -> int:
        time_us = self._now_us()
        arrived = self._arrived
        self._arrived = []
        for source, body in arrived:
            self.session.receive(source, body, time_us)
        self.session.handle_timer(time_us)
        return time_us

    def _send_requests(self, requests: Sequence[Addressed], _: int) -> None:
        for server, cluster, request in requests:
            self._deliver_request(server, cluster, decode_request(encode_message(request)))

    def _send(self, outgoing: list[Outgoing], time_us: int) -> set[str]:
        for server, body, cluster, request in outgoing:
            received = request if isinstance(request, Run) else decode_request(body)
            self._deliver_request(server, cluster, received)
        return set()


async def no_fault(_operation: Any) -> None:
    """The request goes on at once."""


class FaultyState(AsyncState):
    """It passes each operation through the faults of its client."""

    def __init__(self, client: InMemoryAsyncClient, open_link: Any, timeout_s: float) -> None:
        self.client = client
        super().__init__(open_link, NOWHERE, timeout_s)

    async def result_of(self, operation: Any, timeout_s: float) -> Any:
        try:
            await self.client.before(operation)
            result = await super().result_of(operation, timeout_s)
            if isinstance(result, Listing):
                self.client.listed += [item.key for item in result.items]
            await self.client.after(operation)
        except ClientError as error:
            return error
        return result

    def begin_for(self, operation: Any, timeout_s: float, receive: Any) -> Any:
        """Faults may wait, so they need a task."""

        async def run() -> None:
            try:
                receive(await self.result_of(operation, timeout_s))
            except Exception as bug:
                receive(bug)

        task = self.loop.create_task(run())
        given_up = OutcomeUnknown("it was cancelled", "")
        task.add_done_callback(lambda _: task.cancelled() and receive(given_up))
        return task.cancel


class InMemoryAsyncClient(AsyncClient):
    """It sends no datagram."""

    _raftudp_state_type = FaultyState

    def __init__(
        self, replicas: InMemoryCluster, timeout_s: float = 10, servers: Sequence[str] = ()
    ) -> None:
        """`servers` are the addresses that it knows at first. By default it knows all."""
        self.replicas = replicas
        replicas.closers.append(self.close)
        open_link = partial(InMemoryLink, replicas, NOWHERE, servers=servers)
        self._raftudp_state = self._raftudp_state_type(self, open_link, timeout_s)
        self.listed: list[bytes] = []
        """The keys that lists have returned."""
        self.before: Fault = no_fault
        """Runs on the way to the replicas."""
        self.after: Fault = no_fault
        """Runs on the way back."""

    async def status(self, **_: Any) -> list[Any]:
        return []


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
