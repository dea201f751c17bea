"""Joins the pieces of entries that do not fit into a datagram.

Nothing here is part of Raft's state. Pieces may be dropped at any time, also after they were
reported, and the leader then sends them again. Only a whole entry leaves this module, as the
AppendEntries that the leader would have sent in a larger datagram.
"""

from dataclasses import dataclass
from itertools import chain
from typing import Final

from raftudp.core.congestion.pieces import Joiner
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    EntryPiece,
    EntryPiecesReceived,
)
from raftudp.core.consensus.vocabulary import Entry, EntryKind, Index, Term
from raftudp.limits import ENTRY_RUNS_MAXIMUM, REORDER_BYTES_MAXIMUM

RECORD_BYTES: Final = 512
"""The estimated memory overhead of an incomplete entry, in addition to its data."""


@dataclass(slots=True)
class _Incomplete:
    joiner: Joiner
    latest: EntryPiece
    """A received piece of this entry with the highest round number so far. The joined message takes
    its round and commit index from this piece.
    """


class IncomingEntries:
    """Incomplete entries by the index of the entry before them. All are from one term's leader."""

    __slots__ = ("_entries", "_term", "size_bytes")

    def __init__(self) -> None:
        self._entries: dict[Index, _Incomplete] = {}
        self._term: Term = 0
        self.size_bytes = 0
        """The memory that the incomplete entries will take when they are complete. At most
        REORDER_BYTES_MAXIMUM.
        """

    def add(self, piece: EntryPiece, numbers: range) -> AppendEntries | EntryPiecesReceived:
        """Add the pieces `numbers`, whose data is in `piece`. Returns the whole message if it is
        complete now, and otherwise the answer for the leader.
        """
        if len(piece.data) == piece.entry_bytes:
            return _joined(piece, piece.data)

        entry = self._entry_for(piece)
        if entry is None or not entry.joiner.fits(numbers, len(piece.data)):
            return _report(piece, [])

        entry.joiner.add(numbers, piece.data)
        if piece.round > entry.latest.round:
            entry.latest = piece

        if entry.joiner.is_complete:
            self._drop(piece.previous_log_index)
            return _joined(entry.latest, entry.joiner.body())

        runs = list(entry.joiner.arrived)
        if len(runs) > ENTRY_RUNS_MAXIMUM:  # the others were in earlier reports
            runs = [run for run in runs if run.start < numbers.stop][-ENTRY_RUNS_MAXIMUM:]
        return _report(piece, runs)

    def _entry_for(self, piece: EntryPiece) -> _Incomplete | None:
        """The entry that this piece belongs to, or None if the piece is not kept."""
        if piece.term != self._term:
            self.clear()
            self._term = piece.term

        previous = piece.previous_log_index
        if (entry := self._entries.get(previous)) is not None:
            if is_cut_alike(piece, entry.latest):
                return entry
            if piece.round <= entry.latest.round:
                return None
            self._drop(previous)  # the leader has begun again with another size

        size_bytes = piece.entry_bytes + RECORD_BYTES
        while self.size_bytes + size_bytes > REORDER_BYTES_MAXIMUM:
            # Earlier entries come first. Otherwise later ones could keep them out for ever.
            if (latest := max(self._entries)) < previous:
                return None
            self._drop(latest)

        joiner = Joiner(piece.entry_bytes, piece.piece_bytes)
        entry = self._entries[previous] = _Incomplete(joiner, piece)
        self.size_bytes += size_bytes
        assert size_bytes <= self.size_bytes <= REORDER_BYTES_MAXIMUM
        return entry

    def drop_before(self, last_index: Index) -> None:
        """Drop the incomplete entries up to `last_index`, because the log already has entries at
        those indexes.
        """
        for previous in [previous for previous in self._entries if previous < last_index]:
            self._drop(previous)

    def _drop(self, previous: Index) -> None:
        self.size_bytes -= self._entries.pop(previous).joiner.total_bytes + RECORD_BYTES

    def clear(self) -> None:
        """Drop all pieces."""
        self._entries.clear()
        self.size_bytes = 0


def is_cut_alike(piece: EntryPiece, other: EntryPiece) -> bool:
    """Whether two pieces have the same piece size and entry size, and so may be joined. Both must
    be from the same leader and for the same log index.
    """
    return piece.piece_bytes == other.piece_bytes and piece.entry_bytes == other.entry_bytes


def _joined(piece: EntryPiece, command: bytes) -> AppendEntries:
    entry = Entry(piece.entry_term, EntryKind.COMMAND, command)
    return AppendEntries(
        term=piece.term,
        round=piece.round,
        previous_log_index=piece.previous_log_index,
        previous_log_term=piece.previous_log_term,
        leader_commit=piece.leader_commit,
        entries=(entry,),
    )


def _report(piece: EntryPiece, runs: list[range]) -> EntryPiecesReceived:
    bounds = tuple(chain.from_iterable((run.start, run.stop) for run in runs))
    return EntryPiecesReceived(
        piece.term, piece.round, piece.previous_log_index, piece.piece_bytes, bounds
    )
