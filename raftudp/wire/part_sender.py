"""Sends client messages that are too large for one datagram, in parts. Clients and replicas use it.

`congestion` decides when a part may leave, and when it counts as lost. Only lost parts are sent
again. There is no I/O, and the caller passes the time.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from itertools import chain
from typing import Final

from raftudp.congestion.flight import Flight, single
from raftudp.congestion.path import NEVER, Path
from raftudp.limits import (
    KIB,
    MESSAGE_BYTES_MAXIMUM,
    PART_BYTES_OVERHEAD,
    PARTS_MAXIMUM,
    PARTS_MISSING_MAXIMUM,
    TRANSFER_SILENCE_US,
)
from raftudp.wire.client_messages import Part, PartsArrived, PartsReceived

SHORT_BYTES: Final = 64 * KIB
"""Messages up to this size take turns with longer ones, so that they don't wait for a backup."""
LOOPBACK_PART_BYTES: Final = 16 * KIB
"""No network carries larger parts."""
LOOPBACK_IN_FLIGHT_BYTES: Final = 120 * KIB
"""On loopback the only queue is the receiver's socket buffer, usually of 212,992 bytes. It
overflows before it causes a delay that the path could measure. One more part may leave below this.
"""
_NUMBER_BITS: Final = PARTS_MAXIMUM.bit_length()
"""The key of a part in the `Flight` is its transfer, followed by its number in so many bits."""


class OutgoingParts:
    """A large message. Its `count` parts are numbered from 0. A set of parts is an integer with
    one bit for each.
    """

    __slots__ = (
        "_body",
        "_part_bytes",
        "arrived",
        "began_us",
        "count",
        "progress_us",
        "repeated",
        "sent_below",
        "size_bytes",
        "transfer",
    )

    def __init__(self, transfer: int, body: bytes, part_bytes: int) -> None:
        """`transfer` must be unique within this process."""
        self.count = -(-len(body) // part_bytes)
        assert 0 < len(body) <= MESSAGE_BYTES_MAXIMUM and self.count <= PARTS_MAXIMUM
        self.transfer = transfer
        self.size_bytes = len(body)
        self._body = body
        self._part_bytes = part_bytes
        self.sent_below = 0
        """All parts below this number were sent at least once."""
        self.repeated = 0
        self.arrived = 0
        self.began_us = 0
        """When the first part was sent."""
        self.progress_us = 0
        """When the receiver last acknowledged a new part."""

    def part(self, number: int) -> Part:
        """The slice of the message with this number, counted from 0. The last may be shorter."""
        begin = number * self._part_bytes
        data = self._body[begin : begin + self._part_bytes]
        return Part(self.transfer, number, self.count, self.size_bytes, data)

    @property
    def has_ended(self) -> bool:
        """Whether no more parts are sent: all have arrived, or the message was cancelled."""
        return not self._body

    def end(self) -> None:
        """Free the data."""
        self._body = b""


class PartSender:
    """The large messages for one receiver. They share one window, so the acknowledgement of a later
    message also shows which parts of an earlier one are lost.
    """

    def __init__(self, body_bytes: int) -> None:
        """`body_bytes`: the size of the largest encoded message in one datagram."""
        self.body_bytes = body_bytes
        self._part_bytes = body_bytes - PART_BYTES_OVERHEAD
        is_loopback = self._part_bytes > LOOPBACK_PART_BYTES
        self._in_flight_bytes_maximum = LOOPBACK_IN_FLIGHT_BYTES if is_loopback else NEVER
        self.is_throttled = False
        """Whether only one new part may be in flight, whatever the path allows."""
        self.path = Path(self._part_bytes)
        self._flight = Flight(self.path)
        self._messages: dict[int, OutgoingParts] = {}
        """By transfer, until they end."""
        self._queues: tuple[deque[OutgoingParts], deque[OutgoingParts]] = (deque(), deque())
        """Short and long messages with parts that were never sent."""
        self._turn = 0
        self._lost: deque[int] = deque()
        self._heard_us = self._repeated_us = 0
        self.size_bytes = 0
        """The size of all messages that have not ended."""
        self.unsent_bytes = 0
        """The size of the messages whose first part was not sent yet."""
        self.ended: list[OutgoingParts] = []
        """Messages that have ended. The caller empties the list."""

    def __len__(self) -> int:
        return len(self._messages)

    def add(self, transfer: int, body: bytes, now_us: int) -> OutgoingParts:
        """Add a message. `take_parts` returns its parts."""
        if not self._messages:
            self._heard_us = now_us
        message = self._messages[transfer] = OutgoingParts(transfer, body, self._part_bytes)
        self._queues[len(body) > SHORT_BYTES].append(message)
        self.size_bytes += len(body)
        self.unsent_bytes += len(body)
        return message

    def cancel(self, message: OutgoingParts) -> None:
        """Send no more parts of a message."""
        if message.has_ended:
            return
        for key in _keys(message, ((1 << message.sent_below) - 1) & ~message.arrived):
            self._flight.forget(single(key))
        if message.sent_below < message.count:
            self._queues[message.size_bytes > SHORT_BYTES].remove(message)
        if not message.sent_below:
            self.unsent_bytes -= message.size_bytes
        self._end(message)

    def cancel_all(self) -> None:
        """Send no more parts."""
        for message in list(self._messages.values()):
            self.cancel(message)

    def _end(self, message: OutgoingParts) -> None:
        del self._messages[message.transfer]
        self.size_bytes -= message.size_bytes
        message.end()
        self.ended.append(message)
        if not self._messages:
            self._lost.clear()

    def acknowledge(self, acknowledgement: PartsArrived | PartsReceived, now_us: int) -> None:
        """Process an acknowledgement. Parts that were never sent, and other transfers, are
        ignored.
        """
        keys: list[int] = []
        for transfer, arrived in _arrived_in(acknowledgement):
            message = self._messages.get(transfer)
            if message is None:
                continue
            new = arrived & ~message.arrived & ((1 << message.sent_below) - 1)
            if new:
                self._heard_us = message.progress_us = now_us
                message.arrived |= new
                keys += _keys(message, new)
                if message.arrived.bit_count() == message.count:
                    self._end(message)
        self._flight.arrived(map(single, keys), now_us)
        if not keys and isinstance(acknowledgement, PartsReceived):
            self._repeat_missing(acknowledgement, now_us)

    def _repeat_missing(self, acknowledgement: PartsReceived, now_us: int) -> None:
        """An old acknowledgement says nothing about the parts after its last gap. So it may never
        show that the repetition of a missing part was overtaken.
        """
        message = self._messages.get(acknowledgement.transfer)
        if (
            message is None
            or now_us < max(message.progress_us, self._repeated_us) + 2 * self.path.rtt_us
        ):
            return
        self._repeated_us = now_us
        for number in acknowledgement.missing:
            key = message.transfer << _NUMBER_BITS | number
            if key in self._flight:
                self._flight.forget(single(key))
                self._lost.append(key)

    def take_parts(self, now_us: int, maximum: int) -> list[Part]:
        """Up to `maximum` parts that may be sent now, lost ones first.

        If the receiver has been silent for too long, all messages end instead.
        """
        if now_us - self._heard_us >= TRANSFER_SILENCE_US:
            self.cancel_all()
        path, flight = self.path, self._flight
        self._lost.extend(chain(*flight.take_lost(now_us)))
        parts: list[Part] = []
        while len(parts) < maximum and self._has_more() and path.may_send(now_us):
            is_repeated = bool(self._lost)
            part = self._lost_part(now_us) if is_repeated else self._new_part(now_us)
            if part is not None:
                key = part.transfer << _NUMBER_BITS | part.number
                flight.sent(single(key), len(part.data), now_us, is_repeated)
                parts.append(part)
        return parts

    def next_deadline_us(self) -> int:
        """When `take_parts` must be called if no acknowledgement arrives; or NEVER."""
        if not self._messages:
            return NEVER
        send_us = self.path.next_send_us() if self._has_more() else NEVER
        return min(send_us, self._flight.deadline_us(), self._heard_us + TRANSFER_SILENCE_US)

    def _has_more(self) -> bool:
        if self._lost:
            return True
        short, long = self._queues
        maximum = 1 if self.is_throttled else self._in_flight_bytes_maximum
        return bool(short or long) and self.path.in_flight_bytes < maximum

    def _lost_part(self, now_us: int) -> Part | None:
        """None if the part is no longer needed."""
        transfer, number = divmod(self._lost.popleft(), 1 << _NUMBER_BITS)
        message = self._messages.get(transfer)
        if message is None or message.arrived >> number & 1:
            return None
        if now_us - max(message.began_us, message.progress_us) >= TRANSFER_SILENCE_US:
            # The receiver acknowledges only other messages. An old one that has dropped this
            # message would never acknowledge the rest of it.
            self.cancel(message)
            return None
        message.repeated |= 1 << number
        return message.part(number)

    def _new_part(self, now_us: int) -> Part:
        self._turn = turn = 1 - self._turn
        queue = self._queues[turn] or self._queues[1 - turn]
        message = queue[0]
        number = message.sent_below
        if not number:
            message.began_us = now_us
            self.unsent_bytes -= message.size_bytes
        message.sent_below += 1
        if message.sent_below == message.count:
            queue.popleft()
        return message.part(number)


def _keys(message: OutgoingParts, parts: int) -> Iterator[int]:
    """The keys of a set of parts."""
    first = message.transfer << _NUMBER_BITS
    while parts:
        lowest = parts & -parts
        yield first + lowest.bit_length() - 1
        parts ^= lowest


def _arrived_in(acknowledgement: PartsArrived | PartsReceived) -> list[tuple[int, int]]:
    """Each transfer with the set of its parts that have certainly arrived."""
    if isinstance(acknowledgement, PartsArrived):
        return [(one, int.from_bytes(bits, "little")) for one, bits in acknowledgement.transfers]
    transfer, below, missing = acknowledgement
    if missing:
        # The part after the last gap has arrived, unless the list of gaps was cut off.
        below = max(missing) + 1 + (len(missing) < PARTS_MISSING_MAXIMUM)
    return [(transfer, ((1 << below) - 1) & ~sum(1 << number for number in dict.fromkeys(missing)))]
