"""Links with a rate, a queue and a delay. Each host has one uplink, which all its packets share."""

from collections import Counter
from collections.abc import Callable
from random import Random
from typing import NamedTuple


class Uplink(NamedTuple):
    """The delay, rate, queue length and loss of the link on which a host sends its packets."""

    rtt_us: int
    """The round trip between two hosts, while their queues are empty."""
    bytes_per_second: int
    queue_us: int = 100_000
    """The longest time that a packet may wait for the link. A packet that would wait longer is
    dropped.
    """
    loss: float = 0.0
    """The share of packets that are lost at random, in each direction."""


class Uplinks:
    """The uplinks of all hosts."""

    def __init__(self, link: Uplink, random: Random, size_of: Callable[[object], int]) -> None:
        """Give each host an uplink like `link`. `size_of` returns the bytes that a packet takes on
        a link.
        """
        self._link = link
        self._random = random
        self._size_of = size_of
        self._free_ns: dict[str, int] = {}
        """The time at which each host's uplink will have sent all queued packets, by host name."""
        self.sent_bytes: Counter[str] = Counter()
        """The bytes that each host has sent, including the packets that were lost."""

    def carry(self, source: str, packet: object, now_us: int) -> int | None:
        """Put a packet on the uplink of `source`. Returns when it arrives; None if it is lost."""
        link = self._link
        size_bytes = self._size_of(packet)
        self.sent_bytes[source] += size_bytes

        begins_ns = max(self._free_ns.get(source, 0), now_us * 1_000)
        if begins_ns > (now_us + link.queue_us) * 1_000:
            return None

        sending_ns = size_bytes * 10**9 // link.bytes_per_second
        ends_ns = begins_ns + sending_ns
        self._free_ns[source] = ends_ns

        if link.loss and self._random.random() < link.loss:
            return None
        return ends_ns // 1_000 + link.rtt_us // 2
