"""The datagrams of one transfer that are in flight, and when one of them counts as lost
(RFC 9002, section 6).

A `Flight` holds no data and sends nothing. Its owner decides what to send again.
"""

from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from operator import attrgetter
from typing import Final

from raftudp.core.congestion.path import NEVER, TIMER_US, Path, Sent

OVERTAKEN_BY: Final = 3
"""The reordering threshold: a datagram counts as lost once one arrives that was sent at least this
number of datagrams later.
"""
_FIRST: Final = attrgetter("first")
_SERIAL: Final = attrgetter("serial")


def single(key: int) -> range:
    """Return a range that contains only `key`, to identify a single datagram in a `Flight`."""
    return range(key, key + 1)


@dataclass(slots=True, eq=False)
class _Run:
    """Datagrams that left together, with the keys from `first` to `end - 1`."""

    first: int
    end: int
    serial: int
    """The serial number of the run's first datagram. All datagrams of a flight are counted in
    the order of sending.
    """
    is_repeated: bool
    sent: Sent


class Flight:
    """The datagrams that were sent and are not acknowledged yet. Each datagram has a key that its
    owner chooses, such as the number of a piece. A run of datagrams with consecutive keys is one
    record, until only some of them arrive.
    """

    __slots__ = (
        "_arrived_serial",
        "_by_key",
        "_in_order",
        "_probe_key",
        "_probe_serial",
        "_quiet_since_us",
        "_serial",
        "may_have_losses",
        "path",
    )

    def __init__(self, path: Path) -> None:
        self.path = path
        self._by_key: list[_Run] = []
        self._in_order: list[_Run] = []
        """The runs in the order of sending."""

        self._serial = 0
        self._arrived_serial = 0
        """The highest serial number that is known to have arrived."""
        self.may_have_losses = False
        """Whether a datagram may still be in flight although a later one has arrived. If False,
        `take_overtaken` has no work.
        """

        self._quiet_since_us = 0
        """The latest time when a datagram was sent or acknowledged, or a timeout passed."""
        self._probe_key = -1
        """The key of the datagram that the latest timeout chose to resend; -1 before the first
        timeout.
        """
        self._probe_serial = 0
        """The original serial number of the datagram with `_probe_key`."""

    def __bool__(self) -> bool:
        return bool(self._by_key)

    def __iter__(self) -> Iterator[range]:
        """Iterate over the ranges of keys in flight, in the order of sending."""
        return (range(run.first, run.end) for run in self._in_order)

    def sent(self, keys: range, size_bytes: int, now_us: int, is_repeated: bool = False) -> None:
        """Record a run of datagrams with a total of `size_bytes`. None of their keys may be in
        flight. `is_repeated` marks a retransmission.
        """
        sent = self.path.sent(size_bytes, now_us)
        by_key = self._by_key
        run = _Run(keys.start, keys.stop, self._serial + 1, is_repeated, sent)

        if not by_key or by_key[-1].end <= run.first:
            by_key.append(run)
        else:
            place = bisect_left(by_key, run.end, key=_FIRST)
            assert not place or by_key[place - 1].end <= run.first, "a key is in flight"
            by_key.insert(place, run)

        self._in_order.append(run)
        self._serial += len(keys)
        self._quiet_since_us = now_us

    def arrived(self, ranges: Iterable[range], now_us: int, *, is_timed: bool = True) -> int:
        """Record one acknowledgement. Returns how many of its keys were in flight.

        `ranges` must not be an iterator over this flight. Unless `is_timed`, the acknowledgement
        measures no round trip.
        """
        count = 0
        size_bytes = 0
        latest_serial = 0
        latest_repeated = 0
        timed = None
        measures_base = False
        first_repeated = NEVER

        runs: list[_Run] = []
        for keys in ranges:
            runs += self._take(keys)

        for run in runs:
            sent = run.sent
            last_serial = run.serial + run.end - run.first - 1
            count += run.end - run.first
            size_bytes += sent.size_bytes
            if run.first <= self._probe_key < run.end:
                # Whichever copy of the probe arrived, it overtook all that left before the first
                # copy.
                self._arrived_serial = max(self._arrived_serial, self._probe_serial)
            if not run.is_repeated:
                measures_base |= sent.measures_base
                if last_serial > latest_serial:
                    latest_serial = last_serial
                    timed = sent
            elif 2 * (now_us - sent.sent_us) >= self.path.rtt_us:  # otherwise it was the first copy
                first_repeated = min(first_repeated, run.serial)
                latest_repeated = max(latest_repeated, last_serial)
        if not count:
            return 0

        if latest_repeated > latest_serial:
            # Taking a first copy for the second one would make all that was sent between them count
            # as lost. So only one repetition counts, and only if nothing else explains the answer.
            latest_serial = latest_serial or first_repeated
            # An older datagram is not timed, because its own acknowledgement may have been lost.
            timed = None
        elif timed is not None:
            timed.measures_base = measures_base  # they arrived together, so it met no queue either

        self._arrived_serial = max(self._arrived_serial, latest_serial)
        self.may_have_losses = self.overtaken_deadline_us() != NEVER
        self._quiet_since_us = now_us

        if not is_timed:
            timed = None
        self.path.arrived(count, size_bytes, timed, now_us)
        return count

    def take_lost(self, now_us: int) -> list[range]:
        """Remove the datagrams that count as lost now, and return their keys. Call this after
        `arrived`, and at `deadline_us`.

        After a timeout only the latest datagram is returned, because the receiver may just be slow.
        The answer to its repetition shows what else is missing.
        """
        lost = self.take_overtaken(now_us)

        if self._by_key and not lost and now_us >= self._quiet_since_us + self.path.timeout_us:
            run = self._in_order[-1]
            key = run.end - 1
            if key != self._probe_key:
                self._probe_key = key
                self._probe_serial = run.serial + key - run.first

            probe = single(key)
            lost.append(probe)
            self.forget(probe)
            self.path.timed_out()
            self._quiet_since_us = now_us
        return lost

    def deadline_us(self) -> int:
        """When `take_lost` must be called at the latest. NEVER if nothing is in flight."""
        if not self._by_key:
            return NEVER
        return min(self.overtaken_deadline_us(), self._quiet_since_us + self.path.timeout_us)

    def take_overtaken(self, now_us: int) -> list[range]:
        """Remove the datagrams that count as lost because later ones have arrived, and return their
        keys. Unlike `take_lost`, this applies no timeout; it suits a sender whose heartbeats reveal
        a loss at the end.
        """
        lost = []
        while self._in_order and self._in_order[0].serial < self._arrived_serial:
            run = self._in_order[0]
            count = run.end - run.first
            if now_us < self._overdue_us(run.sent):
                count = min(count, self._arrived_serial - OVERTAKEN_BY + 1 - run.serial)
            if count <= 0:
                break

            keys = range(run.first, run.first + count)
            lost.append(keys)
            lost_run = self._take(keys)[0]
            self.path.lost(lost_run.sent, count)
        return lost

    def overtaken_deadline_us(self) -> int:
        """When `take_overtaken` must be called at the latest, or NEVER."""
        if self._in_order and self._in_order[0].serial < self._arrived_serial:
            return self._overdue_us(self._in_order[0].sent)
        return NEVER

    def forget(self, keys: range) -> None:
        """Remove datagrams that count neither as arrived nor as lost, if they are in flight."""
        for run in self._take(keys):
            self.path.forget(run.sent)

    def clear(self) -> None:
        """Forget all datagrams. Call this when a transfer ends early: otherwise they would fill the
        path's window forever.
        """
        for run in self._by_key:
            self.path.forget(run.sent)
        self._by_key.clear()
        self._in_order.clear()

    def _take(self, keys: range) -> list[_Run]:
        """Remove and return the runs with `keys`. A run that also has other keys is split."""
        if not keys:
            return []

        begin = self._divide_at(keys.start)
        end = self._divide_at(keys.stop)
        runs = self._by_key[begin:end]
        del self._by_key[begin:end]

        in_order = self._in_order
        if runs == in_order[: len(runs)]:
            del in_order[: len(runs)]
        else:
            for run in runs:
                del in_order[bisect_left(in_order, run.serial, key=_SERIAL)]
        return runs

    def _divide_at(self, key: int) -> int:
        """Split the run that contains `key`. Returns the position in `_by_key` of the first run
        that begins at `key` or later.
        """
        place = bisect_left(self._by_key, key, key=_FIRST)
        if not place:
            return place

        run = self._by_key[place - 1]
        if key < run.end:
            rest_bytes = run.sent.size_bytes * (run.end - key) // (run.end - run.first)
            sent = run.sent.split_off(rest_bytes)
            rest = _Run(key, run.end, run.serial + key - run.first, run.is_repeated, sent)
            run.end = key
            self._by_key.insert(place, rest)
            insort(self._in_order, rest, key=_SERIAL)
        return place

    def _overdue_us(self, sent: Sent) -> int:
        """Return the time at which a datagram counts as lost if a later datagram has arrived. Until
        then, it may only have been reordered.
        """
        rtt_us = self.path.rtt_us
        return sent.sent_us + rtt_us + max(rtt_us // 8, TIMER_US)
