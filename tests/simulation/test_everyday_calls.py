"""On a healthy, idle cluster, no everyday call waits for a timer.

Here, work takes no time and a datagram a microsecond. So all requests of a call together take less
than the shortest timer.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from itertools import pairwise
from random import Random
from typing import Final

import pytest

from raftudp import AsyncClient
from raftudp.client.queues.async_queue import AsyncJob, AsyncJobQueue
from raftudp.client.queues.queue_keys import QueueKeys
from raftudp.server.replica.expiry.ticks import TICK_INTERVAL_US
from raftudp.simulation.applications.answer_faults import AnswerFaults
from raftudp.simulation.applications.client_process import ClientProcess
from raftudp.simulation.environment.links import Uplink
from raftudp.simulation.network import network
from raftudp.simulation.servers.process import Process
from tests.simulation.linked_cluster import MBIT, LinkedCluster

LINK: Final = Uplink(rtt_us=0, bytes_per_second=100_000 * MBIT)
SHORTEST_TIMER_US: Final = 1_000
ROUNDS: Final = range(8)

type CallLoop = Callable[[ClientProcess], AsyncIterator[None]]
"""It yields after each round."""


async def nothing(_: object) -> None:
    pass


async def lock(client: AsyncClient) -> None:
    async with client.lock("lock"):
        pass


async def present(client: AsyncClient) -> None:
    async with client.present("nodes/a", "here"):
        pass


async def kept_lease(client: AsyncClient) -> None:
    async with client.lease(10) as lease:
        await client.put("key", "value", lease=lease)


async def renewals(ttl: int, process: ClientProcess) -> AsyncIterator[None]:
    leases = [await process.client.grant_lease(ttl) for _ in ROUNDS]
    has_ticked = asyncio.Event()  # only then is the renewal of a long lease logged
    asyncio.get_running_loop().call_later(TICK_INTERVAL_US / 1e6 + 1, has_ticked.set)
    await has_ticked.wait()
    for lease in leases:
        await process.client.renew_lease(lease)
        yield


async def watch(process: ClientProcess) -> AsyncIterator[None]:
    await process.client.put("key", "first")
    async with process.client.watch("key") as changes:
        await anext(changes)
        for _ in ROUNDS:
            await asyncio.gather(anext(changes), process.client.put("key", "value"))
            yield


async def mirror(key: str, process: ClientProcess) -> AsyncIterator[None]:
    async with process.client.mirror("settings/") as settings:
        for _ in ROUNDS:
            await process.client.put(key, "value")
            await settings.sync()
            yield


async def jobs(concurrency: int, process: ClientProcess) -> AsyncIterator[None]:
    keys: QueueKeys[str] = QueueKeys(
        process.client,
        "jobs/",
        str,
        attempts=1,
        retry_delay=1,
        ttl=10,
        surroundings=process.surroundings,
    )
    queue = AsyncJobQueue(keys, str)
    started: asyncio.Queue[AsyncJob[str]] = asyncio.Queue()
    worker = asyncio.create_task(queue.work(started.put, concurrency=concurrency))
    for _ in ROUNDS:
        await queue.put("job")
        await started.get()
        yield
    queue.stop()
    await worker


def repeated(call: Callable[[AsyncClient], Awaitable[object]]) -> CallLoop:
    async def loop(process: ClientProcess) -> AsyncIterator[None]:
        for _ in ROUNDS:
            await call(process.client)
            yield

    return loop


LOOPS: Final[dict[str, CallLoop]] = {
    "put": repeated(lambda client: client.put("key", "value")),
    "get": repeated(lambda client: client.get("key")),
    "update": repeated(lambda client: client.update("key", lambda old: (old or b"") + b".")),
    "increment": repeated(lambda client: client.increment("counter")),
    "lock": repeated(lock),
    "lock with a waiter": repeated(lambda client: asyncio.gather(lock(client), lock(client))),
    "election": repeated(lambda client: client.run_as_leader("leader", nothing)),
    "present": repeated(present),
    "lease": repeated(kept_lease),
    "renewal": partial(renewals, 10),
    "renewal of a long lease": partial(renewals, 3_600),
    "watch": watch,
    "sync": partial(mirror, "settings/level"),
    "sync after another key": partial(mirror, "other"),
    "jobs": partial(jobs, 1),
    "jobs with idle workers": partial(jobs, 3),
}


@pytest.mark.parametrize("name", LOOPS)
def test_a_call_takes_only_the_time_of_its_requests(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = LinkedCluster()
    cluster.set_links(LINK)
    monkeypatch.setattr(network, "DELAY_US_MINIMUM", 1)
    monkeypatch.setattr(Process, "_spend_time", lambda *_: None)
    ends_us: list[int] = []

    async def program(process: ClientProcess) -> None:
        ends_us.extend([cluster.schedule.now_us async for _ in LOOPS[name](process)])

    environment = cluster._new_environment(cluster.pods.wanted)
    faults = AnswerFaults(Random(0), cluster.pods)
    process = ClientProcess("program", environment, cluster._callers, faults, program)
    cluster.wait_until(lambda: not process.is_alive)
    # The first round is left out: it finds the leader and opens a session.
    took_us = [end - start for start, end in pairwise(ends_us)]
    assert max(took_us) < SHORTEST_TIMER_US, took_us
