"""Sends packets as blocks, through the product's cutting and joining, and disturbs their fragments.

The probes are not simulated. Blocks begin on a path after a random pause, and end when the
receiver's report of a loss arrives.
"""

from collections import Counter, defaultdict
from collections.abc import Sequence
from random import Random
from typing import Final

from raftudp.limits import DATAGRAM_BYTES_LOOPBACK, ENVELOPE_BYTES_MAXIMUM
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.network.network import EncryptedPacket, Fragments, LossReport, Network
from raftudp.simulation.network.transport import ENVELOPE_BYTES, body_bytes
from raftudp.simulation.servers.path_sizes import PathSizes
from raftudp.system.network.blocks import BlockCutter, BlockJoiner
from raftudp.system.network.paths import CHECK_INTERVAL_US

BLOCK_SIZES_BYTES: Final = (2_000, 12_000, DATAGRAM_BYTES_LOOPBACK - ENVELOPE_BYTES_MAXIMUM)
"""The values from which the largest body of a block is drawn. With the first, the clients' usual
large value needs several blocks, as a megabyte does in the product.
"""
PAUSE_US_MAXIMUM: Final = 1_000_000
DISTURBED_SHARE: Final = 0.15
"""The share of blocks whose single fragments are disturbed."""


class Blocks:
    """The blocks on all paths of a network."""

    def __init__(
        self,
        schedule: EventQueue,
        random: Random,
        network: Network,
        sizes: PathSizes,
        servers: Sequence[str],
    ) -> None:
        """`servers` has the names of all servers. Any other host is a client."""
        self._schedule = schedule
        self._random = random
        self._network = network
        self._sizes = sizes
        self._servers = servers

        self._pausing: set[tuple[str, str]] = set()
        self._cutters: dict[tuple[str, str], BlockCutter] = {}
        self._next_probe_us: dict[tuple[str, str], int] = {}
        self._joiners: defaultdict[str, BlockJoiner[str]] = defaultdict(BlockJoiner)
        self.counts: Counter[str] = Counter()
        """What has happened so far, by the names of the fields of `Counts`."""

    # ---- the sender

    def cut(self, source: str, destination: str, packet: object) -> Sequence[object]:
        """Return what travels for `packet`: the packet itself, or its fragments."""
        path = (source, destination)
        block_bytes = self._sizes.block_bytes(*path)
        if block_bytes is None:
            self._pause(path)
            return (packet,)

        size_bytes = body_bytes(packet)
        if not self._sizes.known_bytes(*path) < size_bytes <= block_bytes:
            return (packet,)

        self._probe(path)
        if isinstance(packet, EncryptedPacket):
            block = packet.data
        else:
            block = self._random.randbytes(ENVELOPE_BYTES + size_bytes)  # like a ciphertext

        cutter = self._cutters[path]
        data = bytes(cutter.cut(block))
        whole = Fragments(source, data, cutter.fragment_bytes, block, packet, is_whole=True)
        if self._network.is_faulty and self._random.random() < DISTURBED_SHARE:
            return self._disturb(whole)
        return (whole,)

    def _pause(self, path: tuple[str, str]) -> None:
        if path not in self._pausing:
            self._pausing.add(path)
            luck = self._random.random()
            self._schedule.after(int(luck * luck * PAUSE_US_MAXIMUM), self._begin, path)

    def _begin(self, path: tuple[str, str]) -> None:
        self._pausing.remove(path)
        ordinary_bytes = self._sizes.known_bytes(*path)
        larger = [size_bytes for size_bytes in BLOCK_SIZES_BYTES if size_bytes > ordinary_bytes]

        self._cutters[path] = BlockCutter(ENVELOPE_BYTES + ordinary_bytes)
        self._next_probe_us[path] = 0
        self._sizes.set_blocks(*path, self._random.choice(larger))

    def _probe(self, path: tuple[str, str]) -> None:
        """Let the receiver accept fragments, as often as the product's probes do."""
        source, destination = path
        now_us = self._schedule.now_us
        if now_us >= self._next_probe_us[path]:
            self._next_probe_us[path] = now_us + CHECK_INTERVAL_US
            self._joiners[destination].expect(source, source.encode(), now_us)

    def _disturb(self, whole: Fragments) -> list[Fragments]:
        """Lose, double or swap fragments of a block, or do none of that. The fragments then travel
        in one or two packets, each of which also meets the faults of the network.
        """
        random = self._random
        fragments = whole.each()
        at = random.randrange(len(fragments))

        draw = random.random()
        if draw < 0.3:
            del fragments[at]
            self.counts["fragments_lost"] += 1
        elif draw < 0.5:
            fragments.insert(at, fragments[at])
            self.counts["fragments_doubled"] += 1
        elif draw < 0.7:
            fragments[at - 1], fragments[at] = fragments[at], fragments[at - 1]
            self.counts["fragments_swapped"] += 1

        # The kernel joins no datagram behind a short one.
        gap = random.randrange(len(fragments))
        reads: list[bytes] = []
        for position, fragment in enumerate(fragments):
            if not reads or position == gap or len(reads[-1]) % whole.size_bytes:
                reads.append(fragment)
            else:
                reads[-1] += fragment
        return [whole._replace(data=data, is_whole=False) for data in reads]

    # ---- the receiver

    def join(self, destination: str, packets: Sequence[object]) -> list[object]:
        """Return what the process at `destination` gets from these packets."""
        arrived: list[object] = []
        for packet in packets:
            if isinstance(packet, Fragments):
                arrived += self._join(destination, packet)
            elif isinstance(packet, LossReport):
                self._end((destination, packet.source))
                if destination not in self._servers:
                    arrived.append(packet)  # a client's session repeats its writes at once
            else:
                arrived.append(packet)
        return arrived

    def _join(self, destination: str, fragments: Fragments) -> list[object]:
        source = fragments.source
        joiner = self._joiners[destination]
        joined = joiner.join(fragments.data, fragments.size_bytes, source, self._schedule.now_us)
        if joined.report_to is not None:
            self._network.send(destination, source, LossReport(destination))

        if fragments.block in joined.datagrams:
            self.counts[self._kind_of_path(source, destination)] += 1
            return [fragments.packet] * joined.datagrams.count(fragments.block)

        # Anything else would fail its authentication. The joiner returns late fragments unjoined.
        if fragments.is_whole and joined.datagrams != fragments.each():
            raise Violation("blocks", f"{destination} could not join a whole block of {source}")
        return []

    def _end(self, path: tuple[str, str]) -> None:
        if self._sizes.block_bytes(*path) is not None:
            self.counts["blocks_ended"] += 1
            self._sizes.set_blocks(*path, None)

    def _kind_of_path(self, source: str, destination: str) -> str:
        if source not in self._servers:
            return "blocks_from_clients"
        if destination not in self._servers:
            return "blocks_to_clients"
        return "blocks_between_servers"
