"""The datagrams of one transfer that are in flight, and when one of them counts as lost
(RFC 9002, section 6).

A `Flight` holds no data and sends nothing. Its owner decides what to send again.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Iterator
from typing import Final

from raftudp.congestion.path import NEVER, TIMER_US, Path, Sent

OVERTAKEN_BY: Final = 3
"""A datagram is lost when one has arrived that was sent so many datagrams later."""


class Flight:
    """Each datagram has a key that its owner chooses, such as the number of a piece."""

    __slots__ = ("_arrived_serial", "_datagrams", "_quiet_since_us", "_serial", "path")

    def __init__(self, path: Path) -> None:
        self.path = path
        self._datagrams: OrderedDict[int, tuple[int, bool, Sent]] = OrderedDict()
        """By key, in the order of sending: a serial number, whether it is a repetition, and the
        path's record.
        """
        self._serial = 0
        self._arrived_serial = 0
        """The highest serial number that is known to have arrived."""
        self._quiet_since_us = 0
        """The latest time when a datagram was sent or acknowledged, or a timeout passed."""

    def __len__(self) -> int:
        return len(self._datagrams)

    def __contains__(self, key: int) -> bool:
        return key in self._datagrams

    def __iter__(self) -> Iterator[int]:
        """The keys, in the order of sending."""
        return iter(self._datagrams)

    def sent(self, key: int, size_bytes: int, now_us: int, is_repeated: bool = False) -> None:
        """Record a datagram whose key is not in flight. `is_repeated`: it was sent before."""
        assert key not in self._datagrams
        self._serial += 1
        self._datagrams[key] = (self._serial, is_repeated, self.path.sent(size_bytes, now_us))
        self._quiet_since_us = now_us

    def arrived(self, keys: Iterable[int], now_us: int) -> None:
        """Record one acknowledgement. Keys that are not in flight are ignored.

        `keys` must not be an iterator over this flight.
        """
        count = size_bytes = latest_serial = latest_repeated = 0
        timed, measures_base, first_repeated = None, False, NEVER
        for key in keys:
            found = self._datagrams.pop(key, None)
            if found is None:
                continue
            serial, is_repeated, sent = found
            count += 1
            size_bytes += sent[0]
            if not is_repeated:
                measures_base |= sent[4]
                if serial > latest_serial:
                    latest_serial, timed = serial, sent
            elif 2 * (now_us - sent[1]) >= self.path.rtt_us:  # otherwise it was the first copy
                first_repeated = min(first_repeated, serial)
                latest_repeated = max(latest_repeated, serial)
        if not count:
            return
        if latest_repeated > latest_serial:
            # Taking a first copy for the second one would make all that was sent between them count
            # as lost. So only one repetition counts, and only if nothing else explains the answer.
            # An older datagram is not timed, because its own acknowledgement may have been lost.
            latest_serial, timed = latest_serial or first_repeated, None
        elif measures_base and timed is not None and not timed[4]:
            timed = (*timed[:4], True)  # they arrived together, so it met no queue either
        self._arrived_serial = max(self._arrived_serial, latest_serial)
        self._quiet_since_us = now_us
        self.path.arrived(count, size_bytes, timed, now_us)

    def take_lost(self, now_us: int) -> list[int]:
        """Remove the datagrams that count as lost now, and return their keys. Call this after
        `arrived`, and at `deadline_us`.

        After a timeout only the latest datagram is returned, because the receiver may just be slow.
        The answer to its repetition shows what else is missing.
        """
        lost = self.take_overtaken(now_us)
        if self._datagrams and not lost and now_us >= self._quiet_since_us + self.path.timeout_us:
            key, (_, _, sent) = self._datagrams.popitem()
            self.path.forget(sent)
            self.path.timed_out()
            self._quiet_since_us = now_us
            lost.append(key)
        return lost

    def deadline_us(self) -> int:
        """When `take_lost` must be called at the latest. NEVER if nothing is in flight."""
        if not self._datagrams:
            return NEVER
        return min(self.overtaken_deadline_us(), self._quiet_since_us + self.path.timeout_us)

    def take_overtaken(self, now_us: int) -> list[int]:
        """`take_lost` without timeouts, for a sender whose heartbeats are its probes."""
        lost = []
        for key, (serial, _, sent) in self._datagrams.items():
            if serial > self._arrived_serial or (
                serial + OVERTAKEN_BY > self._arrived_serial and now_us < self._overdue_us(sent)
            ):
                break
            lost.append(key)
        for key in lost:
            self.path.lost(self._datagrams.pop(key)[2])
        return lost

    def overtaken_deadline_us(self) -> int:
        """When `take_overtaken` must be called at the latest, or NEVER."""
        for serial, _, sent in self._datagrams.values():
            return self._overdue_us(sent) if serial < self._arrived_serial else NEVER
        return NEVER

    def forget(self, key: int) -> None:
        """Remove a datagram that counts neither as arrived nor as lost, if it is in flight."""
        found = self._datagrams.pop(key, None)
        if found is not None:
            self.path.forget(found[2])

    def clear(self) -> None:
        """Forget all datagrams. Call this when a transfer ends early: otherwise they would fill the
        path's window forever.
        """
        for _, _, sent in self._datagrams.values():
            self.path.forget(sent)
        self._datagrams.clear()

    def _overdue_us(self, sent: Sent) -> int:
        """When a datagram that was overtaken counts as lost. Until then it may only be late."""
        rtt_us = self.path.rtt_us
        return sent[1] + rtt_us + max(rtt_us // 8, TIMER_US)
