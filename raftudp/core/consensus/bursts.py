"""Merges consecutive AppendEntries that a leader sent together, before the follower processes them.

A leader splits a batch of entries into datagrams. The merged message is what it would have sent in
one larger datagram. So Raft's rules run only once for the burst, with the same result and the same
answer. Messages that follow a gap in the log are not merged, because the leader needs an answer to
each of them.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from raftudp.core.congestion.runs import Run
from raftudp.core.consensus.inputs import Input
from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.consensus.replication_messages import AppendEntries, EntryPiece
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Entry, EntryKind


def joined(state: State, inputs: Sequence[Input]) -> Iterator[Input]:
    """Yield the inputs, with each burst of consecutive entries from the leader merged into one
    AppendEntries. Process each input before taking the next, because merging reads `state`.
    """
    position = 0
    while position < len(inputs):
        event, count = _burst_at(state, inputs, position)
        yield event
        position += count


def _burst_at(state: State, inputs: Sequence[Input], start: int) -> tuple[Input, int]:
    """Join the burst that begins at `start`. Returns one input, and how many inputs it replaces."""
    log = state.log
    leader = state.leader
    if leader is None or state.replication.reorder_buffer.size_bytes:
        return inputs[start], 1

    route = (leader, state.identity, state.cluster)
    entries: list[Entry] = []
    count = 0
    last_term = log.last_term
    round_ = 0
    commit = 0

    while start + count < len(inputs):
        event = inputs[start + count]
        if not isinstance(event, AddressedMessage) or event[:3] != route:
            break
        message, more = _whole_entries(event.message)
        if not more:
            break

        if not count:
            round_ = message.round
            commit = message.leader_commit
        # AppendEntries and EntryPiece begin with the same five fields.
        expected = (state.current_term, round_, log.last_index + len(entries), last_term, commit)
        if message[:5] != expected:
            break

        entries += more
        count += 1
        last_term = more[-1].term

    if not count:
        return inputs[start], 1

    whole = AppendEntries(
        term=state.current_term,
        round=round_,
        previous_log_index=log.last_index,
        previous_log_term=log.last_term,
        leader_commit=commit,
        entries=tuple(entries),
    )
    return AddressedMessage(*route, whole), count


def _whole_entries(content: Any) -> tuple[Any, Sequence[Entry]]:
    """Return the message in `content`, and the complete log entries that it carries. A `Run` has an
    entry only if it contains all pieces of that entry.
    """
    if type(content) is AppendEntries:
        return content, content.entries

    if type(content) is Run:
        piece = content.message
        if type(piece) is EntryPiece and len(piece.data) == piece.entry_bytes:
            entry = Entry(piece.entry_term, EntryKind.COMMAND, piece.data)
            return piece, (entry,)
    return content, ()
