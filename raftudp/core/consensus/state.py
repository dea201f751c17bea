"""The complete mutable state of a server. It begins with the variables of the paper's figure 2.

Only `transitions` assigns `role`, `leadership`, `candidacy`, `current_term`, `voted_for` and
`cluster`. Invariants are documented at their fields and checked in `invariants`.
"""

from dataclasses import dataclass, field
from random import Random

from raftudp.core.congestion.path import NEVER as NEVER  # noqa: PLC0414  # exported
from raftudp.core.consensus.concern_state import (
    DiscoveryState,
    ElectionState,
    LevelState,
    QuorumLossState,
    ReplicationState,
    RollbackState,
    ShutdownState,
    SkippingState,
    SnapshotState,
    TimeoutState,
)
from raftudp.core.consensus.configuration import ServerConfiguration
from raftudp.core.consensus.log import Log
from raftudp.core.consensus.progress import Progress
from raftudp.core.consensus.role_state import Candidacy, Leadership
from raftudp.core.consensus.trace import Action, TraceEvent
from raftudp.core.consensus.vocabulary import (
    FIRST_EPOCH,
    Cluster,
    Index,
    Membership,
    MembershipPosition,
    Role,
    ServerId,
    Term,
)

NONCE_BITS = 62
"""The number of random bits in the nonce of a Challenge or a DiscoveryMessage."""
RELEASE_ELECTION_TIMEOUTS = 4
"""The number of election timeouts within which a server is expected to stop after it got permission
to. If it still answers later, the leader counts on it again.
"""
HEALTHY_DISK_LAG_US = 5_000_000
"""About how long a leader's disk may lack a committed entry while the leader still counts itself as
healthy. Under steady writes, a disk whose syncs take 2 s is up to 4 s behind.
"""


@dataclass(slots=True, kw_only=True)
class State:
    """The state of one server. All times are microseconds of the clock given to `Server.step`."""

    # Figure 2: persistent state on all servers
    current_term: Term = 0
    """currentTerm: the latest term that this server has seen."""
    voted_for: ServerId | None = None
    """votedFor: the candidate that got this server's vote in `current_term`, or None. Set at most
    once in a term.
    """
    log: Log = field(default_factory=Log)
    """log[]: the entries."""

    # Figure 2: volatile state on all servers
    commit_index: Index = 0
    """commitIndex: the last entry that is known to be committed. It never decreases."""
    delivered_index: Index = 0
    """lastApplied: committed entries up to here were given to the runtime, which applies them."""

    # Figure 2: volatile state on leaders
    leadership: Leadership | None = None
    """The state that only a leader has; None in other roles. The paper's nextIndex[] and
    matchIndex[] are `next_index` and `match_index` of each follower in `leadership.progress`.
    """

    # The role (figure 4)
    role: Role = Role.EMPTY
    leader: ServerId | None = None
    """The leader of `current_term`, if known."""
    candidacy: Candidacy | None = None
    """The state of this server's attempt to be elected. None unless the role is PRE_CANDIDATE or
    CANDIDATE.
    """

    # This instance and its cluster. `cluster` and `was_member` are persistent.
    identity: ServerId = field(init=False)
    """The identity from the configuration."""
    cluster: Cluster | None = None
    """The cluster of this instance. None if and only if the role is EMPTY."""
    was_member: bool = False
    """Whether any membership that was ever in the log, committed or not, contained this
    instance.
    """
    is_open: bool = False
    """Whether the cluster accepts clients: an OPEN entry for this recovery epoch is committed."""
    opened_at: Index = 0
    """The index of this epoch's committed OPEN entry. 0 if there is none, or if it came in a
    snapshot.
    """
    joined_members: set[ServerId] = field(default_factory=set)
    """The members from which a message of this cluster and epoch has arrived. The first membership
    need not be forwarded to them.
    """
    instance_ended: bool = False
    """This instance has ended. No more steps are allowed."""

    # One group for each concern
    election: ElectionState = field(default_factory=ElectionState)
    timeouts: TimeoutState = field(default_factory=TimeoutState)
    replication: ReplicationState = field(default_factory=ReplicationState)
    snapshots: SnapshotState = field(default_factory=SnapshotState)
    discovery: DiscoveryState = field(default_factory=DiscoveryState)
    quorum_loss: QuorumLossState = field(default_factory=QuorumLossState)
    rollback: RollbackState = field(default_factory=RollbackState)
    shutdown: ShutdownState = field(default_factory=ShutdownState)
    levels: LevelState = field(default_factory=LevelState)
    skipping: SkippingState = field(default_factory=SkippingState)

    # From the runtime, and for it
    configuration: ServerConfiguration
    random: Random
    trace: list[TraceEvent] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.identity = self.configuration.identity

    @property
    def as_leader(self) -> Leadership:
        """`leadership`, for code that only a leader runs."""
        assert self.leadership is not None, "this server is not the leader"
        return self.leadership

    @property
    def as_candidate(self) -> Candidacy:
        """`candidacy`, for code that only a pre-candidate or candidate runs."""
        assert self.candidacy is not None, "this server is not a candidate"
        return self.candidacy

    @property
    def membership(self) -> Membership:
        """The latest membership in the log. It is in force as soon as it is appended."""
        return self.log.membership

    @property
    def address(self) -> str:
        """The address of this server: `host:port`."""
        name = self.identity.name
        for peer, address in self.configuration.peers:
            if peer == name and address:
                return address

        member = self.membership.member(name)
        if member is None:
            return ""
        return member.address

    def address_of(self, server: ServerId) -> str:
        """The address of a member: `host:port`, or empty if unknown.

        An address that the member reported itself has priority, until the log changes its address.
        """
        if server == self.identity:
            return self.address
        member = self.membership.member(server.name)
        if member is None:
            return ""

        replaced, reported = self.discovery.reported_addresses.get(server, ("", ""))
        if replaced == member.address:
            return reported
        return member.address

    @property
    def is_new_cluster(self) -> bool:
        """Whether the cluster was created, and was neither opened nor recovered since."""
        cluster = self.cluster
        if cluster is None or self.log.opening(cluster) is not None:
            return False
        # A cluster that replaces a lost one has a later epoch too.
        return cluster.epoch == FIRST_EPOCH or not self.log.may_have_recovery()

    @property
    def floor(self) -> int:
        """The minimum feature level. When this server leads, it raises the log to at least this
        level.
        """
        return min(self.configuration.floor, self.configuration.level)

    @property
    def is_caught_up(self) -> bool:
        """Whether this server has all entries that are known to be committed."""
        return self.commit_index >= self.replication.reported_commit_index

    @property
    def membership_position(self) -> MembershipPosition:
        """What this server's log says about its own membership."""
        return MembershipPosition(
            self.was_member, self.log.membership_term, self.log.membership_index
        )

    @property
    def is_member(self) -> bool:
        """Whether this server is in the latest membership of its own log."""
        return self.membership.is_filled_by(self.configuration.identity)

    def is_healthy(self, identity: ServerId, since_us: int, asked_us: int = -NEVER) -> bool:
        """Whether this leader can count on a member for a quorum.

        A follower must have answered a recent round of messages, and hold all entries that were
        committed when that round was sent. A round is recent if it was sent at or after `asked_us`,
        and at or after `since_us` minus the follower's usual delay. A follower does not count while
        its permission to stop is in effect (`is_released`).

        The leader itself counts if its disk has the entries that were committed before `asked_us`,
        and is not far behind. Otherwise writes would wait for that disk once a follower is gone.
        """
        if identity == self.identity:
            return self.as_leader.disk_lag.since_us >= max(asked_us, since_us - HEALTHY_DISK_LAG_US)
        progress = self.as_leader.progress.get(identity)
        return (
            not self.is_released(identity)
            and progress is not None
            and progress.caught_up_us is not None
            and progress.caught_up_us >= max(asked_us, since_us - progress.delay_us)
        )

    def knows_membership(self, identity: ServerId) -> bool:
        """Whether a member is this leader, or has acknowledged the latest membership.

        Until then, a new member may take itself for a learner, which stops without permission.
        """
        if identity == self.identity:
            return True
        return self.as_leader.progress[identity].match_index >= self.log.membership_index

    def confirmed_members(self, asked_us: int, now_us: int) -> list[ServerId]:
        """The members that this leader counts when it decides on a stop, an addition or a removal.

        Each is caught up, has the latest membership, and has recently answered a round that was
        sent at or after `asked_us`.
        """
        since_us = now_us - self.configuration.election_timeout_us_minimum
        return [
            identity
            for identity in self.membership.identities()
            if self.is_healthy(identity, since_us, asked_us) and self.knows_membership(identity)
        ]

    def is_left_behind(self, follower: ServerId) -> bool:
        """Whether this follower is known not to support the committed feature level."""
        supported = self.as_leader.progress[follower].level
        return supported is not None and supported < self.log.level_at(self.commit_index)

    def is_answering(self, progress: Progress, now_us: int) -> bool:
        """Whether a follower has answered within an election timeout and its usual delay."""
        timeout_us = self.configuration.election_timeout_us_maximum + progress.delay_us
        return progress.last_heard_us is not None and progress.last_heard_us >= now_us - timeout_us

    def is_released(self, identity: ServerId) -> bool:
        """Whether this member has permission to stop, and so counts as stopped.

        If it still answers long after it got permission, it is still running.
        """
        released_us = self.as_leader.released.get(identity)
        if released_us is None:
            return False

        progress = self.as_leader.progress.get(identity)
        if progress is None or progress.last_heard_us is None:
            return True

        timeout_us = RELEASE_ELECTION_TIMEOUTS * self.configuration.election_timeout_us_maximum
        return progress.last_heard_us <= released_us + timeout_us

    def wants_to_stop(self, identity: ServerId) -> bool:
        """Whether this member waits for permission to stop, or `is_released`."""
        is_waiting = identity in self.as_leader.stopping and identity not in self.as_leader.released
        return is_waiting or self.is_released(identity)

    def others(self) -> tuple[ServerId, ...]:
        """The instances that are the other members of the latest membership, in order."""
        return self.log.membership.others(self.identity)

    def new_progress(self, follower: ServerId, next_index: Index) -> Progress:
        """The progress of a follower that this leader knows nothing about yet."""
        next_round = self.replication.round + 1
        progress = Progress(next_index, next_round, self.configuration.body_bytes)
        if (measured := self.replication.paths.get(follower.name)) is not None:
            progress.resize(measured, next_round)
        return progress

    def note(
        self,
        action: Action,
        other: ServerId | None = None,
        detail: str = "",
        index: Index | None = None,
    ) -> None:
        """Add a trace event."""
        where = self.log.last_index if index is None else index
        self.trace.append(TraceEvent(action, self.current_term, where, other, detail))
