"""Overload: the best rate of writes or reads, and then ten times that load.

The best rate is the better one of 100 and 1,000 outstanding requests, on 10 connections or clients.
Then there are 100 of those, with up to 100 outstanding requests each. Through etcd's API, new
requests arrive at ten times the best rate. One that finds all 10,000 places taken is not sent.
raftudp's own client repeats refused requests itself, so all its places are always taken. At the
end, all callers leave without waiting for their answers.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, suppress
from itertools import cycle

from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.operations.benchmark.load import Level, LoadGenerator
from raftudp.operations.benchmark.workload import Workload
from tests.suites.performance.stress.grpc_client import Call, Connection, encoded
from tests.suites.performance.stress.keys import put_all
from tests.suites.performance.stress.systems import RaftudpSystem
from tests.suites.performance.stress.trial import Trial

KEYS, CALLERS, PLACES, FACTOR = 10_000, 10, 100, 10
"""`PLACES`: the outstanding requests of one caller."""
BEST_S, OVERLOAD_S, RECOVERY_S = 1.5, 8.0, 3.0
RISE_S = 2.0
"""The first part of an overload does not count for its rate, because the queues still fill."""
TICK_S = 0.01
NORMAL_WAIT_S = 0.1
"""The latency is normal again when no later small write waits longer."""


class ApiLoad:
    """Requests through etcd's API. They are encoded in advance, and answers are not decoded."""

    def __init__(self, trial: Trial, method: str, requests: Iterator[bytes]) -> None:
        self._trial, self._method, self._requests = trial, method, requests
        self.sent = self.done = 0

    def _send(self, connection: Connection, then: Callable[[], object]) -> None:
        def end(error: str | None) -> None:
            if error is None:
                self.done += 1
            else:
                self._trial.refused[error] += 1
            then()

        if not connection.is_closed:
            connection.open(self._method, call := Call(len, end))
            connection.send(call, next(self._requests), is_last=True)
            self.sent += 1

    async def rate_with(self, outstanding: int) -> float:
        """The rate if each answer is followed by the next request."""
        connections, is_over = [await self._trial.connect() for _ in range(CALLERS)], False

        def repeat(connection: Connection) -> None:
            if not is_over:
                self._send(connection, lambda: repeat(connection))

        began_s, before = time.monotonic(), self.done
        for connection in connections * (outstanding // CALLERS):
            repeat(connection)
        await asyncio.sleep(BEST_S)
        is_over = True
        while any(connection.calls for connection in connections):
            await asyncio.sleep(TICK_S)
        return (self.done - before) / (time.monotonic() - began_s)

    async def offer(self, connections: list[Connection], rate_per_s: float) -> float:
        """The rate of successful requests if new ones arrive at this rate."""
        began_s, arrived, turns = time.monotonic(), 0, cycle(connections)
        while (passed_s := time.monotonic() - began_s) < OVERLOAD_S:
            if passed_s < RISE_S:
                self.sent = self.done = 0
            new = int(passed_s * rate_per_s) - arrived
            arrived += new
            for _, connection in zip(connections, turns, strict=False):
                for _ in range(taken := min(new, PLACES - len(connection.calls))):
                    self._send(connection, lambda: None)
                if not (new := new - taken):
                    break
            await asyncio.sleep(TICK_S)
        self._trial.notes.append(f"{self.sent / (passed_s - RISE_S):,.0f} a second were sent")
        return self.done / (passed_s - RISE_S)


async def _overload(trial: Trial, best_per_s: float, run: Callable[[], Awaitable[float]]) -> None:
    async with trial.observed(planned_s=OVERLOAD_S, afterwards_s=RECOVERY_S):
        own_s = time.process_time()
        rate_per_s = await run()
        share = f"{rate_per_s / max(best_per_s, 1):.0%} of the best rate"
        trial.notes.insert(0, f"{share}: {rate_per_s:,.0f} of {best_per_s:,.0f} a second")
        trial.notes.append(f"the load generator took {time.process_time() - own_s:.1f} s")
    waits = [wait for waits in trial.waits.values() for wait in waits]
    late = [wait for wait in waits if wait.seconds > NORMAL_WAIT_S]
    normal_s = max([trial.ended_s, *(wait.ended_s for wait in late)]) - trial.ended_s
    is_normal = all(wait.is_done for wait in late)
    trial.notes.insert(1, f"{'normal' if is_normal else 'not normal'} after {normal_s:.1f} s")


async def through_the_api(trial: Trial, *, reads: bool) -> None:
    trial.what = f"ten times too many {'reads' if reads else 'writes'} through etcd's API"
    puts = Workload(16, 64, 0, KEYS).puts()
    await put_all(trial, (put.key for put in puts), puts[0].value)
    if reads:
        requests = [encoded(pb.RangeRequest(key=put.key)) for put in puts]
    else:
        requests = [encoded(pb.PutRequest(key=put.key, value=put.value)) for put in puts]
    load = ApiLoad(trial, "KV/Range" if reads else "KV/Put", cycle(requests))
    best_per_s = max([await load.rate_with(count) for count in (PLACES, CALLERS * PLACES)])
    trial.disconnect()
    connections = [await trial.connect() for _ in range(FACTOR * CALLERS)]
    await _overload(trial, best_per_s, lambda: load.offer(connections, FACTOR * best_per_s))


class _TimeIsOverError(Exception):
    """Ends `LoadGenerator.run`, which would wait for the last answers."""


async def with_own_clients(trial: Trial, *, reads: bool) -> None:
    trial.what = f"ten times too many {'reads' if reads else 'writes'} from raftudp's own client"
    assert isinstance(trial.system, RaftudpSystem)
    cluster, workload = trial.system.cluster, Workload(16, 64, float(reads), KEYS)
    puts = workload.puts()
    await put_all(trial, (put.key for put in puts), puts[0].value)
    servers = [*cluster.addresses.values()]
    load = LoadGenerator(servers, cluster.key_file, clients=FACTOR * CALLERS, timeout_us=10_000_000)

    def best_rate() -> float:
        if error := load.open(cycle(puts), lambda: None):
            raise error
        rates = []
        for level in (Level(CALLERS, PLACES), Level(CALLERS, CALLERS * PLACES)):
            load.run(workload.operations(puts), level, BEST_S, among=slice(CALLERS))
            rates.append(level.rate(level.reads if reads else level.writes))
        return max(rates)

    def overload() -> float:
        level = Level(FACTOR * CALLERS, FACTOR * CALLERS * PLACES)
        tally = level.reads if reads else level.writes

        def tick() -> None:
            if level.seconds < RISE_S:
                tally.done = 0
            if level.seconds >= OVERLOAD_S:
                raise _TimeIsOverError

        with suppress(_TimeIsOverError):
            load.run(workload.operations(puts), level, None, tick)
        trial.refused.update(tally.errors)
        return tally.done / (level.seconds - RISE_S)

    with closing(load):
        best_per_s = await asyncio.to_thread(best_rate)
        await _overload(trial, best_per_s, lambda: asyncio.to_thread(overload))
