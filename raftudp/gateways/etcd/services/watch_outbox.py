"""Queues and sends the responses of one stream of watches.

A crowd's events are sent in slices between other calls. A watch whose events still wait gets
further ones in the same response, so the work for a crowd does not grow with the rate of changes.
"""

import asyncio
from collections import deque
from typing import Final, Protocol

from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.protocol.streams import MessageStream
from raftudp.gateways.etcd.services.watch_events import (
    Form,
    SharedResponse,
    events_of,
    joined_events,
)
from raftudp.gateways.shared.change_feed import OVERHEAD_BYTES, Batch, Reading
from raftudp.gateways.shared.turns import SEND_WORK, Share
from raftudp.limits import KIB, MIB

UNSENT_BYTES_MAXIMUM: Final = 256 * KIB
UNSENT_BYTES_PER_WATCH: Final = 2 * KIB
"""Bytes by which each watch raises its stream's limit on unsent responses (`UNSENT_BYTES_MAXIMUM`),
so that an event that goes to all its watches fits.
"""
RESPONSES_MAXIMUM: Final = 128
RESPONSES_BYTES: Final = MIB
"""Total size of encoded events at which a watch stream sends the responses that it has collected,
even if they are fewer than `RESPONSES_MAXIMUM`.
"""
JOINED_BYTES: Final = 256 * KIB
"""The most memory of the changes that are joined into one response. Such a response needs no
fragments, and stays far below the limit of a gRPC client.
"""
_JOINING_BYTES: Final = 64
"""The memory that is counted for a further batch in a queued response, besides its changes."""
_RESPONSE_WORK: Final = 2
"""The units of work to send events that are encoded already to one watch."""

type _Wanted = tuple[Batch, int]
"""A batch, and the revision up to which the watch has its events already."""


class Receiver(Protocol):
    """A watch, as the outbox needs it."""

    encoded_id: bytes
    form: Form

    def note_events_sent(self) -> None:
        """Record that the watch has had events."""


class _Delivery:
    """Events for one watch. They are encoded when they are sent."""

    __slots__ = ("changes_bytes", "charges", "counted_bytes", "wanted", "watch")

    def __init__(self, watch: Receiver, batch: Batch, after: int) -> None:
        self.watch = watch
        self.wanted: tuple[_Wanted, ...] = ((batch, after),)
        self.changes_bytes = batch.size_bytes
        """The memory of the changes in `wanted`."""
        self.counted_bytes = OVERHEAD_BYTES
        """What this delivery has taken from `Outbox.room_bytes`."""
        self.charges: tuple[tuple[Reading, int], ...] = ()
        """What it has charged to the connection: each answer of a replica, with its bytes."""

    def add(self, batch: Batch, after: int) -> None:
        self.wanted += ((batch, after),)
        self.changes_bytes += batch.size_bytes
        self.counted_bytes += _JOINING_BYTES

    def add_charge(self, reading: Reading, size_bytes: int) -> None:
        self.charges += ((reading, size_bytes),)
        self.counted_bytes += size_bytes


def watch_response(caller: EtcdCaller, watch_id: int, revision: int) -> Proto:
    """A response for one watch, without events."""
    response = caller.response(pb.WatchResponse, revision)
    response.watch_id = watch_id
    return response


class Outbox:
    """The responses of one stream that are not sent yet, in their order."""

    def __init__(self, caller: EtcdCaller, stream: MessageStream) -> None:
        self._caller = caller
        self._stream = stream
        self.room_bytes = UNSENT_BYTES_MAXIMUM
        """Bytes of further responses that may be queued before the stream waits for its caller to
        read. It can be negative, because the events of one answer from a replica are queued
        together.
        """
        self._unsent: deque[Proto | _Delivery] = deque()
        self._joinable: dict[Receiver, _Delivery] = {}
        """The last delivery of each watch, if further events may be added to it."""
        self.of_connection = caller.shared.unsent_events.part_of(caller.share)

        self._charges_in_flight: list[tuple[Reading, int]] = []
        """The `_Delivery.charges` of the responses that are being sent."""
        self._reading: Reading | None = None
        """The replica's answer from which the latest queued events came."""
        self._uncounted_bytes = 0
        """The bytes of the latest replica answer (`_reading`) that are not yet charged to the
        connection. Watches share its events, so the charges stop at the answer's size.
        """

        self._is_sending = False
        self._posted = asyncio.Event()
        self._sent = asyncio.Event()

    def grow_for_watch(self) -> None:
        """Raise the limit on unsent responses, because the stream has one more watch."""
        self.room_bytes += UNSENT_BYTES_PER_WATCH

    def shrink_for_watch(self) -> None:
        """Undo `grow_for_watch`, because a watch has ended."""
        self.room_bytes -= UNSENT_BYTES_PER_WATCH

    def post(self, response: Proto) -> None:
        """Queue a response that has no events."""
        self._unsent.append(response)
        self.room_bytes -= OVERHEAD_BYTES
        self._posted.set()

        # Later events must not get ahead of this response: it may report the stream's progress.
        self._joinable.clear()

    async def send(self, response: Proto) -> None:
        """Send a response without events directly if the outbox is idle, which saves a task switch.
        Otherwise queue it.
        """
        if self._is_sending or self._unsent:
            self.post(response)
            return
        self._is_sending = True
        await self._stream.send(response)
        self._is_sending = False
        if self._unsent:
            self._posted.set()

    def post_events(self, watch: Receiver, batch: Batch, after: int) -> None:
        """Queue the events of `batch` after the revision `after` for one watch, and charge their
        memory to the stream and its connection.
        """
        delivery = self._joinable.get(watch)
        if delivery is not None and delivery.changes_bytes + batch.size_bytes <= JOINED_BYTES:
            delivery.add(batch, after)
            self.room_bytes -= _JOINING_BYTES
        else:
            if not self._unsent:
                self._posted.set()
            delivery = self._joinable[watch] = _Delivery(watch, batch, after)
            self._unsent.append(delivery)
            self.room_bytes -= OVERHEAD_BYTES

        reading = batch.reading
        if reading is not self._reading:
            self._reading = reading
            self._uncounted_bytes = reading.size_bytes

        if self._uncounted_bytes:
            size_bytes = min(batch.size_bytes, self._uncounted_bytes)
            self._uncounted_bytes -= size_bytes
            self.of_connection.add(reading, size_bytes)
            delivery.add_charge(reading, size_bytes)
            self.room_bytes -= size_bytes

    def has_room_for(self, batch: Batch) -> bool:
        """Whether `batch` may be queued: the outbox is below its limit, or the batch is from the
        same replica answer as the events queued last.
        """
        return self.room_bytes > 0 or batch.reading is self._reading

    async def wait_for_room(self) -> None:
        """Wait until the caller has read enough for more responses."""
        while self.room_bytes <= 0:
            self._sent.clear()
            await self._sent.wait()

    async def wait_until_sent(self) -> None:
        """Wait until no response is left."""
        while self._unsent or self._is_sending:
            self._sent.clear()
            await self._sent.wait()

    def close(self) -> None:
        """Drop the unsent responses of a stream that has ended, and release their memory."""
        for unsent in self._unsent:
            if type(unsent) is _Delivery:
                self._charges_in_flight += unsent.charges
        self._release_charges()

        self._unsent.clear()
        self._joinable.clear()

    async def send_all(self) -> None:
        """Send the queued responses as they come, until the task is cancelled."""
        while await self._posted.wait():
            self._posted.clear()
            while self._unsent and not self._is_sending:
                self._is_sending = True
                await self._send_some()
                self._is_sending = False

    async def _send_some(self) -> None:
        caller = self._caller
        count = min(len(self._unsent), RESPONSES_MAXIMUM)
        await self._next_share().take(SEND_WORK + _RESPONSE_WORK * count)

        responses: list[Proto] = []
        # This keeps the batches, so watches that are behind can share them until they are sent.
        prepared: dict[tuple[tuple[_Wanted, ...], Form], list[SharedResponse]] = {}
        freed_bytes = event_bytes = 0
        while count and event_bytes < RESPONSES_BYTES:
            unsent = self._unsent.popleft()
            count -= 1
            if type(unsent) is not _Delivery:
                freed_bytes += OVERHEAD_BYTES
                responses.append(unsent)
                continue

            watch = unsent.watch
            if self._joinable.get(watch) is unsent:
                del self._joinable[watch]
            freed_bytes += unsent.counted_bytes
            self._charges_in_flight += unsent.charges

            name = unsent.wanted, watch.form
            fragments = prepared.get(name)
            if fragments is None:
                fragments = prepared[name] = await self._prepare(*name)

            for fragment in fragments:
                responses.append(fragment.for_watch(watch.encoded_id))
                event_bytes += fragment.size_bytes
                watch.note_events_sent()

        if event_bytes:
            await caller.confirm_with_patience()
        if responses:
            await self._stream.send(*responses)

        self.room_bytes += freed_bytes
        self._release_charges()
        self._sent.set()

    def _next_share(self) -> Share:
        """Whose turn the next response needs. Only a crowd's events wait for a slice."""
        first = self._unsent[0]
        if type(first) is _Delivery:
            batch, _ = first.wanted[0]
            if batch.is_for_crowd:
                return self._caller.origin.connection.event_share
        return self._caller.share

    async def _prepare(self, wanted: tuple[_Wanted, ...], form: Form) -> list[SharedResponse]:
        """Make a response for each fragment of these events."""
        fragments = []
        for batch, after in wanted:
            fragments += await events_of(batch, after, form, self._caller.share)
        if len(wanted) > 1 and fragments:
            fragments = [joined_events(fragments, form)]

        last_batch, _ = wanted[-1]
        prepared = []
        for events in fragments:
            response = self._caller.response(pb.WatchResponse, last_batch.revision)
            response.fragment = events is not fragments[-1]
            prepared.append(SharedResponse(response, events, form))
        return prepared

    def _release_charges(self) -> None:
        while self._charges_in_flight:
            self.of_connection.remove(*self._charges_in_flight.pop())
