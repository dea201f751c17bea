"""The messages between servers that carry entries and snapshots, and their answers.

The rules in the module `messages` apply to them too.
"""

from typing import NamedTuple

from raftudp.common.tuples import make
from raftudp.core.consensus.vocabulary import Entry, Index, Term


class AppendEntries(NamedTuple):
    """The leader's message that replicates entries (Raft paper, figure 2, "AppendEntries RPC").
    Without entries it is a heartbeat, which still checks that the logs agree.
    """

    term: Term
    round: int
    """The serial number of the step in which the leader sent this message. The answer repeats it,
    and so confirms earlier reads and shows that the follower was alive after that step.
    """
    previous_log_index: Index
    previous_log_term: Term
    leader_commit: Index
    entries: tuple[Entry, ...]


class AppendEntriesResponse(NamedTuple):
    """The answer to one AppendEntries: an acceptance or a rejection. Fields that do not apply
    are 0.
    """

    term: Term
    round: int
    """The round of the answered message, or 0 if that message was of an earlier term."""
    success: bool
    match_index: Index
    """In an acceptance: the last index that the message verified. The log may be longer."""
    rejected_index: Index
    """In a rejection: the `previous_log_index` at which the logs did not match. 0 if the answer
    only shows that the follower is alive (`sign_of_life`).
    """
    hint_index: Index
    """In a rejection: the follower's highest index up to `rejected_index` whose term is not above
    the request's `previous_log_term`. The logs may agree there (Raft paper, section 5.3).
    """
    hint_term: Term
    """In a rejection: the term at `hint_index`."""
    level: int = 0
    """If `round` is not 0: the highest feature level that the follower supports."""
    machine: int = 0
    """In an acceptance: the number that identifies the user's state machine on the follower
    (`raftudp.core.state_machines.numbers`); 0 if it runs none.
    """


def acceptance(
    term: Term, round_: int, match_index: Index, machine: int, level: int
) -> AppendEntriesResponse:
    """The answer that the follower's log matches the leader's up to `match_index`."""
    no_rejection = (0, 0, 0)
    fields = (term, round_, True, match_index, *no_rejection, level, machine)
    return make(AppendEntriesResponse, fields)


def rejection(
    term: Term, round_: int, rejected_index: Index, hint: tuple[Index, Term], level: int
) -> AppendEntriesResponse:
    """The answer that the logs don't match at `rejected_index`, but may match at `hint`."""
    hint_index, hint_term = hint
    return AppendEntriesResponse(
        term=term,
        round=round_,
        success=False,
        match_index=0,
        rejected_index=rejected_index,
        hint_index=hint_index,
        hint_term=hint_term,
        level=level,
    )


def answer_without_log(term: Term, round_: int, level: int) -> AppendEntriesResponse:
    """The answer that says nothing about the log: a rejection of index 0."""
    return rejection(term, round_, rejected_index=0, hint=(0, 0), level=level)


def sign_of_life(answer: AppendEntriesResponse) -> AppendEntriesResponse:
    """The response that a follower sends at once while `answer` waits for its disk."""
    return answer_without_log(answer.term, answer.round, answer.level)


class EntryPiece(NamedTuple):
    """A piece of an AppendEntries with one command that does not fit into a datagram. It is also a
    heartbeat. The first five fields are those of the AppendEntries.
    """

    term: Term
    round: int
    previous_log_index: Index
    previous_log_term: Term
    leader_commit: Index
    entry_term: Term
    entry_bytes: int
    """The size of the whole command."""
    piece_bytes: int
    """The size of each piece but the last one."""
    number: int
    """The position of the piece, from 0."""
    data: bytes


class EntryPiecesReceived(NamedTuple):
    """Tells which pieces of an incomplete entry have arrived. It is no promise: the follower may
    drop them. The piece that completes the entry is answered by an AppendEntriesResponse.
    """

    term: Term
    round: int
    """The `round` of the EntryPiece that this message answers."""
    previous_log_index: Index
    piece_bytes: int
    runs: tuple[int, ...]
    """The pieces that have arrived, as pairs of a first number and an end: (0, 4, 6, 7) means 0 to
    3, and 6.
    """


class InstallSnapshot(NamedTuple):
    """One piece of a snapshot (paper, section 7). It can be understood alone, and is also a
    heartbeat.
    """

    term: Term
    round: int
    index: Index  # type: ignore[assignment]  # hides tuple.index
    """The last index that the snapshot includes."""
    snapshot: int
    """The number of the sender's snapshot, so that pieces of different snapshots are not mixed."""
    number: int
    """The position of the piece, from 0."""
    count: int  # type: ignore[assignment]  # hides tuple.count
    """The number of pieces, or 0 while the sender doesn't know it yet."""
    data: bytes


class PiecesReceived(NamedTuple):
    """Tells which pieces of a snapshot have arrived. The last piece is answered by an
    AppendEntriesResponse.
    """

    term: Term
    round: int
    """The highest `round` of this snapshot's InstallSnapshot messages that arrived in this term."""
    snapshot: int
    received_below: int
    """All pieces below this number have arrived."""
    runs: tuple[int, ...]
    """The latest pieces that arrived after a missing one, as pairs of a first number and an end:
    (5, 9, 10, 11) means 5 to 8, and 10. Earlier ones were in earlier reports.
    """
