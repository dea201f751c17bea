"""The simulated network.

It loses, repeats, delays and reorders messages, and may deliver them after their sender has ended.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from operator import itemgetter
from random import Random
from typing import Any, Final, NamedTuple

from raftudp.core.consensus.messages import AddressedMessage
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.environment.links import Uplinks
from raftudp.simulation.servers.path_sizes import PathSizes
from raftudp.simulation.settings import DrawnFaults

DELAY_US_MINIMUM: Final = 100
SPREAD_US: Final = 2_000
"""The longest random delay that a packet gets in addition to `DELAY_US_MINIMUM` when there is no
fault. Most packets get much less.
"""
HELD_MAXIMUM: Final = 64
"""The largest number of messages that a fault holds back at a time. Beyond this number, `Network`
releases a random one.
"""
HELD_US_MAXIMUM: Final = 5_000_000

type BlockCutter = Callable[[str, str, object], Sequence[object]]
"""A function that returns the packets that travel in place of one, which may be a block. It is
called with the source, the destination and the packet.
"""
type Interceptor = Callable[[str, str, object], bool]
"""A function that may take packets out of the network. It is called with the source, the
destination and the packet, and returns True if it takes the packet.
"""


class HeldPacket(NamedTuple):
    """A message that is held back."""

    source: str
    destination: str
    packet: object


class EncryptedPacket(NamedTuple):
    """An encrypted datagram. `content` is the unencrypted message for the trace of the run, or None
    for an answer to a client.
    """

    source: str
    data: bytes
    content: object = None


class Fragments(NamedTuple):
    """Fragments of one block that arrive in one read."""

    source: str
    data: bytes
    size_bytes: int
    """The size of each fragment. The last may be shorter."""
    block: bytes
    packet: object
    """What the receiver gets once it has joined `block`."""
    is_whole: bool
    """Whether `data` is known to have all fragments of the block, in order."""

    def each(self) -> list[bytes]:
        """The single fragments."""
        starts = range(0, len(self.data), self.size_bytes)
        return [self.data[start : start + self.size_bytes] for start in starts]


class LossReport(NamedTuple):
    """The report of the host `source` that a block did not arrive whole."""

    source: str


def message_in(packet: object) -> AddressedMessage | None:
    """The server-to-server message in `packet`, or None for a client's request or answer."""
    content = packet.content if isinstance(packet, EncryptedPacket) else packet
    return content if isinstance(content, AddressedMessage) else None


class Network:
    """Carries packets between named hosts. Calls `deliver(destination, packets)` when packets
    arrive.
    """

    def __init__(
        self,
        schedule: EventQueue,
        random: Random,
        drawn_faults: DrawnFaults,
        deliver: Callable[[str, Sequence[Any]], None],
        *,
        path_sizes: PathSizes | None = None,
        handle_loss: Callable[[str, str, object], None] | None = None,
    ) -> None:
        """Create the network. `handle_loss` is called for each lost packet, with the source, the
        destination and the packet.
        """
        self._schedule = schedule
        self._random = random
        self._draw = random.random
        self._loss = drawn_faults.loss
        self._doubling = drawn_faults.doubling
        self._holding = drawn_faults.holding
        self._burst = drawn_faults.burst
        self._latest: dict[bool, tuple[tuple[str, str, int], float]] = {}
        """The most recently scheduled packet, as `((source, destination, send time), random number
        that set its delay)`. Duplicated packets use the key True, and originals the key False. With
        the fault `bursts`, the next packet with the same path and send time may reuse the number,
        so that both arrive together.
        """
        self._spread_us = drawn_faults.delay_us
        self._deliver = deliver

        self._cut: set[tuple[str, str]] = set()
        self._clogged: dict[tuple[str, str], int] = {}
        self._held_packets: list[HeldPacket] = []
        self._batch_interval_us = drawn_faults.batch_interval_us
        self._arriving: dict[tuple[str, int], list[tuple[int, Any]]] = {}
        """The packets in transit that are delivered in batches. Maps `(destination, time at which
        it handles the batch)` to a list of `(arrival time, packet)`.
        """

        self._handle_loss = handle_loss
        self._is_faulty = True
        self._links: Uplinks | None = None
        """The uplinks of the hosts. With None, the sending rate is unlimited."""
        self._cut_block: BlockCutter | None = None
        self._intercept: Interceptor | None = None

        self.path_sizes: Final = path_sizes
        """The size limits of the paths, which stay when the faults end. With None, packets of any
        size arrive.
        """
        self.extra_delay_us: dict[str, int] = {}
        """The additional delay of packets to and from each host, by name. The larger delay of both
        ends counts.
        """
        self.sent = 0
        self.lost = 0

    def send(self, source: str, destination: str, packet: object) -> None:
        """Accept a packet. It may be lost, repeated, delayed or held back."""
        if self._cut_block is None:
            self._send(source, destination, packet)
            return
        for travelling in self._cut_block(source, destination, packet):
            self._send(source, destination, travelling)

    def _send(self, source: str, destination: str, packet: object) -> None:
        self.sent += 1
        due_us: int | None = self._schedule.now_us
        if self.path_sizes is not None and not self.path_sizes.carries(source, destination, packet):
            due_us = None
        elif self._links is not None:
            due_us = self._links.carry(source, packet, self._schedule.now_us)

        if due_us is not None and not self._is_faulty:
            spread_us = SPREAD_US if self._links is None else 0
            self._schedule_arrival(source, destination, packet, due_us, spread_us)
            return

        draw = self._draw
        if (
            due_us is None
            or (self._cut and (source, destination) in self._cut)
            or (self._loss and draw() < self._loss)
        ):
            self.lost += 1
            if self._handle_loss is not None:
                self._handle_loss(source, destination, packet)
            return

        if self._intercept is not None and self._intercept(source, destination, packet):
            return
        if self._holding and draw() < self._holding:
            self._hold(HeldPacket(source, destination, packet))
            return

        self._schedule_arrival(source, destination, packet, due_us, self._spread_us)
        if self._doubling and draw() < self._doubling:
            self._schedule_arrival(
                source, destination, packet, due_us, self._spread_us, is_copy=True
            )

    def _schedule_arrival(
        self,
        source: str,
        destination: str,
        packet: object,
        due_us: int,
        spread_us: int,
        *,
        is_copy: bool = False,
    ) -> None:
        """Schedule the arrival of a packet. Most packets arrive soon after `due_us`."""
        luck = self._draw()
        if self._burst:
            way = (source, destination, self._schedule.now_us)
            latest = self._latest.get(is_copy)
            if latest is not None:
                latest_way, latest_luck = latest
                if latest_way == way and self._draw() < self._burst:
                    luck = latest_luck
            self._latest[is_copy] = (way, luck)

        random_delay_us = int(luck * luck * luck * spread_us)
        when_us = due_us + DELAY_US_MINIMUM + random_delay_us
        if extra := self.extra_delay_us:
            when_us += max(extra.get(source, 0), extra.get(destination, 0))
        if self._clogged:
            when_us = max(when_us, self._clogged.get((source, destination), 0))

        if self._batch_interval_us == 1 and not self._burst:
            self._schedule.at(when_us, self._deliver, destination, (packet,))
        else:
            self._add_to_batch(when_us, destination, packet)

    def _add_to_batch(self, when_us: int, destination: str, packet: object) -> None:
        """Let the packet wait until its receiver runs next."""
        wakes_us = -(-when_us // self._batch_interval_us) * self._batch_interval_us
        place = (destination, wakes_us)
        arriving = self._arriving.get(place)
        if arriving is None:
            self._arriving[place] = [(when_us, packet)]
            self._schedule.at(wakes_us, self._deliver_batch, place)
        else:
            arriving.append((when_us, packet))

    def _deliver_batch(self, place: tuple[str, int]) -> None:
        arriving = self._arriving.pop(place)
        if len(arriving) > 1:
            arriving.sort(key=itemgetter(0))

        destination, _ = place
        self._deliver(destination, [packet for _, packet in arriving])

    # ---- how packets travel

    @property
    def is_faulty(self) -> bool:
        """Whether the run's faults affect packets now."""
        return self._is_faulty

    @contextmanager
    def undisturbed(self) -> Iterator[None]:
        """Carry packets without faults and without uplinks within this block."""
        links = self._links
        self._links = None
        self._is_faulty = False
        try:
            yield
        finally:
            self._links = links
            self._is_faulty = True

    def route_through(self, links: Uplinks) -> None:
        """Send all further packets through these uplinks, which limit the hosts' sending rate and
        add a delay.
        """
        self._links = links

    def carry_blocks(self, cut_block: BlockCutter) -> None:
        """Let the paths carry blocks, whose fragments travel as separate packets."""
        self._cut_block = cut_block

    @property
    def is_intercepted(self) -> bool:
        """Whether an `Interceptor` sees the packets."""
        return self._intercept is not None

    def start_intercepting(self, interceptor: Interceptor) -> None:
        """Offer each packet that is not lost to `interceptor`, which replaces an earlier one."""
        self._intercept = interceptor

    def stop_intercepting(self, interceptor: Interceptor) -> None:
        """Offer no more packets to `interceptor`. Does nothing if another one has replaced it."""
        if self._intercept == interceptor:
            self._intercept = None

    # ---- held messages

    def _hold(self, held: HeldPacket) -> None:
        self._held_packets.append(held)
        if len(self._held_packets) > HELD_MAXIMUM:
            position = self._random.randrange(len(self._held_packets))
            released = self._held_packets.pop(position)
            self._release_packet(released)

    def release(self, source: str | None = None) -> None:
        """Schedule held-back messages for delivery at random later times: the messages from
        `source`, or all if `source` is None.
        """
        kept: list[HeldPacket] = []
        for held in self._held_packets:
            if source in (None, held.source):
                self._release_packet(held)
            else:
                kept.append(held)
        self._held_packets = kept

    def deliver_soon(self, packets: Sequence[HeldPacket]) -> None:
        """Deliver packets that an `Interceptor` took out of the network, even if their links
        are cut.
        """
        for source, destination, packet in packets:
            self._schedule_arrival(source, destination, packet, self._schedule.now_us, SPREAD_US)

    def _release_packet(self, held: HeldPacket) -> None:
        luck = self._random.random()
        when_us = self._schedule.now_us + int(luck * luck * HELD_US_MAXIMUM)
        self._add_to_batch(when_us, held.destination, held.packet)

    # ---- links

    def cut(self, source: str, destination: str) -> None:
        """Drop everything from `source` to `destination`. The other direction still works."""
        self._cut.add((source, destination))

    def is_cut(self, source: str, destination: str) -> bool:
        """Whether everything from `source` to `destination` is dropped."""
        return (source, destination) in self._cut

    def clog(self, source: str, destination: str, until_us: int) -> None:
        """Delay everything on this link until `until_us`."""
        self._clogged[source, destination] = until_us

    def mend(self) -> None:
        """Repair all links. Delayed and held messages may still arrive."""
        self._cut.clear()
        self._clogged.clear()

    def heal(self) -> None:
        """End all network faults, except the limits on datagram sizes in `path_sizes`."""
        self.mend()
        self.release()
        self._links = self._intercept = None
        self.extra_delay_us.clear()
        self._is_faulty = False
