"""Cuts blocks into fragments, and joins them again. There is no I/O; the caller passes the time.

A *block* is a datagram that is too large for its path. It is encrypted once, and its ciphertext is
cut into *fragments* of the path's size. The code above the socket takes it for one datagram.

    0xB7 | serial number of the block | number of fragments | position of this fragment | data

Each field before the data has one byte. No fragment is kept or repeated. The receiver reports a
fragment that is out of turn, the sender stops (see `block_path`), and Raft or the client's session
repeats the data in ordinary datagrams. So a forged fragment can only spoil a block, and end blocks.
"""

from collections import OrderedDict
from collections.abc import Hashable
from dataclasses import dataclass
from functools import lru_cache
from struct import Struct
from typing import Final, NamedTuple

from raftudp.limits import (
    DATAGRAM_BYTES_MAXIMUM,
    GSO_DATAGRAMS_MAXIMUM,
    INCOMPLETE_BLOCKS_MAXIMUM,
    PATHS_MAXIMUM,
)

FRAGMENT: Final = b"\xb7"
"""The first byte of a fragment. The first byte of an ordinary datagram is smaller."""
EXPECTED_US: Final = 10_000_000
"""How long fragments are accepted from an address after its latest authentic MTU probe."""
INCOMPLETE_US: Final = 1_000_000
"""How long an incomplete block is kept."""
REPORTS_MAXIMUM: Final = 3
"""The largest number of losses that are reported to a sender for each of its MTU probes."""

HEAD_BYTES: Final = 4
_SERIAL_AT: Final = 1
_POSITION_AT: Final = 3
_POSITIONS: Final = bytes(range(GSO_DATAGRAMS_MAXIMUM))
_FIRST_TURN: Final = (0, 0)
"""The serial number and the position of the first fragment after a pause. It is always in turn."""


def _next_serial(serial: int) -> int:
    """The serial number of the next block. Only the first block after a pause has the number 0."""
    return serial % 255 + 1


@lru_cache(512)
def _pieces(skipped_bytes: int, data_bytes: int, count: int) -> Struct:
    """The layout of `count` pieces of data, each behind a gap. It slices them in one call."""
    return Struct(f"{skipped_bytes}x{data_bytes}s" * count)


class BlockCutter:
    """Cuts and numbers the blocks for one receiver. Each pause ends with a new cutter."""

    def __init__(self, fragment_bytes: int) -> None:
        self.fragment_bytes: Final = fragment_bytes
        """The size of a fragment with its header. A larger datagram is a block."""
        self._serial = 0

    def cut(self, block: bytes) -> bytearray:
        """Return the fragments of a block, one behind the other, as GSO takes them. Each has
        `fragment_bytes`, but the last may be shorter.
        """
        data_bytes = self.fragment_bytes - HEAD_BYTES
        full_count = (len(block) - 1) // data_bytes
        count = full_count + 1
        assert count <= GSO_DATAGRAMS_MAXIMUM, "one system call sends a block"

        full_pieces = _pieces(0, data_bytes, full_count).unpack_from(block)
        last_piece = block[full_count * data_bytes :]
        head = bytearray(FRAGMENT + bytes((self._serial, count, 0)))
        fragments = head.join((b"", *full_pieces, last_piece))
        fragments[_POSITION_AT :: self.fragment_bytes] = _POSITIONS[:count]

        self._serial = _next_serial(self._serial)
        return fragments


class Joined(NamedTuple):
    """The result of one read from the socket."""

    datagrams: list[bytes]
    """The ordinary datagrams and the completed blocks. None of them is authenticated yet."""
    report_to: bytes | None
    """The process that must be told of a loss, as it was given to `expect`; or None."""


class _Fragments(NamedTuple):
    """Consecutive fragments of one block."""

    serial: int
    positions: range
    ends_block: bool
    data: bytes


class _Incomplete(NamedTuple):
    """The beginning of a block."""

    until_us: int
    data: bytearray


@dataclass(slots=True)
class _Sender:
    """A process whose fragments are accepted."""

    process: bytes
    until_us: int
    reports_left: int
    turn: tuple[int, int]
    """The serial number and the position of the fragment that must come next."""

    def take_turn(self, fragments: _Fragments) -> bool:
        """Expect the fragment that follows `fragments`. Returns whether they were in turn."""
        serial, positions, ends_block, _ = fragments
        is_in_turn = (serial, positions.start) in (self.turn, _FIRST_TURN)
        if ends_block:
            self.turn = (_next_serial(serial), 0)
        else:
            self.turn = (serial, positions.stop)
        return is_in_turn

    def take_report(self) -> bool:
        """Use up one report of a broken block. Returns False if none is left."""
        if not self.reports_left:
            return False
        self.reports_left -= 1
        return True


def _fragments_at(data: bytes, start: int, size_bytes: int) -> _Fragments | None:
    """The fragments that begin at `start` of a read, or None if no valid fragment begins there."""
    if not data.startswith(FRAGMENT, start):
        return None
    first_fragment_bytes = min(size_bytes, len(data) - start)
    if first_fragment_bytes <= HEAD_BYTES:
        return None

    _, serial, count, position = data[start : start + HEAD_BYTES]
    if not position < count <= GSO_DATAGRAMS_MAXIMUM:
        return None

    # Usually the read has the rest of the block, or a part of it without a gap.
    end = start + (count - position) * size_bytes
    positions = data[start + _POSITION_AT : end : size_bytes]
    serials = data[start + _SERIAL_AT : end : size_bytes]
    is_in_order = _POSITIONS.startswith(positions, position)
    is_one_run = is_in_order and serials.count(serial) == len(positions)
    taken = len(positions) if is_one_run else 1

    full = _pieces(HEAD_BYTES, size_bytes - HEAD_BYTES, taken - 1)
    last_at = start + full.size
    pieces = (*full.unpack_from(data, start), data[last_at + HEAD_BYTES : last_at + size_bytes])
    after = position + taken
    return _Fragments(serial, range(position, after), after == count, b"".join(pieces))


class BlockJoiner[AddressT: Hashable]:
    """Joins the blocks that one socket receives."""

    def __init__(self) -> None:
        self._senders: OrderedDict[AddressT, _Sender] = OrderedDict()
        """The senders by address. The one whose latest probe is the oldest comes first."""
        self._incomplete: dict[AddressT, _Incomplete] = {}
        """At most one incomplete block for each sender. The oldest comes first."""

    @property
    def incomplete_bytes(self) -> int:
        """The total size of the incomplete blocks."""
        return sum(len(block.data) for block in self._incomplete.values())

    def expect(self, address: AddressT, process: bytes, now_us: int) -> None:
        """Accept fragments from `address`, from which `process` has sent an authentic MTU probe."""
        known = self._senders.pop(address, None)
        turn = _FIRST_TURN if known is None else known.turn
        self._senders[address] = _Sender(process, now_us + EXPECTED_US, REPORTS_MAXIMUM, turn)
        if len(self._senders) > PATHS_MAXIMUM:
            self._senders.popitem(last=False)
        self.expire(now_us)

    def expire(self, now_us: int) -> None:
        """Drop the incomplete blocks that are too old, and the oldest if there are too many."""
        incomplete = self._incomplete
        for address, block in list(incomplete.items()):
            if now_us < block.until_us and len(incomplete) <= INCOMPLETE_BLOCKS_MAXIMUM:
                break
            del incomplete[address]

    def join(self, data: bytes, size_bytes: int, address: AddressT, now_us: int) -> Joined:
        """Process one read, which has one or more datagrams or fragments of `size_bytes`. The last
        may be shorter.

        A stranger's fragments and invalid fragments are returned as datagrams, so that the caller
        refuses and counts them like any other invalid datagram.
        """
        sender = self._senders.get(address)
        if sender is None or now_us >= sender.until_us:
            starts = range(0, len(data), size_bytes)
            return Joined([data[start : start + size_bytes] for start in starts], None)

        datagrams = []
        has_loss = False
        start = 0
        while start < len(data):
            fragments = _fragments_at(data, start, size_bytes)
            if fragments is None:
                datagrams.append(data[start : start + size_bytes])
                start += size_bytes
                continue
            start += len(fragments.positions) * size_bytes

            if not sender.take_turn(fragments):
                has_loss = True
                self._incomplete.pop(address, None)
            block = self._add(address, fragments, now_us)
            if block is not None:
                datagrams.append(block)
            elif fragments.ends_block:
                has_loss = True

        if has_loss and sender.take_report():
            return Joined(datagrams, sender.process)
        return Joined(datagrams, None)

    def _add(self, address: AddressT, fragments: _Fragments, now_us: int) -> bytes | None:
        """Add fragments to their block, and return the block if it is complete."""
        incomplete = self._incomplete
        if fragments.positions.start == 0:
            incomplete.pop(address, None)
            if fragments.ends_block:
                return fragments.data
            incomplete[address] = _Incomplete(now_us + INCOMPLETE_US, bytearray(fragments.data))
            self.expire(now_us)
            return None

        block = incomplete.get(address)
        if block is None:
            return None
        is_too_large = len(block.data) + len(fragments.data) > DATAGRAM_BYTES_MAXIMUM
        if is_too_large or now_us >= block.until_us:
            del incomplete[address]
            return None

        block.data.extend(fragments.data)
        if not fragments.ends_block:
            return None
        del incomplete[address]
        return bytes(block.data)
