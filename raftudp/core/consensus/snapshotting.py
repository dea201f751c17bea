"""Snapshots for followers that need compacted entries (paper, section 7, figure 13).

The leader's runtime produces a snapshot on request, and the core decides which pieces to send to
which follower. They are sent after all other messages. The follower's runtime joins the pieces.
Once the snapshot is complete, the core replaces store and log by it.
"""

from raftudp.core.congestion.runs import Run, only, piece_of
from raftudp.core.consensus.inputs import SnapshotArrived, SnapshotDamaged, SnapshotProduced
from raftudp.core.consensus.lost_writes import check_entry
from raftudp.core.consensus.messages import Message
from raftudp.core.consensus.outputs import PieceReceived, PieceToSend
from raftudp.core.consensus.progress import Mode, Progress
from raftudp.core.consensus.replication_messages import (
    AppendEntriesResponse,
    InstallSnapshot,
    PiecesReceived,
    acceptance,
)
from raftudp.core.consensus.role_state import Leadership, OwnSnapshot
from raftudp.core.consensus.snapshot_transfer import (
    Cut,
    IncomingSnapshot,
    SnapshotTransfer,
    pieces_ahead,
)
from raftudp.core.consensus.state import State
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import Index, Role, ServerId, SnapshotHead
from raftudp.limits import (
    ENVELOPE_BYTES_MAXIMUM,
    SNAPSHOT_PIECE_OVERHEAD_BYTES,
)

# ---- the leader


def handle_produced(state: State, message: SnapshotProduced) -> None:
    """Record how much of the snapshot for followers the runtime has produced, if this server
    leads.
    """
    if state.role is Role.LEADER:
        state.as_leader.own_snapshot = OwnSnapshot(*message)


def is_served(state: State, leadership: Leadership) -> bool:
    """Whether any follower needs a snapshot or is receiving one."""
    for progress in leadership.progress.values():
        if progress.mode is Mode.SNAPSHOT and progress.can_read(state.log.level):
            return True
    return False


def is_wanted(state: State) -> bool:
    """Whether the runtime must produce a snapshot before a follower can be served: there is none,
    or the log was compacted beyond its end.
    """
    return not _is_useful(state)


def flush(state: State, heartbeat: bool, now_us: int) -> list[PieceToSend]:
    """Return the snapshot pieces to send now, in ranges of consecutive pieces, as far as congestion
    control allows for each follower.

    The pieces carry the number of the leader's latest round of messages. So an answer shows that
    the follower was running after that round.
    """
    leadership = state.as_leader
    own = leadership.own_snapshot
    if own is None or not _is_useful(state):
        return []

    runs = []
    for follower, progress in leadership.progress.items():
        if progress.mode is Mode.SNAPSHOT and progress.can_read(state.log.level):
            cut = _cut_for(state, progress, own)
            progress.snapshot_cut = cut
            if progress.snapshot is None or progress.snapshot.snapshot != cut.snapshot:
                progress.end_snapshot()
                progress.snapshot = SnapshotTransfer(cut.snapshot, own.index, progress.path)

            progress.snapshot.find_losses(now_us)
            if heartbeat:
                progress.snapshot.heartbeat()

            fields = state.current_term, state.replication.round, own.index, cut.snapshot
            ready = own.pieces(cut.piece_bytes)
            total_pieces = ready if own.is_complete else 0
            for numbers in _runs_for(state, progress, cut.piece_bytes, ready, now_us):
                first = InstallSnapshot(*fields, numbers.start, total_pieces, b"")
                runs.append(
                    PieceToSend(follower, first, own.snapshot, cut.piece_bytes, len(numbers))
                )
    return runs


def _cut_for(state: State, progress: Progress, own: OwnSnapshot) -> Cut:
    """Choose how the snapshot is cut into pieces for this follower."""
    # Pieces have the size of the follower's path. With a new size the transfer begins again: a lost
    # piece may not fit any more, and its number can't get other bytes. Blocks end at any loss, so
    # the pieces have the size of an ordinary datagram even while the path carries blocks.
    piece_bytes = min(progress.body_bytes - SNAPSHOT_PIECE_OVERHEAD_BYTES, own.piece_bytes_maximum)

    cut = progress.snapshot_cut
    transfer = progress.snapshot
    may_grow = True
    if cut is not None and cut.source == own.snapshot:
        if piece_bytes == cut.piece_bytes:
            return cut
        may_grow = piece_bytes > cut.piece_bytes
        is_early = transfer is not None and transfer.is_early(own.pieces(cut.piece_bytes))
        if may_grow and not (cut.may_grow and is_early):
            return cut

    state.snapshots.latest_cut_number = max(state.snapshots.latest_cut_number + 1, own.snapshot)
    return Cut(own.snapshot, state.snapshots.latest_cut_number, piece_bytes, may_grow)


def _runs_for(
    state: State, progress: Progress, piece_bytes: int, ready: int, now_us: int
) -> list[range]:
    """Return the ranges of piece numbers to send to one follower now. `ready` is the number of
    pieces that were produced so far.
    """
    transfer = progress.snapshot
    path = progress.path
    assert transfer is not None

    transfer.allow_pieces(ready, ahead=pieces_ahead(piece_bytes))
    must_yield = _is_quorum_waiting(state)
    runs = []
    leadership = state.as_leader

    while transfer.has_more:
        room_bytes = path.room_bytes(now_us)
        if must_yield and not path.may_probe:
            # With half of its window, the snapshot leaves no queue, so the other paths speed up. It
            # still moves, because the cluster tolerates one failure less until it has arrived.
            if 2 * path.in_flight_bytes >= path.window_bytes:
                break
            room_bytes = min(room_bytes, (path.window_bytes + 1) // 2 - path.in_flight_bytes)
        if not room_bytes:
            leadership.send_deadline_us = min(leadership.send_deadline_us, path.next_send_us())
            break
        runs.append(transfer.take_next(piece_bytes + ENVELOPE_BYTES_MAXIMUM, room_bytes, now_us))

    leadership.send_deadline_us = min(leadership.send_deadline_us, transfer.flight.deadline_us())
    return runs


def _is_quorum_waiting(state: State) -> bool:
    """Whether a follower in `Mode.REPLICATE` has been sent all committed entries, but still waits
    for later ones.
    """
    return any(
        progress.mode is Mode.REPLICATE
        and state.commit_index < progress.next_index <= state.log.last_index
        for progress in state.as_leader.progress.values()
    )


def handle_response(
    state: State, follower: ServerId, message: PiecesReceived, now_us: int
) -> Progress | None:
    """Process a follower's report of its pieces.

    Returns its progress if the report shows that the follower is alive.
    """
    progress = state.as_leader.progress.get(follower)
    if progress is None or message.round > state.replication.round:
        return None
    transfer = progress.snapshot
    if transfer is not None and transfer.snapshot == message.snapshot:
        transfer.acknowledged(message, now_us)
    return progress


def first_needed_index(state: State, now_us: int) -> Index:
    """The lowest index that a follower still needs. Only followers that answer and support the
    log's feature level count.
    """
    followers = () if state.leadership is None else state.leadership.progress.values()

    needed_indexes = []
    for progress in followers:
        if not state.is_answering(progress, now_us) or not progress.can_read(state.log.level):
            continue
        if progress.snapshot is None:
            needed_indexes.append(progress.match_index + 1)
        else:
            needed_indexes.append(progress.snapshot.index + 1)
    return min(needed_indexes, default=state.log.last_index + 1)


def _is_useful(state: State) -> bool:
    """Whether the leader has a snapshot for followers, and its log still has all entries after that
    snapshot.
    """
    own = state.as_leader.own_snapshot
    return own is not None and own.index >= state.log.base.index


# ---- the follower


def handle_pieces(
    state: State, leader: ServerId, received: Message | Run
) -> AppendEntriesResponse | list[PieceReceived]:
    """Process one or more consecutive snapshot pieces from the leader of this term. Returns an
    acceptance if this server has already committed the snapshot's index, and otherwise the new
    pieces for the runtime to store.
    """
    message, piece_bytes, numbers = piece_of(received)
    if message.index <= state.commit_index:
        if (
            state.snapshots.incoming is not None
            and state.snapshots.incoming.index <= state.commit_index
        ):
            state.snapshots.incoming = None
        return _accepted(state, message.round, message.index)

    incoming = state.snapshots.incoming
    if incoming is None or (incoming.leader, incoming.snapshot) != (leader, message.snapshot):
        if incoming is not None and incoming.leader == leader:
            if message.snapshot < incoming.snapshot:
                return []  # a late piece must not end the transfer of a newer snapshot
        incoming = IncomingSnapshot(leader, message.snapshot, message.index)
        state.snapshots.incoming = incoming

    state.snapshots.has_new_pieces = True
    added = incoming.receive(numbers, message.round, pieces_ahead(piece_bytes))
    return [PieceReceived(leader, only(received, new)) for new in added]


def respond(state: State) -> tuple[ServerId, PiecesReceived] | None:
    """Return the leader and one acknowledgement of all snapshot pieces that arrived in this step.
    None if no snapshot is arriving from the current leader. Call this if
    `state.snapshots.has_new_pieces` is true.
    """
    incoming = state.snapshots.incoming
    state.snapshots.has_new_pieces = False
    if incoming is None or incoming.leader != state.leader:
        return None
    fields = state.current_term, incoming.round, incoming.snapshot, incoming.received_below
    return incoming.leader, PiecesReceived(*fields, incoming.runs())


def install(
    state: State, arrived: SnapshotArrived
) -> tuple[SnapshotHead, AppendEntriesResponse] | None:
    """Replace the log by the received snapshot, unless the log has reached further meanwhile.

    The snapshot's content is committed, whichever server leads now. Returns its head and the answer
    to the leader that sent it. Raises `CommittedEntryContradicted`, before it changes the log.
    """
    incoming = state.snapshots.incoming
    head = arrived.head
    if incoming is None:
        return None
    if (incoming.leader, incoming.snapshot) != (arrived.leader, arrived.snapshot):
        return None

    state.snapshots.incoming = None
    if head.index != incoming.index:
        return None

    check_entry(state, head.index, head.term)
    if head.index <= state.commit_index:
        return None

    state.log.install(head)
    state.commit_index = head.index
    state.delivered_index = head.index
    state.is_open = head.opened is not None and head.opened == state.cluster
    state.replication.drop_buffered()
    state.note(Action.SNAPSHOT_INSTALLED, arrived.leader, index=head.index)
    return head, _accepted(state, incoming.round, head.index)


def _accepted(state: State, round_: int, index: Index) -> AppendEntriesResponse:
    """The answer that the log matches up to `index`, as to an AppendEntries."""
    machine = state.configuration.machine
    level = state.configuration.level
    return acceptance(state.current_term, round_, index, machine, level)


def drop_damaged(state: State, damaged: SnapshotDamaged) -> None:
    """Discard the incoming snapshot if it is the one reported as damaged. The next piece that
    arrives restarts the transfer.
    """
    incoming = state.snapshots.incoming
    if incoming is None:
        return
    if (incoming.leader, incoming.snapshot) == (damaged.leader, damaged.snapshot):
        state.snapshots.incoming = None
