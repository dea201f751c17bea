"""Congestion control for one receiver: `Path` decides how fast a sender may send.

It measures the *pipe*: the bytes that the path delivers in one round trip without a queue. The
window is a little larger than the pipe. So the rate grows while the path has room, and a short
queue remains when it is full. A lost datagram only counts as not delivered, so random loss does not
halve the rate. Only losses at a full queue set a *ceiling* for the window.
raftudp/core/congestion/README.md explains the rules.

This module has no clock and no I/O. All times are microseconds.
"""

from dataclasses import dataclass
from typing import Final

from raftudp.limits import DATAGRAM_BYTES_MINIMUM, GSO_BYTES_MAXIMUM, IN_FLIGHT_BYTES_MAXIMUM

NEVER: Final = 2**62
"""A time that is never reached."""

FIRST_WINDOW_DATAGRAMS: Final = 32
SMALLEST_WINDOW_DATAGRAMS: Final = 3
BURST_DATAGRAMS: Final = 10
"""The number of datagrams that may leave at once after a pause (RFC 9002, section 7.7)."""
BURST_DATAGRAMS_CONGESTED: Final = 2
"""The number of datagrams that may leave at once after a pause, while the window is capped because
of recent congestion.
"""
TIMER_US: Final = 1_000
"""The precision of the event loops' timers."""
QUEUE_US_MINIMUM: Final = 1_500
"""The lower limit of the queueing delay that a sender aims for, which is usually a third of the
round trip. A shorter queue would run empty while the sender or the receiver is busy.
"""
QUEUE_US_MAXIMUM: Final = 50_000
CYCLE_US_MINIMUM: Final = 10_000
"""The minimum length of a measurement cycle, which otherwise lasts one round trip. It keeps one
pause of a process from spoiling all measurements of a cycle.
"""
DRAIN_ROUND_TRIPS: Final = 10
"""The period, in round trips, at which a sender with a full window lets the path's queue run empty,
to measure the round trip without it. A round trip counts as at least `CYCLE_US_MINIMUM`, and the
period is rounded up to a power of two of microseconds.
"""
OVERFLOW_LOSS: Final = 0.15
"""The loss rate above which a queue counts as overflowing, even if the round trip does not show it.
"""
FULL_QUEUE_US_MINIMUM: Final = 300
"""The minimum queueing delay at which a loss counts as congestion, unless the loss rate stays above
`OVERFLOW_LOSS`. The delay must also be at least 1/32 of the round trip without a queue.
"""
CLEAN_CYCLES: Final = 3
"""The number of consecutive measurement cycles without loss after which a loss with a long queueing
delay is attributed to a competing stream. The window may then shrink below what the path has
delivered.
"""
EXCUSED_CYCLES: Final = 8
"""After a sign of random loss (a loss without queueing delay), the number of lossy measurement
cycles in which losses are not blamed on competing traffic. See `CLEAN_CYCLES`.
"""
CEILING_FACTOR: Final = 0.7
CEILING_DATAGRAMS_PER_CYCLE: Final = 0.3
CEILING_DATAGRAMS_PER_CUBIC_S: Final = 0.4
"""The growth of the window's upper limit after congestion, in datagrams per second cubed. The limit
falls and rises about as the window of CUBIC does (RFC 9438, section 4).
"""
SILENT_TIMEOUTS: Final = 3
"""The time without acknowledgements, in timeouts, after which heavy loss counts as persistent
congestion (RFC 9002, 7.6).
"""
OUTAGE_US_MINIMUM: Final = 250_000
"""The shortest wait for an acknowledgement that counts as an outage. A busy receiver causes shorter
ones, and its answers are then late too.
"""
LOSS_DATAGRAMS: Final = 512
"""The approximate number of datagrams over which `Path.loss` is averaged."""
LOSSY_FROM: Final = 0.004
LOSSY_DATAGRAMS_MINIMUM: Final = 64
"""The number of datagrams that must be counted before a path can be called lossy. Fewer datagrams
say too little about the loss.
"""
FIRST_TIMEOUT_US: Final = 400_000
"""The timeout for an acknowledgement until the first round trip is measured."""
TIMEOUT_US_MINIMUM: Final = 10_000
BACKOFF_US_MAXIMUM: Final = 1_000_000
RTT_US_MAXIMUM: Final = 3_000_000
"""The upper limit of a measured round-trip time, and of a timeout. When acknowledgements are lost,
the measured round trip includes the timeouts, and so lengthens the next timeout. Without a limit,
both would grow for ever.
"""


@dataclass(slots=True, eq=False)
class Sent:
    """A run of datagrams in flight, or a single one."""

    size_bytes: int
    sent_us: int
    delivered_bytes: int
    in_flight_bytes: int
    """The path's `delivered_bytes` and `in_flight_bytes` just after the run was sent."""
    measures_base: bool
    """Whether the round trip of this run measures the path without this sender's queue: its
    first datagram left while nothing was in flight, or after the queue was drained.
    """

    def split_off(self, size_bytes: int) -> Sent:
        """Remove `size_bytes` from the end of the run, and return them as a new run."""
        rest = Sent(
            size_bytes,
            self.sent_us,
            self.delivered_bytes,
            self.in_flight_bytes,
            measures_base=False,
        )
        self.size_bytes -= size_bytes
        self.in_flight_bytes -= size_bytes
        return rest


class Path:
    """The congestion control state of the network path to one receiver. All transfers to that
    receiver share one `Path`.

    Senders ask `may_send` and `next_send_us`, and report their datagrams through a `Flight`.
    """

    __slots__ = (
        "_base_rtt_us",
        "_batch_bytes",
        "_batch_us",
        "_ceiling_bytes",
        "_ceiling_cycles",
        "_ceiling_us",
        "_clean_cycles",
        "_counted",
        "_cycle",
        "_datagram_bytes",
        "_drain_us",
        "_excused_cycles",
        "_is_draining",
        "_is_starting",
        "_latest_rtt_us",
        "_lowest_rtt_us",
        "_measures_base",
        "_paced_us",
        "_pipe_bytes",
        "_previous",
        "_regained_bytes",
        "_run_bytes",
        "_silent_since_us",
        "_timeouts",
        "_unanswered_bytes",
        "_variation_us",
        "arrived_count",
        "delivered_bytes",
        "in_flight_bytes",
        "loss",
        "lost_count",
        "may_probe",
        "rtt_us",
        "window_bytes",
    )

    def __init__(  # noqa: PLR0915  # it only lists the attributes
        self, datagram_bytes: int = DATAGRAM_BYTES_MINIMUM
    ) -> None:
        """Create a path. `datagram_bytes` is a full datagram's size, as the sender counts it."""
        self._datagram_bytes = datagram_bytes

        self.rtt_us = 0
        """The smoothed round-trip time (RFC 9002, section 5.3); 0 until one was measured."""
        self._variation_us = 0
        self._latest_rtt_us = 0
        self._base_rtt_us = 0
        """The round-trip time without the queueing delay that this sender causes; 0 until
        measured.
        """
        self._lowest_rtt_us = NEVER

        self.loss = 0.0
        """The share of the latest datagrams that counted as lost, from 0 to 1."""
        self._counted = 0
        self.arrived_count = 0
        self.lost_count = 0

        self.in_flight_bytes = 0
        self.delivered_bytes = 0
        """The total number of bytes that the receiver has acknowledged."""

        self._paced_us = 0.0
        """The time at which pacing allows the next datagram: all earlier datagrams would have left
        by then at an even rate.
        """

        self._timeouts = 0
        """Timeouts since a datagram last arrived."""
        self.may_probe = False
        """Whether one datagram may leave even if the window is full. A timeout sets this flag."""

        self.window_bytes = FIRST_WINDOW_DATAGRAMS * datagram_bytes
        """The bytes that may be in flight."""
        self._pipe_bytes = self.window_bytes // 2
        self._cycle = _Cycle(0, self._pipe_bytes)
        self._previous = _Cycle(0, self._pipe_bytes)
        self._batch_us = 0
        self._batch_bytes = 0
        """The time of the latest acknowledgement, and the bytes acknowledged at that time."""

        self._is_starting = True
        """Whether the path is in slow start: the window doubles in each round trip, because the
        path seems to have spare capacity.
        """

        self._ceiling_bytes = 0
        """The upper limit for the window that the latest congestion has set; 0 if there is none."""
        self._ceiling_us = 0
        """The time of that congestion."""
        self._ceiling_cycles = 0
        """The number of cycles with a full window since that congestion."""
        self._clean_cycles = 0
        """The number of consecutive measurement cycles with a full window and no loss."""
        self._excused_cycles = 0

        self._run_bytes = 1
        """The minimum that `room_bytes` returns when the window and the pace allow sending, except
        directly after a timeout.
        """

        self._silent_since_us = 0
        """The time since which the sender has been waiting for an acknowledgement."""
        self._unanswered_bytes = 0
        """The bytes that were still in flight when an acknowledgement ended a long silence
        (`SILENT_TIMEOUTS`). The loss of more than half that amount means persistent congestion.
        Reset to 0 when the measurement cycle ends.
        """
        self._regained_bytes = 0
        """The target for regrowing the estimated bandwidth-delay product (`_pipe_bytes`) after
        persistent congestion has reset it. Acknowledged retransmissions raise the estimate until it
        reaches this value. The target lasts one measurement cycle, and is 0 otherwise.
        """

        self._drain_us = NEVER
        self._is_draining = False
        """Whether the sender is emptying the path's queue, to measure `_base_rtt_us` again. For
        this one measurement cycle, the window is half of the bandwidth-delay product
        (`_pipe_bytes`).
        """
        self._measures_base = False

    def resize(self, datagram_bytes: int) -> None:
        """Set the size of a full datagram. Once the path has been measured, the window keeps its
        size in bytes.
        """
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
        """Return how many bytes may be sent now in one burst; 0 if `may_send` is false. The last
        datagram of the burst may exceed this amount.

        A burst may usually be as large as what the path delivers in a millisecond, even if the
        window has less room. Otherwise small bursts and small acknowledgements would keep causing
        each other.
        """
        if not self.may_send(now_us):
            return 0

        room_bytes = self.window_bytes - self.in_flight_bytes
        paced_us, us_per_byte = self._pace(now_us)
        if us_per_byte:
            available_us = now_us + TIMER_US - paced_us
            paced_bytes = int(available_us / us_per_byte) + 1
            room_bytes = min(room_bytes, paced_bytes)
        return 1 if self.may_probe else max(room_bytes, self._run_bytes)

    def _pace(self, now_us: int) -> tuple[float, float]:
        """Return the time at which pacing allows the next datagram, and the pacing interval in
        microseconds per byte.

        A full window is spread over only 4/5 of a round trip, so that it is used up even if timers
        fire late.
        """
        us_per_byte = 0.8 * self._base_rtt_us / self.window_bytes
        datagrams = BURST_DATAGRAMS_CONGESTED if self._ceiling_bytes else BURST_DATAGRAMS
        burst_us = datagrams * self._datagram_bytes * us_per_byte
        return max(self._paced_us, now_us - burst_us), us_per_byte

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
        timeout_us = self._first_timeout_us
        doublings = min(self._timeouts, 8)
        backed_off_us = min(timeout_us << doublings, BACKOFF_US_MAXIMUM)
        return max(timeout_us, backed_off_us)

    @property
    def _first_timeout_us(self) -> int:
        if not self.rtt_us:
            return FIRST_TIMEOUT_US
        margin_us = max(4 * self._variation_us, self.rtt_us // 4)
        return min(max(self.rtt_us + margin_us, TIMEOUT_US_MINIMUM), RTT_US_MAXIMUM)

    def without_outage_us(self, wait_us: int) -> int:
        """How much of a wait for an acknowledgement is due to the path's speed. A wait of more than
        `SILENT_TIMEOUTS` was an outage, and counts as one timeout.
        """
        timeout_us = self._first_timeout_us
        is_outage = wait_us > max(SILENT_TIMEOUTS * timeout_us, OUTAGE_US_MINIMUM)
        return timeout_us if is_outage else wait_us

    @property
    def idle_rtt_us(self) -> int:
        """The round-trip time without this sender's queue and without single slow answers; 0 until
        measured.
        """
        return min(self._base_rtt_us, self.rtt_us)

    @property
    def is_lossy(self) -> bool:
        """Whether the loss rate is high enough to justify sending an urgent datagram twice."""
        return self.loss > LOSSY_FROM and self._counted >= LOSSY_DATAGRAMS_MINIMUM

    # ---- reports, usually from a `Flight`

    def note_round_trip(self, rtt_us: int) -> None:
        """Add a sample to the smoothed round-trip time. Senders also call this directly, for small
        messages that no `Flight` tracks.
        """
        rtt_us = min(rtt_us, RTT_US_MAXIMUM) or 1
        smoothed_us = self.rtt_us
        if not smoothed_us:
            self.rtt_us = rtt_us
            self._variation_us = rtt_us // 2
            return
        self._variation_us += (abs(smoothed_us - rtt_us) - self._variation_us) >> 2
        self.rtt_us = smoothed_us + ((rtt_us - smoothed_us) >> 3)

    def note_outcome(self, arrived: int, lost: int) -> None:
        """Update the loss rate with counts of arrived and lost datagrams. Senders also call this
        directly, for small messages that no `Flight` tracks.
        """
        count = arrived + lost
        self.arrived_count += arrived
        self.lost_count += lost
        if self._counted < LOSS_DATAGRAMS:
            self._counted += count
        if lost or self.loss:
            self.loss += (lost - self.loss * count) / max(self._counted, count)

    def note_late_arrival(self) -> None:
        """Correct `loss` and the counts for a datagram that arrived after it counted as lost."""
        self.arrived_count += 1
        self.lost_count -= 1
        self.loss = max(0.0, self.loss - 1 / self._counted)

    def sent(self, size_bytes: int, now_us: int) -> Sent:
        """Record a datagram or a run. Later, pass the result to `arrived`, `lost` or `forget`."""
        # A datagram that leaves while nothing is in flight meets no queue of this sender.
        measures_base = not self.in_flight_bytes
        if measures_base and not self.may_probe:
            self._silent_since_us = now_us

        # A heartbeat does not wait for the window, so it may leave before the queue is drained.
        if self._measures_base and self.in_flight_bytes < self.window_bytes:
            measures_base = True
            self._measures_base = False
        self.may_probe = False

        self.in_flight_bytes += size_bytes
        if self.in_flight_bytes >= self.window_bytes:
            self._cycle.was_full = True

        paced_us, us_per_byte = self._pace(now_us)
        self._paced_us = paced_us + size_bytes * us_per_byte
        return Sent(size_bytes, now_us, self.delivered_bytes, self.in_flight_bytes, measures_base)

    def arrived(self, count: int, size_bytes: int, timed: Sent | None, now_us: int) -> None:
        """Record an acknowledgement of `count` datagrams with `size_bytes` in all.

        `timed` is the record of the acknowledged datagram that was sent last, and gives the
        round-trip time. It is None if that datagram was sent more than once, because then it is
        unknown which copy arrived.
        """
        silent_us = now_us - self._silent_since_us
        self._silent_since_us = now_us
        was_silent = (
            silent_us > TIMEOUT_US_MINIMUM and silent_us > SILENT_TIMEOUTS * self._first_timeout_us
        )

        self.in_flight_bytes -= size_bytes
        self.delivered_bytes += size_bytes
        self._timeouts = 0
        self.note_outcome(count, 0)

        cycle = self._cycle
        cycle.arrived += count
        if now_us != self._batch_us:
            self._batch_us = now_us
            self._batch_bytes = 0
        self._batch_bytes += size_bytes
        cycle.batch_bytes = max(cycle.batch_bytes, self._batch_bytes)

        if timed is not None:
            self._measure(timed, now_us)
        elif self._pipe_bytes < self._regained_bytes:
            # Repetitions measure nothing, and a whole old window of them may wait.
            self._pipe_bytes += size_bytes // 2
            self._set_window()

        if was_silent:
            self._unanswered_bytes = self.in_flight_bytes  # the receiver may only have paused

    def lost(self, sent: Sent, count: int = 1) -> None:
        """Record that a run of `count` datagrams counts as lost."""
        self.forget(sent)
        self.note_outcome(0, count)

        cycle = self._cycle
        if self._regained_bytes and sent.sent_us < cycle.began_us:
            return  # the window has shrunk for this already

        cycle.lost += count
        cycle.loss_rtt_us = min(cycle.loss_rtt_us, self._latest_rtt_us)
        cycle.lost_bytes += sent.size_bytes

        if 0 < self._unanswered_bytes < 2 * cycle.lost_bytes:
            self._start_again()
        elif cycle.lost_bytes > self.window_bytes:
            # Repetitions measure nothing. Without this, a window that is far too large would be
            # filled with them forever.
            cycle.lost_bytes = 0
            self._pipe_bytes //= 2
            self._is_starting = False
            self._set_window()

    def _start_again(self) -> None:
        """Reset the window and return to slow start, after persistent congestion."""
        # After persistent congestion nothing is known about the rate.
        self._regained_bytes = max(self._unanswered_bytes // 2, 1)
        self._unanswered_bytes = 0
        self._ceiling_bytes = 0
        self._pipe_bytes = self._datagram_bytes
        self._is_starting = True
        self._previous = _Cycle(0, self._pipe_bytes)
        self._begin_cycle(self._silent_since_us)

    def forget(self, sent: Sent) -> None:
        """Stop counting a datagram whose outcome no longer matters."""
        self.in_flight_bytes -= sent.size_bytes

    def timed_out(self) -> None:
        """Record that nothing was acknowledged for `timeout_us`. The timeout backs off, and one
        datagram may be sent as a probe even if the window is full.
        """
        self._timeouts += 1
        self.may_probe = True

    # ---- the window

    @property
    def _queue_us(self) -> int:
        """Return the queueing delay that this sender aims for, in microseconds.

        Within fixed limits, it is a third of the lowest round-trip time ever measured or a tenth of
        `_base_rtt_us`, whichever is more. `_base_rtt_us` has less weight because it may include
        queues that other senders cause. With more weight, senders would keep raising each other's
        targets.
        """
        wanted_us = self._lowest_rtt_us // 3
        return min(max(wanted_us, self._base_rtt_us // 10, QUEUE_US_MINIMUM), QUEUE_US_MAXIMUM)

    def _measure(self, timed: Sent, now_us: int) -> None:
        sent_us = timed.sent_us
        rtt_us = min(now_us - sent_us, RTT_US_MAXIMUM) or 1
        self.note_round_trip(rtt_us)
        self._latest_rtt_us = rtt_us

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
            self._drain_us = NEVER
            self._is_draining = True
            self._measures_base = True
            self._begin_cycle(now_us)
        elif sent_us >= cycle.began_us and now_us >= cycle.began_us + CYCLE_US_MINIMUM:
            self._end_cycle(now_us)

    def _end_cycle(self, now_us: int) -> None:
        """End a measurement cycle and begin the next. The window is adapted only if it was full in
        the previous cycle, in which the measured datagrams were sent.
        """
        cycle = self._cycle
        previous = self._previous
        if self._is_draining:
            # A window that was reduced on purpose says nothing about the path.
            self._is_draining = False
            cycle.was_full = False

        if previous.was_full:
            self._adapt(cycle, previous, now_us)
        else:
            # The path may be able to deliver more than it did.
            cycle.pipe_bytes = self._pipe_bytes
            if not cycle.was_full:
                self._drain_us = NEVER

        self._previous = cycle
        self._unanswered_bytes = 0
        self._regained_bytes = 0
        self._begin_cycle(now_us)

    def _begin_cycle(self, now_us: int) -> None:
        self._cycle = _Cycle(now_us, self._pipe_bytes)
        self._set_window()

    def _adapt(self, cycle: _Cycle, previous: _Cycle, now_us: int) -> None:
        """Adapt the window to the measured rate."""
        # The window was the limit, so the measurements show what the path can deliver.
        self._pipe_bytes = max(cycle.pipe_bytes, previous.pipe_bytes)
        has_grown = 20 * cycle.pipe_bytes > 21 * cycle.first_pipe_bytes
        queue_us = cycle.rtt_us - self._base_rtt_us
        wanted_us = self._queue_us
        self._is_starting = has_grown and queue_us < wanted_us // 4

        self._ceiling_cycles += 1
        if cycle.lost and not has_grown:
            self._judge_losses(cycle, previous, now_us)
        self._clean_cycles = 0 if cycle.lost else self._clean_cycles + 1

        if self._drain_us == NEVER and not has_grown:
            # Drain at multiples of a power of two, so that the paths of one process drain together.
            # Otherwise each would take the queue of the others for its base.
            bits = (DRAIN_ROUND_TRIPS * max(self._base_rtt_us, CYCLE_US_MINIMUM)).bit_length()
            self._drain_us = ((now_us >> bits) + 1) << bits

    def _judge_losses(self, cycle: _Cycle, previous: _Cycle, now_us: int) -> None:
        """Adjust the window's ceiling after a cycle with losses, depending on whether they look
        random or like congestion.

        Random loss also occurs without a queue, and continues after the window is reduced. It never
        brings the ceiling below what the path delivers.
        """
        base_us = self._base_rtt_us
        queue_us = cycle.loss_rtt_us - base_us
        least_bytes = self._pipe_bytes * base_us // (base_us + QUEUE_US_MINIMUM)

        if not (cycle.overflows and previous.overflows):
            if queue_us < max(base_us // 32, FULL_QUEUE_US_MINIMUM):
                self._ceiling_bytes = min(self._ceiling_bytes * 9 // 8, IN_FLIGHT_BYTES_MAXIMUM)
                if not previous.lost:
                    self._excused_cycles = EXCUSED_CYCLES
                return

            is_long = queue_us > max(base_us // 16, QUEUE_US_MINIMUM)
            if is_long and self._clean_cycles >= CLEAN_CYCLES and not self._excused_cycles:
                least_bytes = 0  # another stream has filled the queue, and needs room
            else:
                least_bytes += cycle.batch_bytes
            self._excused_cycles = max(0, self._excused_cycles - 1)

        if self._ceiling_cycles > 1 or not self._ceiling_bytes:  # else the old window caused them
            self._ceiling_bytes = max(int(CEILING_FACTOR * self.window_bytes), least_bytes)
            self._ceiling_us = now_us
            self._ceiling_cycles = 0

    def _set_window(self) -> None:
        pipe_us = self._base_rtt_us + QUEUE_US_MINIMUM
        self._run_bytes = 1
        if self._is_draining:
            self.window_bytes = max(self._pipe_bytes // 2, self._datagram_bytes)
            return

        base_us = self._base_rtt_us
        span_us = base_us
        if self._is_starting:
            span_us += base_us + 2 * QUEUE_US_MINIMUM
        else:
            span_us += self._queue_us
        window_bytes = self._pipe_bytes * span_us // pipe_us
        # A receiver that syncs a disk answers in batches, and the next batch must be on its way
        # meanwhile. The one datagram lets a small window grow, and equalises the shares of senders.
        window_bytes += max(self._previous.batch_bytes, self._datagram_bytes)

        if self._ceiling_bytes:
            since_s = (self._cycle.began_us - self._ceiling_us) / 1e6
            rise = CEILING_DATAGRAMS_PER_CYCLE * self._ceiling_cycles
            rise += CEILING_DATAGRAMS_PER_CUBIC_S * since_s**3
            ceiling_bytes = self._ceiling_bytes + int(rise * self._datagram_bytes)
            if ceiling_bytes > 4 * window_bytes:
                self._ceiling_bytes = 0  # it says nothing about the path any more
            window_bytes = min(window_bytes, ceiling_bytes)

        smallest_bytes = SMALLEST_WINDOW_DATAGRAMS * self._datagram_bytes
        self.window_bytes = min(max(window_bytes, smallest_bytes), IN_FLIGHT_BYTES_MAXIMUM)

        run_bytes = min(self._pipe_bytes * TIMER_US // pipe_us, self.window_bytes // 4)
        self._run_bytes = max(1, min(run_bytes, GSO_BYTES_MAXIMUM) - self._datagram_bytes)


@dataclass(slots=True, eq=False)
class _Cycle:
    """The measurements of about one round trip."""

    began_us: int
    first_pipe_bytes: int
    """The estimated bandwidth-delay product (`Path._pipe_bytes`) when the cycle began."""

    pipe_bytes: int = 0
    """The largest bandwidth-delay product (the bytes delivered in a round trip without a queue)
    measured in this cycle. If the window was not the limit, the path's estimate replaces it when
    the cycle ends.
    """
    rtt_us: int = NEVER
    """The shortest round trip of this cycle; NEVER if none was measured. Unlike the average, it is
    not raised by pauses of a process.
    """
    loss_rtt_us: int = NEVER
    """The shortest round-trip time at a loss in this cycle; NEVER if nothing was lost. Each loss
    counts with the round trip that was measured last before its detection.
    """
    batch_bytes: int = 0
    """The most bytes that were acknowledged at one time."""
    was_full: bool = False
    """Whether the sender filled the window."""
    arrived: int = 0
    lost: int = 0
    lost_bytes: int = 0

    @property
    def overflows(self) -> bool:
        """Whether this cycle lost enough datagrams to suggest an overflowing queue."""
        return self.lost > 2 + OVERFLOW_LOSS * self.arrived
