"""How versions up to 0.4 send and receive parts, for tests that play such a client or replica."""

from __future__ import annotations

from raftudp.formats.wire.client_messages import Part
from raftudp.formats.wire.compat.parts import PartsReceived, parts_received
from raftudp.formats.wire.part_sender import OutgoingParts
from raftudp.formats.wire.parts import IncomingParts

WINDOW = 32


class OldOutgoing(OutgoingParts):
    """Sends only when it gets an acknowledgement."""

    def parts(self, received_below: int = 0, missing: tuple[int, ...] = ()) -> list[Part]:
        """The missing parts, and new ones up to the window; or else the latest one again."""
        if received_below >= self.count:
            return []
        numbers = [n for n in missing if received_below <= n < self.sent_below][:WINDOW]
        new_below = min(self.count, received_below + WINDOW)
        numbers.extend(range(self.sent_below, new_below))
        self.sent_below = max(self.sent_below, new_below)
        return [self.part(number) for number in numbers or [self.sent_below - 1]]


class OldIncoming(IncomingParts):
    """Acknowledges every transfer with `PartsReceived`."""

    def received(self) -> PartsReceived:
        return parts_received(self._transfer, self.arrived)
