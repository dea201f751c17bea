"""An `InMemoryCluster` and real clients on a network with a delay, which can lose any datagram.

All run in one event loop. Its clock is theirs too, and jumps to the next timer.
"""

import asyncio
import selectors
from collections.abc import Callable, Coroutine, Sequence
from itertools import count
from random import Random
from types import SimpleNamespace
from typing import Any
from unittest import mock

from raftudp.client.connection.link import Link
from raftudp.core.congestion.runs import cut_runs
from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.formats.wire.client_messages import Request
from raftudp.server.replica.received import AnswerTo, ReceivedRequest
from raftudp.server.runtime.stopping.graceful_shutdown import ANNOUNCEMENT_US, GracefulShutdown
from tests.in_memory_async_client import InMemoryAsyncClient, InMemoryLink
from tests.in_memory_cluster import InMemoryCluster, Node

DELAY_S = 0.0005


class _JumpingSelector(selectors.DefaultSelector):
    def __init__(self, cluster: InMemoryCluster) -> None:
        super().__init__()
        self._cluster = cluster

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        events = super().select(0)
        if timeout and not events:
            self._cluster.now_us += max(1, round(timeout * 1e6))
        return events


class TimedNetwork:
    def __init__(self, cluster: InMemoryCluster | None = None) -> None:
        self.cluster = cluster or InMemoryCluster(3).create_cluster()
        self.sent: list[str] = []
        """The name of the message in each datagram."""
        self.delay_s: Callable[[Any], float | None] = lambda _: DELAY_S
        """For each message. None loses it."""
        self.keeps_order = True
        """Whether the datagrams of one path arrive as they were sent."""
        self._clients: list[_Client] = []
        self._timers: dict[Node, asyncio.TimerHandle] = {}
        self._arrival_s: dict[object, float] = {}

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        clock = SimpleNamespace(
            clock_gettime=lambda _: self.cluster.now_us / 1e6,
            clock_gettime_ns=lambda _: self.cluster.now_us * 1_000,
            time_ns=lambda: self.cluster.now_us * 1_000,
        )
        self.loop = asyncio.SelectorEventLoop(_JumpingSelector(self.cluster))
        self.loop.time = lambda: self.cluster.now_us / 1e6
        failures: list[object] = []
        self.loop.set_exception_handler(lambda _, told: failures.append(told))
        with (
            mock.patch("raftudp.common.clock.time", clock),
            mock.patch("raftudp.client.connection.link.Random", side_effect=map(Random, count())),
            asyncio.Runner(loop_factory=lambda: self.loop) as runner,
        ):
            for node in self.cluster.nodes.values():
                self.iterate(node)
            try:
                return runner.run(work)
            finally:
                for client in self._clients:
                    runner.run(client.close())
                assert not failures

    def client(self, servers: Sequence[str] = ()) -> InMemoryAsyncClient:
        self._clients.append(_Client(self, servers))
        return self._clients[-1]

    def stop(self, node: Node) -> None:
        """Begin to stop a replica, with the steps that its event loop takes after SIGTERM."""
        cluster = self.cluster
        replica = node.replica
        shutdown = GracefulShutdown(cluster.now_us, 10**7, leaves=False, peers=cluster.nodes)

        def take_step() -> None:
            status = replica.status(cluster.now_us)
            if shutdown.should_announce_end(status):
                replica.announce_end(cluster.now_us)
                self.loop.call_later(ANNOUNCEMENT_US / 1e6, cluster.cut_off.add, node.name)
            else:
                if shutdown.should_transfer_leadership(status, cluster.now_us):
                    replica.transfer_leadership(cluster.now_us)
                self.loop.call_later(0.005, take_step)
            self.iterate(node)

        replica.ask_to_stop(cluster.now_us, leaves=False)
        take_step()

    def carry(
        self, path: object, message: object, deliver: Callable[..., None], *args: Any
    ) -> None:
        self.sent.append(type(message).__name__)
        if (delay_s := self.delay_s(message)) is not None:
            when_s = max(self.loop.time() + delay_s, self._arrival_s.get(path, 0) + 1e-6)
            if self.keeps_order:
                self._arrival_s[path] = when_s
            self.loop.call_at(when_s, deliver, *args)

    def iterate(
        self,
        node: Node,
        messages: Sequence[AddressedMessage] = (),
        requests: Sequence[ReceivedRequest] = (),
    ) -> None:
        cluster = self.cluster
        if node.name in cluster.cut_off:
            return
        node.iterate(messages, requests, cluster.now_us)
        for one in node.addressed_messages:
            receiver = cluster.nodes[one.receiver.name]
            self.carry((node, receiver), one.message, self.iterate, receiver, [one])
        for origin, answer in node.answers:
            if receive := cluster.receivers.get(origin):
                self.carry((node, origin), answer, receive, node, answer)
        node.addressed_messages = []
        node.answers = []
        if node in self._timers:
            self._timers[node].cancel()
        due_s = node.replica.next_deadline() / 1e6
        self._timers[node] = self.loop.call_at(due_s, self.iterate, node)


class _Link(InMemoryLink):
    network: TimedNetwork

    def _deliver_request(self, server: str, cluster: Cluster | None, request: Request) -> None:
        node = self._replicas.nodes[self._node_names[server]]
        for origin, one in cut_runs([AnswerTo(self._origin, request)]):
            received = [ReceivedRequest(origin, one, cluster)]
            self.network.carry((origin, node), one, self.network.iterate, node, (), received)


class _Client(InMemoryAsyncClient):
    def __init__(self, network: TimedNetwork, servers: Sequence[str]) -> None:
        self._network = network
        self._given = servers
        super().__init__(network.cluster, 10)

    def new_link(self, wake: Callable[[], None]) -> Link:
        link = _Link(self.replicas, self._places, wake, self._given)
        link.network = self._network
        return link
