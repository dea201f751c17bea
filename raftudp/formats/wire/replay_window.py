"""Detects repeated datagrams: a sliding window of one sender's counters (RFC 6479).

The window is stored as the bits of one integer. The RFC avoids shifting it, but in Python shifting
is cheaper.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from raftudp import native
from raftudp.limits import REPLAY_WINDOW_BITS

if TYPE_CHECKING:
    from raftudp.native import _native

_WHOLE: Final = (1 << REPLAY_WINDOW_BITS) - 1


class ReplayWindow:
    """A replay filter that accepts each datagram counter once, in any order. It rejects counters
    that are `REPLAY_WINDOW_BITS` or more below the highest counter seen.
    """

    __slots__ = ("_greatest", "_seen")

    def __init__(self) -> None:
        self._greatest = -1
        self._seen = 0
        """A bit mask in which bit n is set if the counter `_greatest - n` was accepted."""

    def accept(self, counter: int) -> bool:
        """Record an authentic counter. Returns False if it was seen before or is below
        the window.
        """
        ahead = counter - self._greatest
        if ahead > 0:
            self._greatest = counter
            self._seen = (self._seen << ahead | 1) & _WHOLE if ahead < REPLAY_WINDOW_BITS else 1
            return True
        if ahead <= -REPLAY_WINDOW_BITS or self._seen >> -ahead & 1:
            return False
        self._seen |= 1 << -ahead
        return True


def new_replay_window() -> ReplayWindow | _native.ReplayWindow:
    """Return a new replay window. It uses the native module if that module is active."""
    return ReplayWindow() if native.ReplayWindow is None else native.ReplayWindow()
