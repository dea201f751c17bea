"""Log replication: how a follower processes AppendEntries, and what a leader sends and commits
(paper, sections 5.3 and 5.4.2).

Datagrams are not acknowledged separately. A lost AppendEntries is noticed as a mismatch at the next
one, which may be an `early_heartbeat`. `entry_transfer` decides what is sent again, and the
follower's `Path` when. An entry that does not fit into a datagram travels in pieces, which
`incoming_entries` joins into an AppendEntries again.

A *round* numbers the messages that a leader sends in one step. An answer repeats the number, so the
leader knows which of its messages was answered.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TypeAlias

from raftudp.core.congestion.runs import datagram_count, run_of
from raftudp.core.consensus.entry_transfer import SentMessage
from raftudp.core.consensus.messages import LeftBehind, Message
from raftudp.core.consensus.progress import Mode, Progress
from raftudp.core.consensus.quorum import quorum_value
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    AppendEntriesResponse,
    EntryPiece,
    EntryPiecesReceived,
    InstallSnapshot,
    acceptance,
    rejection,
)
from raftudp.core.consensus.role_state import Leadership
from raftudp.core.consensus.state import NEVER, State
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import Entry, EntryKind, Index, Role, ServerId, Term
from raftudp.limits import (
    APPEND_ENTRIES_OVERHEAD_BYTES,
    ENTRIES_PER_MESSAGE_MAXIMUM,
    ENTRY_PIECE_OVERHEAD_BYTES,
    ENTRY_RUNS_MAXIMUM,
)

ToFollower: TypeAlias = AppendEntries | EntryPiece | LeftBehind
"""A message from `flush` to a follower. In place of an EntryPiece there may be a `Run` of them."""
_Built: TypeAlias = dict[tuple[Index, Index, int, range], ToFollower]
"""A cache of the messages built in one step, which followers share. The key is the previous log
index, the last index, the size of a piece, and the numbers of the pieces.
"""


# ---- the follower


def append_from_leader(state: State, message: AppendEntries) -> AppendEntriesResponse:
    """Append the entries if the log matches before them (figure 2, "AppendEntries RPC", receiver
    rules 2 to 5). The sender must lead the current term.

    Truncates the log only where terms differ, and commits only up to the index that this message
    verified.
    """
    log = state.log
    previous = message.previous_log_index
    if not log.matches(previous, message.previous_log_term):
        hint = log.greatest_index_not_above(previous, message.previous_log_term)
        hint_term = log.term_at(hint) if log.holds(hint) else 0
        level = state.configuration.level
        return rejection(
            state.current_term,
            round_=message.round,
            rejected_index=previous,
            hint=(hint, hint_term),
            level=level,
        )

    entries = message.entries
    last = previous + len(entries)
    # Entries that the log has are kept: a late message must not cut off what a later one brought.
    known = max(0, min(len(entries), log.base.index - previous))
    overlap = min(len(entries), log.last_index - previous)
    while known < overlap and log.matches(previous + known + 1, entries[known].term):
        known += 1

    if known < len(entries):
        if previous + known < log.last_index:
            _truncate_after(state, previous + known)
        log.append(entries[known:])

    state.commit_index = max(state.commit_index, min(message.leader_commit, last))
    machine = state.configuration.machine
    level = state.configuration.level
    return acceptance(state.current_term, message.round, last, machine, level)


def handle_append_entries(state: State, message: AppendEntries) -> AppendEntriesResponse:
    """Process a message, and buffer it if it arrived too early.

    The response names the round of `message`. It tells how far the log is verified, including
    messages that were buffered.
    """
    buffer = state.replication.reorder_buffer
    last_index = state.log.last_index
    answer = append_from_leader(state, message)

    if not answer.success:
        # Buffer only after a gap. Otherwise the logs conflict, and waiting would not help.
        if message.previous_log_index > last_index:
            buffer.keep(message)
        return answer

    if buffer.size_bytes:
        while (waiting := buffer.pop(state.current_term, answer.match_index)) is not None:
            answer = append_from_leader(state, waiting)._replace(round=message.round)
            assert answer.success, "it follows on what was just verified, in the same term"
        buffer.drop_before(answer.match_index)
    if state.replication.incoming_entries.size_bytes:
        state.replication.incoming_entries.drop_before(answer.match_index)
    return answer


def join_pieces(
    state: State, piece: EntryPiece, numbers: range
) -> AppendEntries | EntryPiecesReceived:
    """Process the pieces `numbers` of an entry from the current leader; `piece` holds their data.
    Returns an equivalent AppendEntries to process, or a report for the leader if the entry is still
    incomplete.
    """
    log = state.log
    previous = piece.previous_log_index
    if log.matches(previous + 1, piece.entry_term):  # the log has the entry
        return _heartbeat_for(piece, previous + 1, piece.entry_term)
    if previous > log.last_index:
        if (buffered := state.replication.reorder_buffer.get(piece.term, previous)) is not None:
            return buffered._replace(round=piece.round)
    elif not log.matches(previous, piece.previous_log_term):  # the whole would be rejected too
        return _heartbeat_for(piece, previous, piece.previous_log_term)
    return state.replication.incoming_entries.add(piece, numbers)


def _heartbeat_for(piece: EntryPiece, index: Index, term: int) -> AppendEntries:
    return AppendEntries(piece.term, piece.round, index, term, piece.leader_commit, ())


def replaces(answer: AppendEntriesResponse | EntryPiecesReceived, earlier: Message) -> bool:
    """Whether `answer` makes `earlier`, an outgoing message of the same step, redundant. So a burst
    of messages gets one answer. Each round still gets its own answer, from which the leader
    measures loss.
    """
    if type(earlier) is AppendEntriesResponse:
        says_more = earlier.success and _accepts_beyond(answer, earlier.match_index)
    elif type(earlier) is EntryPiecesReceived:
        says_more = _accepts_beyond(answer, earlier.previous_log_index) or (
            type(answer) is EntryPiecesReceived
            and answer.previous_log_index == earlier.previous_log_index
            and answer.runs != earlier.runs
            and len(answer.runs) < 2 * ENTRY_RUNS_MAXIMUM
        )
    else:
        return False
    return says_more and answer.term == earlier.term and answer.round == earlier.round


def _accepts_beyond(answer: AppendEntriesResponse | EntryPiecesReceived, index: Index) -> bool:
    return type(answer) is AppendEntriesResponse and answer.success and answer.match_index > index


def reject(state: State, message: AppendEntries | EntryPiece) -> AppendEntriesResponse:
    """Build the rejection of a message from an old term. It carries the current term, so that the
    old leader steps down.

    The rejection does not repeat the message's round number. The sender may have restarted and now
    lead the current term. It then numbers its rounds from the start, and would mistake the
    rejection for an answer to a new round.
    """
    return rejection(
        state.current_term,
        round_=0,
        rejected_index=message.previous_log_index,
        hint=(0, 0),
        level=0,
    )


def reject_snapshot(state: State, message: InstallSnapshot) -> AppendEntriesResponse:
    """The response to a piece of a snapshot from an old term. Like `reject`, it names no round."""
    return rejection(
        state.current_term, round_=0, rejected_index=message.index, hint=(0, 0), level=0
    )


def _truncate_after(state: State, index: Index) -> None:
    assert index >= state.commit_index, "committed entries are never truncated"
    assert state.role is not Role.LEADER, "a leader only appends"
    state.note(Action.TRUNCATE, state.leader, index=index)
    state.log.truncate_after(index)


# ---- the leader


def append(state: State, entries: list[Entry]) -> Index:
    """Append entries to the leader's log. Returns the index of the last one."""
    assert state.role is Role.LEADER
    before_bytes = state.log.size_bytes
    state.log.append(entries)
    state.as_leader.uncommitted_bytes += state.log.size_bytes - before_bytes
    return state.log.last_index


def append_commands(state: State, commands: Sequence[bytes]) -> Index:
    """Append commands to the leader's log. Returns the index of the last entry.

    The LEVEL entry that permits these commands need not be committed yet, because any log that has
    the commands also has that earlier entry.
    """
    term = state.current_term
    kind = EntryKind.COMMAND
    return append(state, [Entry(term, kind, command) for command in commands])


def resize(state: State, name: str, body_bytes: int) -> None:
    """Set the size limit, `body_bytes`, for future messages to the server `name`."""
    state.replication.body_bytes[name] = body_bytes
    if state.leadership is None:
        return
    for follower, progress in state.leadership.progress.items():
        if follower.name == name:
            progress.resize(body_bytes, state.replication.round + 1)


def handle_response(
    state: State,
    leadership: Leadership,
    follower: ServerId,
    message: AppendEntriesResponse,
    now_us: int,
) -> bool:
    """Process a follower's response. Returns whether it lost entries that it had acknowledged.

    Responses count only from members of the latest membership and from newcomers that catch up.
    """
    progress = leadership.progress.get(follower)
    if progress is None or message.round > state.replication.round:
        return False

    if not message.success and _has_lost_data(progress, message):
        progress.has_lost_data = True
        progress.caught_up_us = None
        state.note(Action.EVICT, follower, index=message.hint_index)
    if progress.has_lost_data:
        return True

    if not message.success and message.round and not message.rejected_index:
        # A sign of life. It has overtaken answers that wait for the disk, so it shows no loss.
        progress.level = message.level
        note_heard(state, leadership, progress, message.round, now_us, is_answer=False)
        return False

    log = state.log
    progress.entries.answered(message.round, now_us)
    if message.success:
        progress.level = message.level
        progress.machine = message.machine
        if (index := message.match_index) <= log.last_index:
            leadership.may_commit |= progress.matched(index, state.replication.round, now_us)
    else:
        if message.round:  # otherwise it refuses an earlier term, and has no level
            progress.level = message.level
        hint = min(message.hint_index, log.last_index)
        resume_after = log.greatest_index_not_above(hint, message.hint_term)
        agreed = resume_after == message.hint_index and _agrees(state, hint, message.hint_term)
        if progress.rejected(message.rejected_index, resume_after, agreed, message.round, now_us):
            progress.rewound_at_round = state.replication.round + 1

    note_heard(state, leadership, progress, message.round, now_us)
    return False


def handle_persisted(state: State, index: Index, term: Term) -> None:
    """Record that the leader's own log is durable up to `index`, so that it counts toward a commit.
    Ignored if the entry at `index` no longer has `term`.
    """
    leadership = state.leadership
    # The report comes late. Another leader may have replaced that entry meanwhile, and then the
    # entry that is now at this index may not be durable.
    if leadership is not None and state.log.holds(index) and state.log.matches(index, term):
        leadership.persisted_index = max(leadership.persisted_index, index)
        leadership.may_commit = True


def handle_pieces_received(
    state: State,
    leadership: Leadership,
    follower: ServerId,
    report: EntryPiecesReceived,
    now_us: int,
) -> None:
    """Process a follower's report of which pieces of a large entry have arrived. The report counts
    as an answer to its round of messages, but says nothing about the follower's log.
    """
    progress = leadership.progress.get(follower)
    if progress is None or progress.has_lost_data or report.round > state.replication.round:
        return
    progress.entries.answered(report.round, now_us)
    if report.round >= progress.rewound_at_round:  # otherwise it is about earlier copies
        progress.entries.pieces_arrived(report, now_us)
    note_heard(state, leadership, progress, report.round, now_us)


def note_heard(
    state: State,
    leadership: Leadership,
    progress: Progress,
    round_: int,
    now_us: int,
    *,
    is_answer: bool = True,
) -> None:
    """Record that a follower answered a message of `round_`, or only gave a sign of life."""
    place = round_ - (state.replication.round - len(leadership.rounds_sent_us) + 1)
    if place >= 0:
        sent_us = leadership.rounds_sent_us[place]
        progress.heard(round_, sent_us, now_us)
        if is_answer:
            progress.answered_after(now_us - sent_us)
        progress.holds_committed(sent_us, leadership.rounds_committed[place])


def _has_lost_data(progress: Progress, message: AppendEntriesResponse) -> bool:
    """Whether the follower's log ends before entries that it acknowledged in this term.

    Only answers to messages sent after that acknowledgement count. If the log still had everything
    up to `match_index`, the hint could not be lower, because terms never decrease along a log.
    """
    return (
        message.round > progress.matched_round
        and message.rejected_index >= progress.match_index > message.hint_index
    )


def _agrees(state: State, index: Index, term: int) -> bool:
    return index == 0 or (state.log.holds(index) and state.log.term_at(index) == term)


def advance_commit_index(state: State, leadership: Leadership) -> bool:
    """Commit the entries that a quorum has, if the last one is of the leader's own term (figure 2,
    "Rules for Servers", leaders).
    """
    leadership.may_commit = False
    match_indexes = {
        identity: p.match_index
        for identity, p in leadership.progress.items()
        if not p.has_lost_data
    }
    # The leader sends entries while it writes them, so its own log may be ahead of its disk.
    match_indexes[state.identity] = leadership.persisted_index

    index = quorum_value(state.log.membership, match_indexes, absent=0)
    # An entry of an earlier term can be overwritten although a quorum has it (figure 8).
    if index <= state.commit_index or index < leadership.first_index_of_term:
        return False

    assert state.log.term_at(index) == state.current_term
    if leadership.uncommitted_bytes:
        first = max(state.commit_index, leadership.first_index_of_term) + 1
        leadership.uncommitted_bytes -= state.log.bytes_between(first, index)
    state.commit_index = index
    return True


def flush(
    state: State,
    leadership: Leadership,
    heartbeat: bool,
    asked: Collection[ServerId] | None,
    now_us: int,
) -> list[tuple[ServerId, ToFollower]]:
    """Return the leader's messages to send at the end of a step, as far as congestion control
    allows for each follower.

    If `heartbeat` is true, every follower gets a message, and unanswered probes of a follower's log
    are repeated. If `asked` is given, a new round begins, and the followers in `asked` get a
    message to answer. Followers that need the same entries share one message object.

    A follower gets entries only after it has reported that it supports the log's feature level.
    """
    round_ = state.replication.round + 1
    level = state.log.level
    last_index = state.log.last_index
    commit_index = _commit_index_to_send(state)
    built: _Built = {}
    sent: list[tuple[ServerId, ToFollower]] = []
    leadership.send_deadline_us = NEVER

    for follower, progress in leadership.progress.items():
        transfer = progress.entries
        early = progress.early
        is_late = early.round > 0 and early.take(
            progress.acknowledged_round, progress.has_unacknowledged, now_us
        )
        if beats := heartbeat or is_late:
            progress.probe_sent = False

        if transfer.flight.may_have_losses:
            transfer.find_losses(now_us)
            due_us = transfer.flight.overtaken_deadline_us()
            leadership.send_deadline_us = min(leadership.send_deadline_us, due_us)

        needed_index = progress.next_index
        if transfer.lost.count and (lost := transfer.unfinished(needed_index)) is not None:
            needed_index = lost.previous + 1
        if needed_index <= state.log.base.index:
            progress.compacted(state.log.base.index)

        messages: list[ToFollower] = []
        if needed_index <= last_index and progress.can_read(level):
            messages = _entries_for(state, leadership, progress, built, now_us)
        # Nobody waits for the answer to a mere heartbeat, so an idle cluster repeats nothing.
        is_awaited = (
            messages
            or (asked and follower in asked)
            or (
                progress.sent_commit_index < commit_index
                and (beats or _is_notice_due(state, leadership, progress, now_us))
            )
        )
        if not messages and (beats or is_awaited):
            messages = _without_entries(state, follower, progress, beats, now_us)
        elif progress.path.loss and _wants_copy(state, progress, messages):
            messages *= 2
            transfer.watch(round_, 2, now_us)

        for message in messages:
            sent.append((follower, message))
            progress.sent_commit_index = commit_index
            progress.notice_us = None

        if is_awaited and not is_late and state.configuration.has_early_heartbeats:
            early.expect(round_, progress.has_unacknowledged, now_us)
        leadership.send_deadline_us = min(leadership.send_deadline_us, early.due_us)

    if sent or asked is not None:
        state.replication.round = round_
        leadership.rounds_sent_us.append(now_us)
        leadership.rounds_committed.append(state.commit_index)
    if heartbeat:
        leadership.heartbeat_deadline_us = now_us + state.configuration.heartbeat_us
    return sent


def _without_entries(
    state: State, follower: ServerId, progress: Progress, is_heartbeat: bool, now_us: int
) -> list[ToFollower]:
    """Build the message for a follower that gets no entries in the next round. It is usually an
    empty AppendEntries. A member that does not support the feature level gets `LeftBehind` or
    nothing.
    """
    round_ = state.replication.round + 1
    previous = progress.next_index - 1
    if not progress.can_read(state.log.level) and _is_member_left_behind(state, follower):
        # A follower that is too old has said no level, and gets nothing. If it supports this level,
        # it would take the message for a heartbeat, and be ready.
        if progress.level is None:
            return []
        return [LeftBehind(state.current_term, round_, state.log.level_at(state.commit_index))]
    if is_heartbeat:
        progress.entries.watch(round_, 1, now_us)
    return [_build(state, previous, previous)]


def _is_member_left_behind(state: State, follower: ServerId) -> bool:
    # With ordinary heartbeats a member would be ready. A learner is not ready in any case.
    return state.is_left_behind(follower) and state.membership.is_filled_by(follower)


def _is_notice_due(state: State, leadership: Leadership, progress: Progress, now_us: int) -> bool:
    """Whether a follower that has all entries gets a message only to learn that they are committed.

    Otherwise its watches would wait for the next heartbeat. The short delay lets the next write of
    a busy client carry the commit index, which needs no further message.
    """
    is_idle = progress.match_index == state.log.last_index
    delay_us = state.configuration.commit_notice_us
    if not is_idle or not delay_us:
        return False
    if progress.notice_us is None:
        progress.notice_us = now_us + delay_us
    if now_us >= progress.notice_us:
        return True
    leadership.send_deadline_us = min(leadership.send_deadline_us, progress.notice_us)
    return False


def _commit_index_to_send(state: State) -> Index:
    # A command for a user's state machine may be skipped until the leader has applied it.
    return state.skipping.applied_index if state.configuration.machine else state.commit_index


def _wants_copy(state: State, progress: Progress, messages: list[ToFollower]) -> bool:
    """Whether to send a follower's `messages` twice. Only a single datagram on a lossy path is
    duplicated.

    A lost message delays all later entries by a round trip. A copy prevents that, and costs little
    while nothing else waits and the window is mostly unused.
    """
    if len(messages) != 1 or datagram_count(messages[0])[1] > 1:
        return False
    path = progress.path
    is_idle = progress.next_index > state.log.last_index and progress.mode is Mode.REPLICATE
    return is_idle and path.is_lossy and 2 * path.in_flight_bytes < path.window_bytes


def _entries_for(
    state: State, leadership: Leadership, progress: Progress, built: _Built, now_us: int
) -> list[ToFollower]:
    """Return the messages with entries that may be sent to a follower now, retransmissions
    first.
    """
    if progress.mode is not Mode.REPLICATE:
        return _probe_for(state, progress)

    transfer = progress.entries
    path = progress.path
    round_ = state.replication.round + 1
    messages: list[ToFollower] = []
    while transfer.lost.count or progress.next_index <= state.log.last_index:
        if not path.may_send(now_us):
            leadership.send_deadline_us = min(leadership.send_deadline_us, path.next_send_us())
            break

        message = transfer.unfinished(progress.next_index) or _next_new(state, progress)
        if message is None:
            break

        numbers = transfer.send(message, round_, now_us)
        key = (message.previous, message.last, message.piece_bytes, numbers)
        if key not in built:
            # A repetition must end where the first copy ended: the follower finds the next message
            # in its buffer by this index.
            built[key] = (
                _build_pieces(state, message, numbers)
                if message.piece_bytes
                else _build(state, message.previous, message.last)
            )
        messages.append(built[key])

        if numbers.stop == message.count:
            progress.next_index = max(progress.next_index, message.last + 1)
    return messages


def _probe_for(state: State, progress: Progress) -> list[ToFollower]:
    """Return a probe: one AppendEntries that tests whether the follower's log matches before
    `next_index`. The list is empty if no probe is due.
    """
    is_waiting = progress.mode is Mode.SNAPSHOT or progress.probe_sent
    if is_waiting or (message := _next_new(state, progress)) is None:
        return []
    progress.probe_sent = True
    last = message.previous if message.piece_bytes else message.last  # pieces wait for the answer
    return [_build(state, message.previous, last)]


def _next_new(state: State, progress: Progress) -> SentMessage | None:
    """Plan the message whose entries begin at the follower's `next_index`. None if the log has no
    such entry, or the follower's reorder buffer could overflow.
    """
    log = state.log
    first = progress.next_index
    if first > log.last_index:
        return None

    room_bytes = progress.body_bytes - APPEND_ENTRIES_OVERHEAD_BYTES
    last, size_bytes = log.batch_end(first, room_bytes, ENTRIES_PER_MESSAGE_MAXIMUM)
    if progress.is_buffer_full(size_bytes):
        return None

    if size_bytes > room_bytes:
        _, kind, data = log.entry_at(first)
        if kind is EntryKind.COMMAND and type(data) is bytes:
            piece_bytes = progress.body_bytes - ENTRY_PIECE_OVERHEAD_BYTES
            return SentMessage(first - 1, first, len(data), piece_bytes)
    return SentMessage(first - 1, last, size_bytes)


def lag_bytes(state: State, progress: Progress) -> int:
    """The size of the committed entries in the log that a follower lacks."""
    first = max(progress.estimated_last_index, state.log.base.index) + 1
    return state.log.bytes_between(first, state.commit_index) if first <= state.commit_index else 0


def heard_from_quorum_us(state: State, now_us: int) -> int:
    """Return the latest time at or after which every server of some quorum was heard from. The
    leader itself counts.

    Followers that don't support the log's feature level don't count. If the others are no quorum,
    this leader can't commit anything, and another server must lead.
    """
    level = state.log.level
    leadership = state.as_leader
    heard = {
        identity: leadership.elected_us if p.last_heard_us is None else p.last_heard_us
        for identity, p in leadership.progress.items()
        if not p.has_lost_data and (p.level is None or p.can_read(level))
    }
    heard[state.identity] = now_us
    return quorum_value(state.membership, heard, absent=-NEVER)


def _build(state: State, previous: Index, last: Index) -> AppendEntries:
    """The message of the next round with the entries after `previous` up to `last`."""
    entries = tuple(state.log.between(previous + 1, last)) if last > previous else ()
    return AppendEntries(*_first_fields(state, previous), entries)


def _build_pieces(state: State, message: SentMessage, numbers: range) -> EntryPiece:
    """Build the EntryPiece that carries the pieces `numbers` of a large entry, for the next round
    of messages.
    """
    entry_term, kind, command = state.log.entry_at(message.last)
    assert kind is EntryKind.COMMAND and type(command) is bytes
    piece_bytes = message.piece_bytes
    data = command[numbers.start * piece_bytes : numbers.stop * piece_bytes]
    first_fields = _first_fields(state, message.previous)
    piece = EntryPiece(*first_fields, entry_term, len(command), piece_bytes, numbers.start, data)
    run: EntryPiece = run_of(piece, piece_bytes)
    return run


def _first_fields(state: State, previous: Index) -> tuple[int, int, int, int, int]:
    """The fields that AppendEntries and EntryPiece share."""
    previous_term = state.log.term_at(previous)
    commit_index = _commit_index_to_send(state)
    return state.current_term, state.replication.round + 1, previous, previous_term, commit_index
