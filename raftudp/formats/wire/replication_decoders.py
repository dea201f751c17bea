"""Decoders for `core.consensus.replication_messages`, in the same form as `server_decoders`."""

from typing import TYPE_CHECKING

from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    AppendEntriesResponse,
    EntryPiece,
    EntryPiecesReceived,
    InstallSnapshot,
    PiecesReceived,
)
from raftudp.errors import DecodeError
from raftudp.formats.encoding.field_checks import (
    BOOLEAN,
    DecoderRow,
    array_of,
    bytes_up_to,
    complete_row,
    in_range,
    row,
)
from raftudp.formats.encoding.records import entries_from
from raftudp.limits import (
    COMMAND_BYTES_MAXIMUM,
    DATAGRAM_BYTES_MAXIMUM,
    ENTRY_PIECES_MAXIMUM,
    ENTRY_RUNS_MAXIMUM,
    INTEGER_MAXIMUM,
    SNAPSHOT_PIECE_BYTES_MAXIMUM,
    SNAPSHOT_PIECES_MAXIMUM,
    SNAPSHOT_RUNS_MAXIMUM,
)

if TYPE_CHECKING:
    from raftudp.core.consensus.messages import Message


def _append_entries(message: AppendEntries) -> AppendEntries:
    leader_term, _, previous_index, latest_term, _, entries = message
    if previous_index + len(entries) > INTEGER_MAXIMUM:
        raise DecodeError("the index of an entry is too large")

    for term, _, _ in entries:
        if term < latest_term:
            raise DecodeError("the terms of the entries decrease")
        latest_term = term

    if latest_term > leader_term:
        raise DecodeError("an entry has a later term than the leader")
    return message


def _piece(piece: InstallSnapshot) -> InstallSnapshot:
    if 0 < piece.count <= piece.number:
        raise DecodeError("the piece number is not below the count")
    return piece


def _entry_piece(piece: EntryPiece) -> EntryPiece:
    if not piece.previous_log_term <= piece.entry_term <= piece.term:
        raise DecodeError("the term of the entry is out of order")
    if piece.entry_bytes > piece.piece_bytes * ENTRY_PIECES_MAXIMUM:
        raise DecodeError("the entry has too many pieces")

    rest_bytes = piece.entry_bytes - piece.number * piece.piece_bytes
    if not 0 < len(piece.data) == min(piece.piece_bytes, rest_bytes):
        raise DecodeError("the piece does not have the size of its position")
    return piece


def _entry_pieces_received(report: EntryPiecesReceived) -> EntryPiecesReceived:
    bounds = list(report.runs)
    are_pairs = len(bounds) % 2 == 0
    are_rising = bounds == sorted(set(bounds))
    if not (are_pairs and are_rising):
        raise DecodeError("the runs are not rising pairs")
    return report


_piece_count = in_range(0, SNAPSHOT_PIECES_MAXIMUM)

_piece_number = in_range(0, SNAPSHOT_PIECES_MAXIMUM - 1)

MESSAGES: dict[int, DecoderRow[Message]] = {
    1: row(AppendEntries, _append_entries, entries=entries_from),
    17: row(
        InstallSnapshot,
        _piece,
        number=_piece_number,
        count=_piece_count,
        data=bytes_up_to(SNAPSHOT_PIECE_BYTES_MAXIMUM),
    ),
    90: row(
        PiecesReceived,
        received_below=_piece_count,
        runs=array_of(_piece_count, 2 * SNAPSHOT_RUNS_MAXIMUM),
    ),
    91: row(
        EntryPiece,
        _entry_piece,
        previous_log_index=in_range(0, INTEGER_MAXIMUM - 1),
        entry_bytes=in_range(1, COMMAND_BYTES_MAXIMUM),
        piece_bytes=in_range(1, DATAGRAM_BYTES_MAXIMUM),
        data=bytes_up_to(DATAGRAM_BYTES_MAXIMUM),
    ),
    92: row(
        EntryPiecesReceived,
        _entry_pieces_received,
        piece_bytes=in_range(1, DATAGRAM_BYTES_MAXIMUM),
        runs=array_of(in_range(0, ENTRY_PIECES_MAXIMUM), 2 * ENTRY_RUNS_MAXIMUM),
    ),
    120: complete_row(AppendEntriesResponse, success=BOOLEAN),
}
