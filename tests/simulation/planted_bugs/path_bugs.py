"""Planted bugs in a leader's retransmissions, and in its accounting of the data in flight."""

from typing import Final

from raftudp.core.congestion.flight import Flight
from raftudp.core.consensus import replication, snapshotting
from raftudp.core.consensus.entry_transfer import EntryTransfer
from raftudp.core.consensus.progress import Progress
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    AppendEntriesResponse,
    acceptance,
)
from raftudp.core.consensus.role_state import OwnSnapshot
from raftudp.core.consensus.snapshot_transfer import Cut, IncomingSnapshot, SnapshotTransfer
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Index
from raftudp.simulation.planted_bugs.planting import ASSERTION, SHORT, STUCK, bug, replaces
from raftudp.simulation.settings import Fault
from tests.simulation.schedules.text_schedules import schedule

_handle_append_entries = replication.handle_append_entries
_cut_for = snapshotting._cut_for
_receive = IncomingSnapshot.receive
_LOSSY: Final = SHORT._replace(faults=(Fault.DISTANCE, Fault.LOSS))


@bug("buffered-entries-acknowledged", ["commitment", "durability"], settings=_LOSSY)
@replaces(replication, "handle_append_entries")
def _acknowledge_buffered(state: State, message: AppendEntries) -> AppendEntriesResponse:
    """A follower acknowledges a message that it has only buffered."""
    answer = _handle_append_entries(state, message)
    if answer.success or not state.replication.reorder_buffer:
        return answer
    last = message.previous_log_index + len(message.entries)
    return acceptance(answer.term, answer.round, last, state.configuration.machine, answer.level)


@bug("lost-entries-not-sent-again", [STUCK], settings=_LOSSY)
@replaces(EntryTransfer, "find_losses")
def _find_no_lost_entries(transfer: EntryTransfer, now_us: int) -> None:
    """A leader never retransmits entries, because it assumes that lost messages are only
    delayed.
    """
    transfer.flight._arrived_serial = 0


@bug("dropped-buffer-not-noticed", [STUCK], script=schedule("dropped_buffer"))
@replaces(EntryTransfer, "will_continue_after")
def _trust_the_buffer(transfer: EntryTransfer, index: Index) -> bool:
    """A leader never resends entries that a follower has buffered, even if the follower has lost
    them in a restart.
    """
    return bool(transfer.unacknowledged_bytes)


@bug("lost-pieces-not-sent-again", [STUCK], script=schedule("lost_pieces"))
@replaces(SnapshotTransfer, "find_losses")
def _forget_lost_pieces(transfer: SnapshotTransfer, now_us: int) -> None:
    """A leader waits forever for the acknowledgement of a lost snapshot piece."""
    transfer.flight._arrived_serial = 0
    transfer.flight._quiet_since_us = now_us


@bug("snapshot-not-cut-again", [STUCK], script=schedule("path_shrinks_within_a_snapshot"))
@replaces(snapshotting, "_cut_for")
def _keep_the_cut(state: State, progress: Progress, own: OwnSnapshot) -> Cut:
    """A leader keeps the size of a snapshot's pieces, although the network path now carries only
    smaller datagrams.
    """
    cut = progress.snapshot_cut
    return cut if cut is not None and cut.source == own.snapshot else _cut_for(state, progress, own)


@bug("two-cuts-with-one-number", ["snapshot"], script=schedule("path_shrinks_within_a_snapshot"))
@replaces(snapshotting, "_cut_for")
def _keep_the_number(state: State, progress: Progress, own: OwnSnapshot) -> Cut:
    """A snapshot that is cut into smaller pieces keeps its number, so the follower mixes pieces of
    both sizes.
    """
    return _cut_for(state, progress, own)._replace(snapshot=own.snapshot)


@bug("snapshot-follows-every-size", [STUCK], script=schedule("path_keeps_changing"))
@replaces(snapshotting, "_cut_for")
def _grow_at_any_time(state: State, progress: Progress, own: OwnSnapshot) -> Cut:
    """A snapshot transfer restarts at each change of the path's datagram size, so it never ends
    while that size keeps changing.
    """
    cut = progress.snapshot_cut
    progress.snapshot_cut = None
    new = _cut_for(state, progress, own)
    return cut if cut is not None and cut.piece_bytes == new.piece_bytes else new


@bug("run-handed-over-whole", [ASSERTION], script=schedule("overlapping_runs_of_a_snapshot"))
@replaces(IncomingSnapshot, "receive")
def _take_known_pieces(
    incoming: IncomingSnapshot, numbers: range, round_: int, ahead: int
) -> list[range]:
    """If any piece in a series of consecutive snapshot pieces is new, a follower loads the whole
    series, including duplicates.
    """
    return [numbers] if _receive(incoming, numbers, round_, ahead) else []


@bug("window-not-freed", [ASSERTION], script=schedule("lost_reports_of_pieces"))
@replaces(Flight, "clear")
def _clear_without_the_path(flight: Flight) -> None:
    """The datagrams of a transfer that has ended still count as in flight."""
    flight._by_key.clear()
    flight._in_order.clear()
