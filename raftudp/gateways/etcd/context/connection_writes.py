"""Follows the writes of one connection, so that its new watches start before them.

Java's client does not wait for `created`, so its next write races with the watch. A new watch
therefore starts before each write of its connection that the cluster had not answered when the
watch's request arrived. See raftudp/gateways/etcd/README.md#watches.
"""

import asyncio
from weakref import WeakValueDictionary

from raftudp.client.keys.keyspace import Keyspace, RunOperation
from raftudp.client.requests import ClientOperation
from raftudp.client.results import Executed, Value, Written
from raftudp.core.store.keys.commands import PlainPut, RevokeLease, Txn
from raftudp.errors import ClientError
from raftudp.gateways.etcd.protocol.streams import NO_CHANGE, Arrival
from raftudp.gateways.shared.turns import Share


class ConnectionWrites:
    """The writes of one connection that wait for the cluster, and the arrivals of its watches."""

    __slots__ = ("__weakref__", "_arrivals", "_running")

    def __init__(self) -> None:
        self._running: dict[object, asyncio.Event | None] = {}
        """The running writes. Each has an event for its end if a watch waits for that."""
        self._arrivals: dict[Arrival, None] = {}
        """The arrivals that are in use, oldest first."""

    def begin(self, write: object) -> None:
        """Note that a write goes to the cluster. `write` is any object that identifies it."""
        self._running[write] = None

    def end(self, write: object, outcome: Value | Exception | None) -> None:
        """Note the end of a write. `outcome` is None if it was cancelled."""
        if (ended := self._running.pop(write)) is not None:
            ended.set()

        if not self._arrivals:
            return
        revision = _revision_of_change(outcome)
        if revision is None:
            return

        # An older arrival has seen all that a newer one has, so the loop usually ends at once.
        for arrival in reversed(self._arrivals):
            if arrival.first_change <= revision:
                break
            arrival.first_change = revision

    async def follow(
        self, run: RunOperation, operation: ClientOperation, timeout_s: float
    ) -> Value | ClientError:
        """Run an operation, between `begin` and `end` if it may change keys."""
        if not isinstance(operation, PlainPut | Txn | RevokeLease):
            return await run(operation, timeout_s)

        write = object()
        outcome = None
        self.begin(write)
        try:
            outcome = await run(operation, timeout_s)
            return outcome
        finally:
            self.end(write, outcome)

    async def wait_for_running(self) -> None:
        """Wait until the writes that are running now have ended, so that the arrivals know them."""
        for write in list(self._running):
            if write in self._running:
                ended = self._running[write] or asyncio.Event()
                self._running[write] = ended
                await ended.wait()

    def add_arrival(self) -> Arrival:
        """Return an arrival that learns of each change from now on, until `remove_arrival`."""
        arrival = Arrival()
        self._arrivals[arrival] = None
        return arrival

    def remove_arrival(self, arrival: Arrival) -> None:
        del self._arrivals[arrival]


def _revision_of_change(outcome: Value | Exception | None) -> int | None:
    """The revision of a write, or None unless it is known to have changed a key."""
    if isinstance(outcome, Written):
        return outcome.revision
    if isinstance(outcome, Executed) and outcome.receipt.revision > outcome.receipt.before:
        return outcome.receipt.revision
    return None


class StreamArrivals:
    """The arrivals of the requests of one stream of watches.

    The gateway may read a request long after it has arrived, such as after a login. A position in
    the stream connects the two moments. It counts bytes in gRPC, and requests in JSON.
    """

    __slots__ = ("_parts", "_request_ends", "_writes")

    def __init__(self, writes: ConnectionWrites) -> None:
        self._writes = writes
        self._parts: list[tuple[int, Arrival]] = []
        """The parts of the stream that have arrived, each with the position of its end."""
        self._request_ends: list[int] = []
        """The end positions of the requests that were read, and not yet taken."""

    def note_received(self, end: int) -> None:
        """Note that the stream has arrived up to the position `end`."""
        if self._parts:
            last_end, last_arrival = self._parts[-1]
            if last_arrival.first_change == NO_CHANGE:
                self._parts[-1] = (end, last_arrival)
                return
            if last_end >= end:
                return

        self._parts.append((end, self._writes.add_arrival()))

    def note_read(self, end: int) -> None:
        """Note that the request which ends at the position `end` was read."""
        self._request_ends.append(end)

    def take(self) -> Arrival:
        """Return the arrival of the next request that was read. It is valid until the next call."""
        end = self._request_ends.pop(0)
        while True:
            part_end, arrival = self._parts[0]
            if part_end >= end:
                return arrival

            del self._parts[0]
            self._writes.remove_arrival(arrival)

    def close(self) -> None:
        """Release the arrivals of a stream that has ended."""
        while self._parts:
            _, arrival = self._parts.pop()
            self._writes.remove_arrival(arrival)


class WritesByConnection:
    """The `ConnectionWrites` of all connections. A connection is identified by its `Share`."""

    def __init__(self, space: Keyspace) -> None:
        self._space = space
        self._parts: WeakValueDictionary[Share, ConnectionWrites] = WeakValueDictionary()

    def part_of(self, connection: Share) -> ConnectionWrites:
        """The writes of one connection. They are kept only while they are in use."""
        if (part := self._parts.get(connection)) is None:
            part = self._parts[connection] = ConnectionWrites()
        return part

    def keyspace_of(self, connection: Share) -> Keyspace:
        """The keyspace through which a connection's calls write keys, unless they have a `Plan`."""
        return self._space.wrapped(self.part_of(connection).follow)
