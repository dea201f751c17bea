"""Transactions, renewals of leases, and watches.

The load on etcd comes from its own load generator, and that on raftudp from one asyncio program.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from raftudp import AsyncClient
from tests.suites.performance.api_loads import EtcdTarget, Generated
from tests.suites.performance.comparison.group import Group, Round, Values, pair_of
from tests.suites.performance.figures import Figure
from tests.suites.performance.many_watches import WATCHERS
from tests.suites.performance.python_program import KEYS, VALUE, Measurement, run_tasks
from tests.suites.performance.sides import Raftudp

OUTSTANDING = 64
KEYS_PER_TRANSACTION = 3
TTL_S = 60


class RaftudpCoordination(Raftudp):
    """raftudp with data on disk."""

    def transact(self, seconds: float) -> Values:
        return self._run(seconds, self._transact).values()

    def renew_leases(self, seconds: float) -> Values:
        return self._run(seconds, self._renew_leases).values()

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
    async def _renew_leases(client: AsyncClient) -> Callable[[int], Awaitable[object]]:
        leases = [await client.grant_lease(TTL_S) for _ in range(OUTSTANDING)]
        return lambda number: client.renew_lease(leases[number % OUTSTANDING])

    def watch(self, seconds: float) -> Values:
        return self.run_program("many_watches", seconds)


class EtcdCoordination(EtcdTarget):
    """The same operations with etcd's load generator."""

    def start(self) -> None:
        super().start()
        key = ("--key-size=16", f"--key-space-size={len(KEYS)}")
        self.transact = self._load(
            "txn-put", *key, "--val-size=64", f"--txn-ops={KEYS_PER_TRANSACTION}"
        )
        self.renew_leases = self._load("lease-keepalive")
        streams = ("--streams=10", f"--watch-per-stream={WATCHERS // 10}")
        # Without a rate it fails, so this one is higher than what is possible.
        self.watch = self._load("watch", key[0], *streams, "--put-rate=1000000", watches=WATCHERS)

    def _load(self, *words: str, watches: int = 0) -> Round:
        return partial(Generated(words, OUTSTANDING, OUTSTANDING, watches=watches), self.target)


GROUP = Group(
    lambda _scale: pair_of(RaftudpCoordination(on_disk=True), EtcdCoordination()),
    {
        "own-transaction": lambda side, seconds: side.transact(seconds),
        "own-lease": lambda side, seconds: side.renew_leases(seconds),
        "own-watch": lambda side, seconds: side.watch(seconds),
    },
)
