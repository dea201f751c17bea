"""Detects repeated datagrams: a sliding window of one sender's counters (RFC 6479).

The window is stored as the bits of one integer. The RFC avoids shifting it, but in Python shifting
is cheaper.
"""

from typing import Final

from raftudp.limits import REPLAY_WINDOW_BITS

_WHOLE: Final = (1 << REPLAY_WINDOW_BITS) - 1


class ReplayWindow:
    """A replay filter that accepts each datagram counter once, in any order. It rejects counters
    that are `REPLAY_WINDOW_BITS` or more below the highest counter seen.
    """

    __slots__ = ("_end", "_first", "_missing")

    def __init__(self) -> None:
        self._first = 0
        self._end = 0
        """The latest counters, from `_first` up to before `_end`, have arrived without a gap."""
        self._missing = 0
        """A bit mask in which bit n is set if the counter `_first - 1 - n` has not arrived."""

    def accept(self, counter: int) -> bool:
        """Record an authentic counter. Returns False if it was seen before or is below
        the window.
        """
        if counter == self._end:
            self._end = counter + 1
            return True

        if counter > self._end:
            shift = counter - self._first
            gap = counter - self._end
            if shift < REPLAY_WINDOW_BITS:
                self._missing = (self._missing << shift | (1 << gap) - 1) & _WHOLE
            else:
                self._missing = (1 << min(gap, REPLAY_WINDOW_BITS)) - 1
            self._first = counter
            self._end = counter + 1
            return True

        place = self._first - 1 - counter
        is_in_window = self._end - counter <= REPLAY_WINDOW_BITS
        if place < 0 or not is_in_window or not self._missing >> place & 1:
            return False
        self._missing ^= 1 << place
        return True
