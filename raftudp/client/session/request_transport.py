"""Sends requests and receives answers, in parts if one datagram is too small.

The client repeats parts and acknowledgements. The replica only answers: it never repeats a message
by itself.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator
from itertools import count
from random import Random
from typing import Final, NamedTuple

from raftudp.client.session.request_table import SCOPES, Scope
from raftudp.client.session.timers import Timer, Timers, retry_us
from raftudp.consensus.vocabulary import Cluster
from raftudp.limits import (
    PART_BYTES_OVERHEAD,
    PARTS_PER_WINDOW,
    TRANSFER_BYTES_MAXIMUM,
    TRANSFERS_MAXIMUM,
)
from raftudp.wire.client_messages import Part, PartsReceived, Request
from raftudp.wire.codec import encode_request
from raftudp.wire.parts import IncomingParts, OutgoingParts

OUTGOING_AT_A_TIME: Final = 2
UNANSWERED_MAXIMUM: Final = 6
"""Give up after this many unanswered repetitions. The caller may then send the request again."""
RESEND_US: Final = 25_000
"""The shortest time before a part is repeated, however often it is reported as missing. Each
repetition causes another report, so they would multiply.
"""
GAP_PAUSE_US: Final = 5_000
"""Wait this long before reporting missing parts. They may only be late."""
COMPLETED_REMEMBERED: Final = 64
"""The number of completed answers to remember. A late part of one of them is acknowledged, and does
not start a new answer.
"""


class Outgoing(NamedTuple):
    """An encoded request for one server. It fits into one datagram."""

    server: str
    body: bytes
    cluster: Cluster | None
    """The cluster and recovery epoch in the envelope. Replicas of another one do not execute a
    request that uses the store.
    """
    request: Request
    """The request before encoding, for the simulator."""


class Delivery:
    """A request that was sent to one server, by default in one datagram."""

    __slots__ = ("progress_us",)

    def __init__(self, now_us: int) -> None:
        self.progress_us = now_us
        """When it was sent, or when the receiver last acknowledged a part of it."""

    @property
    def may_have_arrived(self) -> bool:
        """Whether all of it was sent, so that the receiver may have it."""
        return True

    @property
    def may_arrive_twice(self) -> bool:
        """Whether a second complete copy can arrive: only if each part was sent twice. A receiver
        accepts each datagram only once.
        """
        return False

    @property
    def is_under_way(self) -> bool:
        """Whether parts are still being sent."""
        return False

    def cancel(self) -> None:
        """Send no more parts of it."""


class _PartedDelivery(Delivery):
    """A request that is sent in parts."""

    __slots__ = (
        "_sent_us",
        "_times_sent",
        "cluster",
        "parts",
        "received",
        "server",
        "timer",
        "unanswered_count",
    )

    def __init__(
        self,
        server: str,
        cluster: Cluster | None,
        transfer: int,
        parts: OutgoingParts,
        now_us: int,
    ) -> None:
        super().__init__(now_us)
        self.server = server
        self.cluster = cluster
        """The cluster that all parts name, also after a recovery."""
        self.parts = parts
        self.received = PartsReceived(transfer, 0, ())
        """The latest acknowledgement."""
        self.unanswered_count = 0
        self.timer: Timer | None = None
        self._times_sent = bytearray(parts.count)
        self._sent_us: dict[int, int] = {}

    @property
    def may_have_arrived(self) -> bool:
        return min(self._times_sent) > 0

    @property
    def may_arrive_twice(self) -> bool:
        return min(self._times_sent) > 1

    @property
    def is_under_way(self) -> bool:
        return self.timer is not None

    def cancel(self) -> None:
        if self.timer is not None:
            self.timer.cancel()
            self.timer = None

    def take_parts(self, now_us: int, pause_us: int) -> list[Part]:
        """The parts to send now, except parts that were sent less than `pause_us` ago."""
        _, received_below, missing = self.received
        wanted = self.parts.parts(received_below, missing, PARTS_PER_WINDOW)
        parts = [p for p in wanted if now_us - self._sent_us.get(p.number, -pause_us) >= pause_us]
        for part in parts:
            self._times_sent[part.number] = min(2, self._times_sent[part.number] + 1)
            self._sent_us[part.number] = now_us
        return parts


class _Incoming:
    """An answer that arrives in parts."""

    __slots__ = (
        "below",
        "is_pausing",
        "parts",
        "progress_us",
        "server",
        "timer",
        "total_bytes",
        "unanswered_count",
    )

    def __init__(self, server: str, first: Part, now_us: int) -> None:
        self.server = server
        self.parts = IncomingParts(first)
        self.total_bytes = first.total_bytes
        self.below = 0
        """All parts below this number have arrived."""
        self.unanswered_count = 0
        self.progress_us = now_us
        self.timer: Timer | None = None
        self.is_pausing = False
        """Whether the report of missing parts is delayed, because they may only be late."""


class RequestTransport:
    """Sends the requests of one client, and puts its answers together."""

    def __init__(
        self,
        timers: Timers,
        random: Random,
        body_bytes: Callable[[str], int],
        cluster_at: Callable[[str], Cluster | None],
        encode: Callable[[Request], bytes],
    ) -> None:
        """`body_bytes` returns the size of the largest body in one datagram to a server.
        `cluster_at` returns the cluster that a request to this server must name.
        """
        self._encode = encode
        self._timers = timers
        self._random = random
        self.body_bytes = body_bytes
        self._cluster_at = cluster_at
        self._numbers: Iterator[int] = count(1)
        self._out: list[Outgoing] = []
        self._outgoing: dict[int, _PartedDelivery] = {}
        self._incoming: OrderedDict[tuple[bytes, int], _Incoming] = OrderedDict()
        self._incoming_bytes = 0
        self._completed: OrderedDict[tuple[bytes, int], PartsReceived] = OrderedDict()
        self._to_acknowledge: dict[tuple[bytes, int], str] = {}

    def take_outgoing(self) -> list[Outgoing]:
        """The messages to send now. This includes acknowledgements, at most one for each answer."""
        for key, server in self._to_acknowledge.items():
            self._acknowledge(key, server)
        self._to_acknowledge.clear()
        out, self._out = self._out, []
        return out

    def has_room(self) -> bool:
        """Whether another large request may be sent."""
        under_way = sum(delivery.is_under_way for delivery in self._outgoing.values())
        return under_way < OUTGOING_AT_A_TIME

    def send(
        self, server: str, request: Request, now_us: int, cluster: Cluster | None = None
    ) -> Delivery:
        """Send a request, in parts if it does not fit into one datagram.

        `cluster` is the cluster in the envelope, if it is not the session's own cluster.
        """
        body = self._encode(request)
        budget = self.body_bytes(server)
        if cluster is None and SCOPES[type(request)] is Scope.STORE:
            cluster = self._cluster_at(server)
        if len(body) <= budget:
            self._out.append(Outgoing(server, body, cluster, request))
            return Delivery(now_us)
        number = next(self._numbers)
        parts = OutgoingParts(number, body, budget - PART_BYTES_OVERHEAD)
        delivery = _PartedDelivery(server, cluster, number, parts, now_us)
        self._forget_ended()
        self._outgoing[number] = delivery
        self._send_parts(delivery, now_us, 0)
        return delivery

    def _forget_ended(self) -> None:
        for number in [n for n, delivery in self._outgoing.items() if not delivery.is_under_way]:
            del self._outgoing[number]

    def _send_parts(self, delivery: _PartedDelivery, now_us: int, pause_us: int) -> None:
        """Send the parts that the receiver lacks, and wait for its acknowledgement."""
        parts = delivery.take_parts(now_us, pause_us)
        server, cluster = delivery.server, delivery.cluster
        self._out.extend(Outgoing(server, encode_request(part), cluster, part) for part in parts)
        self._start_timer(delivery, now_us)

    def _start_timer(self, delivery: _PartedDelivery, now_us: int) -> None:
        def repeat(now_us: int) -> None:
            delivery.unanswered_count += 1
            delivery.timer = None
            if delivery.unanswered_count <= UNANSWERED_MAXIMUM:
                self._send_parts(delivery, now_us, 0)

        delivery.cancel()
        wait_us = retry_us(delivery.unanswered_count, self._random)
        delivery.timer = self._timers.schedule(now_us + wait_us, repeat)

    def receive_acknowledgement(self, answer: PartsReceived, now_us: int) -> None:
        """Process an acknowledgement of parts of a request."""
        delivery = self._outgoing.get(answer.transfer)
        if delivery is None or not delivery.is_under_way:
            return
        delivery.progress_us = now_us
        delivery.unanswered_count = 0
        delivery.received = answer
        if answer.received_below >= delivery.parts.count:
            delivery.cancel()
        else:
            self._send_parts(delivery, now_us, RESEND_US)

    def receive_part(self, server: str, process: bytes, part: Part, now_us: int) -> bytes | None:
        """Process a part of an answer. Returns the complete answer when no part is missing.

        Raises DecodeError if the part contradicts earlier ones.
        """
        key = (process, part.transfer)
        if key in self._completed:
            self._to_acknowledge[key] = server
            return None
        incoming = self._incoming.get(key)
        if incoming is None:
            incoming = self._begin(key, _Incoming(server, part, now_us))
        incoming.parts.add(part)
        incoming.progress_us = now_us
        incoming.unanswered_count = 0
        if not incoming.parts.complete:
            received = incoming.parts.received()
            has_progress = received.received_below > incoming.below
            incoming.below = received.received_below
            if has_progress and not received.missing:
                self._to_acknowledge[key] = server
                self._expect_more(key, incoming, now_us)
            elif not incoming.is_pausing:
                incoming.is_pausing = True
                self._acknowledge_again_at(now_us + GAP_PAUSE_US, key, incoming)
            return None
        self._to_acknowledge[key] = server
        self._completed[key] = incoming.parts.received()
        if len(self._completed) > COMPLETED_REMEMBERED:
            self._completed.popitem(last=False)
        self._drop(key)
        return incoming.parts.body()

    def is_receiving_from(self, server: str, since_us: int) -> bool:
        """Whether a large answer of this server has made progress since then."""
        return any(
            incoming.server == server and incoming.progress_us >= since_us
            for incoming in self._incoming.values()
        )

    def _begin(self, key: tuple[bytes, int], incoming: _Incoming) -> _Incoming:
        self._incoming[key] = incoming
        self._incoming_bytes += incoming.total_bytes
        while (
            len(self._incoming) > TRANSFERS_MAXIMUM or self._incoming_bytes > TRANSFER_BYTES_MAXIMUM
        ):
            self._drop(next(iter(self._incoming)))
        return incoming

    def _drop(self, key: tuple[bytes, int]) -> None:
        incoming = self._incoming.pop(key)
        self._incoming_bytes -= incoming.total_bytes
        if incoming.timer is not None:
            incoming.timer.cancel()

    def _expect_more(self, key: tuple[bytes, int], incoming: _Incoming, now_us: int) -> None:
        """Repeat the acknowledgement if no more parts arrive."""
        incoming.is_pausing = False
        wait_us = retry_us(incoming.unanswered_count, self._random)
        self._acknowledge_again_at(now_us + wait_us, key, incoming)

    def _acknowledge_again_at(
        self, when_us: int, key: tuple[bytes, int], incoming: _Incoming
    ) -> None:
        """Repeat the acknowledgement at this time. Give up after too many repetitions."""

        def acknowledge_again(now_us: int) -> None:
            incoming.unanswered_count += 1
            if incoming.unanswered_count > UNANSWERED_MAXIMUM:
                self._drop(key)
                return
            self._to_acknowledge[key] = incoming.server
            self._expect_more(key, incoming, now_us)

        if incoming.timer is not None:
            incoming.timer.cancel()
        incoming.timer = self._timers.schedule(when_us, acknowledge_again)

    def _acknowledge(self, key: tuple[bytes, int], server: str) -> None:
        incoming = self._incoming.get(key)
        received = self._completed.get(key) if incoming is None else incoming.parts.received()
        if received is not None:
            self._out.append(Outgoing(server, encode_request(received), None, received))
