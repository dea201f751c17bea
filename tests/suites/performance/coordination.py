"""What transactions, renewals of leases and watches cost, compared with etcd.

    python -m tests.suites.performance.coordination

Both systems take turns. Rates depend on the other programs of the machine, processor times less so.
The load on etcd comes from its own load generator, and that on raftudp from one asyncio program.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import NamedTuple

from raftudp import AsyncClient
from raftudp_shell.signals import ending_by_signals
from tests.suites.performance.etcd_members import etcd_generator
from tests.suites.performance.figures import Figure, Spread, ratio, table
from tests.suites.performance.measuring import AbsentError, in_turn, processor_s, tell
from tests.suites.performance.python_program import KEYS, VALUE, Measurement, run_tasks
from tests.suites.performance.sides import Etcd, Load, Raftudp, comparison_parser

SYSTEMS = ("raftudp", "etcd")
OUTSTANDING = 64
KEYS_PER_TRANSACTION = 3
TTL_S = 60
WATCHERS = 100
WATCHED = "watched"
OPERATIONS = (
    f"transaction of {KEYS_PER_TRANSACTION} keys",
    "renewal of a lease",
    f"change for each of {WATCHERS} watches",
)


class Cost(NamedTuple):
    """The result of one measurement."""

    rate_per_s: float
    servers_us: float
    """The processor time of all servers for one operation."""


Measure = Callable[[float], Cost | Figure]


class RaftudpCoordination(Raftudp):
    """raftudp with data on disk."""

    def measures(self) -> tuple[Measure, ...]:
        """A function for each of `OPERATIONS`."""
        return (
            lambda seconds: self._run(seconds, self._transact),
            lambda seconds: self._run(seconds, self._renew),
            self._watch,
        )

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

    def _watch(self, seconds: float) -> Cost:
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

        async def run() -> Cost:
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
                return Cost(changes / took_s, used_s * 1e6 / changes)

        return asyncio.run(run())


class EtcdCoordination(Etcd):
    """The same operations with etcd's load generator."""

    def measures(self) -> tuple[Measure, ...]:
        """A function for each of `OPERATIONS`."""
        key = ("--key-size=16", f"--key-space-size={len(KEYS)}")
        transaction = ("txn-put", *key, "--val-size=64", f"--txn-ops={KEYS_PER_TRANSACTION}")
        watches = ("--streams=10", f"--watch-per-stream={WATCHERS // 10}")
        # Without a rate it fails, so this one is higher than what is possible.
        watch = ("watch", "--key-size=16", *watches, "--put-rate=1000000")
        run = partial(self.run_for, load=Load("write", OUTSTANDING, OUTSTANDING))
        return (
            partial(run, words=[*transaction, "--total"]),
            partial(run, words=["lease-keepalive", "--total"]),
            partial(run, words=[*watch, "--put-total"], each=WATCHERS),
        )


def measure(rounds: int, seconds: float) -> str:
    """A table with a row for each operation."""
    etcd_generator()  # if it is missing, start nothing
    costs: dict[tuple[str, str], list[Cost | Figure]] = {}
    for _, system in in_turn(rounds, SYSTEMS):
        side = EtcdCoordination() if system == "etcd" else RaftudpCoordination(on_disk=True)
        with side:
            for name, run in zip(OPERATIONS, side.measures(), strict=True):
                cost = run(seconds)
                costs.setdefault((system, name), []).append(cost)
                tell(f"{system}, {name}: {cost.rate_per_s:,.0f} a second")
    rows = []
    for name in OPERATIONS:
        row = [name]
        for field in Cost._fields:
            our, their = ([getattr(cost, field) for cost in costs[each, name]] for each in SYSTEMS)
            row += [Spread.of(our).text(0), Spread.of(their).text(0), ratio(our, their).text(2)]
        rows.append(row)
    heads = ["operation", "raftudp, per second", "etcd", "ratio", "raftudp, servers, us", "etcd"]
    return table([*heads, "ratio"], rows)


def main() -> None:
    options = comparison_parser(__doc__).parse_args()
    with ending_by_signals():
        try:
            print(measure(options.rounds, options.seconds))
        except AbsentError as error:
            sys.exit(f"not measured: {error}")


if __name__ == "__main__":
    main()
