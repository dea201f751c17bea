"""The transfer of a snapshot's pieces: what a leader has sent to a follower, and what a follower
has received.

The follower reports the pieces that have arrived, and the leader sends only the lost ones again.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from heapq import heappop, heappush
from itertools import chain

from raftudp.congestion.flight import Flight, single
from raftudp.congestion.path import Path
from raftudp.consensus.messages import InstallSnapshotResponse, PiecesReceived
from raftudp.consensus.vocabulary import Index, ServerId
from raftudp.limits import (
    REORDER_BYTES_MAXIMUM,
    SNAPSHOT_MISSING_MAXIMUM,
    SNAPSHOT_PIECES_AHEAD_MAXIMUM,
    SNAPSHOT_PIECES_AHEAD_OLD,
    SNAPSHOT_RUNS_MAXIMUM,
)


def pieces_ahead(piece_bytes: int) -> int:
    """How many pieces of this size a follower accepts from its first missing piece on."""
    count = min(REORDER_BYTES_MAXIMUM // max(1, piece_bytes), SNAPSHOT_PIECES_AHEAD_MAXIMUM)
    return max(count, SNAPSHOT_PIECES_AHEAD_OLD)


def as_runs(message: InstallSnapshotResponse) -> PiecesReceived:
    """The report of a follower before version 0.5.0, in the present form."""
    is_full = len(message.missing) == SNAPSHOT_MISSING_MAXIMUM
    ends = message.missing[1:] if is_full else (*message.missing[1:], message.seen_below)
    runs = [(gap + 1, end) for gap, end in zip(message.missing, ends, strict=False)]
    bounds = tuple(bound for first, end in runs if first < end for bound in (first, end))
    return PiecesReceived(
        message.term, message.round, message.snapshot, message.received_below, bounds
    )


class SnapshotTransfer:
    """The transfer of one snapshot to one follower, as the leader knows it."""

    __slots__ = (
        "_answered_round",
        "_has_timed_out",
        "_is_moving",
        "_is_to_probe",
        "_lost",
        "_lost_in_order",
        "_next_number",
        "_reported",
        "flight",
        "index",
        "received_below",
        "snapshot",
    )

    def __init__(self, snapshot: int, index: Index, path: Path) -> None:
        self.snapshot = snapshot
        """The number of the snapshot in this process."""
        self.index = index
        """The last index that the snapshot includes."""
        self.flight = Flight(path)
        self.received_below = 0
        """The follower has all pieces below this number."""
        self._next_number = 0
        self._lost: set[int] = set()
        self._lost_in_order: list[int] = []
        """The same as a heap. It may also have pieces that have arrived after all."""
        self._reported: dict[int, int] = {}
        """The runs of the latest report: for the first piece of each, where it ended."""
        self._answered_round = 0
        """The latest round in all answers."""
        self._has_timed_out = False
        """Whether no report has arrived since the latest timeout."""
        self._is_to_probe = False
        """Nothing is in flight and nothing was acknowledged: ask the follower what it has."""
        self._is_moving = True
        """Whether anything was acknowledged since the last heartbeat."""

    def has_more(self, pieces: int, ahead: int) -> bool:
        """Whether a piece waits to be sent. `pieces` is how many exist, and `ahead` is how many the
        follower accepts from its first missing piece on.
        """
        end = min(pieces, self.received_below + ahead)
        return bool(self._lost) or self._next_number < end or self._is_to_probe

    def take_next(self, size_bytes: int, now_us: int) -> int:
        """Return the number of the piece that is sent now. Only if `has_more`."""
        if self._is_to_probe:
            # The follower has this piece, so the answer never names it: it is not in the flight.
            self._is_to_probe = False
            return max(0, self.received_below - 1)
        is_repeated = bool(self._lost)
        if is_repeated:
            while (number := heappop(self._lost_in_order)) not in self._lost:
                pass
            self._lost.remove(number)
        else:
            number = self._next_number
            self._next_number += 1
        self.flight.sent(single(number), size_bytes, now_us, is_repeated)
        return number

    def find_losses(self, now_us: int) -> None:
        """Find the pieces that count as lost now."""
        for number in chain(*self.flight.take_lost(now_us)):
            self._send_again(number)
            if self.flight.path.may_probe:
                # Read the next report in full. A late report from before the follower dropped its
                # pieces may have had the same runs, and the probe would never count as arrived.
                self._reported.clear()
                self._has_timed_out = True

    def _send_again(self, number: int) -> None:
        self._lost.add(number)
        heappush(self._lost_in_order, number)

    def acknowledged(self, message: PiecesReceived, now_us: int) -> None:
        """Process a follower's report of its pieces."""
        # Only the answer to a later round is known to be newer than all answers so far.
        if message.round > self._answered_round and self._has_dropped(message.received_below):
            self._begin_again(message.round)
            return
        if message.received_below < self.received_below:
            return  # an old answer
        self._answered_round = max(self._answered_round, message.round)
        arrived = list(self._news_of(message))
        self.received_below = message.received_below
        self._next_number = max(self._next_number, self.received_below)
        self._lost.difference_update(arrived)
        self._is_moving = self._is_moving or bool(arrived)
        is_in_vain = not self.flight.arrived(map(single, arrived), now_us) and self._has_timed_out
        if is_in_vain and self.received_below in self.flight:
            # An old follower reports no piece after its first gaps, so it can't confirm the probe.
            # The first missing piece becomes the next probe.
            self.flight.forget(single(self.received_below))
            self._send_again(self.received_below)
        self._has_timed_out = False

    def _news_of(self, message: PiecesReceived) -> Iterator[int]:
        """The pieces that were sent, and that the previous report did not have."""
        yield from range(self.received_below, min(message.received_below, self._next_number))
        before, runs = self._reported, message.runs
        self._reported = dict(sorted(zip(runs[::2], runs[1::2], strict=False)))
        for first, end in self._reported.items():
            known_below = max(before.get(first, first), message.received_below)
            yield from range(known_below, min(end, self._next_number))

    def _has_dropped(self, missing: int) -> bool:
        """Whether the follower had reported this piece, which it lacks now."""
        return missing < self._next_number and not (missing in self.flight or missing in self._lost)

    def heartbeat(self) -> None:
        """Called at each heartbeat. A follower drops a damaged snapshot silently, so a leader that
        has nothing left to send must ask.
        """
        is_idle = not (self._is_moving or self.flight or self._lost)
        self._is_to_probe = is_idle and self._next_number > 0
        self._is_moving = False

    def _begin_again(self, round_: int) -> None:
        self.received_below = self._next_number = 0
        self.flight.clear()
        self._lost.clear()
        self._lost_in_order.clear()
        self._reported.clear()
        self._is_to_probe = False
        self._answered_round = round_


class IncomingSnapshot:
    """The snapshot of a leader, as the receiving follower knows it."""

    __slots__ = (
        "_beyond",
        "_runs",
        "index",
        "leader",
        "received_below",
        "round",
        "seen_below",
        "snapshot",
    )

    def __init__(self, leader: ServerId, snapshot: int, index: Index) -> None:
        self.leader = leader
        self.snapshot = snapshot
        self.index = index
        self.received_below = 0
        self.round = 0
        """The latest round that brought a piece in the current term, or 0."""
        self.seen_below = 0
        """The highest number that arrived, plus 1."""
        self._beyond: set[int] = set()
        self._runs: deque[list[int]] = deque(maxlen=SNAPSHOT_RUNS_MAXIMUM)
        """The latest runs of pieces that arrived one after the other: the first one, and the end.
        """

    def receive(self, number: int, round_: int, ahead: int) -> bool:
        """Record a piece. Returns whether it is new, and among the `ahead` pieces from the first
        missing one on.
        """
        self.round = max(self.round, round_)
        if not self.received_below <= number < self.received_below + ahead:
            return False
        # A duplicate is reported too: the leader has missed the first report.
        if self._runs and self._runs[-1][1] == number:
            self._runs[-1][1] += 1
        else:
            self._runs.append([number, number + 1])
        if number in self._beyond:
            return False
        self._beyond.add(number)
        self.seen_below = max(self.seen_below, number + 1)
        while self.received_below in self._beyond:
            self._beyond.remove(self.received_below)
            self.received_below += 1
        return True

    def runs(self) -> tuple[int, ...]:
        """For `PiecesReceived.runs`."""
        return tuple(bound for run in self._runs if run[1] > self.received_below for bound in run)

    def missing(self) -> tuple[int, ...]:
        """For `InstallSnapshotResponse.missing`."""
        gaps: list[int] = []
        expected = self.received_below
        for number in sorted(self._beyond):
            room = SNAPSHOT_MISSING_MAXIMUM - len(gaps)
            gaps.extend(range(expected, min(number, expected + room)))
            if len(gaps) == SNAPSHOT_MISSING_MAXIMUM:
                break
            expected = number + 1
        return tuple(gaps)
