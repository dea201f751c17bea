"""Each kind of operation in `InMemoryCluster.run_async`, for tests that disturb it."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

from raftudp.client.client_base import state_of
from raftudp.client.session.change_requests import PendingChanges
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.gateways.shared.settings import GatewaySettings
from raftudp.server.runtime.setting import LogFormat
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GATEWAY_API
from tests.in_memory_async_client import InMemoryAsyncClient
from tests.in_memory_cluster import InMemoryCluster
from tests.in_memory_network import DELAY_S

# When the awaited event comes. By the later time, a waiting request has had an empty answer.
SOON_S = 0.01
LATER_S = 1.2


class Run:
    """Two clients that have made a call. Datagrams count from `begin` on."""

    def __init__(self, directory: Path, lost: int | None) -> None:
        self.cluster = InMemoryCluster(3).create_cluster()
        self.stack = AsyncExitStack()
        self._directory = directory
        self._lost = lost

    async def measure(self, operation: Callable[[Run], Awaitable[object]]) -> float:
        self.one = InMemoryAsyncClient(self.cluster)
        self.other = InMemoryAsyncClient(self.cluster)
        for client in (self.one, self.other):
            await client.put("a", "1")
        async with self.stack:
            self._first = 0
            await operation(self)
            self.datagrams = self.cluster.network.sent[self._first :]
            return self.cluster.network.loop.time() * 1e3

    def begin(self) -> None:
        sent = self.cluster.network.sent
        self._first = len(sent)
        self.cluster.network.delay_s = lambda _: (
            None if len(sent) - 1 - self._first == self._lost else DELAY_S
        )

    async def gateway(self, api: Any) -> None:
        token_file = self._directory / "token"
        token_file.write_text(ADMINISTRATOR_TOKEN)
        file = self.stack.enter_context((self._directory / "log").open("a"))
        log = GatewayLog(LogFormat.JSON, "info", file.fileno())
        gateway = Gateway(GatewaySettings((), None, token_file), self.one, log)
        self.stack.push_async_callback(gateway.close)
        connections = api(gateway)
        self.stack.push_async_callback(connections.close, 0)
        self._listener = await self.cluster.network.loop.create_server(
            connections.new, "127.0.0.1", 0
        )
        self.stack.callback(self._listener.close)

    async def http(self, request: str, body: object = None, until: bytes = b"}") -> bytes:
        reader, writer = await asyncio.open_connection(*self._listener.sockets[0].getsockname())
        self.stack.callback(writer.close)
        text = json.dumps(body) if body else ""
        scheme = "Bearer " if "/v1/" in request else ""
        writer.write(
            f"{request} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(text)}\r\n"
            f"Authorization: {scheme}{ADMINISTRATOR_TOKEN}\r\n\r\n{text}".encode()
        )
        assert b" 200 " in await reader.readline()
        return await reader.readuntil(until)


def call(work: Callable[[Run], Awaitable[object]]) -> Callable[[Run], Awaitable[None]]:
    async def operation(run: Run) -> None:
        run.begin()
        await work(run)

    return operation


async def waited(
    run: Run, waiter: Awaitable[object], event: Callable[[], Awaitable[object]], pause_s: float
) -> None:
    run.begin()
    waiting = asyncio.ensure_future(waiter)
    await asyncio.sleep(pause_s)
    await asyncio.gather(waiting, event())


async def two_writes(run: Run) -> None:
    await run.other.put("a", "2")
    await run.other.put("a", "last")


async def without_a_follower(run: Run) -> None:
    run.cluster.paused.add(run.cluster.follower().name)
    run.begin()
    await two_writes(run)
    assert await run.one.get("a")


async def first_call_with_one_address(run: Run) -> None:
    run.begin()
    await InMemoryAsyncClient(run.cluster, servers=[run.cluster.follower().address]).put("a", "2")


async def several_datagrams(run: Run) -> None:
    run.begin()
    await run.one.put("a", bytes(2_000))
    assert await run.one.get("a")


async def long_write(run: Run) -> None:
    await run.one.put("a", bytes(20_000))  # the client measures its path
    run.begin()
    await run.one.put("a", bytes(20_000))


async def lease(run: Run) -> None:
    run.begin()
    granted = await run.one.grant_lease(60)
    await run.one.renew_lease(granted)
    await run.one.revoke_lease(granted)


async def watch(run: Run, pause_s: float = SOON_S) -> None:
    async def follow() -> None:
        async for change in await run.stack.enter_async_context(run.one.watch("a")):
            if change.value == b"last":
                return

    await waited(run, follow(), partial(two_writes, run), pause_s)


async def watch_of_a_long_value(run: Run) -> None:
    async def follow() -> None:
        async for change in await run.stack.enter_async_context(run.one.watch("a")):
            if change.value == b"last":
                return

    async def write() -> None:
        await run.other.put("a", bytes(3_000))
        await asyncio.sleep(0.01)
        await run.other.put("a", "last")

    await waited(run, follow(), write, SOON_S)


async def watch_at_a_follower(run: Run) -> None:
    """A client with many watches asks any replica."""
    cluster = run.cluster
    follower = state_of(run.one).link.session.roster.server_at(cluster.follower().address)
    with mock.patch.object(PendingChanges, "_choose", return_value=follower):
        await watch(run)


async def mirror(run: Run) -> None:
    run.begin()
    mirrored = await run.stack.enter_async_context(run.one.mirror("a"))
    await two_writes(run)
    await mirrored.sync()
    assert mirrored[b"a"] == b"last"


async def lock(run: Run, pause_s: float = SOON_S) -> None:
    first = run.other.lock("n")
    second = run.one.lock("n")
    await first.acquire()
    await waited(run, second.acquire(), first.release, pause_s)
    await second.release()


async def elected_worker(run: Run) -> None:
    first = run.other.lock("n")
    await first.acquire()
    await waited(run, run.one.run_as_leader("n", lambda _: asyncio.sleep(0)), first.release, SOON_S)


async def job(run: Run) -> None:
    async def work(_: object) -> None:
        queue.stop()

    queue = run.one.queue("jobs/", str)
    await waited(run, queue.work(work), partial(run.other.queue("jobs/", str).put, "x"), 0.06)


async def http_watch(run: Run) -> None:
    await run.gateway(GATEWAY_API)
    events = run.http("GET /v1/watch?prefix=a", until=b"last")
    await waited(run, events, partial(run.http, "PUT /v1/keys/a", "last"), SOON_S)


async def http_lock(run: Run) -> None:
    await run.gateway(GATEWAY_API)
    first = run.other.lock("n")
    await first.acquire()
    await waited(run, run.http("POST /v1/locks/n?wait=9"), first.release, SOON_S)


async def etcd_watch(run: Run) -> None:
    await run.gateway(etcd_api(EtcdSettings()))
    watched = {"key": "YQ==", "start_revision": (await run.one.get("a")).revision}
    events = run.http("POST /v3/watch", {"create_request": watched}, until=b"last")
    write = partial(run.http, "POST /v3/kv/put", {"key": "YQ==", "value": "last"})
    await waited(run, events, write, SOON_S)


async def etcd_lock(run: Run) -> None:
    await run.gateway(etcd_api(EtcdSettings()))
    first, second = [{"name": "bg==", "lease": (await run.other.grant_lease(60)).id} for _ in "12"]
    await run.http("POST /v3/lock/lock", first)
    release = partial(run.other.revoke_lease, first["lease"])
    await waited(run, run.http("POST /v3/lock/lock", second), release, 0.02)


async def handover(run: Run) -> None:
    """As when the leader is stopped."""
    cluster = run.cluster
    old = run.cluster.leader()
    run.begin()
    old.replica.transfer_leadership(cluster.now_us)
    run.cluster.iterate(old)
    await two_writes(run)
    assert cluster.leader() is not old


OPERATIONS = {
    "put": call(two_writes),
    "get": call(lambda run: run.one.get("a")),
    "stale get": call(lambda run: run.one.get("a", stale=True)),
    "list": call(lambda run: run.one.list("")),
    "update": call(lambda run: run.one.update("a", lambda value: value * 2)),
    "increment": call(lambda run: run.one.increment("a")),
    "delete": call(lambda run: run.one.delete("a")),
    "first call": call(lambda run: InMemoryAsyncClient(run.cluster).put("a", "2")),
    "transfer": call(lambda run: run.one.transfer()),
    "quiet watch": partial(watch, pause_s=LATER_S),
    "long lock": partial(lock, pause_s=LATER_S),
} | {
    one.__name__.replace("_", " "): one
    for one in (
        *(without_a_follower, first_call_with_one_address, several_datagrams, lease, watch, mirror),
        *(lock, elected_worker, job, http_watch, http_lock, etcd_watch, etcd_lock, handover),
        *(watch_at_a_follower, watch_of_a_long_value, long_write),
    )
}
IN_EACH_RUN = {"put", "get", "without a follower", "watch", "lock", "first call with one address"}
