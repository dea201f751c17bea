"""A *part* is a fragment of a client's request, or of an answer, that fits into one datagram.

For example, a put of 1 MiB crosses Ethernet as about 800 `Part` messages. The leader joins them,
and then decodes one `Write`. Between servers, fragments are called pieces
(`core.congestion.pieces`).

This module joins and acknowledges parts, for clients and replicas. It does no I/O, and the caller
passes the time.
"""

from collections import Counter, OrderedDict
from collections.abc import Iterable, Iterator
from typing import Final

from raftudp.core.congestion.path import NEVER
from raftudp.core.congestion.pieces import Joiner
from raftudp.core.congestion.runs import Run, piece_of
from raftudp.errors import DecodeError
from raftudp.formats.wire.client_messages import ArrivedParts, Part, PartsArrived
from raftudp.limits import (
    BODY_BYTES_MINIMUM,
    KIB,
    TRANSFER_BYTES_MAXIMUM,
    TRANSFER_BYTES_PER_PEER_MAXIMUM,
    TRANSFER_SILENCE_US,
    TRANSFERS_MAXIMUM,
    TRANSFERS_PER_ACKNOWLEDGEMENT_MAXIMUM,
)

type TransferKey = tuple[bytes, int]
"""The identity of a message that arrives in parts: the sender's process ID and `Part.transfer`."""

FIRST_TRANSFER: Final = 1 << 62
"""The lowest `Part.transfer` that a sender uses."""
FIRST_DEFERRABLE: Final = FIRST_TRANSFER + (1 << 60)
"""The lowest `Part.transfer` of a *deferrable* write, whose answer may replace the acknowledgement
of its parts. A further field would keep the previous release from joining the parts into runs.
"""
DEFERRAL_US: Final = 5_000
"""How long the acknowledgement of a deferrable write waits for the write's answer."""

ARRIVED_OVERHEAD_BYTES: Final = 13
"""The size of an encoded `ArrivedParts` without its bits."""


ACKNOWLEDGEMENT_DELAY_US: Final = 2_000
ACKNOWLEDGEMENT_BYTES: Final = 16 * KIB
"""The number of unacknowledged bytes at which the receiver sends an acknowledgement without waiting
for `ACKNOWLEDGEMENT_DELAY_US`. Acknowledging every part would take a sixth of the link's bandwidth,
and as much processor time as the parts themselves.
"""


class IncomingParts:
    """A large message that is being received."""

    __slots__ = ("_joiner", "_transfer", "arrived", "heard_us", "size_bytes")

    def __init__(self, first: Part | Run, now_us: int) -> None:
        """Start with the first part or run that arrived. Raises DecodeError if it contradicts
        itself.

        All parts except the last have the same size, so any part tells the size of the others.
        """
        part, first_bytes, _ = piece_of(first)
        self._transfer = part.transfer
        self.size_bytes = part.total_bytes
        self._joiner = Joiner(part.total_bytes, _part_bytes(part, first_bytes))
        self.arrived = 0
        """A bit mask in which bit n is set if part n has arrived."""
        self.heard_us = now_us
        """When the latest part arrived."""
        self.add(first, now_us)

    def add(self, parts: Part | Run, now_us: int) -> None:
        """Add parts, new or repeated. Raises DecodeError if they contradict the others."""
        (transfer, _, count, total_bytes, data), first_bytes, numbers = piece_of(parts)
        joiner = self._joiner
        if (
            (transfer, count, total_bytes) != (self._transfer, joiner.count, self.size_bytes)
            or not joiner.fits(numbers, len(data))
            or (len(numbers) > 1 and first_bytes != joiner.piece_bytes)
        ):
            raise DecodeError("the parts of a transfer contradict each other")

        joiner.add(numbers, data)
        self.arrived |= (1 << numbers.stop) - (1 << numbers.start)
        self.heard_us = now_us

    @property
    def complete(self) -> bool:
        """Whether all parts have arrived."""
        return self._joiner.is_complete

    def body(self) -> bytes:
        """The whole message. Call this only when it is complete."""
        return self._joiner.body()


class PartReceiver:
    """Reassembles the large messages of all senders from their parts.

    If the memory for incomplete messages is used up, new messages are not acknowledged, so their
    senders wait. Dropping older messages instead could keep every message from being completed.
    """

    def __init__(self) -> None:
        self._incoming: OrderedDict[TransferKey, IncomingParts] = OrderedDict()
        """The incomplete messages, by sender and transfer number. The one that has got no part for
        longest comes first.
        """
        self._completed: OrderedDict[TransferKey, int] = OrderedDict()
        """Maps each recently completed message (sender and transfer number) to its number of
        parts. This keeps a late duplicate part from being taken for the start of a new message.
        """
        self.size_bytes = 0
        """The total size of all incomplete messages, including the parts that have not arrived."""
        self._bytes_of: Counter[bytes] = Counter()

    def __contains__(self, key: TransferKey) -> bool:
        """Whether the message `key` has begun to arrive and is still incomplete."""
        return key in self._incoming

    def receive(self, process: bytes, parts: Part | Run, now_us: int) -> bytes | None:
        """Process a part, or a `Run` of parts. Returns the whole message if this call completes it,
        otherwise None.

        Raises DecodeError if the parts of the message contradict each other.
        """
        part = first_part(parts)
        key = (process, part.transfer)
        incoming = self._incoming.get(key)
        if incoming is not None:
            incoming.add(parts, now_us)
            self._incoming.move_to_end(key)
        elif key not in self._completed and self._make_room(process, part.total_bytes, now_us):
            incoming = IncomingParts(parts, now_us)
            self._incoming[key] = incoming
            self.size_bytes += part.total_bytes
            self._bytes_of[process] += part.total_bytes
        else:
            return None

        if not incoming.complete:
            return None

        self.drop(key)
        self._completed[key] = part.count
        if len(self._completed) > TRANSFERS_MAXIMUM:
            self._completed.popitem(last=False)
        return incoming.body()

    def _make_room(self, process: bytes, size_bytes: int, now_us: int) -> bool:
        """Drop the messages whose senders have fallen silent. Returns whether a new message of
        `size_bytes` from `process` fits then.
        """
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
        incoming = self._incoming.pop(key, None)
        process, _ = key
        if incoming is not None:
            self.size_bytes -= incoming.size_bytes
            self._bytes_of[process] -= incoming.size_bytes
            if not self._bytes_of[process]:
                del self._bytes_of[process]

    def arrived(self, key: TransferKey) -> int:
        """Return a bit mask in which bit n is set if part n of the transfer has arrived.

        The mask is 0 for an unknown transfer.
        """
        incoming = self._incoming.get(key)
        if incoming is not None:
            return incoming.arrived
        count = self._completed.get(key, 0)
        return (1 << count) - 1

    def acknowledgements(self, process: bytes, transfers: Iterable[int]) -> list[PartsArrived]:
        """Build the messages that tell the sender `process` which parts of `transfers` have
        arrived.
        """
        messages: list[PartsArrived] = []
        group: list[ArrivedParts] = []
        group_bytes = 0
        for transfer in transfers:
            arrived = self.arrived((process, transfer))
            if not arrived:
                continue

            mask_bytes = (arrived.bit_length() + 7) // 8
            bits = arrived.to_bytes(mask_bytes, "little")
            size = ARRIVED_OVERHEAD_BYTES + len(bits)
            if (
                group_bytes + size > BODY_BYTES_MINIMUM - ARRIVED_OVERHEAD_BYTES
                or len(group) == TRANSFERS_PER_ACKNOWLEDGEMENT_MAXIMUM
            ):
                messages.append(PartsArrived(tuple(group)))
                group = []
                group_bytes = 0

            group.append(ArrivedParts(transfer, bits))
            group_bytes += size

        if group:
            messages.append(PartsArrived(tuple(group)))
        return messages


class Unacknowledged[PeerT]:
    """Tracks, for each sender, the large messages whose latest parts are not acknowledged yet."""

    def __init__(self) -> None:
        self._transfers: dict[PeerT, dict[int, None]] = {}
        self._size_bytes = 0
        self.due_us = NEVER
        """When the acknowledgements are due, so that `take` must be called. NEVER if none is
        pending.
        """

    def add(self, peer: PeerT, transfer: int, size_bytes: int, now_us: int) -> None:
        self._transfers.setdefault(peer, {})[transfer] = None
        self._size_bytes += size_bytes

        is_due = self._size_bytes >= ACKNOWLEDGEMENT_BYTES
        delay_us = 0 if is_due else ACKNOWLEDGEMENT_DELAY_US
        self.due_us = min(self.due_us, now_us + delay_us)

    def make_due(self, now_us: int) -> None:
        """End the delay of the pending acknowledgements."""
        self.due_us = now_us

    def discard(self, peer: PeerT, transfer: int) -> None:
        """Forget a transfer, if its acknowledgement is pending."""
        transfers = self._transfers.get(peer, {})
        transfers.pop(transfer, None)
        if not transfers:
            self._transfers.pop(peer, None)
        if not self._transfers:
            self.take()

    def take(self) -> dict[PeerT, dict[int, None]]:
        """Return the unacknowledged transfers by sender, and forget them."""
        transfers = self._transfers
        self._transfers = {}
        self._size_bytes = 0
        self.due_us = NEVER
        return transfers


def first_part(parts: Part | Run) -> Part:
    """Return a single part unchanged, or the first part of a `Run` with the data of the whole
    run.
    """
    part: Part = parts.message if isinstance(parts, Run) else parts
    return part


def ranges_in(bits: int) -> Iterator[range]:
    """Yield the positions of the set bits as ranges of consecutive positions, lowest first."""
    while bits:
        lowest = bits & -bits
        carried = bits + lowest  # clears the lowest range, and sets the bit after it
        after_range = carried & -carried
        yield range(lowest.bit_length() - 1, after_range.bit_length() - 1)
        bits &= carried


def parts_bytes(parts: Part | Run) -> int:
    """The size of the data in a part, or in all parts of a run."""
    part = parts.message if isinstance(parts, Run) else parts
    return len(part.data)


def _part_bytes(part: Part, data_bytes: int) -> int:
    """The size of all parts except the last, calculated from one part with `data_bytes`."""
    count = part.count
    total_bytes = part.total_bytes
    if part.number < count - 1:
        part_bytes = data_bytes
    elif count > 1:
        part_bytes = (total_bytes - data_bytes) // (count - 1)
    else:
        part_bytes = total_bytes

    is_count_right = part_bytes >= 1 and count == -(-total_bytes // part_bytes)
    if not is_count_right or not 0 <= part.number < count:
        raise DecodeError("the numbers in a part contradict each other")
    return part_bytes
