"""Loads with many watches, through etcd's API or the HTTP gateway. Each checks that every watch
gets as many events as were written, and its responses in order.
"""

import asyncio
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import batched, count
from statistics import median
from typing import NamedTuple

import uvloop

from raftudp.core.store.keys.intervals import prefix_end
from raftudp.gateways.etcd.protocol.messages import pb
from tests.suites.performance import grpc_client
from tests.suites.performance.measuring import AbsentError, processor_s
from tests.suites.performance.sides import VALUE, Etcd, Gateways

QUIET_S = 0.2
"""The pause before a change that follows a quiet time."""
ARRIVAL_S = 60
_PREFIXES = (f"watched-{number}/".encode() for number in count())
"""Each turn has keys of its own, so that its watches get no event of another turn."""


class Crowd(NamedTuple):
    """The watches and writers of a load."""

    watches: int
    connections: int
    keys: int = 0
    """The number of single keys among which the watches are divided. With 0, all watch a prefix."""
    writers: int = 1
    value: bytes = VALUE
    with_previous: bool = False
    is_http: bool = False
    """Whether raftudp's watches use the HTTP gateway. Each then has a connection of its own."""

    def times(self, scale: float) -> Crowd:
        """The same load with more or fewer watches and connections."""
        watches = max(round(self.watches * scale), 1)
        connections = max(round(self.connections * scale), 1)
        return self._replace(watches=watches, connections=connections)


class Tally:
    """Counts the events that are due, and those that have arrived."""

    def __init__(self) -> None:
        self.due = 0
        self.arrived = 0
        self._revisions: dict[object, int] = {}
        self._counts: dict[object, int] = {}
        self._fault: str | None = None
        self._has_all = asyncio.Event()

    def add(self, watch: object, first_revision: int, last_revision: int, events: int) -> None:
        """Count the events of one response."""
        if first_revision <= self._revisions.get(watch, 0):
            self.fail("an event was repeated, or is out of order")
        self._revisions[watch] = last_revision
        self._counts[watch] = self._counts.get(watch, 0) + events

        self.arrived += events
        if self.arrived >= self.due:
            self._has_all.set()

    def fail(self, reason: str | None) -> None:
        self._fault = reason or "a stream has ended"
        self._has_all.set()

    async def wait_for_all(self) -> None:
        """Wait until no event is missing. Raises AbsentError."""
        if self.arrived < self.due and self._fault is None:
            self._has_all.clear()
            try:
                await asyncio.wait_for(self._has_all.wait(), ARRIVAL_S)
            except TimeoutError:
                self.fail(f"only {self.arrived} of {self.due} events have arrived")

        if self._fault is not None:
            raise AbsentError(self._fault)

    def check(self, expected: Sequence[int]) -> None:
        """Raise AbsentError unless the watches have got these numbers of events."""
        if sorted(self._counts.values()) != sorted(filter(None, expected)):
            raise AbsentError("a watch has not got one event for each write")


class Fleet:
    """The open watches of one turn, and the means to write their keys."""

    def __init__(self, crowd: Crowd, writers: Sequence[grpc_client.Connection]) -> None:
        self.crowd = crowd
        self.tally = Tally()
        self.prefix = next(_PREFIXES)
        self._writers = writers
        self._written = 0
        self._writes_by_key = [0] * max(crowd.keys, 1)

    def key_of(self, number: int) -> bytes:
        return b"%b%d" % (self.prefix, number % (self.crowd.keys or 100))

    async def write(self, writer: int = 0) -> None:
        """Write the next key."""
        number = self._written
        self._written += 1
        key_count = len(self._writes_by_key)
        self._writes_by_key[number % key_count] += 1
        self.tally.due += len(range(number % key_count, self.crowd.watches, key_count))

        request = pb.PutRequest(key=self.key_of(number), value=self.crowd.value)
        await self._writers[writer].ask("KV/Put", request)

    async def check(self) -> None:
        """Wait for the last events. Raises AbsentError unless each watch has exactly its own."""
        await self.tally.wait_for_all()
        writes = self._writes_by_key
        self.tally.check([writes[number % len(writes)] for number in range(self.crowd.watches)])


@asynccontextmanager
async def _fleet(crowd: Crowd, side: Etcd | Gateways) -> AsyncIterator[Fleet]:
    port = side.grpc_port
    async with AsyncExitStack() as opened:

        async def connect() -> grpc_client.Connection:
            connection = await grpc_client.connect([port])
            opened.callback(connection.close)
            return connection

        fleet = Fleet(crowd, [await connect() for _ in range(crowd.writers)])
        if crowd.is_http and isinstance(side, Gateways):
            for _ in range(crowd.watches):
                opened.callback(await _watch_over_http(fleet, side))
        else:
            per_stream = -(-crowd.watches // crowd.connections)
            for numbers in batched(range(crowd.watches), per_stream, strict=False):
                await _watch_over_grpc(fleet, await connect(), numbers)

        await asyncio.sleep(QUIET_S)
        yield fleet
        await fleet.check()


async def _watch_over_grpc(
    fleet: Fleet, connection: grpc_client.Connection, numbers: Sequence[int]
) -> None:
    """Open one stream with these watches, and wait until they are created."""
    created = asyncio.Semaphore(0)
    tally = fleet.tally

    def receive(message: bytes) -> None:
        response = pb.WatchResponse.FromString(message)
        if events := response.events:
            first = events[0].kv.mod_revision
            last = events[-1].kv.mod_revision
            tally.add((connection, response.watch_id), first, last, len(events))
        elif response.canceled:
            tally.fail(f"a watch was cancelled: {response.cancel_reason}")
        if not events:
            created.release()

    call = grpc_client.Call(receive, tally.fail)
    connection.open("Watch/Watch", call)
    for number in numbers:
        wanted = {"key": fleet.prefix, "range_end": prefix_end(fleet.prefix)}
        if fleet.crowd.keys:
            wanted = {"key": fleet.key_of(number)}
        request = pb.WatchRequest(create_request={**wanted, "prev_kv": fleet.crowd.with_previous})
        connection.send(call, grpc_client.encoded(request))

    for _ in numbers:
        await created.acquire()


class _EventStream(asyncio.Protocol):
    """One watch at the HTTP gateway."""

    _REVISIONS = re.compile(rb'^data: {"key":.*"revision": ?(\d+)', re.MULTILINE)

    def __init__(self, tally: Tally) -> None:
        self._tally = tally
        self._rest = b""
        self.is_ready = asyncio.Event()

    def data_received(self, data: bytes) -> None:
        whole, _, self._rest = (self._rest + data).rpartition(b"\n\n")
        if revisions := self._REVISIONS.findall(whole):
            self._tally.add(self, int(revisions[0]), int(revisions[-1]), len(revisions))
        elif b"event: ready" in whole:
            self.is_ready.set()


async def _watch_over_http(fleet: Fleet, side: Gateways) -> Callable[[], None]:
    """Open one watch, and wait until it has begun. Returns the function that ends it."""
    connect = asyncio.get_running_loop().create_connection
    transport, stream = await connect(
        lambda: _EventStream(fleet.tally), "127.0.0.1", side.http_port
    )

    lines = [
        f"GET /v1/watch?prefix={fleet.prefix.decode()} HTTP/1.1",
        "Host: localhost",
        f"Authorization: Bearer {side.administrator_token}",
    ]
    transport.write("\r\n".join([*lines, "", ""]).encode())
    await asyncio.wait_for(stream.is_ready.wait(), ARRIVAL_S)
    return transport.close


type _Work = Callable[[Fleet, float], Awaitable[float]]


def _run(work: _Work, crowd: Crowd, side: Etcd | Gateways, seconds: float) -> float:
    async def measure() -> float:
        async with _fleet(crowd, side) as fleet:
            return await work(fleet, seconds)

    return uvloop.run(measure())


def flood_rate(crowd: Crowd, side: Etcd | Gateways, seconds: float) -> float:
    """The events per second while each writer writes as fast as it can, until the last event."""

    async def flood(fleet: Fleet, seconds: float) -> float:
        began_s = time.monotonic()

        async def write(writer: int) -> None:
            while time.monotonic() < began_s + seconds:
                await fleet.write(writer)

        await asyncio.gather(*map(write, range(crowd.writers)))
        await fleet.tally.wait_for_all()
        return fleet.tally.arrived / (time.monotonic() - began_s)

    return _run(flood, crowd, side, seconds)


async def _delays_s(fleet: Fleet, seconds: float, pause_s: float) -> list[float]:
    """Write one key at a time. Returns for each write the time until all watches have it."""
    delays_s = []
    end_s = time.monotonic() + seconds
    while time.monotonic() < end_s:
        await asyncio.sleep(pause_s)
        began_s = time.monotonic()
        await fleet.write()
        await fleet.tally.wait_for_all()
        delays_s.append(time.monotonic() - began_s)
    return delays_s


def delay_ms(pause_s: float, crowd: Crowd, side: Etcd | Gateways, seconds: float) -> float:
    """The median time from a write until all watches have it. The next write follows `pause_s`
    later.
    """

    async def measure(fleet: Fleet, seconds: float) -> float:
        return median(await _delays_s(fleet, seconds, pause_s)) * 1e3

    return _run(measure, crowd, side, seconds)


def processor_us(crowd: Crowd, side: Etcd, seconds: float) -> float:
    """The servers' processor time for one event, if each write follows when all watches have the
    one before.
    """

    async def measure(fleet: Fleet, seconds: float) -> float:
        before_s = processor_s(side.processes())
        await _delays_s(fleet, seconds, 0)
        used_s = processor_s(side.processes()) - before_s
        return used_s / fleet.tally.arrived * 1e6

    return _run(measure, crowd, side, seconds)
