"""Loads for a server with etcd's API: by etcd's load generator, and those that it can't make."""

import asyncio
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from itertools import cycle
from typing import Any

import uvloop

from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.limits import ETCD_OPERATIONS_MAXIMUM
from tests.suites.performance.comparison.group import Values
from tests.suites.performance.etcd_members import etcd_generator
from tests.suites.performance.grpc_client import (
    CallError,
    Connection,
    connect,
)
from tests.suites.performance.measuring import AbsentError, children_s, processor_s
from tests.suites.performance.sides import TIMEOUT_S, Etcd, output_of

VALUE = b"v" * 64
KEYS = 10_000
CALLERS = 64
OBJECT = b"v" * 2_000
"""About the size of a pod, as Kubernetes stores it."""
WARM_UP_S = 0.2


@dataclass(eq=False)
class Target:
    """One running system."""

    grpc_port: Callable[[], int]
    """This is asked before each measurement, because etcd's leader can change."""
    servers: list[int]
    """The processes in front of the replicas. etcd has none."""
    replicas: list[int]
    http: tuple[int, str] | None = None
    """The port of the HTTP gateway, and a token. etcd has its JSON API on the port for gRPC."""
    keys: int = 0
    """How many keys `fill` has written."""


class EtcdTarget(Etcd):
    """etcd for many loads in a row. Callers go to its leader, which is its best case."""

    def member_command(self, place: int) -> list[str]:
        # Nothing compacts, so long runs with large values would exceed the default quota.
        return [*super().member_command(place), f"--quota-backend-bytes={8 << 30}"]

    def start(self) -> None:
        super().start()
        self.target = Target(lambda: int(self.where[1].rpartition(":")[2]), [], self.processes())


class Meter:
    """Measures the time, and the processor time of a system, from its creation on."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._start = self._read()

    def _read(self) -> tuple[float, ...]:
        used_s = map(processor_s, (self._target.servers, self._target.replicas))
        return time.monotonic(), *used_s, time.process_time() + children_s()

    def result(self, calls: int) -> Values:
        """The rate of calls, and the processor time of one. The servers include the gateways."""
        if not calls:
            raise AbsentError("no call was answered in time: give more --seconds")
        readings = zip(self._start, self._read(), strict=True)
        took_s, *used_s = (end - start for start, end in readings)
        gateways_us, replicas_us, generator_us = (each * 1e6 / calls for each in used_s)
        return {
            "rate_per_s": calls / took_s,
            "servers_us": gateways_us + replicas_us,
            "gateways_us": gateways_us,
            "generator_us": generator_us,
        }


class Generated:
    """A load by etcd's generator. That needs a number of calls, which the last rate decides."""

    def __init__(
        self, words: Sequence[str], clients: int, connections: int, *, watches: int = 0
    ) -> None:
        """With `watches`, each call is a put, and the events of so many watches are counted."""
        self._total, self._each = ("--put-total", watches) if watches else ("--total", 1)
        self._words = [f"--clients={clients}", f"--conns={connections}", *words]
        self._clients = clients
        self._rates: dict[Target, float] = {}

    def __call__(self, target: Target, seconds: float) -> Values:
        if target not in self._rates:  # these runs are also the warm-up
            self._run(target, self._clients)
            self._run(target, round(self._rates[target] * min(seconds, WARM_UP_S)))
        return self._run(target, round(self._rates[target] * seconds))

    def _run(self, target: Target, calls: int) -> Values:
        calls = max(calls, 2 * self._clients)
        command = [etcd_generator(), f"--endpoints=127.0.0.1:{target.grpc_port()}", *self._words]
        meter = Meter(target)
        told = output_of([*command, f"{self._total}={calls}"])
        if errors := told.partition("Error distribution:")[2]:
            raise AbsentError(f"calls of the load generator failed: {' '.join(errors.split())}")
        summary = told.rpartition("Summary:")[2]  # `watch` has an earlier one, for the creation
        # Its own rate is without the time to start and to connect.
        rate_per_s = float(re.findall(r"Requests/sec:\s+(\S+)", summary)[0])
        self._rates[target] = rate_per_s / self._each
        values = meter.result(calls * self._each) | {"rate_per_s": rate_per_s}
        for share in (50, 99):  # it leaves out percentiles for which it has too few calls
            found = re.findall(rf" {share}% in (\S+) secs", summary)
            found = found or re.findall(r"Slowest:\s+(\S+) secs", summary)
            values[f"p{share}_ms"] = float(found[0]) * 1e3
        return values


def key(number: int) -> bytes:
    return b"filled/%09d" % number


def run[T](load: Coroutine[Any, Any, T]) -> T:
    """Run a load to its end. Raises AbsentError."""
    try:
        return uvloop.run(asyncio.wait_for(load, TIMEOUT_S))
    except (CallError, TimeoutError) as error:
        raise AbsentError(f"a call failed: {error!r}") from None


@asynccontextmanager
async def _connections(target: Target, count: int) -> AsyncIterator[list[Connection]]:
    port = target.grpc_port()
    connections = [await connect([port]) for _ in range(count)]
    try:
        yield connections
    finally:
        for connection in connections:
            connection.close()


def fill(target: Target, keys: int) -> None:
    """Write the first so many keys, if they are missing."""
    if target.keys < keys:
        _write_keys(target, target.keys, keys)
        target.keys = keys


def _write_keys(target: Target, first: int, keys: int) -> None:
    starts = iter(range(first, keys, ETCD_OPERATIONS_MAXIMUM))

    async def write(connection: Connection) -> None:
        for start in starts:
            numbers = range(start, min(start + ETCD_OPERATIONS_MAXIMUM, keys))
            puts = [{"request_put": {"key": key(number), "value": VALUE}} for number in numbers]
            await connection.ask("KV/Txn", pb.TxnRequest(success=puts))

    async def load() -> None:
        async with _connections(target, 4) as connections:
            await asyncio.gather(*map(write, connections))

    run(load())


def _by_callers(
    target: Target, seconds: float, call: Callable[[int, Connection], Awaitable[bool]]
) -> Values:
    """Each caller has a number and a connection. `call` returns whether it counts."""

    async def repeat(number: int, connection: Connection, until_s: float) -> int:
        calls = 0
        while time.monotonic() < until_s:
            calls += await call(number, connection)
        return calls

    async def call_for(connections: Sequence[Connection], duration_s: float) -> int:
        until_s = time.monotonic() + duration_s
        return sum(await asyncio.gather(*(repeat(*one, until_s) for one in enumerate(connections))))

    async def load() -> Values:
        async with _connections(target, CALLERS) as connections:
            await call_for(connections, WARM_UP_S)
            meter = Meter(target)
            return meter.result(await call_for(connections, seconds))

    return run(load())


def read_keys(target: Target, seconds: float) -> Values:
    """No two callers read the same key at the same time."""
    fill(target, KEYS)
    requests = cycle([pb.RangeRequest(key=key(number)) for number in range(KEYS)])

    async def read(_number: int, connection: Connection) -> bool:
        response = await connection.ask("KV/Range", next(requests))
        assert response.count == 1
        return True

    return _by_callers(target, seconds, read)


def kubernetes_update(name: bytes, revision: int, value: bytes) -> Any:
    """Write the key if it still has this revision, or else read it."""
    return pb.TxnRequest(
        compare=[{"key": name, "target": "MOD", "result": "EQUAL", "mod_revision": revision}],
        success=[{"request_put": {"key": name, "value": value}}],
        failure=[{"request_range": {"key": name}}],
    )


def update_objects(target: Target, seconds: float) -> Values:
    """Each caller has its own key. Only its first comparison, in the warm-up, may fail."""
    names = [b"/registry/pods/default/pod-%02d" % number for number in range(CALLERS)]
    requests = [kubernetes_update(name, 0, OBJECT) for name in names]

    async def update(number: int, connection: Connection) -> bool:
        response = await connection.ask("KV/Txn", requests[number])
        comparison = requests[number].compare[0]
        if response.succeeded:
            comparison.mod_revision = response.header.revision
        else:
            assert comparison.mod_revision == 0
            comparison.mod_revision = response.responses[0].response_range.kvs[0].mod_revision
        return response.succeeded

    return _by_callers(target, seconds, update)
