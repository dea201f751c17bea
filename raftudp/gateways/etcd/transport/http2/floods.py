"""Tells a flood of frames that ask for nothing from the frames of an ordinary client."""

from __future__ import annotations

from typing import Final

from raftudp.gateways.etcd.transport.http2.frames import ProtocolViolation, Reason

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
CANCELS_PER_SECOND: Final = 16_384
CANCELS_MAXIMUM: Final = 262_144
"""After a pause of the gateway or the network, calls and their resets arrive together, so all
resets look early. A connection saves a second credit for them, for as many as TCP's buffers can
hold.
"""
QUIET_S: Final = 0.25
"""It saves only while no early reset arrives for so long. So a steady flood earns nothing."""


class Credit:
    """How many such frames a connection may still send (RFC 9113, section 10.5)."""

    def __init__(self) -> None:
        self.maximum = CREDIT_MAXIMUM
        """It must allow a reset for each of the streams that may be open."""
        self.earned = 0
        """Since the last `spend`."""
        self._left: float = CREDIT_MAXIMUM
        self._spent_at_s = 0.0
        self._cancels_left = 0.0
        self._cancelled_at_s = 0.0

    def begin(self, now_s: float) -> None:
        """Called when the client's first bytes have arrived."""
        self._cancelled_at_s = now_s

    def spend_on_cancel(self, now_s: float) -> None:
        """Called when the client has reset a stream early. Raises Violation if neither credit is
        left.
        """
        if (quiet_s := now_s - self._cancelled_at_s) >= QUIET_S:
            earned = quiet_s * CANCELS_PER_SECOND
            self._cancels_left = min(self._cancels_left + earned, CANCELS_MAXIMUM)
        self._cancelled_at_s = now_s
        if self._cancels_left >= 1:
            self._cancels_left -= 1
        else:
            self.spend(RESET_COST, now_s)

    def spend(self, cost: int, now_s: float) -> None:
        """Use up some credit. Raises Violation if nothing is left."""
        earned = self.earned + (now_s - self._spent_at_s) * CREDIT_PER_SECOND
        self._left = min(self._left + earned, self.maximum) - cost
        self.earned, self._spent_at_s = 0, now_s
        if self._left < 0:
            raise ProtocolViolation(
                Reason.ENHANCE_YOUR_CALM, "too many frames that ask for nothing"
            )
