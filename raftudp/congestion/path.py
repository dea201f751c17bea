"""How fast may we send? `Path` answers this for one receiver.

It measures the *pipe*: the bytes that the path delivers in one round trip without a queue. The
window is a little larger than the pipe. So the rate grows while the path has room, and a short
queue remains when it is full. A lost datagram only counts as not delivered, so random loss does not
halve the rate. README.md explains the rules.

This module has no clock and no I/O. All times are microseconds.
"""

from __future__ import annotations

from typing import Final

from raftudp.limits import DATAGRAM_BYTES_MINIMUM, IN_FLIGHT_BYTES_MAXIMUM

NEVER: Final = 2**62
"""A time that is never reached."""

FIRST_WINDOW_DATAGRAMS: Final = 32
SMALLEST_WINDOW_DATAGRAMS: Final = 3
BURST_DATAGRAMS: Final = 10
"""So many datagrams may leave at once after a pause (RFC 9002, section 7.7)."""
TIMER_US: Final = 1_000
"""The precision of the event loops' timers."""
QUEUE_US_MINIMUM: Final = 1_500
"""The queue that a sender aims for is a third of the round trip, but at least this long. A shorter
one would run empty while the sender or the receiver is busy.
"""
QUEUE_US_MAXIMUM: Final = 50_000
CYCLE_US_MINIMUM: Final = 10_000
"""A cycle lasts one round trip, but at least this long, so that one pause of a process does not
spoil all of its measurements.
"""
DRAIN_ROUND_TRIPS: Final = 10
"""A full path is drained after at least so many round trips, and at most twice as many."""
CYCLES_OF_HOLDING: Final = 4
OVERFLOW_LOSS: Final = 0.04
"""If a larger share is lost while the pipe does not grow, a queue probably overflows."""
LOSS_DATAGRAMS: Final = 512
"""`Path.loss` is an average over about so many datagrams."""
LOSSY_FROM: Final = 0.004
LOSSY_DATAGRAMS_MINIMUM: Final = 64
"""Fewer datagrams say too little about the loss."""
FIRST_TIMEOUT_US: Final = 400_000
"""The timeout while no round trip was measured."""
TIMEOUT_US_MINIMUM: Final = 10_000
BACKOFF_US_MAXIMUM: Final = 1_000_000
RTT_US_MAXIMUM: Final = 3_000_000
"""Also the limit of a timeout. After lost acknowledgements a round trip seems as long as the
timeouts were, and both would grow without end.
"""


class Sent:
    """A run of datagrams in flight, or a single one."""

    __slots__ = ("delivered_bytes", "in_flight_bytes", "measures_base", "sent_us", "size_bytes")

    def __init__(
        self,
        size_bytes: int,
        sent_us: int,
        delivered_bytes: int,
        in_flight_bytes: int,
        measures_base: bool,
    ) -> None:
        self.size_bytes = size_bytes
        self.sent_us = sent_us
        self.delivered_bytes = delivered_bytes
        self.in_flight_bytes = in_flight_bytes
        """These two are the path's figures when its last datagram had left."""
        self.measures_base = measures_base
        """Whether its first datagram meets no queue of this sender."""

    def split_off(self, size_bytes: int) -> Sent:
        """Remove so much from the end of the run, and return it."""
        rest = Sent(size_bytes, self.sent_us, self.delivered_bytes, self.in_flight_bytes, False)
        self.size_bytes -= size_bytes
        self.in_flight_bytes -= size_bytes
        return rest


class Path:
    """What a sender knows about the way to one receiver. All transfers to it share one `Path`.

    Senders ask `may_send` and `next_send_us`, and report their datagrams through a `Flight`.
    """

    __slots__ = (
        "_base_rtt_us",
        "_batch_bytes",
        "_batch_us",
        "_counted",
        "_cycle",
        "_cycles_to_hold",
        "_datagram_bytes",
        "_drain_us",
        "_is_draining",
        "_is_starting",
        "_lowest_rtt_us",
        "_measures_base",
        "_paced_us",
        "_pipe_bytes",
        "_previous",
        "_queue_us_limit",
        "_timeouts",
        "_variation_us",
        "delivered_bytes",
        "in_flight_bytes",
        "loss",
        "may_probe",
        "rtt_us",
        "window_bytes",
    )

    def __init__(self, datagram_bytes: int = DATAGRAM_BYTES_MINIMUM) -> None:
        """`datagram_bytes`: the size of a full datagram, in the way the sender counts sizes."""
        self._datagram_bytes = datagram_bytes
        self.rtt_us = 0
        """The smoothed round-trip time (RFC 9002, section 5.3); 0 until one was measured."""
        self._variation_us = 0
        self._base_rtt_us = 0
        """The round-trip time without a queue of this sender."""
        self._lowest_rtt_us = NEVER
        self._queue_us_limit = QUEUE_US_MAXIMUM
        """Lower after losses at a queue that cannot get as long as this sender wanted."""
        self.loss = 0.0
        """The share of the latest datagrams that counted as lost, from 0 to 1."""
        self._counted = 0
        self.in_flight_bytes = 0
        self.delivered_bytes = 0
        """All bytes that have arrived."""
        self._paced_us = 0.0
        """When the datagrams so far would have left at an even pace."""
        self._timeouts = 0
        """Timeouts since a datagram last arrived."""
        self.may_probe = False
        """After a timeout, one datagram may leave whatever the window says."""
        self.window_bytes = FIRST_WINDOW_DATAGRAMS * datagram_bytes
        """The bytes that may be in flight."""
        self._pipe_bytes = self.window_bytes // 2
        self._cycle = _Cycle(0, self._pipe_bytes)
        self._previous = _Cycle(0, self._pipe_bytes)
        self._batch_us = self._batch_bytes = 0
        """The latest time at which something was acknowledged, and how much."""
        self._is_starting = True
        """The path seems to have much room, so the window doubles in each round trip."""
        self._cycles_to_hold = 0
        """For so many cycles the window leaves no room to grow, because a queue overflowed."""
        self._drain_us = NEVER
        self._is_draining = False
        """The window is half of the pipe for one cycle, to measure the base round trip again."""
        self._measures_base = False

    def resize(self, datagram_bytes: int) -> None:
        """A full datagram has this size from now on. What was measured in bytes stays true."""
        self._datagram_bytes = datagram_bytes
        if not self._base_rtt_us:
            self.window_bytes = FIRST_WINDOW_DATAGRAMS * datagram_bytes
            self._pipe_bytes = self.window_bytes // 2

    # ---- questions of a sender

    def may_send(self, now_us: int) -> bool:
        """Whether the window and the pace allow one more datagram now."""
        return (
            self.in_flight_bytes < self.window_bytes and self._paced_us <= now_us + TIMER_US
        ) or self.may_probe

    def room_bytes(self, now_us: int) -> int:
        """How much may leave now as one run; 0 if `may_send` is false. The last datagram of the run
        may go beyond it.
        """
        if not self.may_send(now_us):
            return 0
        room_bytes = self.window_bytes - self.in_flight_bytes
        if us_per_byte := self._us_per_byte:
            paced_us = max(self._paced_us, now_us - self._burst_us(us_per_byte))
            room_bytes = min(room_bytes, int((now_us + TIMER_US - paced_us) / us_per_byte) + 1)
        return max(room_bytes, 1)

    @property
    def _us_per_byte(self) -> float:
        """A window leaves in 4/5 of a round trip, so that late timers don't leave it unused."""
        return 0.8 * self._base_rtt_us / self.window_bytes

    def _burst_us(self, us_per_byte: float) -> float:
        return BURST_DATAGRAMS * self._datagram_bytes * us_per_byte

    def next_send_us(self) -> int:
        """When a sender that has more to send should ask `may_send` again. NEVER if the window is
        full: then only an acknowledgement or a loss makes room.
        """
        if self.may_probe:
            return 0
        return int(self._paced_us) if self.in_flight_bytes < self.window_bytes else NEVER

    @property
    def timeout_us(self) -> int:
        """How long an acknowledgement may take (RFC 9002, section 6.2.1). It doubles with each
        timeout in a row.
        """
        timeout_us = FIRST_TIMEOUT_US
        if self.rtt_us:
            margin_us = max(4 * self._variation_us, self.rtt_us // 4)
            timeout_us = min(max(self.rtt_us + margin_us, TIMEOUT_US_MINIMUM), RTT_US_MAXIMUM)
        return max(timeout_us, min(timeout_us << min(self._timeouts, 8), BACKOFF_US_MAXIMUM))

    @property
    def idle_rtt_us(self) -> int:
        """The round trip without this sender's queue and without single slow answers; or 0."""
        return min(self._base_rtt_us, self.rtt_us)

    @property
    def is_lossy(self) -> bool:
        """Whether so much is lost that it pays to send an urgent datagram twice."""
        return self.loss > LOSSY_FROM and self._counted >= LOSSY_DATAGRAMS_MINIMUM

    # ---- reports, usually from a `Flight`

    def note_round_trip(self, rtt_us: int) -> None:
        """Record a round trip. Also for small messages that are in no `Flight`."""
        rtt_us = min(rtt_us, RTT_US_MAXIMUM) or 1
        smoothed_us = self.rtt_us
        if not smoothed_us:
            self.rtt_us, self._variation_us = rtt_us, rtt_us // 2
            return
        self._variation_us += (abs(smoothed_us - rtt_us) - self._variation_us) >> 2
        self.rtt_us = smoothed_us + ((rtt_us - smoothed_us) >> 3)

    def note_outcome(self, arrived: int, lost: int) -> None:
        """Count datagrams for `loss`. Also for small messages that are in no `Flight`."""
        count = arrived + lost
        if self._counted < LOSS_DATAGRAMS:
            self._counted += count
        if lost or self.loss:
            self.loss += (lost - self.loss * count) / max(self._counted, count)

    def sent(self, size_bytes: int, now_us: int) -> Sent:
        """Record a datagram or a run. Later, pass the result to `arrived`, `lost` or `forget`."""
        # Such a datagram meets no queue of this sender.
        measures_base = not self.in_flight_bytes
        # A heartbeat does not wait for the window, so it may leave before the queue is drained.
        if self._measures_base and self.in_flight_bytes < self.window_bytes:
            measures_base, self._measures_base = True, False
        self.may_probe = False
        in_flight_bytes = self.in_flight_bytes = self.in_flight_bytes + size_bytes
        if in_flight_bytes >= self.window_bytes:
            self._cycle.was_full = True
        us_per_byte = self._us_per_byte
        earliest_us = now_us - self._burst_us(us_per_byte)
        self._paced_us = max(self._paced_us, earliest_us) + size_bytes * us_per_byte
        return Sent(size_bytes, now_us, self.delivered_bytes, in_flight_bytes, measures_base)

    def arrived(self, count: int, size_bytes: int, timed: Sent | None, now_us: int) -> None:
        """Record an acknowledgement of `count` datagrams with `size_bytes` in all.

        `timed` is the one of them that was sent last. None if it was sent more than once, because
        then it is unknown which copy arrived.
        """
        self.in_flight_bytes -= size_bytes
        self.delivered_bytes += size_bytes
        self._timeouts = 0
        self.note_outcome(count, 0)
        cycle = self._cycle
        cycle.arrived += count
        if now_us != self._batch_us:
            self._batch_us, self._batch_bytes = now_us, 0
        self._batch_bytes += size_bytes
        cycle.batch_bytes = max(cycle.batch_bytes, self._batch_bytes)
        if timed is not None:
            self._measure(timed, now_us)

    def lost(self, sent: Sent, count: int = 1) -> None:
        """Record that a run of `count` datagrams counts as lost."""
        self.forget(sent)
        self.note_outcome(0, count)
        cycle = self._cycle
        cycle.lost += count
        cycle.lost_bytes += sent.size_bytes
        if cycle.lost_bytes > self.window_bytes:
            # Repetitions measure nothing. Without this, a window that is far too large would be
            # filled with them forever.
            cycle.lost_bytes = 0
            self._pipe_bytes //= 2
            self._is_starting = False
            self._set_window()

    def forget(self, sent: Sent) -> None:
        """Stop counting a datagram whose outcome no longer matters."""
        self.in_flight_bytes -= sent.size_bytes

    def timed_out(self) -> None:
        """Nothing was acknowledged for `timeout_us`. One datagram may leave as a probe, even if the
        window is full.
        """
        self._timeouts += 1
        self.may_probe = True

    # ---- the window

    @property
    def _queue_us(self) -> int:
        """The queue that this sender aims for.

        A base that has risen counts less. It may be the queue of other senders with this rule, and
        they would drive each other up.
        """
        wanted_us = min(self._lowest_rtt_us // 3, self._queue_us_limit)
        return min(max(wanted_us, self._base_rtt_us // 10, QUEUE_US_MINIMUM), QUEUE_US_MAXIMUM)

    def _measure(self, timed: Sent, now_us: int) -> None:
        sent_us = timed.sent_us
        rtt_us = min(now_us - sent_us, RTT_US_MAXIMUM) or 1
        self.note_round_trip(rtt_us)
        # The base also rises: after a change of the route, or beside a stream that keeps a queue.
        if timed.measures_base or rtt_us < self._base_rtt_us or not self._base_rtt_us:
            self._base_rtt_us = rtt_us
            self._lowest_rtt_us = min(self._lowest_rtt_us, rtt_us)
            # The previous base may have included an outage, and so has set a far too slow pace.
            self._paced_us = min(self._paced_us, now_us + rtt_us)
        # Late acknowledgements of older datagrams must not count as a higher rate.
        delivered_bytes = min(self.delivered_bytes - timed.delivered_bytes, timed.in_flight_bytes)
        pipe_bytes = delivered_bytes * (self._base_rtt_us + QUEUE_US_MINIMUM) // rtt_us
        cycle = self._cycle
        cycle.pipe_bytes = max(cycle.pipe_bytes, pipe_bytes)
        cycle.rtt_us = min(cycle.rtt_us, rtt_us)
        if pipe_bytes > self._pipe_bytes:
            self._pipe_bytes = pipe_bytes
            self._set_window()
        if self._is_starting and self._previous.was_full:
            if min(rtt_us, self.rtt_us) > self._base_rtt_us + self._queue_us // 4:
                self._is_starting = False
                self._set_window()
        if now_us >= self._drain_us:
            self._drain_us, self._is_draining, self._measures_base = NEVER, True, True
            self._begin_cycle(now_us)
        elif sent_us >= cycle.began_us and now_us >= cycle.began_us + CYCLE_US_MINIMUM:
            self._end_cycle(now_us)

    def _end_cycle(self, now_us: int) -> None:
        """Draw the conclusions. What a cycle measures was sent in the previous one."""
        cycle, previous = self._cycle, self._previous
        if self._is_draining or self._cycles_to_hold:
            # A window that was reduced on purpose says nothing about the path.
            self._is_draining = cycle.was_full = False
            self._cycles_to_hold = max(0, self._cycles_to_hold - 1)
        if previous.was_full:
            self._adapt(cycle, previous, now_us)
        else:
            # The path may be able to deliver more than it did.
            cycle.pipe_bytes = self._pipe_bytes
            if not (cycle.was_full or self._cycles_to_hold):
                self._drain_us = NEVER
        self._previous = cycle
        self._begin_cycle(now_us)

    def _begin_cycle(self, now_us: int) -> None:
        self._cycle = _Cycle(now_us, self._pipe_bytes)
        self._set_window()

    def _adapt(self, cycle: _Cycle, previous: _Cycle, now_us: int) -> None:
        """The window was the limit, so the measurements show what the path can deliver."""
        self._pipe_bytes = max(cycle.pipe_bytes, previous.pipe_bytes)
        has_grown = 20 * cycle.pipe_bytes > 21 * cycle.first_pipe_bytes
        queue_us, wanted_us = cycle.rtt_us - self._base_rtt_us, self._queue_us
        self._is_starting = has_grown and queue_us < wanted_us // 4
        if has_grown:
            return
        if not cycle.lost:
            self._queue_us_limit = min(self._queue_us_limit * 65 // 64, QUEUE_US_MAXIMUM)
        elif QUEUE_US_MINIMUM < queue_us < wanted_us:
            # The link has less room than we aim for. A TCP stream beside us would get nothing.
            self._queue_us_limit = max(queue_us // 2, QUEUE_US_MINIMUM)
        if cycle.lost > 2 + OVERFLOW_LOSS * cycle.arrived and not self._cycles_to_hold:
            self._cycles_to_hold = CYCLES_OF_HOLDING
        if self._drain_us == NEVER:
            # At multiples of a power of two, so that the paths of one process drain together.
            # Otherwise each would take the queue of the others for its base.
            bits = (DRAIN_ROUND_TRIPS * max(self._base_rtt_us, CYCLE_US_MINIMUM)).bit_length()
            self._drain_us = ((now_us >> bits) + 1) << bits

    def _set_window(self) -> None:
        if self._is_draining:
            self.window_bytes = max(self._pipe_bytes // 2, self._datagram_bytes)
            return
        span_us = base_us = self._base_rtt_us
        if self._cycles_to_hold:
            span_us += QUEUE_US_MINIMUM
        elif self._is_starting:
            span_us += base_us + 2 * QUEUE_US_MINIMUM
        else:
            span_us += self._queue_us
        window_bytes = self._pipe_bytes * span_us // (base_us + QUEUE_US_MINIMUM)
        # A receiver that syncs a disk answers in batches, and the next batch must be on its way
        # meanwhile. The one datagram lets a small window grow, and equalises the shares of senders.
        window_bytes += max(self._previous.batch_bytes, self._datagram_bytes)
        smallest_bytes = SMALLEST_WINDOW_DATAGRAMS * self._datagram_bytes
        self.window_bytes = min(max(window_bytes, smallest_bytes), IN_FLIGHT_BYTES_MAXIMUM)


class _Cycle:
    """The measurements of about one round trip."""

    def __init__(self, began_us: int, first_pipe_bytes: int) -> None:
        self.began_us = began_us
        self.first_pipe_bytes = first_pipe_bytes
        """The estimate of the pipe when the cycle began."""

    pipe_bytes: int = 0
    """The largest pipe that was measured."""
    rtt_us: int = NEVER
    """The shortest round trip. Unlike the average, it is not raised by pauses of a process."""
    batch_bytes: int = 0
    """The most that was acknowledged at one time."""
    was_full: bool = False
    """Whether the sender filled the window."""
    arrived: int = 0
    lost: int = 0
    lost_bytes: int = 0
