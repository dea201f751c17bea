"""A replica is told to stop during each everyday operation, and the caller hardly notices.

`pytest -s` prints the longest delay of each operation.
"""

import asyncio
from collections.abc import Awaitable
from pathlib import Path
from typing import Any

import pytest

from raftudp.client.client_base import state_of
from raftudp.server.replica.requests.lock_queues import REJOIN_US
from raftudp.server.replica.requests.watch_requests import TICK_US
from raftudp.server.runtime.stopping.graceful_shutdown import ANNOUNCEMENT_US, GracefulShutdown
from tests.client.delays import follow, slow
from tests.client.timed_operations import IN_EACH_RUN, OPERATIONS, Run
from tests.in_memory_async_client import InMemoryAsyncClient
from tests.in_memory_cluster import InMemoryCluster, Node, timed

DELAY_MS_MAXIMUM = 50
STARTS_MS = {"leader": (-400, -100, 0, 2, 11, 700), "follower": (-48, 0)}
"""When the stop begins, counted from the beginning of the operation."""
WITH_WAITERS = {"lock", "long lock", "elected worker", "http lock"}
"""A new leader lets the waiters for a lock ask again first, so that they keep their order."""
IMPOSSIBLE = {("without a follower", "leader"), ("handover", "follower")}
"""The first would leave no majority. In the second, leadership returns from the stopping server."""


def stop(cluster: InMemoryCluster, node: Node) -> None:
    """Begin to stop a replica, with the steps that its event loop takes after SIGTERM."""
    loop = asyncio.get_running_loop()
    replica = node.replica
    shutdown = GracefulShutdown(cluster.now_us, 10**7, leaves=False, peers=cluster.nodes)

    def take_step() -> None:
        status = replica.status(cluster.now_us)
        if shutdown.should_announce_end(status):
            replica.announce_end(cluster.now_us)
            loop.call_later(ANNOUNCEMENT_US / 1e6, cluster.paused.add, node.name)
        else:
            if shutdown.should_transfer_leadership(status, cluster.now_us):
                shutdown.note_transfer(cluster.now_us)
                replica.transfer_leadership(cluster.now_us)
            loop.call_later(0.005, take_step)
        cluster.iterate(node)

    replica.ask_to_stop(cluster.now_us, leaves=False)
    take_step()


async def time_ms(work: Awaitable[object]) -> float:
    clock = asyncio.get_running_loop().time
    began_s = clock()
    await work
    return (clock() - began_s) * 1e3


def duration_ms(name: str, directory: Path, role: str | None = None, start_ms: int = 0) -> float:
    async def operation(run: Run) -> None:
        nonlocal took_ms
        if role is not None:
            cluster = run.cluster
            others = [node for node in cluster.nodes.values() if node is not cluster.leader()]
            # Some operations depend on the first follower.
            node = cluster.leader() if role == "leader" else others[-1]
            cluster.network.loop.call_later(max(start_ms, 0) / 1e3, stop, cluster, node)
        await asyncio.sleep(max(-start_ms, 0) / 1e3)
        took_ms = await time_ms(OPERATIONS[name](run))

    took_ms = 0.0
    run = Run(directory, None)
    run.cluster.run_async(run.measure(operation))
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
        client = InMemoryAsyncClient(cluster)
        writer = InMemoryAsyncClient(cluster)
        queue = InMemoryAsyncClient(cluster).queue("jobs/", str)
        watches = [follow(client, "a" * (1 + length)) for length in range(count)]
        waiting = asyncio.gather(queue.work(work), *watches)
        await asyncio.sleep(2)
        stop(cluster, cluster.nodes[name])
        await asyncio.sleep(0.3)
        assert name in cluster.paused
        await writer.put("a" * count, "last")
        await writer.queue("jobs/", str).put("x")
        assert await time_ms(waiting) < DELAY_MS_MAXIMUM

    queue: Any = None
    cluster = InMemoryCluster(3).create_cluster()
    cluster.run_async(run())


@pytest.mark.parametrize("name", ["ss-0", "ss-1", "ss-2"])
def test_a_busy_program_never_pauses(cluster: InMemoryCluster, name: str) -> None:
    async def step(changes: Any) -> None:
        await writer.put("a", "1")
        await anext(changes)
        await reader.get("a", stale=True)

    async def run() -> None:
        async with InMemoryAsyncClient(cluster).watch("a") as watch:
            cluster.network.loop.call_later(0.1, stop, cluster, cluster.nodes[name])
            while cluster.network.loop.time() < end_s:
                assert await time_ms(step(aiter(watch))) < DELAY_MS_MAXIMUM
        assert name in cluster.paused

    writer = InMemoryAsyncClient(cluster)
    reader = InMemoryAsyncClient(cluster)
    end_s = cluster.now_us / 1e6 + 0.5
    cluster.run_async(run())


@pytest.mark.parametrize("seed", range(6))
def test_a_watch_does_not_wait_for_unreachable_servers_in_turn(seed: int) -> None:
    """The client can reach only the leader and one of its four followers."""

    async def run() -> None:
        old = cluster.leader()
        client = InMemoryAsyncClient(cluster)
        await client.get("a")
        state_of(client).link.session._random.seed(seed)
        following = asyncio.create_task(follow(client, "a"))
        await asyncio.sleep(2)
        reachable = {old.address, cluster.follower().address}
        own_link = state_of(client).link
        deliver = own_link._deliver_request
        own_link._deliver_request = lambda to, *rest: to in reachable and deliver(to, *rest)
        stop(cluster, old)
        await asyncio.sleep(0.1)
        assert cluster.leader().address not in reachable
        await InMemoryAsyncClient(cluster).put("a", "last")
        assert await time_ms(following) < 2 * DELAY_MS_MAXIMUM

    cluster = InMemoryCluster(5).create_cluster()
    cluster.run_async(run())


@pytest.mark.parametrize("late", ["TimeoutNow", "RequestVoteResponse"])
@timed
async def test_the_search_backs_off_during_a_slow_handover(
    cluster: InMemoryCluster, late: str
) -> None:
    client = InMemoryAsyncClient(cluster)
    await client.put("a", "1")
    cluster.network.delay_s = slow(late, 0.14)
    cluster.network.sent = []
    stop(cluster, cluster.leader())
    assert await time_ms(client.put("a", "2")) > 140
    assert cluster.network.sent.count("Hello") <= 6 * 3


def test_a_replica_that_announces_its_end_answers_no_server(cluster: InMemoryCluster) -> None:
    """Otherwise a new leader would count on it, and could permit a second stop."""
    ending, other = (node for node in cluster.nodes.values() if node is not cluster.leader())
    ending.replica.announce_end(cluster.now_us)
    other.replica.ask_to_stop(cluster.now_us, leaves=False)
    cluster.run(500_000)
    assert not other.replica.status(cluster.now_us).may_stop


@timed
async def test_the_next_process_of_a_replica_can_announce_its_end_too(
    cluster: InMemoryCluster,
) -> None:
    client = InMemoryAsyncClient(cluster)
    node = cluster.leader()
    following = asyncio.create_task(follow(client, "a"))
    await asyncio.sleep(0.1)
    roster = state_of(client).link.session.roster
    roster.note_end(roster.servers[node.address], b"an older process")
    await asyncio.sleep(2)
    stop(cluster, node)
    await asyncio.sleep(0.2)
    await InMemoryAsyncClient(cluster).put("a", "last")
    assert await time_ms(following) < DELAY_MS_MAXIMUM
