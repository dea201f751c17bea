"""Transactions, renewals of leases, and watches.

The load on etcd comes from its own load generator, and that on raftudp from one asyncio program.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from functools import partial

from raftudp import AsyncClient
from tests.suites.performance.api_loads import EtcdTarget, Generated
from tests.suites.performance.comparison.group import Group, Round, Values, pair_of
from tests.suites.performance.figures import Figure
from tests.suites.performance.measuring import processor_s
from tests.suites.performance.python_program import KEYS, VALUE, Measurement, run_tasks
from tests.suites.performance.sides import Raftudp

OUTSTANDING = 64
KEYS_PER_TRANSACTION = 3
TTL_S = 60
WATCHERS = 100
WATCHED = "watched"


class RaftudpCoordination(Raftudp):
    """raftudp with data on disk."""

    def transact(self, seconds: float) -> Values:
        return self._run(seconds, self._transact).values()

    def renew(self, seconds: float) -> Values:
        return self._run(seconds, self._renew).values()

    def _client(self) -> AsyncClient:
        return AsyncClient(list(self.cluster.addresses.values()), key_file=self.cluster.key_file)

    def _run(
        self,
        seconds: float,
        prepare: Callable[[AsyncClient], Awaitable[Callable[[int], Awaitable[object]]]],
    ) -> Figure:
        async def run() -> Figure:
            async with self._client() as client:
                call = await prepare(client)
                return await run_tasks(call, OUTSTANDING, Measurement(seconds, self.processes()))

        return asyncio.run(run())

    @staticmethod
    async def _transact(client: AsyncClient) -> Callable[[int], Awaitable[object]]:
        def call(number: int) -> Awaitable[object]:
            keys = (KEYS[number - place] for place in range(KEYS_PER_TRANSACTION))
            return client.transact(put=dict.fromkeys(keys, VALUE))

        await call(0)
        return call

    @staticmethod
    async def _renew(client: AsyncClient) -> Callable[[int], Awaitable[object]]:
        leased = [await client.put(f"leased-{n}", VALUE, ttl=TTL_S) for n in range(OUTSTANDING)]

        async def call(number: int) -> None:
            place = number % OUTSTANDING
            renewed = await client.renew(f"leased-{place}", leased[place].revision, TTL_S)
            assert renewed, "the lease has expired"

        return call

    def watch(self, seconds: float) -> Values:
        """Write one key for this time. Each change goes to all watches."""

        async def follow(client: AsyncClient, started: asyncio.Semaphore) -> int:
            changes = 0
            async with client.watch(WATCHED) as watch:
                async for change in watch:
                    changes += 1
                    if change.value == b"first":
                        started.release()
                    if change.value == b"last":
                        return changes
            raise AssertionError("a watch does not end by itself")

        async def run() -> Values:
            async with self._client() as client:
                await client.put(WATCHED, "first")
                started = asyncio.Semaphore(0)
                watches = [asyncio.create_task(follow(client, started)) for _ in range(WATCHERS)]
                for _ in watches:
                    await started.acquire()
                servers_s, began = processor_s(self.processes()), time.monotonic()

                async def write() -> None:
                    while time.monotonic() - began < seconds:
                        await client.put(WATCHED, VALUE)

                await asyncio.gather(*(write() for _ in range(OUTSTANDING)))
                await client.put(WATCHED, "last")
                changes = sum(await asyncio.gather(*watches)) - WATCHERS
                took_s = time.monotonic() - began
                used_s = processor_s(self.processes()) - servers_s
                return {"rate_per_s": changes / took_s, "servers_us": used_s * 1e6 / changes}

        return asyncio.run(run())


class EtcdCoordination(EtcdTarget):
    """The same operations with etcd's load generator."""

    def start(self) -> None:
        super().start()
        key = ("--key-size=16", f"--key-space-size={len(KEYS)}")
        self.transact = self._load(
            "txn-put", *key, "--val-size=64", f"--txn-ops={KEYS_PER_TRANSACTION}"
        )
        self.renew = self._load("lease-keepalive")
        streams = ("--streams=10", f"--watch-per-stream={WATCHERS // 10}")
        # Without a rate it fails, so this one is higher than what is possible.
        self.watch = self._load("watch", key[0], *streams, "--put-rate=1000000", watches=WATCHERS)

    def _load(self, *words: str, watches: int = 0) -> Round:
        return partial(Generated(words, OUTSTANDING, OUTSTANDING, watches=watches), self.target)


GROUP = Group(
    lambda _scale: pair_of(RaftudpCoordination(on_disk=True), EtcdCoordination()),
    {
        "own-transaction": lambda side, seconds: side.transact(seconds),
        "own-renewal": lambda side, seconds: side.renew(seconds),
        "own-watch": lambda side, seconds: side.watch(seconds),
    },
)
