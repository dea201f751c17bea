"""Simulates the maximum datagram size of each network path, and the size that the sender believes
the path to have.

Path MTU discovery is not simulated. A sender is simply told the new size some time after a change.
"""

from collections.abc import Callable, Sequence
from random import Random
from typing import Final

from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.settings import BODY_BYTES

SIZES_BYTES: Final = (BODY_BYTES, BODY_BYTES, 1_100, 1_340, 2_700, 8_840)
"""The values from which the maximum datagram body size of a path is drawn. With these sizes, the
clients' usual large value needs one to four datagrams.
"""
NOTICE_US_MAXIMUM: Final = 4_000_000


class PathSizes:
    """The maximum datagram size of each network path. A path is one direction between two hosts.
    Its size is chosen when it carries its first packet.
    """

    def __init__(
        self,
        schedule: EventQueue,
        random: Random,
        body_bytes_of: Callable[[object], int],
        tell: Callable[[str, str], None],
        sizes_bytes: Sequence[int] = SIZES_BYTES,
    ) -> None:
        """Start without any paths. `body_bytes_of` returns the size of a packet's body. `tell` is
        called with the source and the destination when `known_bytes` or `block_bytes` has changed.
        The size of a path is drawn from `sizes_bytes`.
        """
        self._schedule = schedule
        self._random = random
        self._body_bytes_of = body_bytes_of
        self._tell = tell
        self._sizes_bytes = sizes_bytes
        self._blocks: dict[tuple[str, str], int | None] = {}
        self._carried: dict[tuple[str, str], int] = {}
        self._known: dict[tuple[str, str], int] = {}
        self.too_large = 0
        """The number of datagrams that were dropped because they were too large."""

    def known_bytes(self, source: str, destination: str) -> int:
        """Return the largest datagram body that `source` believes the path to `destination` to
        carry.
        """
        return self._known.get((source, destination), BODY_BYTES)

    def block_bytes(self, source: str, destination: str) -> int | None:
        """The largest body of a block on a path; None while the path carries no blocks."""
        return self._blocks.get((source, destination))

    def message_bytes(self, source: str, destination: str) -> int:
        """The largest body that `source` may send to `destination`, in a block or a datagram."""
        return self.block_bytes(source, destination) or self.known_bytes(source, destination)

    def set_blocks(self, source: str, destination: str, block_bytes: int | None) -> None:
        """Begin blocks on a path, or end them with None. `source` learns that at once."""
        self._blocks[source, destination] = block_bytes
        self._tell(source, destination)

    def destinations_of(self, source: str) -> list[str]:
        """The destinations for which `source` has been told a datagram size."""
        return [destination for one, destination in self._known | self._blocks if one == source]

    def carries(self, source: str, destination: str, packet: object) -> bool:
        """Whether the packet is small enough for its path. A larger packet is counted in
        `too_large`, but its sender is not notified.
        """
        if (source, destination) not in self._carried:
            self.change(source, destination)
        if self._body_bytes_of(packet) <= self._carried[source, destination]:
            return True
        self.too_large += 1
        return False

    def change(self, source: str, destination: str) -> None:
        """Give a path a random datagram size limit, which `source` learns after a random delay."""
        luck = self._random.random()
        notice_us = int(luck * luck * luck * NOTICE_US_MAXIMUM)
        self.resize(source, destination, self._random.choice(self._sizes_bytes), notice_us)

    def change_all_of(self, name: str) -> None:
        """Give a new random datagram size limit to each known path from or to the host `name`."""
        for path in list(self._carried):
            if name in path:
                self.change(*path)

    def resize(self, source: str, destination: str, body_bytes: int, notice_us: int) -> None:
        """Limit the datagram bodies on a path to `body_bytes`. `source` learns the limit after
        `notice_us`.
        """
        self._carried[source, destination] = body_bytes
        self._schedule.after(notice_us, self._notice, source, destination)

    def _notice(self, source: str, destination: str) -> None:
        if self.known_bytes(source, destination) != self._carried[source, destination]:
            self._known[source, destination] = self._carried[source, destination]
            self.set_blocks(source, destination, None)  # their fragments had the old size
