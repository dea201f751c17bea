"""Watches leave a follower that gets the leader's heartbeats, but not its entries."""

import asyncio
from collections.abc import Sequence
from typing import Any
from unittest import mock

import pytest

from raftudp.client.client_base import state_of
from raftudp.client.session.change_requests import PendingChanges
from raftudp.common import clock
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.store.keys.changes import Place
from raftudp.formats.wire.client_messages import RequestRefused, WatchPage, watch_of
from raftudp.server.replica.requests import watch_requests
from tests.client.delays import follow
from tests.in_memory_async_client import InMemoryAsyncClient
from tests.in_memory_cluster import InMemoryClient, InMemoryCluster, Node, timed

KEYS = [f"{number:02}" for number in range(12)]
"""A client with this many watches does not prefer the leader."""


class ThinLink:
    """While `is_clogged`, the follower `slow` gets the leader's messages without their entries."""

    def __init__(self, cluster: InMemoryCluster) -> None:
        self.cluster = cluster
        self.slow = cluster.follower()
        self.slow.iterate = self._iterate_slow
        self.is_clogged = False
        self._free_us = 0

    def _iterate_slow(self, messages: Sequence[Any], requests: Any, now_us: int) -> None:
        if self.is_clogged:
            messages = [
                one._replace(message=one.message._replace(entries=()))
                for one in messages
                if type(one.message) is AppendEntries and now_us >= self._free_us
            ]
            if messages:  # otherwise the leader would repeat the entries at each round trip
                self._free_us = now_us + 20_000
        Node.iterate(self.slow, messages, requests, now_us)

    @property
    def watches_at_slow(self) -> int:
        return len(self.slow.replica.service.watches)

    async def watch_at_slow(self) -> asyncio.Future[Any]:
        client = InMemoryAsyncClient(self.cluster)
        following = asyncio.gather(*(follow(client, key) for key in KEYS))
        await asyncio.sleep(0.05)
        session = state_of(client).link.session
        session._watched.failed_leader = session.roster.servers[self.cluster.leader().address]
        slow = session.roster.servers[self.slow.address]
        with mock.patch.object(PendingChanges, "_choose", return_value=slow):
            await asyncio.sleep(2)
        assert self.watches_at_slow == len(KEYS)
        return following


@pytest.mark.parametrize(("clogged_s", "staying"), [(0.8, len(KEYS)), (1.1, 0)])
@timed
async def test_watches_move_after_a_second_and_do_not_return(
    cluster: InMemoryCluster, clogged_s: float, staying: int
) -> None:
    link = ThinLink(cluster)
    following = await link.watch_at_slow()
    writer = InMemoryAsyncClient(cluster)
    link.is_clogged = True
    await writer.put("other", "1")
    await asyncio.sleep(clogged_s)
    assert link.watches_at_slow == staying
    link.is_clogged = False
    await asyncio.sleep(3)
    assert link.watches_at_slow == staying
    await asyncio.gather(*(writer.put(key, "last") for key in KEYS))
    await asyncio.wait_for(following, 0.05)


@timed
async def test_no_watch_ends_if_the_other_replicas_are_full(
    cluster: InMemoryCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    link = ThinLink(cluster)
    following = await link.watch_at_slow()
    writer = InMemoryAsyncClient(cluster)
    monkeypatch.setattr(watch_requests, "WATCHES_MAXIMUM", 5)
    for node in cluster.nodes.values():
        if node is not link.slow:
            node.replica.service.watches.pending |= dict.fromkeys(range(5))
    link.is_clogged = True
    await writer.put("other", "1")
    await asyncio.sleep(13)
    link.is_clogged = False
    await asyncio.gather(following, *(writer.put(key, "last") for key in KEYS))


def test_a_follower_that_is_behind_gives_only_changes_that_it_has(cluster: InMemoryCluster) -> None:
    """The other replicas may have dropped them."""

    async def run() -> None:
        writer = InMemoryAsyncClient(cluster)
        await writer.put("a", "1")
        await asyncio.sleep(0.1)
        link.is_clogged = True
        await writer.put("a", "2")
        await asyncio.sleep(1.2)

    link = ThinLink(cluster)
    cluster.run_async(run())
    client = InMemoryClient(cluster)
    slow = link.slow
    revision = slow.state.get(b"a").revision
    client.ask(slow, watch_of(1, b"a", Place(revision - 1), 0), WatchPage)
    client.ask(slow, watch_of(2, b"a", Place(revision - 1), 100), RequestRefused)
    client.ask(slow, watch_of(3, b"a", Place(revision), 0), RequestRefused)


@timed
async def test_the_age_of_a_mirror_includes_the_sleep_of_the_machine(
    cluster: InMemoryCluster,
) -> None:
    async with InMemoryAsyncClient(cluster).mirror("a") as mirror:
        awake_ns = clock.time.clock_gettime_ns

        def after_sleep_ns(which: int) -> int:
            slept_ns = 60 * 10**9 if which == clock._BOOT_CLOCK else 0
            return awake_ns(which) + slept_ns

        clock.time.clock_gettime_ns = after_sleep_ns
        assert mirror.age >= 60
        await asyncio.sleep(1)
        assert mirror.age < 1


def test_a_follower_that_has_caught_up_serves_watches_again(cluster: InMemoryCluster) -> None:
    async def run() -> None:
        link.is_clogged = True
        await InMemoryAsyncClient(cluster).put("other", "1")
        await asyncio.sleep(1.2)
        link.is_clogged = False
        await asyncio.sleep(3)

    link = ThinLink(cluster)
    cluster.run_async(run())
    place = Place(link.slow.state.get(b"other").revision - 1)
    InMemoryClient(cluster).ask(link.slow, watch_of(1, b"other", place, 100), WatchPage)


@timed
async def test_no_watch_ends_if_only_the_slow_follower_can_be_reached(
    cluster: InMemoryCluster,
) -> None:
    link = ThinLink(cluster)
    client = InMemoryAsyncClient(cluster)
    writer = InMemoryAsyncClient(cluster)
    following = asyncio.create_task(follow(client, "a"))
    await asyncio.sleep(0.1)
    address = link.slow.address
    own_link = state_of(client).link
    deliver = own_link._deliver_request
    own_link._deliver_request = lambda to, *rest: to == address and deliver(to, *rest)
    link.is_clogged = True
    await writer.put("other", "1")
    await asyncio.sleep(13)
    link.is_clogged = False
    await asyncio.gather(following, writer.put("a", "last"))
