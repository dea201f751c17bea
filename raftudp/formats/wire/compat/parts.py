"""Receives and acknowledges the parts of large messages from senders of any version. Senders up to
0.4 wait for each acknowledgement.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import Any, Final, Self

from raftudp.formats.wire import parts as current
from raftudp.formats.wire.client_messages import ArrivedParts, PartsArrived
from raftudp.formats.wire.parts import PeerT, ranges_in
from raftudp.limits import (
    PARTS_MISSING_MAXIMUM,
    TRANSFER_SILENCE_US,
)

PACED: Final = 1 << 62
"""A flag in `Part.transfer` which says that the sender detects lost parts itself, and wants
`PartsArrived` as the acknowledgement. Versions up to 0.4 don't set the flag, and acknowledge all
parts with `PartsReceived`.
"""
FIRST_TRANSFER: Final = PACED
"""The lowest `Part.transfer` that this version uses. A lower number shows that the sender runs
version 0.4 or older.
"""


class PartsReceived(PartsArrived):
    """The old acknowledgement of parts. Versions up to 0.4 use it for all parts, and versions up to
    0.6.0 for MTU probes. Its receiver treats it as a `PartsArrived` with the parts that have
    certainly arrived.

    All parts below `received_below` have arrived. `missing` lists gaps among the later parts.
    """

    transfer: int
    received_below: int
    missing: tuple[int, ...]

    def __new__(cls, transfer: int, received_below: int, missing: tuple[int, ...]) -> Self:
        """Build the acknowledgement from the three fields that are sent."""
        end = received_below
        if missing:
            end = max(missing) + 1
            # The part after the last gap has arrived, unless the list of gaps was cut off.
            if len(missing) < PARTS_MISSING_MAXIMUM:
                end += 1
        arrived = ((1 << end) - 1) & ~sum(1 << number for number in dict.fromkeys(missing))
        bits = arrived.to_bytes(-(-end // 8), "little")
        self = super().__new__(cls, (ArrivedParts(transfer, bits),))
        self.transfer = transfer
        self.received_below = received_below
        self.missing = missing
        return self

    def __iter__(self) -> Iterator[Any]:
        """Iterate over the three fields that are sent, so that the encoder writes the old
        format.
        """
        return iter((self.transfer, self.received_below, self.missing))


class PartReceiver(current.PartReceiver):
    """Reassembles large messages from their parts, and acknowledges the parts in the format that
    the sender's version understands.
    """

    def _is_repetition(self, key: current.TransferKey, now_us: int) -> bool:
        # An old replica counts from 1 again when its process starts another instance.
        if key[1] < PACED and (completed := self._completed.get(key)):
            if now_us - completed[1] >= TRANSFER_SILENCE_US:
                del self._completed[key]
        return key in self._completed

    def acknowledgements(self, process: bytes, transfers: Iterable[int]) -> list[PartsArrived]:
        """Build the messages that tell the sender `process` which parts of `transfers` have
        arrived.
        """
        paced = []
        messages = []
        for transfer in transfers:
            if transfer >= PACED:
                paced.append(transfer)
            elif arrived := self.arrived((process, transfer)):
                messages.append(parts_received(transfer, arrived))
        return [*messages, *super().acknowledgements(process, paced)]


class Unacknowledged(current.Unacknowledged[PeerT]):
    """Tracks the large incoming messages whose latest parts are not acknowledged yet. Parts from a
    sender of version 0.4 or older are acknowledged without delay.
    """

    def add(self, peer: PeerT, transfer: int, size_bytes: int, now_us: int) -> None:
        super().add(peer, transfer, size_bytes, now_us)
        if transfer < PACED:
            self.due_us = min(self.due_us, now_us)


def parts_received(transfer: int, arrived: int) -> PartsReceived:
    """The acknowledgement for versions up to 0.4. `arrived` has one bit for each part."""
    below = (~arrived & (arrived + 1)).bit_length() - 1
    gaps = ranges_in(arrived ^ ((1 << arrived.bit_length()) - 1))
    missing = islice(chain.from_iterable(gaps), PARTS_MISSING_MAXIMUM)
    return PartsReceived(transfer, below, tuple(missing))
