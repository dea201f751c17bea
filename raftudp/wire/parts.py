"""Joins the parts of client messages that are too large for one datagram, and acknowledges them.

Clients and replicas use it. There is no I/O, and the caller passes the time.
"""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Iterable
from typing import Final, Generic, TypeAlias, TypeVar

from raftudp.congestion.path import NEVER
from raftudp.errors import DecodeError
from raftudp.limits import (
    BODY_BYTES_MINIMUM,
    KIB,
    PARTS_MISSING_MAXIMUM,
    TRANSFER_BYTES_MAXIMUM,
    TRANSFER_BYTES_PER_PEER_MAXIMUM,
    TRANSFER_SILENCE_US,
    TRANSFERS_MAXIMUM,
    TRANSFERS_PER_ACKNOWLEDGEMENT_MAXIMUM,
)
from raftudp.wire.client_messages import PACED, ArrivedParts, Part, PartsArrived, PartsReceived

TransferKey: TypeAlias = tuple[bytes, int]
"""The sender's process and the number of the transfer."""

ARRIVED_OVERHEAD_BYTES: Final = 13
"""The size of an encoded `ArrivedParts` without its bits."""


ACKNOWLEDGEMENT_DELAY_US: Final = 2_000
ACKNOWLEDGEMENT_BYTES: Final = 16 * KIB
"""Parts are acknowledged when so many bytes have arrived, or after the delay. One acknowledgement
for each part would take a sixth of a link, and as much processor time as the part.
"""

PeerT = TypeVar("PeerT")


class IncomingParts:
    """A large message that is being received."""

    __slots__ = ("_count", "_data", "_part_bytes", "_transfer", "arrived", "heard_us", "size_bytes")

    def __init__(self, first: Part) -> None:
        """Start with the part that arrived first. Raises DecodeError if it contradicts itself.

        All parts except the last have the same size, so any part tells the size of the others.
        """
        self._transfer = first.transfer
        self._count = first.count
        self.size_bytes = first.total_bytes
        self._part_bytes = _part_bytes(first)
        self._data: dict[int, bytes] = {}
        self.arrived = 0
        """Bit n is set if part n has arrived."""
        self.heard_us = 0
        self.add(first)

    def add(self, part: Part) -> None:
        """Add a part, new or repeated. Raises DecodeError if it contradicts the others."""
        transfer, number, count, total_bytes, data = part
        expected_bytes = min(self._part_bytes, self.size_bytes - number * self._part_bytes)
        expected = (self._transfer, self._count, self.size_bytes, expected_bytes)
        if (transfer, count, total_bytes, len(data)) != expected:
            raise DecodeError("the parts of a transfer contradict each other")
        self._data.setdefault(number, data)
        self.arrived |= 1 << number

    @property
    def complete(self) -> bool:
        """Whether all parts have arrived."""
        return len(self._data) == self._count

    def body(self) -> bytes:
        """The whole message. Call this only when it is complete."""
        assert self.complete
        return b"".join([self._data[number] for number in range(self._count)])


class PartReceiver:
    """The large messages from all senders.

    If the memory for them is used up, new messages are not acknowledged, so their senders wait.
    Dropping old ones instead could keep all of them from ever being completed.
    """

    def __init__(self) -> None:
        self._incoming: OrderedDict[TransferKey, IncomingParts] = OrderedDict()
        """The one that has been silent for longest comes first."""
        self._completed: OrderedDict[TransferKey, tuple[int, int]] = OrderedDict()
        """The latest messages, with their number of parts and the time when they were complete. A
        late part must not begin one again.
        """
        self.size_bytes = 0
        """The full size of all incomplete messages."""
        self._bytes_of: Counter[bytes] = Counter()

    def __contains__(self, key: TransferKey) -> bool:
        """Whether this message is incomplete."""
        return key in self._incoming

    def receive(self, process: bytes, part: Part, now_us: int) -> bytes | None:
        """Process a part. Returns the whole message when it is complete, once.

        Raises DecodeError if the part contradicts the others.
        """
        key = (process, part.transfer)
        if part.transfer < PACED and (completed := self._completed.get(key)):
            # An old replica counts from 1 again when its process starts another instance.
            if now_us - completed[1] >= TRANSFER_SILENCE_US:
                del self._completed[key]
        incoming = self._incoming.get(key)
        if incoming is not None:
            incoming.add(part)
            self._incoming.move_to_end(key)
        elif key not in self._completed and self._has_room(process, part.total_bytes, now_us):
            incoming = self._incoming[key] = IncomingParts(part)
            self.size_bytes += part.total_bytes
            self._bytes_of[process] += part.total_bytes
        else:
            return None
        incoming.heard_us = now_us
        if not incoming.complete:
            return None
        self.drop(key)
        self._completed[key] = (part.count, now_us)
        if len(self._completed) > TRANSFERS_MAXIMUM:
            self._completed.popitem(last=False)
        return incoming.body()

    def _has_room(self, process: bytes, size_bytes: int, now_us: int) -> bool:
        while self._incoming:
            key, incoming = next(iter(self._incoming.items()))
            if now_us - incoming.heard_us < TRANSFER_SILENCE_US:
                break
            self.drop(key)
        return (
            len(self._incoming) < TRANSFERS_MAXIMUM
            and self.size_bytes + size_bytes <= TRANSFER_BYTES_MAXIMUM
            and self._bytes_of[process] + size_bytes <= TRANSFER_BYTES_PER_PEER_MAXIMUM
        )

    def drop(self, key: TransferKey) -> None:
        """Forget an incomplete message."""
        incoming, process = self._incoming.pop(key, None), key[0]
        if incoming is not None:
            self.size_bytes -= incoming.size_bytes
            self._bytes_of[process] -= incoming.size_bytes
            if not self._bytes_of[process]:
                del self._bytes_of[process]

    def arrived(self, key: TransferKey) -> int:
        """One bit for each part that has arrived."""
        incoming = self._incoming.get(key)
        if incoming is not None:
            return incoming.arrived
        count, _ = self._completed.get(key, (0, 0))
        return (1 << count) - 1

    def acknowledgements(
        self, process: bytes, transfers: Iterable[int]
    ) -> list[PartsArrived | PartsReceived]:
        """The messages that tell a sender what has arrived of these transfers."""
        messages: list[PartsArrived | PartsReceived] = []
        group: list[ArrivedParts] = []
        group_bytes = 0
        for transfer in transfers:
            arrived = self.arrived((process, transfer))
            if not arrived:
                continue
            if transfer < PACED:
                messages.append(parts_received(transfer, arrived))
                continue
            bits = arrived.to_bytes(-(-arrived.bit_length() // 8), "little")
            size = ARRIVED_OVERHEAD_BYTES + len(bits)
            if (
                group_bytes + size > BODY_BYTES_MINIMUM - ARRIVED_OVERHEAD_BYTES
                or len(group) == TRANSFERS_PER_ACKNOWLEDGEMENT_MAXIMUM
            ):
                messages.append(PartsArrived(tuple(group)))
                group, group_bytes = [], 0
            group.append(ArrivedParts(transfer, bits))
            group_bytes += size
        if group:
            messages.append(PartsArrived(tuple(group)))
        return messages


class Unacknowledged(Generic[PeerT]):
    """The transfers that got parts since their last acknowledgement, by sender."""

    def __init__(self) -> None:
        self._transfers: dict[PeerT, dict[int, None]] = {}
        self._size_bytes = 0
        self.due_us = NEVER
        """When `take` must be called."""

    def add(self, peer: PeerT, transfer: int, size_bytes: int, now_us: int) -> None:
        """Record a part. Old senders wait for each acknowledgement, so theirs is due at once."""
        self._transfers.setdefault(peer, {})[transfer] = None
        self._size_bytes += size_bytes
        is_due = transfer < PACED or self._size_bytes >= ACKNOWLEDGEMENT_BYTES
        self.due_us = min(self.due_us, now_us if is_due else now_us + ACKNOWLEDGEMENT_DELAY_US)

    def take(self) -> dict[PeerT, dict[int, None]]:
        """Return all, and forget them."""
        transfers, self._transfers = self._transfers, {}
        self._size_bytes, self.due_us = 0, NEVER
        return transfers


def parts_received(transfer: int, arrived: int) -> PartsReceived:
    """The acknowledgement for versions up to 0.4. `arrived` has one bit for each part."""
    below = (~arrived & (arrived + 1)).bit_length() - 1
    missing = [number for number in range(below, arrived.bit_length()) if not arrived >> number & 1]
    return PartsReceived(transfer, below, tuple(missing[:PARTS_MISSING_MAXIMUM]))


def _part_bytes(part: Part) -> int:
    """The size of all parts except the last, calculated from one part."""
    count, total_bytes, data_bytes = part.count, part.total_bytes, len(part.data)
    if part.number < count - 1:
        part_bytes = data_bytes
    else:
        part_bytes = (total_bytes - data_bytes) // (count - 1) if count > 1 else total_bytes
    if part_bytes < 1 or -(-total_bytes // part_bytes) != count or not 0 <= part.number < count:
        raise DecodeError("the numbers in a part contradict each other")
    return part_bytes
