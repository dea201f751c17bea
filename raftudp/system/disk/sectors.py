"""Writes batches of bytes as disk sectors, so that an incomplete write can be distinguished from
damage.

A disk writes each sector of 512 bytes completely or not at all. It writes the sectors of one write
in any order, and a crash can leave out any of them. So each batch starts in a new sector, in an
area of zeros, and no sector is written twice: acknowledged data is never touched again.

Each sector has 510 bytes of data between two equal marker bytes, which say whether a batch starts
or continues in it. So a written sector is never all zeros, even if one of its bytes changes to
zero, and a sector of zeros was never written.
"""

import struct
from itertools import chain
from typing import Final

from raftudp.limits import SECTOR_BYTES

BEGINS: Final = 0xB6
CONTINUES: Final = 0x5C
ROOM: Final = SECTOR_BYTES - 2
"""The number of data bytes in one sector, between its two marker bytes."""
_ZERO: Final = bytes(SECTOR_BYTES)
_BEGINS: Final = bytes([BEGINS])
_CONTINUES: Final = bytes([CONTINUES])
_PIECE: Final = struct.Struct(f"{ROOM}s")


def sectors_of(length: int) -> int:
    """The number of sectors that a batch of this size needs."""
    return -(-length // ROOM)


def to_sectors(batch: bytes) -> bytes:
    """Convert a batch to sectors. The rest of the last sector is filled with zeros."""
    if len(batch) <= ROOM:
        return _BEGINS + batch.ljust(ROOM, b"\0") + _BEGINS

    # The markers are between the pieces, so that Python takes no step for each sector.
    last_at = (len(batch) - 1) // ROOM * ROOM
    middle = memoryview(batch)[ROOM:last_at]
    pieces = list(chain.from_iterable(_PIECE.iter_unpack(middle)))
    pieces.append(batch[last_at:].ljust(ROOM, b"\0") + _CONTINUES)

    first_sector = to_sectors(batch[:ROOM])
    pieces[0] = first_sector + _CONTINUES + pieces[0]
    return (2 * _CONTINUES).join(pieces)


class Sectors:
    """The sectors of a segment that was read."""

    def __init__(self, data: bytes) -> None:
        assert len(data) % SECTOR_BYTES == 0
        self._data = data
        self._left = data[::SECTOR_BYTES]
        self._right = data[SECTOR_BYTES - 1 :: SECTOR_BYTES]

    def __len__(self) -> int:
        return len(self._left)

    def is_zero(self, number: int) -> bool:
        """Whether a sector was never written."""
        begin = number * SECTOR_BYTES
        return self._data[begin : begin + SECTOR_BYTES] == _ZERO

    def is_all_zero_from(self, number: int) -> bool:
        """Whether this sector and all after it were never written."""
        return not any(self._data[number * SECTOR_BYTES :].strip(b"\0"))

    def begins(self, number: int) -> bool:
        """Whether a batch starts in this sector."""
        return self._left[number] == self._right[number] == BEGINS

    def any_begins_after(self, number: int) -> bool:
        """Whether a batch seems to start in any later sector."""
        following = number + 1
        return BEGINS in self._left[following:] or BEGINS in self._right[following:]

    def batch_at(self, number: int) -> tuple[bytes, int]:
        """Return the bytes of the batch that starts in sector `number`, and the number of the first
        sector that does not continue the batch.
        """
        left = self._left
        right = self._right
        count = len(self._left)
        end = number + 1
        while end < count and left[end] == CONTINUES and right[end] == CONTINUES:
            end += 1

        batch = bytearray(self._data[number * SECTOR_BYTES : end * SECTOR_BYTES])
        del batch[SECTOR_BYTES - 1 :: SECTOR_BYTES]
        del batch[:: SECTOR_BYTES - 1]
        return bytes(batch), end
