"""Memory follows the living data: a *cycle* creates something with a new name, uses it, and ends it
early. After ten times as many cycles, replicas, gateways and clients hold no more objects.
"""

import asyncio
import gc
import time
from collections import Counter, deque
from types import FunctionType, ModuleType
from typing import Any

import pytest

from raftudp import AsyncClient
from raftudp.formats.encoding.stored_tokens import TokenHash
from raftudp.gateways.etcd.calls.methods import METHODS
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.shared.access.management import rights_from
from raftudp.gateways.shared.access.tokens import (
    TokenRecord,
    encode_record,
    hash_of,
    new_token,
    record_key,
)
from tests.gateways.etcd.raw_http2 import WATCH, RawClient, grpc_fields, message, serve
from tests.gateways.http.conftest import world as world  # noqa: PLC0414  # the fixture
from tests.gateways.http.world import Answer, GatewayWorld
from tests.in_memory_async_client import InMemoryAsyncClient
from tests.in_memory_cluster import InMemoryCluster, Node, Watcher
from tests.marks import thorough

DAY_S = 86_400
TIMEOUT_S = 60
SMALL_LIMITS = {
    "client.session.timers.UNUSED_TIMES_MAXIMUM": 0,
    "core.store.keys.executor.RECEIPT_NUMBERS_KEPT": 0,
    "core.store.sessions.SESSIONS_MAXIMUM": 5,
    "gateways.etcd.context.lease_rights.REMEMBERED_MAXIMUM": 1,
    "gateways.shared.authentication.READS_MAXIMUM": 1,
    "gateways.shared.known_caller.WRITERS_MAXIMUM": 2,
    "server.replica.expiry.ttl_expiry.SWEEP_SLACK": 0,
}
"""The first cycles fill these tables."""
LIMITED = {"ChangeLog", "Log", "Leadership.rounds_sent_us", "Leadership.rounds_committed"}
"""These tables are not counted. Their limits are `HistoryLimits`, `Compaction`, `ROUNDS_KEPT`."""
OUTSIDE = (
    type,
    ModuleType,
    asyncio.AbstractEventLoop,
    asyncio.Handle,
    GatewayWorld,
    InMemoryCluster,
    Node,
    Watcher,
)
ETCD_METHODS = {method.name.partition("/")[2]: method for method in METHODS}


def references(*roots: object) -> Counter[str]:
    """Count the references that can be reached from the roots, by the attribute that holds them."""
    counts: Counter[str] = Counter()
    seen: dict[int, object] = {}
    waiting = deque(("root", root) for root in roots)
    while waiting:
        place, one = waiting.popleft()
        kind = type(one)
        if place in LIMITED or kind.__name__ in LIMITED:
            continue
        counts[place] += 1
        if id(one) in seen or isinstance(one, OUTSIDE):
            continue
        seen[id(one)] = one
        if isinstance(one, FunctionType):
            waiting += ((place, cell) for cell in one.__closure__ or ())
            continue
        fields = {}
        if kind.__module__.startswith(("raftudp", "tests")):
            fields = {name: getattr(one, name, None) for name in getattr(kind, "__slots__", ())}
            fields |= getattr(one, "__dict__", {})
        names = {id(value): f"{kind.__name__}.{name}" for name, value in fields.items()}
        named = {*names, id(getattr(one, "__dict__", fields))} if fields else ()
        waiting += ((names[id(value)], value) for value in fields.values())
        waiting += ((place, other) for other in gc.get_referents(one) if id(other) not in named)
    return counts


class Deployment:
    """Three replicas, both gateways and a client. Each request has a new connection."""

    def __init__(self, world: GatewayWorld) -> None:
        self.world = world
        world.store = InMemoryCluster(3).create_cluster()
        self.http_gateway = world.gateway(timeout_s=TIMEOUT_S)
        self.etcd_gateway = serve(world, timeout_s=TIMEOUT_S)
        self.client = world.run(self._start())
        world.stack.callback(lambda: world.run(self.client.close()))

    async def _start(self) -> InMemoryAsyncClient:
        return InMemoryAsyncClient(self.world.store, TIMEOUT_S)

    def http(self, request: str, *arguments: Any, token: str = "", status: int = 200) -> Answer:
        call = self.http_gateway.begin(request, *arguments, token=token)
        with call.socket:
            answer = call.answer()
        assert answer.status == status, answer.body
        return answer

    def etcd(self, call: str, token: str = "", **fields: Any) -> Any:
        method = ETCD_METHODS[call]
        caller = RawClient(self.world, self.etcd_gateway)
        headers = grpc_fields("", {":path": method.path} | ({"token": token} if token else {}))
        with caller.socket:
            response = caller.call(headers, message(method.request(**fields)))
        assert response.status == 0, response
        return response.messages(getattr(pb, f"{call}Response"))[0]

    def add_token(self, name: str) -> str:
        token = new_token(name)
        record = TokenRecord(name, rights_from([name], [name], ()), (TokenHash(hash_of(token)),))
        self.world.run(self.client.put(record_key(name), encode_record(record)))
        return token

    def remove_token(self, name: str) -> None:
        self.world.run(self.client.delete(record_key(name)))

    def run(self, numbers: range) -> dict[str, Counter[str]]:
        """Run cycles, let short times pass, and count."""
        world = self.world
        store = self.world.store
        for number in numbers:
            if number == numbers[-1]:  # some tables drop old entries only when they are used
                self._rest()
            for cycle in PYTHON_CYCLES:
                world.run(cycle(self.client, f"{cycle.__name__}-{number}"))
            for cycle in (*HTTP_CYCLES, *ETCD_CYCLES):
                cycle(self, f"{cycle.__name__}-{number}")
        self._rest()
        gc.collect()  # for weak tables
        return {
            "leader": references(store.leader().replica),
            "follower": references(store.follower().replica),
            "HTTP gateway": references(self.http_gateway),
            "etcd gateway": references(self.etcd_gateway),
            "client": references(self.client),
            "tasks": Counter(tasks=len(asyncio.all_tasks(world.loop))),
        }

    def _rest(self) -> None:
        gateways = (self.http_gateway, self.etcd_gateway)
        self.world.until(lambda: not any(one.connections.open for one in gateways))
        for _ in range(11):
            self.world.store.run(1_000_000)
            self.world.skip(6)
        for client in (self.client, *(one.client for one in gateways)):
            client.listed.clear()


async def python_keys(client: AsyncClient, name: str) -> None:
    await client.put(name, "1", ttl=30 * DAY_S)
    await client.renew(name, (await client.get(name)).revision, ttl=DAY_S)
    await client.delete(name)
    await client.put(f"{name}/a", "1", ttl=DAY_S)
    await client.transact(put={f"{name}/a": "lasting"})
    await client.increment(f"{name}/counter", ttl=DAY_S)
    await client.list(name)
    await client.delete_prefix(name)


async def python_lease(client: AsyncClient, name: str) -> None:
    async with client.lease(DAY_S) as lease:
        await client.put(name, "1", lease=lease)
        await client.renew_lease(lease)


async def python_lock(client: AsyncClient, name: str) -> None:
    async with client.lock(name, ttl=3_600):
        await client.holder(name)


async def python_watch(client: InMemoryAsyncClient, name: str) -> None:
    await client.put(name, "1")
    async with client.watch(name) as watch, client.mirror(name):
        await anext(watch)
        await client.delete(name)
        client.replicas.run(100_000)
        await anext(watch)


async def python_job(client: AsyncClient, name: str) -> None:
    queue = client.queue(f"{name}/", int, ttl=3_600)
    await queue.put(1)
    await queue.work(lambda _: asyncio.sleep(0), until_empty=True)
    await client.delete_prefix(name)


async def python_client(client: InMemoryAsyncClient, name: str) -> None:
    async with InMemoryAsyncClient(client.replicas, TIMEOUT_S) as new:
        await python_lock(new, name)


def http_keys(at: Deployment, name: str) -> None:
    at.http(f"PUT /v1/keys/{name}?ttl={DAY_S}", b"1")
    watch = at.http_gateway.begin(f"GET /v1/watch?prefix={name}")
    with watch.socket:
        watch.events(b"ready")
        at.http(f"GET /v1/keys/{name}")
        at.http(f"DELETE /v1/keys/{name}")


def http_lease_and_lock(at: Deployment, name: str) -> None:
    lease = at.http(f"POST /v1/leases?ttl={DAY_S}")["lease"]
    at.http(f"PUT /v1/keys/{name}?lease={lease}", b"1")
    token = at.http(f"POST /v1/locks/{name}?ttl=3600")["token"]
    at.http(f"POST /v1/locks/{name}", status=409)
    at.http(f"PUT /v1/locks/{name}?token={token}&ttl=3600")
    at.http(f"DELETE /v1/locks/{name}?token={token}")
    at.http(f"PUT /v1/leases/{lease}")
    at.http(f"DELETE /v1/leases/{lease}")


def http_token(at: Deployment, name: str) -> None:
    token = at.add_token(name)
    at.http(f"PUT /v1/keys/{name}", b"1", token=token)
    at.http(f"DELETE /v1/keys/{name}", token=token)
    at.http("POST /v1/session", {"code": at.http("POST /v1/codes", token=token)["code"]})
    at.remove_token(name)


def etcd_lease_and_watch(at: Deployment, name: str) -> None:
    key = name.encode()
    token = at.add_token(name)
    lease = at.etcd("LeaseGrant", token, TTL=DAY_S).ID
    watcher = RawClient(at.world, at.etcd_gateway)
    with watcher.socket:
        create = message(pb.WatchRequest(create_request={"key": key}))
        watch = watcher.responses[watcher.begin(WATCH, create, ends=False)]
        watcher.until(lambda: watch.body)
        at.etcd("Put", token, key=key, lease=lease)
        at.world.store.run(100_000)
        watcher.until(lambda: key in watch.body)
    at.etcd("LeaseKeepAlive", token, ID=lease)
    at.etcd("Range", token, key=key)
    at.etcd("LeaseRevoke", token, ID=lease)
    at.remove_token(name)


def etcd_lock_and_election(at: Deployment, name: str) -> None:
    lease = at.etcd("LeaseGrant", TTL=DAY_S).ID
    at.etcd("Unlock", key=at.etcd("Lock", name=name.encode(), lease=lease).key)
    at.etcd("Resign", leader=at.etcd("Campaign", name=name.encode(), lease=lease).leader)
    at.etcd("LeaseRevoke", ID=lease)


PYTHON_CYCLES = [python_keys, python_lease, python_lock, python_watch, python_job, python_client]
HTTP_CYCLES = [http_keys, http_lease_and_lock, http_token]
ETCD_CYCLES = [etcd_lease_and_watch, etcd_lock_and_election]


@pytest.mark.timeout(900)
@pytest.mark.parametrize("count", [2, *thorough(4), pytest.param(30, marks=pytest.mark.release)])
def test_cycles_leave_nothing_behind(
    world: GatewayWorld, monkeypatch: pytest.MonkeyPatch, count: int
) -> None:
    """The smallest leak is one reference for each cycle."""
    for name, limit in SMALL_LIMITS.items():
        monkeypatch.setattr(f"raftudp.{name}", limit)
    time_of_day = time.time
    monkeypatch.setattr(time, "time", lambda: time_of_day() + world.skipped_s)
    deployment = Deployment(world)
    more = range(count, 10 * count)
    before = deployment.run(range(count))
    after = deployment.run(more)
    grown = {
        holder: (counts - before[holder]).most_common(8)
        for holder, counts in after.items()
        if counts.total() - before[holder].total() >= 0.9 * len(more)
    }
    assert not grown, str(grown)
