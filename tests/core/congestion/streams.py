"""Senders that share one simulated link. Each has always more to send, until it has sent all."""

from random import Random
from typing import Final

from raftudp.core.congestion.flight import Flight, single
from raftudp.core.congestion.path import NEVER, Path
from raftudp.core.congestion.pieces import PieceProgress
from raftudp.core.congestion.ranges import Ranges
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.environment.links import Uplink, Uplinks

DATAGRAM_BYTES: Final = 1_200
MBIT: Final = 125_000


class Bottleneck:
    """One uplink, and the time."""

    def __init__(self, link: Uplink, seed: int = 0) -> None:
        self.schedule = EventQueue()
        self.random = Random(seed)
        self.queues_us: list[int] = []
        """How long each datagram waited for the link."""
        self.change(link)

    def change(self, link: Uplink) -> None:
        """Another route from now on."""
        self.link = link
        self._links = Uplinks(link, self.random, lambda _: DATAGRAM_BYTES)

    def answer_us(self) -> int | None:
        """Send a datagram now. Returns when it is acknowledged; None if it is lost."""
        now_us = self.schedule.now_us
        half_us = self.link.rtt_us // 2
        arrives_us = self._links.carry("sender", None, now_us)
        if arrives_us is None:
            return None
        self.queues_us.append(arrives_us - half_us - now_us)
        return arrives_us + half_us

    def run(self, seconds: float) -> None:
        """Let this time pass."""
        self.schedule.run_until(self.schedule.now_us + int(seconds * 1e6))


class Stream:
    """A sender with a `Path`. It sends runs, and sends again what was lost.

    An acknowledgement names one datagram, and all before the first gap.
    """

    def __init__(
        self, bottleneck: Bottleneck, total_bytes: int = 2**60, answer_loss: float = 0.0
    ) -> None:
        self._bottleneck = bottleneck
        self._schedule = bottleneck.schedule
        self._answer_loss = answer_loss
        self.path = Path(DATAGRAM_BYTES)
        self._flight = Flight(self.path)
        self._pieces = PieceProgress(total_bytes // DATAGRAM_BYTES)
        self._received = Ranges()
        self._timer_us = NEVER
        self._paused_until_us = 0
        self._waiting: list[range] = []
        self.runs: list[int] = []
        """The datagrams of each run that was sent."""
        self.done_us = NEVER
        self._send()

    @property
    def sent_bytes(self) -> int:
        """With repetitions."""
        return sum(self.runs) * DATAGRAM_BYTES

    @property
    def arrived_bytes(self) -> int:
        """Without repetitions."""
        return self._received.count * DATAGRAM_BYTES

    def pause(self, duration_us: int) -> None:
        """The receiver stands still for this time, and then answers all at once."""
        self._paused_until_us = self._schedule.now_us + duration_us
        self._schedule.after(duration_us, self._answer)

    def _send(self) -> None:
        now_us = self._schedule.now_us
        pieces = self._pieces
        for lost in self._flight.take_lost(now_us):
            pieces.lost.add(lost)
        while (pieces.lost or pieces.has_new) and (room_bytes := self.path.room_bytes(now_us)):
            is_repeated = bool(pieces.lost)
            count = -(-room_bytes // DATAGRAM_BYTES)
            numbers = pieces.take_lost(count) if is_repeated else pieces.take_new(count)
            self._flight.sent(numbers, len(numbers) * DATAGRAM_BYTES, now_us, is_repeated)
            self.runs.append(len(numbers))
            for number in numbers:
                if (answer_us := self._bottleneck.answer_us()) is not None:
                    self._schedule.at(answer_us, self._receive, single(number))
        has_more = pieces.lost or pieces.has_new
        due_us = min(self._flight.deadline_us(), self.path.next_send_us() if has_more else NEVER)
        if due_us < self._timer_us:
            assert due_us > now_us, "a sender would wake up without end"
            self._timer_us = due_us
            self._schedule.at(due_us, self._ring, due_us)

    def _ring(self, due_us: int) -> None:
        if due_us == self._timer_us:
            self._timer_us = NEVER
            self._send()

    def _receive(self, numbers: range) -> None:
        self._waiting.append(numbers)
        self._answer()

    def _answer(self) -> None:
        now_us = self._schedule.now_us
        if now_us < self._paused_until_us:
            return
        waiting = self._waiting
        self._waiting = []
        for numbers in waiting:
            self._received.add(numbers)
            if self._answer_loss and self._bottleneck.random.random() < self._answer_loss:
                continue
            reported = [numbers, *([self._received.first] if 0 in self._received else [])]
            self._flight.arrived(
                [new for each in reported for new in self._pieces.acknowledge(each)], now_us
            )
        if self._pieces.is_complete:
            self.done_us = min(self.done_us, now_us)
        self._send()


class RenoStream:
    """The classic TCP: one more datagram in each round trip, and half as many after a loss."""

    def __init__(self, bottleneck: Bottleneck) -> None:
        self._bottleneck = bottleneck
        self._schedule = bottleneck.schedule
        self._window = 10.0
        self._threshold = float("inf")
        self._in_flight = self._halved_us = self.arrived_bytes = 0
        self._send()

    def _send(self) -> None:
        now_us = self._schedule.now_us
        link = self._bottleneck.link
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
