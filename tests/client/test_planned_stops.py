"""A replica is told to stop during each everyday operation, and the caller hardly notices.

`pytest -s` prints the longest delay of each operation.
"""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from raftudp.server.replica.requests.lock_queues import REJOIN_US
from raftudp.server.replica.requests.watch_requests import TICK_US
from tests.client.delays import follow, slow
from tests.client.timed_operations import IN_EACH_RUN, OPERATIONS, Run
from tests.in_memory_cluster import InMemoryCluster
from tests.timed_network import TimedNetwork

DELAY_MS_MAXIMUM = 50
STARTS_MS = {"leader": (-400, -100, 0, 2, 11, 700), "follower": (-48, 0)}
"""When the stop begins, counted from the beginning of the operation."""
WITH_WAITERS = {"lock", "long lock", "elected worker", "http lock"}
"""A new leader lets the waiters for a lock ask again first, so that they keep their order."""
IMPOSSIBLE = {("without a follower", "leader"), ("handover", "follower")}
"""The first would leave no majority. In the second, leadership returns from the stopping server."""


async def time_ms(work: Awaitable[object]) -> float:
    clock = asyncio.get_running_loop().time
    began_s = clock()
    await work
    return (clock() - began_s) * 1e3


def duration_ms(name: str, directory: Path, role: str | None = None, start_ms: int = 0) -> float:
    async def operation(run: Run) -> None:
        nonlocal took_ms
        if role is not None:
            cluster = run.network.cluster
            others = [node for node in cluster.nodes.values() if node is not cluster.leader()]
            # Some operations depend on the first follower.
            node = cluster.leader() if role == "leader" else others[-1]
            run.network.loop.call_later(max(start_ms, 0) / 1e3, run.network.stop, node)
        await asyncio.sleep(max(-start_ms, 0) / 1e3)
        took_ms = await time_ms(OPERATIONS[name](run))

    took_ms = 0.0
    run = Run(directory, None)
    run.network.run(run.measure(operation))
    return took_ms


@pytest.mark.parametrize(
    ("name", "role"),
    [
        pytest.param(
            one, role, marks=() if one in IN_EACH_RUN | {"handover"} else pytest.mark.thorough
        )
        for one in OPERATIONS
        for role in STARTS_MS
        if (one, role) not in IMPOSSIBLE
    ],
)
def test_a_stop_costs_milliseconds(name: str, role: str, tmp_path: Path) -> None:
    usual_ms = duration_ms(name, tmp_path)
    delays_ms = {
        start_ms: round(duration_ms(name, tmp_path, role, start_ms) - usual_ms)
        for start_ms in STARTS_MS[role]
        if start_ms < usual_ms
    }
    print(f"\n{name}, {role}: {delays_ms}")
    if (name, role) == ("stale get", "leader"):
        # An idle client has missed the announcement, and a stale read starts no search.
        assert delays_ms.pop(-400) < 130
    waits_ms = (REJOIN_US + TICK_US) // 1_000 if role == "leader" and name in WITH_WAITERS else 0
    assert max(delays_ms.values()) <= DELAY_MS_MAXIMUM + waits_ms, delays_ms


@pytest.mark.parametrize("name", ["ss-0", "ss-1", "ss-2"])
@pytest.mark.parametrize("count", [1, 20])
def test_quiet_watches_and_an_idle_worker_have_moved(name: str, count: int) -> None:
    """A client with many watches uses any replica."""

    async def work(_: object) -> None:
        queue.stop()

    async def run() -> None:
        nonlocal queue
        client = network.client()
        writer = network.client()
        queue = network.client().queue("jobs/", str)
        watches = [follow(client, "a" * (1 + length)) for length in range(count)]
        waiting = asyncio.gather(queue.work(work), *watches)
        await asyncio.sleep(2)
        network.stop(network.cluster.nodes[name])
        await asyncio.sleep(0.3)
        assert name in network.cluster.cut_off
        await writer.put("a" * count, "last")
        await writer.queue("jobs/", str).put("x")
        assert await time_ms(waiting) < DELAY_MS_MAXIMUM

    queue: Any = None
    network = TimedNetwork()
    network.run(run())


@pytest.mark.parametrize("name", ["ss-0", "ss-1", "ss-2"])
def test_a_busy_program_never_pauses(name: str) -> None:
    async def step(changes: Any) -> None:
        await writer.put("a", "1")
        await anext(changes)
        await reader.get("a", stale=True)

    async def run() -> None:
        async with network.client().watch("a") as watch:
            network.loop.call_later(0.1, network.stop, network.cluster.nodes[name])
            while network.loop.time() < end_s:
                assert await time_ms(step(aiter(watch))) < DELAY_MS_MAXIMUM
        assert name in network.cluster.cut_off

    network = TimedNetwork()
    writer = network.client()
    reader = network.client()
    end_s = network.cluster.now_us / 1e6 + 0.5
    network.run(run())


@pytest.mark.parametrize("seed", range(6))
def test_a_watch_does_not_wait_for_unreachable_servers_in_turn(seed: int) -> None:
    """The client can reach only the leader and one of its four followers."""

    async def run() -> None:
        cluster = network.cluster
        old = network.cluster.leader()
        client = network.client()
        await client.get("a")
        client._link.session._random.seed(seed)
        following = asyncio.create_task(follow(client, "a"))
        await asyncio.sleep(2)
        reachable = {old.address, cluster.follower().address}
        deliver = client._link._deliver_request
        client._link._deliver_request = lambda to, *rest: to in reachable and deliver(to, *rest)
        network.stop(old)
        await asyncio.sleep(0.1)
        assert cluster.leader().address not in reachable
        await network.client().put("a", "last")
        assert await time_ms(following) < 2 * DELAY_MS_MAXIMUM

    network = TimedNetwork(InMemoryCluster(5).create_cluster())
    network.run(run())


@pytest.mark.parametrize("late", ["TimeoutNow", "RequestVoteResponse"])
def test_the_search_backs_off_during_a_slow_handover(late: str) -> None:
    async def run() -> None:
        client = network.client()
        await client.put("a", "1")
        network.delay_s = slow(late, 0.14)
        network.sent = []
        network.stop(network.cluster.leader())
        assert await time_ms(client.put("a", "2")) > 140
        assert network.sent.count("Hello") <= 6 * 3

    network = TimedNetwork()
    network.run(run())


def test_a_replica_that_announces_its_end_answers_no_server() -> None:
    """Otherwise a new leader would count on it, and could permit a second stop."""
    cluster = InMemoryCluster(3).create_cluster()
    ending, other = (node for node in cluster.nodes.values() if node is not cluster.leader())
    ending.replica.announce_end(cluster.now_us)
    other.replica.ask_to_stop(cluster.now_us, leaves=False)
    cluster.run(500_000)
    assert not other.replica.status(cluster.now_us).may_stop


def test_a_client_that_ignores_the_announcement_waits_no_longer_than_after_a_crash() -> None:
    """Clients up to 0.11.2 do that."""

    def delay_ms(end: Callable[[TimedNetwork], None]) -> float:
        async def run() -> float:
            following = asyncio.create_task(follow(network.client(), "a"))
            await asyncio.sleep(0.6)
            end(network)
            await asyncio.sleep(0.3)
            return await time_ms(asyncio.gather(following, network.client().put("a", "last")))

        with mock.patch("raftudp.client.session.client_session.ALL_WATCHES", -1):
            network = TimedNetwork()
            return network.run(run())

    after_crash_ms = delay_ms(lambda one: one.cluster.cut_off.add(one.cluster.leader().name))
    assert delay_ms(lambda one: one.stop(one.cluster.leader())) <= after_crash_ms + 1


def test_the_next_process_of_a_replica_can_announce_its_end_too() -> None:
    async def run() -> None:
        client = network.client()
        node = network.cluster.leader()
        following = asyncio.create_task(follow(client, "a"))
        await asyncio.sleep(0.1)
        roster = client._link.session.roster
        roster.note_end(roster.servers[node.address], b"an older process")
        await asyncio.sleep(2)
        network.stop(node)
        await asyncio.sleep(0.2)
        await network.client().put("a", "last")
        assert await time_ms(following) < DELAY_MS_MAXIMUM

    network = TimedNetwork()
    network.run(run())
