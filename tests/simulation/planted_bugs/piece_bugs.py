"""Planted bugs in the transfer of large log entries in pieces, and in the reassembly of pieces."""

from raftudp.core.congestion.pieces import Joiner
from raftudp.core.consensus import incoming_entries, replication
from raftudp.core.consensus.entry_transfer import EntryTransfer
from raftudp.core.consensus.incoming_entries import IncomingEntries
from raftudp.core.consensus.inputs import PathMeasured
from raftudp.core.consensus.messages import AddressedMessage, Message
from raftudp.core.consensus.progress import Progress
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    EntryPiece,
    EntryPiecesReceived,
)
from raftudp.core.consensus.role_state import Leadership
from raftudp.core.consensus.server import Server
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Index, ServerId
from raftudp.simulation.planted_bugs.planting import STUCK, bug, replaces
from tests.simulation.schedules.text_schedules import schedule

_handle_pieces_received = replication.handle_pieces_received
_join_pieces = replication.join_pieces
_joined = incoming_entries._joined
_resize = Progress.resize
_pieces_arrived = EntryTransfer.pieces_arrived
_on_append_entries = Server._on_append_entries


# ---- joining


@bug("pieces-of-two-leaders-joined", ["log matching"], script=schedule("pieces_of_two_leaders"))
@replaces(IncomingEntries, "clear")
def _keep_pieces(self: IncomingEntries) -> None:
    """A follower keeps the pieces of an earlier leader, and joins them with those of the next."""


@bug("pieces-joined-in-order-of-arrival", ["log matching"], script=schedule("pieces_out_of_order"))
@replaces(Joiner, "body")
def _join_as_arrived(self: Joiner) -> bytes:
    """Pieces are joined in the order in which they arrived."""
    return b"".join(self._data.values())


@bug("last-piece-completes", ["log matching"], script=schedule("pieces_out_of_order"))
@replaces(Joiner, "is_complete")
def _has_last_piece(self: Joiner) -> bool:
    """An entry counts as complete when its last piece has arrived."""
    return any(run.stop == self.count for run in self.arrived)


@bug("overlapping-runs-kept-whole", ["memory"], script=schedule("overlapping_runs"))
@replaces(Joiner, "add")
def _keep_whole_run(self: Joiner, numbers: range, data: bytes) -> list[range]:
    """A receiver stores a whole series of consecutive pieces, even if it already has some of
    them.
    """
    self._data[numbers.start] = data
    return self.arrived.add(numbers)


@bug(
    "pieces-kept-after-their-entry",
    ["memory"],
    script=schedule("entry_arrives_whole_after_a_piece"),
)
@replaces(IncomingEntries, "drop_before")
def _drop_nothing(self: IncomingEntries, last_index: Index) -> None:
    """A follower keeps the pieces of an entry that its log has got in another way."""


# ---- the rules of Raft hold for pieces too


@bug("pieces-count-as-an-acceptance", ["commitment"], script=schedule("pieces_out_of_order"))
@replaces(replication, "handle_pieces_received")
def _match_at_any_report(
    state: State,
    leadership: Leadership,
    follower: ServerId,
    report: EntryPiecesReceived,
    now_us: int,
) -> None:
    """A leader counts a follower that has reported pieces of an entry as having that entry."""
    _handle_pieces_received(state, leadership, follower, report, now_us)
    index = report.previous_log_index + 1
    leadership.may_commit |= leadership.progress[follower].matched(
        index, state.replication.round, now_us
    )


@bug(
    "pieces-of-an-old-term-accepted",
    ["committed truncated"],
    script=schedule("pieces_of_a_deposed_leader"),
)
@replaces(Server, "_on_append_entries")
def _skip_the_term_of_pieces(
    self: Server, addressed: AddressedMessage, message: AppendEntries | EntryPiece, now_us: int
) -> None:
    """A follower does not compare the term of a piece with its own."""
    if isinstance(message, EntryPiece):
        message = message._replace(term=max(message.term, self._state.current_term))
    _on_append_entries(self, addressed, message, now_us)


@bug(
    "pieces-skip-the-consistency-check",
    ["log matching"],
    script=schedule("large_entry_over_a_conflict"),
)
@replaces(replication, "join_pieces")
def _join_behind_anything(state: State, piece: EntryPiece, numbers: range) -> Message:
    """A follower appends an entry that it has reassembled from pieces without checking the term of
    the preceding log entry.
    """
    if state.log.holds(piece.previous_log_index):
        piece = piece._replace(previous_log_term=state.log.term_at(piece.previous_log_index))
    return _join_pieces(state, piece, numbers)


@bug(
    "pieces-of-a-known-index-accepted",
    ["commitment", "state machine safety"],
    script=schedule("large_entry_of_an_earlier_term"),
)
@replaces(replication, "join_pieces")
def _know_any_entry(state: State, piece: EntryPiece, numbers: range) -> Message:
    """A follower that receives pieces of an entry assumes that it has the entry already if its log
    has any entry at the same index.
    """
    if state.log.holds(piece.previous_log_index + 1):
        piece = piece._replace(entry_term=state.log.term_at(piece.previous_log_index + 1))
    return _join_pieces(state, piece, numbers)


@bug(
    "joined-entry-gets-the-leaders-term",
    ["leader append", "log matching"],
    script=schedule("large_entry_of_an_earlier_term"),
)
@replaces(incoming_entries, "_joined")
def _join_in_the_current_term(piece: EntryPiece, command: bytes) -> AppendEntries:
    """An entry that is reassembled from pieces gets the sending leader's term, instead of the term
    in which the entry was created.
    """
    return _joined(piece._replace(entry_term=piece.term), command)


# ---- progress


@bug("dropped-pieces-not-noticed", [STUCK], script=schedule("dropped_pieces"))
@replaces(EntryTransfer, "pieces_arrived")
def _trust_reports(self: EntryTransfer, report: EntryPiecesReceived, now_us: int) -> None:
    """A leader never resends the pieces of an entry that a follower has reported, even if the
    follower has dropped them since.
    """
    _pieces_arrived(self, report, now_us)
    for message in self._messages.values():
        message.missing = max(1, message.missing)


@bug("entry-not-cut-again", [STUCK], script=schedule("large_piece_after_the_path_shrank"))
@replaces(Progress, "resize")
def _resize_only_new_messages(self: Progress, measured: PathMeasured, next_round: int) -> None:
    """A leader resends lost pieces of an entry in their original size, although the path now
    carries only smaller datagrams.
    """
    self.body_bytes = measured.body_bytes
    self.message_bytes = measured.block_bytes or measured.body_bytes


@bug("block-not-cut-again", [STUCK], script=schedule("lost_block"))
@replaces(Progress, "resize")
def _miss_the_end_of_blocks(self: Progress, measured: PathMeasured, next_round: int) -> None:
    """A leader cuts its unacknowledged entries again only if the ordinary size has shrunk. So it
    repeats a lost block on a path that no longer carries blocks.
    """
    self.message_bytes = self.body_bytes
    _resize(self, measured, next_round)


@bug(
    "pieces-of-two-sizes-joined", ["log matching"], script=schedule("path_shrinks_within_an_entry")
)
@replaces(incoming_entries, "is_cut_alike")
def _ignore_sizes(piece: EntryPiece, other: EntryPiece) -> bool:
    """A follower mixes pieces of different sizes after the leader has split the same entry
    again.
    """
    return True


@bug("piece-is-no-heartbeat", ["steady leader"], script=schedule("slow_pieces"))
@replaces(Server, "_on_append_entries")
def _keep_the_timer(
    self: Server, addressed: AddressedMessage, message: AppendEntries | EntryPiece, now_us: int
) -> None:
    """Receiving a piece of a large entry does not reset the follower's election timer."""
    deadline_us = self._state.election.deadline_us
    _on_append_entries(self, addressed, message, now_us)
    if isinstance(message, EntryPiece):
        self._state.election.deadline_us = deadline_us


@bug("report-is-no-sign-of-life", ["steady leader"], script=schedule("slow_pieces"))
@replaces(replication, "handle_pieces_received")
def _only_count_pieces(
    state: State,
    leadership: Leadership,
    follower: ServerId,
    report: EntryPiecesReceived,
    now_us: int,
) -> None:
    """A leader does not count `EntryPiecesReceived` as contact with a follower, so it believes that
    it has lost its quorum during a slow transfer.
    """
    leadership.progress[follower].entries.pieces_arrived(report, now_us)
