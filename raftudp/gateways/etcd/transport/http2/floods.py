"""Detects floods of HTTP/2 frames that carry no request, such as pings and resets."""

from typing import Final

from raftudp.gateways.etcd.transport.http2.frames import ProtocolViolation, Reason
from raftudp.gateways.etcd.transport.http2.sender import Sender

CREDIT_MAXIMUM: Final = 2_048
CREDIT_PER_SECOND: Final = 512
FRAME_COST: Final = 4
"""The amount that a PING, PRIORITY, CONTINUATION, GOAWAY, empty DATA or unknown frame takes from a
connection's flood allowance (`Credit`). Each header block or DATA frame that the gateway sends adds
the same amount, because ordinary clients send pings when they receive data.
"""
SETTINGS_COST: Final = 16
RESET_COST: Final = 1
"""The amount that a stream takes from a connection's flood allowance (`Credit`) if it is refused or
malformed. An early reset costs as much, once the separate allowance for resets is used up.
"""
EARLY_RESET_S: Final = 0.01
"""Age of a stream below which its reset by the client is "early", and counts toward the flood
limit. A later reset does not count: an ordinary client cancels all its calls when their deadlines
pass.
"""
CANCELS_PER_SECOND: Final = 16_384
CANCELS_MAXIMUM: Final = 262_144
"""Maximum number of early stream resets (see `EARLY_RESET_S`) that a connection can save up in its
separate allowance for them.

After a pause of the gateway or the network, calls and their resets arrive together, so all resets
look early. The allowance covers as many as TCP's buffers can hold.
"""
QUIET_S: Final = 0.25
"""Shortest gap between early stream resets that refills a connection's allowance for them, at
`CANCELS_PER_SECOND`. A steady flood has no such gaps.
"""


class Credit:
    """A connection's allowance of frames that carry no request (RFC 9113, section 10.5)."""

    def __init__(self, sender: Sender) -> None:
        """The answers of the connection's `sender` earn credit."""
        self._sender = sender
        self._maximum = CREDIT_MAXIMUM
        """The largest flood allowance that the connection can save up. It must be at least
        `RESET_COST` times the limit of open streams, so that a client can reset them all at once.
        """
        self._credited_frames = 0
        """The value of `Sender.answer_frames` at the last `spend`."""
        self._left: float = CREDIT_MAXIMUM
        self._spent_at_s = 0.0
        self._cancels_left = 0.0
        self._cancelled_at_s = 0.0

    def begin(self, now_s: float) -> None:
        """Start the clock by which the allowance for early stream resets refills. This is called
        when the client's connection preface has arrived.
        """
        self._cancelled_at_s = now_s

    def allow_streams(self, streams_maximum: int) -> None:
        """Adapt the largest allowance to a new limit of open streams."""
        self._maximum = max(CREDIT_MAXIMUM, 2 * streams_maximum * RESET_COST)

    def spend_on_cancel(self, now_s: float) -> None:
        """Charge an early stream reset to the allowance for resets, or else to the general
        allowance. Raises ProtocolViolation if both are used up.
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
        """Use up some credit. Raises ProtocolViolation if nothing is left."""
        new_frames = self._sender.answer_frames - self._credited_frames
        earned = new_frames * FRAME_COST + (now_s - self._spent_at_s) * CREDIT_PER_SECOND
        self._left = min(self._left + earned, self._maximum) - cost
        self._credited_frames += new_frames
        self._spent_at_s = now_s
        if self._left < 0:
            raise ProtocolViolation(
                Reason.ENHANCE_YOUR_CALM, "too many frames that ask for nothing"
            )
