"""The messages between servers, one class each. `formats.wire.codec` encodes and decodes them.

Sender, receiver and cluster are in the envelope (`AddressedMessage`) and encrypted with the
message. A response names the term, ballot or round that it answers. Each message can be understood
alone, and may be lost, repeated, reordered or delayed for any time.
"""

from typing import NamedTuple, TypeAlias

from raftudp.core.congestion.runs import Run
from raftudp.core.consensus.vocabulary import (
    NOTHING_SEEN,
    Cluster,
    Entry,
    Index,
    Membership,
    MembershipPosition,
    ObservedState,
    ServerId,
    Term,
)


class RequestPreVote(NamedTuple):
    """Asks whether the receiver would vote for the sender (dissertation, section 9.6). The
    receiver's state does not change.
    """

    term: Term
    """The term of the election that the sender wants to start."""
    ballot: int
    """Identifies this attempt of the sender."""
    last_log_index: Index
    last_log_term: Term


class RequestPreVoteResponse(NamedTuple):
    """The answer to a RequestPreVote. It does not count as a vote."""

    term: Term
    """The current term of the answering server."""
    ballot: int
    vote_granted: bool


class RequestVote(NamedTuple):
    """Asks for a vote (figure 2, "RequestVote RPC"). Repeated in its term until it is answered."""

    term: Term
    last_log_index: Index
    last_log_term: Term


class RequestVoteResponse(NamedTuple):
    """The answer to a RequestVote. It counts only in its term, and once for each server."""

    term: Term
    vote_granted: bool


class AppendEntries(NamedTuple):
    """Figure 2, "AppendEntries RPC". Without entries it is a heartbeat, which still checks that the
    logs agree.
    """

    term: Term
    round: int
    """Numbers the event-loop iterations in which the leader sent something. An answer to a round
    confirms reads and shows that the follower was alive after it.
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
    """In a rejection: the `previous_log_index` at which the logs did not match."""
    hint_index: Index
    """In a rejection: the highest index whose term is not above the requested one (optimisation in
    section 5.3).
    """
    hint_term: Term
    """In a rejection: the term at `hint_index`."""
    level: int = 0
    """If `round` is not 0: the highest feature level that the follower supports."""
    machine: int = 0
    """In an acceptance: the number of the state machine that the follower runs
    (`raftudp.core.state_machines.numbers`).
    """


def acceptance(
    term: Term, round_: int, match_index: Index, machine: int, level: int
) -> AppendEntriesResponse:
    """The answer that the follower's log matches the leader's up to `match_index`."""
    no_rejection = (0, 0, 0)
    return AppendEntriesResponse(term, round_, True, match_index, *no_rejection, level, machine)


def rejection(
    term: Term, round_: int, rejected_index: Index, hint: tuple[Index, Term], level: int
) -> AppendEntriesResponse:
    """The answer that the logs don't match at `rejected_index`, but may match at `hint`."""
    return AppendEntriesResponse(term, round_, False, 0, rejected_index, *hint, level)


def sign_of_life(answer: AppendEntriesResponse) -> AppendEntriesResponse:
    """What a follower can say at once, while `answer` waits for its disk: that it got this round in
    this term. It is a rejection of index 0, which says nothing about the log.
    """
    return rejection(answer.term, answer.round, 0, (0, 0), answer.level)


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
    """The round of the piece that it answers."""
    previous_log_index: Index
    piece_bytes: int
    runs: tuple[int, ...]
    """Pairs of a first number and an end: (0, 4, 6, 7) means 0 to 3, and 6."""


class TimeoutNow(NamedTuple):
    """Start an election immediately (dissertation, section 3.10)."""

    term: Term


class FirstMembership(NamedTuple):
    """The first membership of a new cluster.

    An empty server that it names joins the cluster given in the envelope.
    """

    membership: Membership


class DiscoveryMessage(NamedTuple):
    """Discovery message. A server without a leader sends it to all names that it knows."""

    address: str
    """The sender's `host:port`, in the form that others should resolve."""
    membership_position: MembershipPosition
    nonce: int = 0
    """Identifies the sender's process, if its instance was restored from disk."""


class DiscoveryResponse(NamedTuple):
    """A member's answer to a DiscoveryMessage: the cluster exists, and this is what it knows about
    the sender.
    """

    leader: ServerId | None
    leader_address: str
    """`host:port`. Empty if no leader is known."""
    is_dismissed: bool
    """An administrator removed this name. It can't join until an administrator allows it."""
    is_quorum_lost: bool
    """Whether so many replicas lost their data that no quorum is left, as far as this
    server knows.
    """
    nonce: int = 0
    """The nonce of the DiscoveryMessage."""
    seen: ObservedState = NOTHING_SEEN
    """What the answering server observed of the sender of the DiscoveryMessage."""


class Challenge(NamedTuple):
    """Asks the receiver to prove that it is running now, by returning this new random number."""

    nonce: int


class ChallengeResponse(NamedTuple):
    """The answer to a Challenge."""

    nonce: int
    address: str
    """The sender's `host:port`."""
    membership_position: MembershipPosition
    wants_to_join: bool
    """False if the sender is about to stop."""


class Leave(NamedTuple):
    """The sender is being removed by scaling down: remove it from the membership."""

    membership_term: Term
    """The term of the sender's latest membership."""
    membership_index: Index
    """The index of that membership."""


class Stopping(NamedTuple):
    """The sender was told to stop and will be restarted later. It asks for permission to stop."""


class MayStop(NamedTuple):
    """Permission to stop. The leader of this term found a quorum without the receiver."""

    term: Term
    """The permission is valid only in this term: another leader may have allowed other servers to
    stop.
    """


class Removed(NamedTuple):
    """The receiver is not in the membership that the sender has committed up to this term and
    index.

    If the receiver's own latest membership is not later, then it was vacated or removed, or it
    can't know whether it was. It must restart empty.
    """

    term: Term
    index: Index  # type: ignore[assignment]  # hides tuple.index


class Evicted(NamedTuple):
    """The receiver lost entries that it acknowledged in this term. It must restart empty."""

    term: Term


class LeftBehind(NamedTuple):
    """The heartbeat for a member that has said that it does not support the committed level. It
    answers with a sign of life, from which the leader learns of an upgrade.
    """

    term: Term
    round: int
    level: int


class EpochNotice(NamedTuple):
    """The envelope's recovery epoch is open. A server in an older epoch must restart empty."""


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
    """Tells which pieces have arrived. The last piece is answered by an AppendEntriesResponse."""

    term: Term
    round: int
    """The latest round of the pieces that it answers."""
    snapshot: int
    received_below: int
    """All pieces below this number have arrived."""
    runs: tuple[int, ...]
    """The latest pieces that arrived after a missing one, as pairs of a first number and an end:
    (5, 9, 10, 11) means 5 to 8, and 10. Earlier ones were in earlier reports.
    """


ElectionMessage: TypeAlias = (
    RequestVote | RequestVoteResponse | RequestPreVote | RequestPreVoteResponse | TimeoutNow
)
MembershipMessage: TypeAlias = (
    DiscoveryMessage
    | DiscoveryResponse
    | Challenge
    | ChallengeResponse
    | Leave
    | Stopping
    | MayStop
    | Removed
    | Evicted
    | EpochNotice
)
Message: TypeAlias = (
    AppendEntries
    | AppendEntriesResponse
    | EntryPiece
    | EntryPiecesReceived
    | ElectionMessage
    | FirstMembership
    | MembershipMessage
    | LeftBehind
    | InstallSnapshot
    | PiecesReceived
)


INDEPENDENT_OF_LOG = (
    AppendEntries,
    EntryPiece,
    Run,
    RequestPreVote,
    RequestPreVoteResponse,
    TimeoutNow,
    Challenge,
    Stopping,
    MayStop,
    LeftBehind,
)
"""Messages that promise nothing about the sender's log. They wait only until its term and vote are
durable.

EntryPiecesReceived promises nothing either, but must not overtake an acceptance that waits for the
disk. The leader would take the accepted entries for lost.
"""


class AddressedMessage(NamedTuple):
    """A message with its sender, receiver and cluster, which were authenticated before."""

    sender: ServerId
    receiver: ServerId
    """Has `ANY_INSTANCE` only in a DiscoveryMessage, whose sender can't know the instance."""
    cluster: Cluster | None
    """None if the sender belongs to no cluster. Only possible in a DiscoveryMessage."""
    message: Message
