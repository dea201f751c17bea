"""Sends client messages that are too large for one datagram, in parts. Clients and replicas use it.

`congestion` decides when a part may leave, and when it counts as lost. Only lost parts are sent
again. There is no I/O, and the caller passes the time.
"""

from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

from raftudp.common.tuples import make
from raftudp.core.congestion.flight import Flight
from raftudp.core.congestion.path import LOSSY_FROM, NEVER, TIMEOUT_US_MINIMUM, TIMER_US, Path
from raftudp.core.congestion.pieces import PieceProgress
from raftudp.core.congestion.ranges import Ranges
from raftudp.core.congestion.runs import RUN_BYTES_MAXIMUM, RUN_PIECES_MAXIMUM, Run, run_of
from raftudp.core.congestion.shared_uplink import SharedUplink
from raftudp.formats.wire.client_messages import Part, PartsArrived
from raftudp.formats.wire.parts import (
    ACKNOWLEDGEMENT_BYTES,
    DEFERRAL_US,
    FIRST_DEFERRABLE,
    ranges_in,
)
from raftudp.limits import (
    KIB,
    MESSAGE_BYTES_MAXIMUM,
    MIB,
    PART_BYTES_OVERHEAD,
    PARTS_MAXIMUM,
    TRANSFER_SILENCE_US,
)

SHORT_BYTES: Final = 64 * KIB
"""The largest size of a short message. Short messages have their own queue and get half of the
bandwidth, so that they don't wait behind a backup.
"""
LOOPBACK_PART_BYTES: Final = 16 * KIB
"""The part size above which a path counts as loopback, because no network carries larger parts."""
LOOPBACK_IN_FLIGHT_BYTES: Final = 120 * KIB
"""The limit for bytes in flight on loopback. There the only queue is the receiver's socket buffer,
usually of 212,992 bytes, which overflows before it causes a delay that the path could measure. The
last part that is sent may exceed the limit.
"""
LOOPBACK_EXTRA_BYTES: Final = 2 * MIB
"""The maximum number of bytes by which the in-flight limit on loopback can grow beyond
`LOOPBACK_IN_FLIGHT_BYTES`. While almost nothing is lost, the limit grows by a sixteenth of the
delivered bytes. A fixed limit would halve the throughput to a receiver with a large socket buffer.
"""
_NUMBER_BITS: Final = PARTS_MAXIMUM.bit_length()
"""The number of low bits that hold a part's number in the integer by which `Flight` tracks that
part. The higher bits hold the transfer number.
"""


class OutgoingParts(PieceProgress):
    """A large outgoing message, with a record of which parts were sent, lost and acknowledged."""

    __slots__ = (
        "_body",
        "_earlier_copies",
        "arrived_bits",
        "began_us",
        "duration_us",
        "part_bytes",
        "progress_us",
        "repeated",
        "size_bytes",
        "transfer",
    )

    def __init__(self, transfer: int, body: bytes, part_bytes: int) -> None:
        """Cut `body` into parts. `transfer` must be unique within this process."""
        assert 0 < len(body) <= MESSAGE_BYTES_MAXIMUM
        self.size_bytes = len(body)
        self._body = body
        self._earlier_copies = 0
        self.began_us = 0
        """When the first part was sent; 0 before that."""
        self.progress_us = 0
        """When the receiver last acknowledged a new part; 0 if it never did."""
        self.duration_us = 0
        """The time from `began_us` to `progress_us`, without the outages of the path."""
        self._cut(transfer, part_bytes)

    def _cut(self, transfer: int, part_bytes: int) -> None:
        part_count = -(-self.size_bytes // part_bytes)
        super().__init__(part_count)
        assert self.count <= PARTS_MAXIMUM
        self.transfer = transfer
        self.part_bytes = part_bytes
        self.repeated = Ranges()
        self.arrived_bits = 0
        """A bit mask in which bit n is set if part n was acknowledged. It repeats `arrived` in a
        form that quickly shows what is new in an acknowledgement.
        """

    def begin_again(self, transfer: int, part_bytes: int) -> None:
        """Cut the message into parts again. The parts that were sent so far may still arrive."""
        self._earlier_copies = self.copies
        self._cut(transfer, part_bytes)

    @property
    def copies(self) -> int:
        """How many complete copies of the message the receiver could assemble from the parts sent
        so far. A result of 2 or more means "at least 2".

        The receiver accepts each datagram only once, and never joins parts of different transfers.
        """
        copies = self._earlier_copies
        if not self.has_new:
            copies += 1
        if self.repeated.count == self.count:
            copies += 1
        return copies

    def part(self, number: int, count: int = 1) -> Part:
        """Build a `Part` with the data of `count` consecutive parts, starting at part `number`. A
        `count` above 1 is used to build a `Run`.
        """
        start = number * self.part_bytes
        end = start + count * self.part_bytes
        data = self._body[start:end]
        return make(Part, (self.transfer, number, self.count, self.size_bytes, data))

    def keys(self, numbers: range) -> range:
        """The integers by which `Flight` tracks the parts with the given numbers."""
        first = self.transfer << _NUMBER_BITS
        return range(first + numbers.start, first + numbers.stop)

    def begin(self, now_us: int) -> None:
        """Record that the first part is being sent."""
        self.began_us = now_us
        self.duration_us = 0

    def take_repetitions(self, count_maximum: int) -> range:
        """Like `take_lost`, and count the parts as sent more than once."""
        numbers = self.take_lost(count_maximum)
        self.repeated.add(numbers)
        return numbers

    def acknowledge_bits(self, bits: bytes, path: Path, now_us: int) -> list[range]:
        """Record the parts that `ArrivedParts.bits` names. Returns those that were sent, and were
        not acknowledged before.
        """
        sent_bits = (1 << self.sent_below) - 1
        new_bits = int.from_bytes(bits, "little") & sent_bits & ~self.arrived_bits
        if not new_bits:
            return []

        wait_us = now_us - max(self.began_us, self.progress_us)
        self.duration_us += path.without_outage_us(wait_us)
        self.progress_us = now_us
        self.arrived_bits |= new_bits

        new = list(ranges_in(new_bits))
        for numbers in new:
            self.acknowledge(numbers)
        return new

    @property
    def has_ended(self) -> bool:
        """Whether no more parts are sent: all have arrived, or the message was cancelled."""
        return not self._body

    def end(self) -> None:
        """Mark the message as ended, and free its data."""
        self._body = b""


class PartSender:
    """Sends large messages to one receiver, in parts. The messages share a congestion window, so
    the acknowledgement of a later message also shows which parts of an earlier message are lost.
    """

    def __init__(self, body_bytes: int) -> None:
        """Start without messages.

        `body_bytes` is the size of the largest encoded message that fits into one datagram.
        """
        self.body_bytes = body_bytes
        self._is_throttled = False
        """Whether a new part may be sent only when nothing is in flight, however large the
        congestion window is.
        """
        self.path = Path(self._part_bytes)
        self._flight = Flight(self.path)

        self._messages: dict[int, OutgoingParts] = {}
        """The messages that are neither fully acknowledged nor cancelled, by transfer number."""
        self._queues: tuple[deque[OutgoingParts], deque[OutgoingParts]] = (deque(), deque())
        """The messages with parts that were never sent: one queue for those up to `SHORT_BYTES`,
        and one for longer ones.
        """
        self._long_lead_bytes = 0
        """How many more bytes were sent of long messages than of short ones, while both kinds were
        waiting.
        """
        self._with_lost: dict[OutgoingParts, None] = {}
        """An ordered set of the messages with lost parts that must be sent again."""
        self._heard_us = 0
        self._is_measured = False
        """Whether a prompt acknowledgement has arrived since the latest loss or timeout."""

        self.size_bytes = 0
        """The total size of the messages that are neither fully acknowledged nor cancelled."""
        self.unsent_bytes = 0
        """The size of the messages whose first part was not sent yet."""
        self._ended: list[OutgoingParts] = []
        """The messages that were fully acknowledged or cancelled, until `take_ended`."""

    def __len__(self) -> int:
        return len(self._messages)

    @property
    def _part_bytes(self) -> int:
        return self.body_bytes - PART_BYTES_OVERHEAD

    def allows_deferral(self, size_bytes: int) -> bool:
        """Whether a new message of this size can wait `DEFERRAL_US` longer for its acknowledgement,
        without a timeout and without holding back other parts. A long path is left out, because its
        timeout needs each measurement.
        """
        path = self.path
        return (
            self._is_measured
            and not (self._messages or path.is_lossy)
            and size_bytes < min(ACKNOWLEDGEMENT_BYTES, path.window_bytes)
            and 2 * path.rtt_us + DEFERRAL_US + TIMER_US <= TIMEOUT_US_MINIMUM
        )

    def add(self, transfer: int, body: bytes, now_us: int) -> OutgoingParts:
        """Add a message. `take_parts` returns its parts."""
        if not self._messages:
            self._heard_us = now_us
        message = OutgoingParts(transfer, body, self._part_bytes)
        self._enter(message)
        return message

    def resize(
        self, body_bytes: int, next_transfer: Callable[[], int], now_us: int
    ) -> dict[int, int]:
        """Adapt the part size after the path's datagram size has changed. Messages that have not
        begun use the new size. Messages that have begun with larger parts begin again as new
        transfers. Returns a mapping from their old transfer numbers to the new numbers.
        """
        self.body_bytes = body_bytes
        part_bytes = self._part_bytes
        self.path.resize(part_bytes)

        renumbered = {}
        for message in list(self._messages.values()):
            if not message.sent_below:
                message.begin_again(message.transfer, part_bytes)
            elif message.part_bytes > part_bytes:
                self._remove(message)
                transfer = next_transfer()
                renumbered[message.transfer] = transfer
                message.begin_again(transfer, part_bytes)
                self._enter(message)
                self._heard_us = now_us
        return renumbered

    def cancel(self, message: OutgoingParts) -> None:
        """Send no more parts of a message."""
        if not message.has_ended:
            self._remove(message)
            message.end()
            self._ended.append(message)

    def cancel_all(self) -> None:
        """Cancel all unfinished messages."""
        for message in list(self._messages.values()):
            self.cancel(message)

    def _enter(self, message: OutgoingParts) -> None:
        self._messages[message.transfer] = message
        is_long = message.size_bytes > SHORT_BYTES
        self._queues[is_long].append(message)
        self.size_bytes += message.size_bytes
        self.unsent_bytes += message.size_bytes

    def _remove(self, message: OutgoingParts) -> None:
        del self._messages[message.transfer]
        self._with_lost.pop(message, None)
        self.size_bytes -= message.size_bytes
        if message.is_complete:
            return

        sent_numbers = range(message.sent_below)
        self._flight.forget(message.keys(sent_numbers))
        if message.has_new:
            is_long = message.size_bytes > SHORT_BYTES
            self._queues[is_long].remove(message)
        if not message.sent_below:
            self.unsent_bytes -= message.size_bytes

    def acknowledge(self, acknowledgement: PartsArrived, now_us: int) -> None:
        """Process an acknowledgement. Parts that were never sent, and other transfers, are
        ignored.
        """
        keys: list[range] = []
        is_prompt = False
        for transfer, bits in acknowledgement.transfers:
            message = self._messages.get(transfer)
            if message is None:
                continue
            new = message.acknowledge_bits(bits, self.path, now_us)
            if not new:
                continue

            keys += map(message.keys, new)
            self._heard_us = now_us
            if transfer < FIRST_DEFERRABLE:
                is_prompt = True
                self._is_measured = True

            if message.is_complete:
                self.cancel(message)
            elif not message.lost:
                self._with_lost.pop(message, None)

        self._flight.arrived(keys, now_us, is_timed=is_prompt)

    def _note_lost(self, lost: Iterable[range]) -> None:
        for keys in lost:
            self._is_measured = False
            transfer, number = divmod(keys.start, 1 << _NUMBER_BITS)
            message = self._messages[transfer]
            message.mark_lost(range(number, number + len(keys)))
            self._with_lost[message] = None

    def take_ended(self) -> list[OutgoingParts]:
        """The messages that were fully acknowledged or cancelled since the last call."""
        ended = self._ended
        self._ended = []
        return ended

    def ask_for_turn(self, uplink: SharedUplink, now_us: int) -> None:
        """Ask `uplink` to admit this sender. Until a call succeeds, the sender is throttled."""
        self._is_throttled = not uplink.try_admit(self.path, now_us)

    def take_parts(
        self, now_us: int, bytes_maximum: int = NEVER, runs_maximum: int = NEVER
    ) -> list[Part | Run]:
        """Return the parts that may be sent now, lost parts first. Only the last part may end
        beyond `bytes_maximum`.

        If the receiver has been silent for `TRANSFER_SILENCE_US`, all messages are cancelled
        instead.
        """
        if now_us - self._heard_us >= TRANSFER_SILENCE_US:
            self.cancel_all()
        self._note_lost(self._flight.take_lost(now_us))

        taken: list[Part | Run] = []
        while len(taken) < runs_maximum and self._has_more():
            room = min(self.path.room_bytes(now_us), bytes_maximum)
            if room <= 0:
                break

            is_repeated = bool(self._with_lost)
            if is_repeated:
                message, numbers = self._take_lost(room, now_us)
            else:
                message, numbers = self._take_new(room, now_us)
            if numbers:
                part = message.part(numbers.start, len(numbers))
                self._flight.sent(message.keys(numbers), len(part.data), now_us, is_repeated)
                bytes_maximum -= len(part.data)
                taken.append(run_of(part, message.part_bytes))
        return taken

    def next_deadline_us(self) -> int:
        """When `take_parts` must be called if no acknowledgement arrives; or NEVER."""
        if not self._messages:
            return NEVER
        send_us = self.path.next_send_us() if self._has_more() else NEVER
        return min(send_us, self._flight.deadline_us(), self._heard_us + TRANSFER_SILENCE_US)

    def _has_more(self) -> bool:
        if self._with_lost:
            return True
        return any(self._queues) and self._new_bytes_maximum() > 0

    def _new_bytes_maximum(self) -> int:
        path = self.path
        if self._is_throttled:
            return 1 - path.in_flight_bytes
        if self._part_bytes <= LOOPBACK_PART_BYTES:
            return NEVER

        extra_bytes = 0 if path.loss > LOSSY_FROM else path.delivered_bytes // 16
        limit_bytes = LOOPBACK_IN_FLIGHT_BYTES + min(extra_bytes, LOOPBACK_EXTRA_BYTES)
        return limit_bytes - path.in_flight_bytes

    def _take_lost(self, room_bytes: int, now_us: int) -> tuple[OutgoingParts, range]:
        """Take the next lost parts of one message. The range is empty if the message was given
        up.
        """
        message = next(iter(self._with_lost))
        silence_us = now_us - max(message.began_us, message.progress_us)
        if silence_us >= TRANSFER_SILENCE_US:
            # The receiver acknowledges only other messages. It has no room for this one, or has
            # dropped it.
            self.cancel(message)
            return message, range(0)

        count_maximum = _count_in(room_bytes, message.part_bytes)
        numbers = message.take_repetitions(count_maximum)
        if not message.lost:
            del self._with_lost[message]
        return message, numbers

    def _take_new(self, room_bytes: int, now_us: int) -> tuple[OutgoingParts, range]:
        """The next parts that were never sent. If short and long messages wait, each kind gets half
        of the bytes.
        """
        short, long = self._queues
        is_shared = bool(short and long)
        is_long_behind = is_shared and self._long_lead_bytes < 0
        queue = long if is_long_behind or not short else short
        message = queue[0]

        if not message.sent_below:
            message.begin(now_us)
            self.unsent_bytes -= message.size_bytes

        room_bytes = min(room_bytes, self._new_bytes_maximum())
        count_maximum = _count_in(room_bytes, message.part_bytes)
        numbers = message.take_new(count_maximum)
        if not message.has_new:
            queue.popleft()

        size_bytes = min(len(numbers) * message.part_bytes, message.size_bytes)
        if not is_shared:
            self._long_lead_bytes = 0
        elif queue is long:
            self._long_lead_bytes += size_bytes
        else:
            self._long_lead_bytes -= size_bytes
        return message, numbers


def _count_in(room_bytes: int, part_bytes: int) -> int:
    """The number of parts needed to fill `room_bytes`, but no more than one `Run` can hold."""
    filling_count = -(-room_bytes // part_bytes)
    return min(filling_count, RUN_BYTES_MAXIMUM // part_bytes, RUN_PIECES_MAXIMUM)
