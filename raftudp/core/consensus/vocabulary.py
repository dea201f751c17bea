"""Basic types of the protocol: servers, memberships, log entries and persistent state.

Names are those of the Raft paper (Ongaro and Ousterhout, "In Search of an Understandable Consensus
Algorithm", 2014, figure 2). A server in the sense of the paper is one *instance* of a replica. A
replica that lost its data is a new instance
(raftudp/core/consensus/README.md#an-instance-is-the-raft-server).
"""

from enum import IntEnum
from typing import Final, NamedTuple

from raftudp.limits import IDENTIFIER_BYTES

type Term = int
type Index = int
type InstanceId = bytes

FIRST_TERM: Final[Term] = 1
"""The term of the first membership, which is entry 1 of every log."""
FIRST_EPOCH: Final = 1
"""The recovery epoch of a new cluster. Each recovery starts a higher one."""
ANY_INSTANCE: Final[InstanceId] = bytes(IDENTIFIER_BYTES)
"""The instance ID that addresses a message to whichever instance runs under the receiver's name."""


class ServerId(NamedTuple):
    """A server: the name of a replica, and its current instance."""

    name: str
    instance_id: InstanceId

    def __str__(self) -> str:
        return f"{self.name} ({self.instance_id.hex()[:8]})"


class Cluster(NamedTuple):
    """A cluster and its recovery epoch. A recovery after a lost quorum starts a new epoch."""

    cluster_id: bytes
    epoch: int
    """The recovery epoch. `FIRST_EPOCH` until the first recovery. It also rises after a total loss.
    """
    epoch_id: bytes
    """Tells apart two recoveries that have chosen the same `epoch`."""


class Role(IntEnum):
    """The role of a server. Only `transitions` changes it."""

    EMPTY = 0
    """Empty: belongs to no cluster, has no data, and never starts an election."""
    LEARNER = 1
    """Belongs to a cluster but is not a member. It receives the log and never starts an
    election.
    """
    FOLLOWER = 2
    PRE_CANDIDATE = 3
    """Asks whether it could win an election, without increasing its term (dissertation, section
    9.6).
    """
    CANDIDATE = 4
    LEADER = 5


class EntryKind(IntEnum):
    """The purpose of a log entry."""

    NOOP = 0
    """Appended by a new leader, so that it can commit an entry of its own term (dissertation,
    section 6.4). A leader also appends one to test its followers' disks.
    """
    COMMAND = 1
    """A whole command, or the last part of one."""
    COMMAND_PART = 2
    """A part of a large command. It continues in the next entry of the same term."""
    MEMBERSHIP = 3
    OPEN = 4
    """Opens the cluster for clients, in the recovery epoch that the entry names."""
    LEVEL = 5
    """Raises the feature level of the log (`raftudp.feature_level`).

    Versions that don't support the level can't decode this entry, so they never get past it.
    """
    SKIP = 6
    """No server executes the command that this entry names (`core.consensus.skipping`)."""


class Skip(NamedTuple):
    """The data of a SKIP entry."""

    skipped: Index
    """The log index of the command to skip: an earlier command for the user's state machine."""


class Member(NamedTuple):
    """A member of the cluster: a name, an address, and the instance that runs under this name."""

    name: str
    address: str
    """The member's `host:port`. A host name is stored as it is, without resolving it."""
    instance_id: InstanceId | None
    """The ID of the member's instance. None if the member is vacant: its old instance was removed,
    and no new one has joined yet.
    """
    vacated: InstanceId | None = None
    """The ID of the instance that was last removed from this member, or None. Only a recovery from
    that instance can make it a member again.
    """


class Membership:
    """The members of the cluster, in order.

    A quorum is a majority of *all* members, including vacant ones. A vacant member has no
    instance, so it never counts towards a quorum: with 1 of 3 vacant, both others are needed.

    A `Membership` is immutable.
    """

    __slots__ = ("_identities", "_others", "dismissed", "members")
    __match_args__ = ("members", "dismissed")

    members: tuple[Member, ...]
    dismissed: tuple[str, ...]
    """Names that an administrator removed. They can't join again until an administrator
    allows it.
    """

    def __init__(self, members: tuple[Member, ...], dismissed: tuple[str, ...] = ()) -> None:
        self.members = members
        self.dismissed = dismissed
        self._identities = tuple(
            ServerId(member.name, member.instance_id)
            for member in members
            if member.instance_id is not None
        )
        self._others: dict[ServerId, tuple[ServerId, ...]] = {}
        """The cached results of `others`, which every step needs."""

    def __setattr__(self, name: str, value: object) -> None:
        assert not hasattr(self, name), "a membership never changes"
        super().__setattr__(name, value)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Membership):
            return NotImplemented
        return (self.members, self.dismissed) == (other.members, other.dismissed)

    def __hash__(self) -> int:
        return len(self.members)  # the same under every hash seed; few memberships exist at a time

    def __repr__(self) -> str:
        return f"Membership(members={self.members!r}, dismissed={self.dismissed!r})"

    def identities(self) -> tuple[ServerId, ...]:
        """The instances that are members, in order."""
        return self._identities

    def others(self, identity: ServerId) -> tuple[ServerId, ...]:
        """The instances that are members, in order, without `identity`."""
        known = self._others.get(identity)
        if known is None:
            known = self._others[identity] = tuple(i for i in self._identities if i != identity)
        return known

    def is_filled_by(self, identity: ServerId) -> bool:
        """Whether this instance is a member. The name alone is not enough."""
        return identity in self._identities

    def member(self, name: str) -> Member | None:
        """The member with this name, or None."""
        return next((member for member in self.members if member.name == name), None)


class MembershipPosition(NamedTuple):
    """What a server's own log says about its membership."""

    was_member: bool
    """Whether any membership in the server's log contained this instance. If so, and it is not a
    member now, it was vacated or removed.
    """
    membership_term: Term
    """The term of the server's latest membership entry, or 0."""
    membership_index: Index
    """The index of the server's latest membership entry, or 0."""


class Entry(NamedTuple):
    """One entry of the replicated log. Its index is its position."""

    term: Term
    kind: EntryKind
    data: bytes | Membership | Cluster | int | Skip
    """The content, which depends on the kind: the bytes of a command, a membership, the cluster
    that an OPEN entry opens, a feature level, a `Skip`, or empty for a NOOP.
    """


class SnapshotHead(NamedTuple):
    """Describes a snapshot: the state after all entries up to `index` (paper, section 7)."""

    index: Index  # type: ignore[assignment]  # hides tuple.index
    """The last entry that the snapshot includes."""
    term: Term
    """The term of the last entry that the snapshot includes."""
    membership: Membership
    """The latest membership up to `index`."""
    membership_index: Index
    membership_term: Term
    opened: Cluster | None
    """The cluster and recovery epoch that the latest OPEN entry up to `index` opened for clients;
    None if there is no such entry.
    """
    level: int = 0
    """The feature level of the log at `index`."""


NO_MEMBERSHIP: Final = Membership(())
NOTHING: Final = SnapshotHead(
    index=0, term=0, membership=NO_MEMBERSHIP, membership_index=0, membership_term=0, opened=None
)
"""The snapshot head that stands for no snapshot: `Log.base` of a log that begins with entry 1."""


class ObservedState(NamedTuple):
    """What a server observed of another one. All values are from the highest term observed."""

    term: Term
    voted_for: ServerId | None
    """The candidate for which the observed server voted in `term`; None if that is unknown."""
    match_index: Index
    """The last index that the observed server acknowledged to this server, if this server led
    `term`. Otherwise 0.
    """


NOTHING_SEEN: Final = ObservedState(0, None, 0)


class HardState(NamedTuple):
    """Persistent state of an instance, besides the log (paper, figure 2)."""

    current_term: Term
    voted_for: ServerId | None
