"""The messages between servers, one class each. Those that carry entries and snapshots are in
`replication_messages`. `formats.wire.codec` encodes and decodes them.

Sender, receiver and cluster are in the envelope (`AddressedMessage`) and encrypted with the
message. A response names the term, ballot or round that it answers. Each message can be understood
alone, and may be lost, repeated, reordered or delayed for any time.
"""

from typing import NamedTuple, TypeAlias

from raftudp.core.congestion.runs import Run
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    AppendEntriesResponse,
    EntryPiece,
    EntryPiecesReceived,
    InstallSnapshot,
    PiecesReceived,
)
from raftudp.core.consensus.vocabulary import (
    NOTHING_SEEN,
    Cluster,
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
    """The number of this attempt of the sender to be elected. The answer repeats it."""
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
    """A random number while the restarted sender checks that its disk is not an old copy; otherwise
    0. The answer repeats it, so that answers to an earlier process do not count.
    """


class DiscoveryResponse(NamedTuple):
    """A member's answer to a DiscoveryMessage. It shows that the cluster exists, and reports what
    the member knows about the asking server.
    """

    leader: ServerId | None
    leader_address: str
    """The leader's `host:port`. Empty if no leader is known."""
    is_dismissed: bool
    """Whether an administrator removed the receiver's name. The receiver then can't join until an
    administrator allows it.
    """
    is_quorum_lost: bool
    """Whether so many replicas lost their data that no quorum is left, as far as this
    server knows.
    """
    nonce: int = 0
    """The nonce of the DiscoveryMessage."""
    seen: ObservedState = NOTHING_SEEN
    """The receiver's highest term, with its vote and acknowledged index, as the answering server
    has seen them. A restarted receiver uses them to detect that its disk is an old copy.
    """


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
    """Whether the sender wants to become a member. False if it is about to stop, or is a member
    already.
    """


class Leave(NamedTuple):
    """The sender is being removed by scaling down: remove it from the membership."""

    membership_term: Term
    """The term of the sender's latest membership."""
    membership_index: Index
    """The index of the sender's latest membership."""


class Stopping(NamedTuple):
    """The sender was told to stop and will be restarted later. It asks for permission to stop."""


class MayStop(NamedTuple):
    """Permission to stop. The leader of this term found a quorum without the receiver."""

    term: Term
    """The only term in which the permission is valid. Another leader may have allowed other servers
    to stop.
    """


class Removed(NamedTuple):
    """Tells the receiver that it is not in the membership that the sender has committed up to this
    term and index.

    Unless the receiver has a later membership in its own log, it must restart empty. Either it was
    removed or its member was made vacant, or it can't rule that out.
    """

    term: Term
    index: Index  # type: ignore[assignment]  # hides tuple.index


class Evicted(NamedTuple):
    """The receiver lost entries that it acknowledged in this term. It must restart empty."""

    term: Term


class LeftBehind(NamedTuple):
    """The heartbeat for a member that does not support the committed feature level. The member's
    answer (`answer_without_log`) has its supported level, so the leader notices an upgrade.
    """

    term: Term
    round: int
    level: int


class EpochNotice(NamedTuple):
    """Announces that the sender's recovery epoch is open for clients. A server in an older epoch
    must restart empty.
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
"""What one datagram carries. `Run` is not among these types, because it is never encoded: it holds
several pieces in memory, and is cut into their messages before they are sent.
"""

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
"""The message types that promise nothing about the sender's log. They can be sent as soon as the
sender's term and vote are durable. `Run` is included, because these types are compared before a run
is cut, and it holds only pieces that the leader sends.

EntryPiecesReceived promises nothing either, but is not included. If it overtook an acceptance that
waits for the disk, the leader would count the accepted entries as lost.
"""


class AddressedMessage(NamedTuple):
    """A message with its sender, receiver and cluster, which were authenticated before."""

    sender: ServerId
    receiver: ServerId
    """The server that the message is for. It has `ANY_INSTANCE` only in a DiscoveryMessage, whose
    sender can't know the instance.
    """
    cluster: Cluster | None
    """The sender's cluster. None if it has none, which is possible only in a DiscoveryMessage."""
    message: Message
    """The message. Inside a replica, a `Run` can stand for consecutive pieces: `message_of` returns
    its first message, and leaves any other message as it is.
    """
