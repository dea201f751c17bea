"""Decoders for messages between servers.

They check the number, types and ranges of all fields, and raise `DecodeError` if anything is wrong.
"""

from __future__ import annotations

from raftudp.core.consensus import messages
from raftudp.core.consensus.messages import AppendEntries, AppendEntriesResponse, Message
from raftudp.core.consensus.vocabulary import MembershipPosition, ObservedState
from raftudp.errors import DecodeError
from raftudp.formats.encoding.fields import address, boolean
from raftudp.formats.encoding.records import entries_from, membership_from, server_id_from
from raftudp.formats.wire.field_checks import (
    DecoderRow,
    array_of,
    bytes_up_to,
    complete,
    in_range,
    or_empty,
    or_none,
    record,
    row,
)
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


def _append_entries(message: AppendEntries) -> AppendEntries:
    if message.previous_log_index + len(message.entries) > INTEGER_MAXIMUM:
        raise DecodeError("the index of an entry is too large")
    terms = [message.previous_log_term, *[entry.term for entry in message.entries]]
    if terms != sorted(terms):
        raise DecodeError("the terms of the entries decrease")
    if terms[-1] > message.term:
        raise DecodeError("an entry has a later term than the leader")
    return message


def _discovery_response(response: messages.DiscoveryResponse) -> messages.DiscoveryResponse:
    if response.leader is None and response.leader_address:
        raise DecodeError("there is a leader address without a leader")
    return response


def _piece(piece: messages.InstallSnapshot) -> messages.InstallSnapshot:
    if 0 < piece.count <= piece.number:
        raise DecodeError("the piece number is not below the count")
    return piece


def _entry_piece(piece: messages.EntryPiece) -> messages.EntryPiece:
    if not piece.previous_log_term <= piece.entry_term <= piece.term:
        raise DecodeError("the term of the entry is out of order")
    if piece.entry_bytes > piece.piece_bytes * ENTRY_PIECES_MAXIMUM:
        raise DecodeError("the entry has too many pieces")
    rest_bytes = piece.entry_bytes - piece.number * piece.piece_bytes
    if not 0 < len(piece.data) == min(piece.piece_bytes, rest_bytes):
        raise DecodeError("the piece does not have the size of its position")
    return piece


def _entry_pieces_received(report: messages.EntryPiecesReceived) -> messages.EntryPiecesReceived:
    if len(report.runs) % 2 or list(report.runs) != sorted(set(report.runs)):
        raise DecodeError("the runs are not rising pairs")
    return report


_position = record(MembershipPosition, was_member=boolean)
_piece_count = in_range(0, SNAPSHOT_PIECES_MAXIMUM)
_piece_number = in_range(0, SNAPSHOT_PIECES_MAXIMUM - 1)

MESSAGES: dict[int, DecoderRow[Message]] = {
    1: row(AppendEntries, _append_entries, entries=entries_from),
    3: row(messages.RequestVote),
    4: row(messages.RequestVoteResponse, vote_granted=boolean),
    5: row(messages.RequestPreVote),
    6: row(messages.RequestPreVoteResponse, vote_granted=boolean),
    7: row(messages.TimeoutNow),
    8: row(messages.FirstMembership, membership=membership_from),
    9: row(messages.DiscoveryMessage, address=address, membership_position=_position),
    10: row(
        messages.DiscoveryResponse,
        _discovery_response,
        leader=or_none(server_id_from),
        leader_address=or_empty(address),
        is_dismissed=boolean,
        is_quorum_lost=boolean,
        seen=record(ObservedState, voted_for=or_none(server_id_from)),
    ),
    11: row(messages.Challenge),
    12: row(
        messages.ChallengeResponse,
        address=address,
        membership_position=_position,
        wants_to_join=boolean,
    ),
    13: row(messages.Leave),
    14: row(messages.Removed),
    15: row(messages.Evicted),
    16: row(messages.EpochNotice),
    17: row(
        messages.InstallSnapshot,
        _piece,
        number=_piece_number,
        count=_piece_count,
        data=bytes_up_to(SNAPSHOT_PIECE_BYTES_MAXIMUM),
    ),
    19: row(messages.Stopping),
    27: row(messages.MayStop),
    90: row(
        messages.PiecesReceived,
        received_below=_piece_count,
        runs=array_of(_piece_count, 2 * SNAPSHOT_RUNS_MAXIMUM),
    ),
    91: row(
        messages.EntryPiece,
        _entry_piece,
        previous_log_index=in_range(0, INTEGER_MAXIMUM - 1),
        entry_bytes=in_range(1, COMMAND_BYTES_MAXIMUM),
        piece_bytes=in_range(1, DATAGRAM_BYTES_MAXIMUM),
        data=bytes_up_to(DATAGRAM_BYTES_MAXIMUM),
    ),
    92: row(
        messages.EntryPiecesReceived,
        _entry_pieces_received,
        piece_bytes=in_range(1, DATAGRAM_BYTES_MAXIMUM),
        runs=array_of(in_range(0, ENTRY_PIECES_MAXIMUM), 2 * ENTRY_RUNS_MAXIMUM),
    ),
    120: (AppendEntriesResponse, complete(AppendEntriesResponse, success=boolean)),
    121: row(messages.LeftBehind),
}
"""By type code. Fields that a row does not name are integers. Codes 2 and 18 are reserved."""
