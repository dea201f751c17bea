"""A *piece* is a fragment of a large log entry or snapshot that fits into one datagram.

For example, an entry of 3,000 bytes can travel as the pieces 0, 1 and 2, with 1,300, 1,300 and 400
bytes. Only the last piece may be shorter. If piece 1 is lost, only piece 1 is sent again.

This module records which pieces were sent, lost and received. The fragments of clients' messages
(`formats.wire.parts`) use it too.
"""

from raftudp.core.congestion.ranges import Ranges


class PieceProgress:
    """Which pieces are new, lost or acknowledged. It holds no data."""

    __slots__ = ("arrived", "count", "lost", "sent_below")

    def __init__(self, count: int) -> None:
        self.count = count
        self.sent_below = 0
        """All pieces below this number were sent at least once."""
        self.arrived = Ranges()
        self.lost = Ranges()
        """The pieces that wait to be sent again."""

    @property
    def has_new(self) -> bool:
        """Whether any piece has not been sent yet."""
        return self.sent_below < self.count

    @property
    def is_complete(self) -> bool:
        """Whether all pieces are acknowledged."""
        return self.arrived.count == self.count

    def limit_to(self, count: int) -> None:
        """Allow only the pieces below `count` to be sent, in a transfer whose end moves."""
        self.count = count

    def take_new(self, count_maximum: int) -> range:
        """Mark up to `count_maximum` unsent pieces as sent, and return their numbers."""
        numbers = range(self.sent_below, min(self.sent_below + count_maximum, self.count))
        self.sent_below = numbers.stop
        return numbers

    def mark_lost(self, numbers: range) -> None:
        """Record that these pieces count as lost, and must be sent again."""
        self.lost.add(numbers)

    def take_lost(self, count_maximum: int) -> range:
        """Remove up to `count_maximum` consecutive pieces from `lost`, and return their numbers for
        retransmission.
        """
        numbers = self.lost.first[:count_maximum]
        self.lost.remove(numbers)
        return numbers

    def acknowledge(self, numbers: range) -> list[range]:
        """Record acknowledged pieces. Returns those that were not acknowledged before. Pieces that
        were never sent are ignored.
        """
        numbers = range(numbers.start, min(numbers.stop, self.sent_below))
        if self.lost:
            self.lost.remove(numbers)
        return self.arrived.add(numbers)


class Joiner:
    """Joins pieces and runs that arrive in any order, also repeated or overlapping ones.

    It keeps each byte once, so it never holds more than `total_bytes`.
    """

    __slots__ = ("_data", "arrived", "count", "piece_bytes", "total_bytes")

    def __init__(self, total_bytes: int, piece_bytes: int) -> None:
        assert total_bytes > 0 and piece_bytes > 0
        self.total_bytes = total_bytes
        self.piece_bytes = piece_bytes
        self.count = -(-total_bytes // piece_bytes)
        self.arrived = Ranges()
        self._data: dict[int, bytes] = {}
        """The received data, in stretches of consecutive pieces, by the number of the first
        piece.
        """

    def fits(self, numbers: range, size_bytes: int) -> bool:
        """Whether `numbers` are valid piece numbers, and those pieces total `size_bytes`."""
        end = min(numbers.stop * self.piece_bytes, self.total_bytes)
        return (
            0 <= numbers.start < numbers.stop <= self.count
            and size_bytes == end - numbers.start * self.piece_bytes
        )

    def add(self, numbers: range, data: bytes) -> list[range]:
        """Store the pieces `numbers`, which must pass `fits`. Returns the numbers of the pieces
        that had not arrived before.
        """
        assert self.fits(numbers, len(data))
        added = self.arrived.add(numbers)
        size = self.piece_bytes
        for new in added:
            begin = new.start - numbers.start
            end = new.stop - numbers.start
            self._data[new.start] = data[begin * size : end * size]
        return added

    @property
    def is_complete(self) -> bool:
        """Whether all pieces have arrived."""
        return self.arrived.count == self.count

    def body(self) -> bytes:
        """The whole data. Call this only when it is complete."""
        assert self.is_complete
        return b"".join([self._data[number] for number in sorted(self._data)])
