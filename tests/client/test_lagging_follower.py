"""Watches leave a follower that gets the leader's heartbeats, but not its entries."""

import asyncio
from collections.abc import Sequence
from typing import Any
from unittest import mock

import pytest

from raftudp.client.session.change_requests import PendingChanges
from raftudp.common import clock
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.store.keys.changes import Place
from raftudp.formats.wire.client_messages import RequestRefused, WatchPage, watch_of
from raftudp.server.replica.requests import watch_requests
from tests.client.delays import follow
from tests.in_memory_cluster import InMemoryClient, Node
from tests.timed_network import TimedNetwork

KEYS = [f"{number:02}" for number in range(12)]
"""A client with this many watches does not prefer the leader."""


class ThinLink(TimedNetwork):
    """While `is_clogged`, the follower `slow` gets the leader's messages without their entries."""

    def __init__(self) -> None:
        super().__init__()
        self.slow = self.cluster.follower()
        self.is_clogged = False
        self._free_us = 0

    def iterate(self, node: Node, messages: Sequence[Any] = (), requests: Any = ()) -> None:
        if self.is_clogged and node is self.slow:
            messages = [
                one._replace(message=one.message._replace(entries=()))
                for one in messages
                if type(one.message) is AppendEntries and self.cluster.now_us >= self._free_us
            ]
            if messages:  # otherwise the leader would repeat the entries at each round trip
                self._free_us = self.cluster.now_us + 20_000
        super().iterate(node, messages, requests)

    @property
    def watches_at_slow(self) -> int:
        return len(self.slow.replica.service.watches)

    async def watch_at_slow(self) -> asyncio.Future[Any]:
        client = self.client()
        following = asyncio.gather(*(follow(client, key) for key in KEYS))
        await asyncio.sleep(0.05)
        session = client._link.session
        session._watched.failed_leader = session.roster.servers[self.cluster.leader().address]
        slow = session.roster.servers[self.slow.address]
        with mock.patch.object(PendingChanges, "_choose", return_value=slow):
            await asyncio.sleep(2)
        assert self.watches_at_slow == len(KEYS)
        return following


@pytest.mark.parametrize(("clogged_s", "staying"), [(0.8, len(KEYS)), (1.1, 0)])
def test_watches_move_after_a_second_and_do_not_return(clogged_s: float, staying: int) -> None:
    async def run() -> None:
        following = await network.watch_at_slow()
        writer = network.client()
        network.is_clogged = True
        await writer.put("other", "1")
        await asyncio.sleep(clogged_s)
        assert network.watches_at_slow == staying
        network.is_clogged = False
        await asyncio.sleep(3)
        assert network.watches_at_slow == staying
        await asyncio.gather(*(writer.put(key, "last") for key in KEYS))
        await asyncio.wait_for(following, 0.05)

    network = ThinLink()
    network.run(run())


def test_no_watch_ends_if_the_other_replicas_are_full(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        following = await network.watch_at_slow()
        writer = network.client()
        monkeypatch.setattr(watch_requests, "WATCHES_MAXIMUM", 5)
        for node in network.cluster.nodes.values():
            if node is not network.slow:
                node.replica.service.watches.pending |= dict.fromkeys(range(5))
        network.is_clogged = True
        await writer.put("other", "1")
        await asyncio.sleep(13)
        network.is_clogged = False
        await asyncio.gather(following, *(writer.put(key, "last") for key in KEYS))

    network = ThinLink()
    network.run(run())


def test_a_follower_that_is_behind_gives_only_changes_that_it_has() -> None:
    """The other replicas may have dropped them."""

    async def run() -> None:
        writer = network.client()
        await writer.put("a", "1")
        await asyncio.sleep(0.1)
        network.is_clogged = True
        await writer.put("a", "2")
        await asyncio.sleep(1.2)

    network = ThinLink()
    network.run(run())
    client = InMemoryClient(network.cluster)
    slow = network.slow
    revision = slow.state.get(b"a").revision
    client.ask(slow, watch_of(1, b"a", Place(revision - 1), 0), WatchPage)
    client.ask(slow, watch_of(2, b"a", Place(revision - 1), 100), RequestRefused)
    client.ask(slow, watch_of(3, b"a", Place(revision), 0), RequestRefused)


def test_the_age_of_a_mirror_includes_the_sleep_of_the_machine() -> None:
    async def run() -> None:
        async with network.client().mirror("a") as mirror:
            awake_ns = clock.time.clock_gettime_ns

            def after_sleep_ns(which: int) -> int:
                slept_ns = 60 * 10**9 if which == clock._BOOT_CLOCK else 0
                return awake_ns(which) + slept_ns

            clock.time.clock_gettime_ns = after_sleep_ns
            assert mirror.age >= 60
            await asyncio.sleep(1)
            assert mirror.age < 1

    network = TimedNetwork()
    network.run(run())


def test_a_follower_that_has_caught_up_serves_watches_again() -> None:
    async def run() -> None:
        network.is_clogged = True
        await network.client().put("other", "1")
        await asyncio.sleep(1.2)
        network.is_clogged = False
        await asyncio.sleep(3)

    network = ThinLink()
    network.run(run())
    place = Place(network.slow.state.get(b"other").revision - 1)
    InMemoryClient(network.cluster).ask(network.slow, watch_of(1, b"other", place, 100), WatchPage)


def test_no_watch_ends_if_only_the_slow_follower_can_be_reached() -> None:
    async def run() -> None:
        client = network.client()
        writer = network.client()
        following = asyncio.create_task(follow(client, "a"))
        await asyncio.sleep(0.1)
        address = network.slow.address
        deliver = client._link._deliver_request
        client._link._deliver_request = lambda to, *rest: to == address and deliver(to, *rest)
        network.is_clogged = True
        await writer.put("other", "1")
        await asyncio.sleep(13)
        network.is_clogged = False
        await asyncio.gather(following, writer.put("a", "last"))

    network = ThinLink()
    network.run(run())
