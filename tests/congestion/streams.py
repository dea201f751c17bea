"""Senders that share one simulated link. Each has always more to send, until it has sent all."""

from __future__ import annotations

from random import Random
from typing import Final

from raftudp.congestion.flight import Flight, single
from raftudp.congestion.path import NEVER, Path
from raftudp.simulation.event_queue import EventQueue
from raftudp.simulation.links import Link, Links

DATAGRAM_BYTES: Final = 1_200
MBIT: Final = 125_000


class Bottleneck:
    """One uplink, and the time."""

    def __init__(self, link: Link, seed: int = 0) -> None:
        self.schedule = EventQueue()
        self._random = Random(seed)
        self.queues_us: list[int] = []
        """How long each datagram waited for the link."""
        self.change(link)

    def change(self, link: Link) -> None:
        """Another route from now on."""
        self.link = link
        self._links = Links(link, self._random, lambda _: DATAGRAM_BYTES)

    def answer_us(self) -> int | None:
        """Send a datagram now. Returns when it is acknowledged; None if it is lost."""
        now_us, half_us = self.schedule.now_us, self.link.rtt_us // 2
        arrives_us = self._links.carry("sender", None, now_us)
        if arrives_us is None:
            return None
        self.queues_us.append(arrives_us - half_us - now_us)
        return arrives_us + half_us

    def run(self, seconds: float) -> None:
        """Let this time pass."""
        self.schedule.run_until(self.schedule.now_us + int(seconds * 1e6))


class Stream:
    """A sender with a `Path`. It sends again what was lost."""

    def __init__(self, bottleneck: Bottleneck, total_bytes: int = 2**60) -> None:
        self._bottleneck, self._schedule = bottleneck, bottleneck.schedule
        self.path = Path(DATAGRAM_BYTES)
        self._flight = Flight(self.path)
        self._count = total_bytes // DATAGRAM_BYTES
        self._next = 0
        self._lost: list[int] = []
        self._arrived: set[int] = set()
        self._timer_us = NEVER
        self.sent_bytes = 0
        self.done_us = NEVER
        self._send()

    @property
    def arrived_bytes(self) -> int:
        """Without repetitions."""
        return len(self._arrived) * DATAGRAM_BYTES

    def _send(self) -> None:
        now_us = self._schedule.now_us
        self._lost += [number for lost in self._flight.take_lost(now_us) for number in lost]
        while (self._lost or self._next < self._count) and self.path.may_send(now_us):
            is_repeated = bool(self._lost)
            number = self._lost.pop() if is_repeated else self._next
            self._next += not is_repeated
            self._flight.sent(single(number), DATAGRAM_BYTES, now_us, is_repeated)
            self.sent_bytes += DATAGRAM_BYTES
            if (answer_us := self._bottleneck.answer_us()) is not None:
                self._schedule.at(answer_us, self._acknowledge, number)
        has_more = self._lost or self._next < self._count
        due_us = min(self._flight.deadline_us(), self.path.next_send_us() if has_more else NEVER)
        if due_us < self._timer_us:
            self._timer_us = due_us
            self._schedule.at(due_us, self._ring, due_us)

    def _ring(self, due_us: int) -> None:
        if due_us == self._timer_us:
            self._timer_us = NEVER
            self._send()

    def _acknowledge(self, number: int) -> None:
        self._arrived.add(number)
        if len(self._arrived) == self._count:
            self.done_us = min(self.done_us, self._schedule.now_us)
        self._flight.arrived([single(number)], self._schedule.now_us)
        self._send()


class RenoStream:
    """The classic TCP: one more datagram in each round trip, and half as many after a loss."""

    def __init__(self, bottleneck: Bottleneck) -> None:
        self._bottleneck, self._schedule = bottleneck, bottleneck.schedule
        self._window, self._threshold = 10.0, float("inf")
        self._in_flight = self._halved_us = self.arrived_bytes = 0
        self._send()

    def _send(self) -> None:
        now_us, link = self._schedule.now_us, self._bottleneck.link
        while self._in_flight < self._window:
            self._in_flight += 1
            if (answer_us := self._bottleneck.answer_us()) is None:
                self._schedule.after(link.rtt_us + link.queue_us, self._lose, now_us)
            else:
                self._schedule.at(answer_us, self._acknowledge)

    def _acknowledge(self) -> None:
        self._in_flight -= 1
        self.arrived_bytes += DATAGRAM_BYTES
        self._window += 1 if self._window < self._threshold else 1 / self._window
        self._send()

    def _lose(self, sent_us: int) -> None:
        self._in_flight -= 1
        if sent_us > self._halved_us:
            self._halved_us = self._schedule.now_us
            self._window = self._threshold = max(2.0, self._window / 2)
        self._send()
