"""Tells a flood of frames that ask for nothing from the frames of an ordinary client."""

from __future__ import annotations

from typing import Final

from raftudp.etcd.http2.frames import Reason, Violation

CREDIT_MAXIMUM: Final = 2_048
CREDIT_PER_SECOND: Final = 512
FRAME_COST: Final = 4
"""A ping, a priority, a continuation, an empty or an unknown frame. Each frame of an answer earns
as much, because clients answer data with pings.
"""
SETTINGS_COST: Final = 16
RESET_COST: Final = 1
"""A stream that is refused, is malformed, or is reset early."""
EARLY_RESET_S: Final = 0.01
"""A later reset is free: an ordinary client cancels all its calls when their time is over."""


class Credit:
    """How many such frames a connection may still send (RFC 9113, section 10.5)."""

    def __init__(self) -> None:
        self.maximum = CREDIT_MAXIMUM
        """It must allow a reset for each of the streams that may be open."""
        self.earned = 0
        """Since the last `spend`."""
        self._left: float = CREDIT_MAXIMUM
        self._spent_at_s = 0.0

    def spend(self, cost: int, now_s: float) -> None:
        """Raises Violation if nothing is left."""
        earned = self.earned + (now_s - self._spent_at_s) * CREDIT_PER_SECOND
        self._left = min(self._left + earned, self.maximum) - cost
        self.earned, self._spent_at_s = 0, now_s
        if self._left < 0:
            raise Violation(Reason.ENHANCE_YOUR_CALM, "too many frames that ask for nothing")
