"""Causes a fault at the moment at which a follower has some pieces of an entry, but not all.

Faults at random times rarely meet this moment, because it usually lasts a millisecond.
"""

from collections.abc import Callable
from random import Random
from typing import Final

from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.consensus.replication_messages import EntryPiece, EntryPiecesReceived
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.network.network import HELD_MAXIMUM, HeldPacket, Network, message_in

FAULT_US_MAXIMUM: Final = 300_000
"""The maximum delay of the injected fault, counted from a follower's report that it has part of an
entry. The delay lets the leader append more entries, at log indexes that a later leader also uses
for commands.
"""
LASTS_US: Final = 4_000_000


class EntryInterrupter:
    """Holds back some pieces of a leader's large log entries, and causes one fault after a follower
    reports the other pieces. The held pieces are delivered during the transfer of a later entry, or
    after `LASTS_US`.
    """

    def __init__(
        self,
        schedule: EventQueue,
        random: Random,
        network: Network,
        cause_fault: Callable[[str, str], None],
    ) -> None:
        """Start intercepting packets. `cause_fault` is called with the names of the leader and the
        follower.
        """
        self._schedule = schedule
        self._random = random
        self._network = network
        self._cause_fault = cause_fault

        self._parity = random.randrange(2)
        """Selects the pieces of an entry that are held back: 0 for those with even numbers, 1 for
        those with odd numbers.
        """
        self._is_for_all = random.random() < 0.6
        """Whether pieces are held back from all followers. Otherwise only one follower is affected,
        and the entry can be committed.
        """
        self._first: AddressedMessage | None = None
        self._held: list[HeldPacket] = []
        self._is_fault_planned = self._is_fault_over = False

        network.start_intercepting(self._intercept)
        schedule.after(LASTS_US, self._end)

    def _intercept(self, source: str, destination: str, packet: object) -> bool:
        addressed = message_in(packet)
        if addressed is None:
            return False

        message = addressed.message
        if isinstance(message, EntryPiecesReceived) and self._held and not self._is_fault_planned:
            self._is_fault_planned = True
            luck = self._random.random()
            wait_us = int(luck * luck * FAULT_US_MAXIMUM)
            self._schedule.after(wait_us, self._fault, destination, source)

        if not isinstance(message, EntryPiece):
            return False
        if self._is_fault_over:
            if self._random.random() < 0.2:
                self._end()
            return False

        first = self._first = self._first or addressed
        is_affected = self._is_for_all or addressed.receiver == first.receiver
        if not is_affected or message.number % 2 != self._parity:
            return False

        if len(self._held) < HELD_MAXIMUM:
            self._held.append(HeldPacket(source, destination, packet))
        return True

    def _fault(self, leader: str, follower: str) -> None:
        self._is_fault_over = True
        self._cause_fault(leader, follower)

    def _end(self) -> None:
        self._network.stop_intercepting(self._intercept)
        held = self._held
        self._held = []
        self._network.deliver_soon(held)
