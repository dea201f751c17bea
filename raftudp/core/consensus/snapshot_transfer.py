"""The transfer of a snapshot's pieces: what a leader has sent to a follower, and what a follower
has received.

The follower reports the pieces that have arrived, and the leader sends only the lost ones again.
"""

from collections import deque
from typing import Final, NamedTuple

from raftudp.core.congestion.flight import Flight, single
from raftudp.core.congestion.path import Path
from raftudp.core.congestion.pieces import PieceProgress
from raftudp.core.congestion.ranges import Ranges
from raftudp.core.congestion.runs import RUN_BYTES_MAXIMUM, RUN_PIECES_MAXIMUM
from raftudp.core.consensus.replication_messages import PiecesReceived
from raftudp.core.consensus.vocabulary import Index, ServerId
from raftudp.limits import (
    REORDER_BYTES_MAXIMUM,
    SNAPSHOT_PIECES_AHEAD_MAXIMUM,
    SNAPSHOT_PIECES_AHEAD_MINIMUM,
    SNAPSHOT_RUNS_MAXIMUM,
)

EARLY_DIVISOR: Final = 50
"""The threshold for restarting a transfer with larger pieces: at most 1/EARLY_DIVISOR of the
snapshot's pieces may have been sent.
"""


def pieces_ahead(piece_bytes: int) -> int:
    """How many pieces of this size a follower accepts from its first missing piece on."""
    count = min(REORDER_BYTES_MAXIMUM // max(1, piece_bytes), SNAPSHOT_PIECES_AHEAD_MAXIMUM)
    return max(count, SNAPSHOT_PIECES_AHEAD_MINIMUM)


class Cut(NamedTuple):
    """How a snapshot is cut into pieces for one follower."""

    source: int
    """The number under which the runtime keeps the snapshot's data
    (`SnapshotProduced.snapshot`).
    """
    snapshot: int
    """The snapshot's number in InstallSnapshot messages. A change of `piece_bytes` needs a higher
    number, because the follower must not mix pieces of different sizes.
    """
    piece_bytes: int
    may_grow: bool
    """Whether the transfer may restart with larger pieces. False once the path's datagram size has
    shrunk, so that a size that keeps changing can't restart the transfer forever.
    """


class SnapshotTransfer:
    """The transfer of one snapshot to one follower, as the leader knows it."""

    __slots__ = (
        "_answered_round",
        "_is_moving",
        "_is_to_probe",
        "_pieces",
        "flight",
        "index",
        "received_below",
        "snapshot",
    )

    def __init__(self, snapshot: int, index: Index, path: Path) -> None:
        self.snapshot = snapshot
        """The snapshot's number in the messages."""
        self.index = index
        """The last index that the snapshot includes."""

        self.flight = Flight(path)
        self.received_below = 0
        """The follower has all pieces below this number."""
        self._pieces = PieceProgress(0)
        self._answered_round = 0
        """The highest `round` in the follower's reports so far. Only a report with a higher one is
        known to be newer than all of them.
        """

        self._is_to_probe = False
        """Whether to resend one piece only to make the follower report what it has. A heartbeat
        sets this flag if nothing is in flight, lost or newly acknowledged.
        """
        self._is_moving = True
        """Whether anything was acknowledged since the last heartbeat."""

    def is_early(self, count: int) -> bool:
        """Whether so few of the snapshot's `count` pieces were sent that restarting the transfer is
        cheap.
        """
        return self._pieces.sent_below * EARLY_DIVISOR <= count

    def allow_pieces(self, count: int, ahead: int) -> None:
        """Determine which pieces may be sent. `count` is how many exist, and `ahead` is how many
        the follower accepts from its first missing piece on.
        """
        self._pieces.limit_to(min(count, self.received_below + ahead))

    @property
    def has_more(self) -> bool:
        """Whether a piece waits to be sent, of those that `allow_pieces` has allowed."""
        return bool(self._pieces.lost) or self._pieces.has_new or self._is_to_probe

    def take_next(self, datagram_bytes: int, room_bytes: int, now_us: int) -> range:
        """Return the numbers of the consecutive pieces to send next, and record them as sent. Call
        this only if `has_more` is true.

        Each piece uses `datagram_bytes` of the budget `room_bytes`. Only the last piece may exceed
        the budget.
        """
        if self._is_to_probe:
            # The follower has this piece, so the answer never names it: it is not in the flight.
            self._is_to_probe = False
            return single(max(0, self.received_below - 1))
        count = min(-(-min(room_bytes, RUN_BYTES_MAXIMUM) // datagram_bytes), RUN_PIECES_MAXIMUM)
        is_repeated = bool(self._pieces.lost)
        numbers = self._pieces.take_lost(count) if is_repeated else self._pieces.take_new(count)
        self.flight.sent(numbers, len(numbers) * datagram_bytes, now_us, is_repeated)
        return numbers

    def find_losses(self, now_us: int) -> None:
        """Find the pieces that count as lost now."""
        for numbers in self.flight.take_lost(now_us):
            self._pieces.mark_lost(numbers)

    def acknowledged(self, message: PiecesReceived, now_us: int) -> None:
        """Process a follower's report of its pieces."""
        known = self._pieces
        # Only the answer to a later round is known to be newer than all answers so far.
        if message.round > self._answered_round and message.received_below in known.arrived:
            self._begin_again(message.round)  # the follower has dropped its pieces
            return
        if message.received_below < self.received_below:
            return  # an old answer

        self._answered_round = max(self._answered_round, message.round)
        # The follower may have pieces of an earlier transfer of this snapshot.
        known.sent_below = max(known.sent_below, message.received_below)

        reported = [range(self.received_below, message.received_below)]
        reported += map(range, message.runs[::2], message.runs[1::2], strict=True)
        arrived = [new for numbers in reported for new in known.acknowledge(numbers)]

        self.received_below = message.received_below
        self._is_moving = self._is_moving or bool(arrived)
        self.flight.arrived(arrived, now_us)

    def heartbeat(self) -> None:
        """Ask the follower for a report if nothing has moved since the last heartbeat."""
        # A follower drops a damaged snapshot silently, so a leader with nothing to send must ask.
        is_idle = not (self._is_moving or self.flight or self._pieces.lost)
        self._is_to_probe = is_idle and self._pieces.sent_below > 0
        self._is_moving = False

    def _begin_again(self, round_: int) -> None:
        self.received_below = 0
        self.flight.clear()
        self._pieces = PieceProgress(0)
        self._is_to_probe = False
        self._answered_round = round_


class IncomingSnapshot:
    """The snapshot of a leader, as the receiving follower knows it."""

    __slots__ = ("_arrived", "_runs", "index", "leader", "received_below", "round", "snapshot")

    def __init__(self, leader: ServerId, snapshot: int, index: Index) -> None:
        self.leader = leader
        self.snapshot = snapshot
        self.index = index
        self.received_below = 0
        self.round = 0
        """The highest `round` of this snapshot's messages that arrived in the current term, or
        0.
        """
        self._arrived = Ranges()
        self._runs: deque[list[int]] = deque(maxlen=SNAPSHOT_RUNS_MAXIMUM)
        """The latest ranges of consecutive pieces that arrived, each as [first number, exclusive
        end].
        """

    def receive(self, numbers: range, round_: int, ahead: int) -> list[range]:
        """Record the arrival of the pieces `numbers`, and return those that are new. Only a window
        of `ahead` pieces is accepted, starting at the first missing piece.
        """
        self.round = max(self.round, round_)
        below = self.received_below
        numbers = range(max(numbers.start, below), min(numbers.stop, below + ahead))
        if not numbers:
            return []

        # A duplicate is reported too: the leader has missed the first report.
        if self._runs and self._runs[-1][1] == numbers.start:
            self._runs[-1][1] = numbers.stop
        else:
            self._runs.append([numbers.start, numbers.stop])

        added = self._arrived.add(numbers)
        if numbers.start == below:
            self.received_below = self._arrived.first.stop
        return added

    def runs(self) -> tuple[int, ...]:
        """The pieces that arrived after a gap, as in `PiecesReceived.runs`."""
        return tuple(bound for run in self._runs if run[1] > self.received_below for bound in run)
