"""The complete mutable state of a server, named as in figure 2 of the paper.

Only `transitions` assigns `role`, `current_term`, `voted_for` and `cluster`. Each other module
changes the fields of its own section. Invariants are documented at their fields and checked in
`invariants`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable
from dataclasses import dataclass, field
from random import Random
from typing import NamedTuple

from raftudp.congestion.path import NEVER as NEVER  # noqa: PLC0414  # exported
from raftudp.consensus.incoming_entries import IncomingEntries
from raftudp.consensus.log import Log
from raftudp.consensus.outputs import Refusal
from raftudp.consensus.progress import Progress
from raftudp.consensus.reorder_buffer import ReorderBuffer
from raftudp.consensus.snapshot_transfer import IncomingSnapshot
from raftudp.consensus.trace import Action, TraceEvent
from raftudp.consensus.vocabulary import (
    FIRST_EPOCH,
    Cluster,
    Index,
    Membership,
    MembershipPosition,
    ObservedState,
    Role,
    ServerId,
    Term,
)
from raftudp.feature_level import FLOOR, LEVEL_SUPPORTED
from raftudp.limits import APPEND_ENTRIES_OVERHEAD_BYTES

DISCOVERY_INTERVAL_HEARTBEATS = 5
NONCE_BITS = 62
"""The size of the random numbers that identify a question."""
ROUNDS_KEPT = 32_768
"""A leader knows when so many of its latest rounds were sent: seconds under the highest load."""
RELEASE_ELECTION_TIMEOUTS = 4
"""A server that got permission to stop has stopped after this time."""


class ServerConfiguration(NamedTuple):
    """The settings of a server."""

    identity: ServerId
    peers: tuple[tuple[str, str], ...]
    """Name and `host:port` of every expected replica, including this one."""
    body_bytes: int
    """The largest encoded message that fits into a datagram to a peer, until `PathMeasured`."""
    heartbeat_ms: int = 50
    election_timeout_ms_minimum: int = 300
    election_timeout_ms_maximum: int = 600
    level: int = LEVEL_SUPPORTED
    """The highest feature level that this server supports. Only tests change it."""
    machine: int = 0
    """Identifies the user's own state machine that this server runs (`machine_number`); 0 if there
    is none.
    """
    commit_notice_us: int = 3_000
    """How long a leader waits for other entries before it sends a new commit index alone. 0: until
    the next heartbeat, for scripts that name each message.
    """
    membership_bytes: int = 0
    """The largest message with a membership, if that is more than `body_bytes`. It is never cut."""
    floor: int = FLOOR
    """A leader raises its log to this level, or to `level` if that is lower. Only tests change it.
    """

    @property
    def membership_bytes_maximum(self) -> int:
        """The largest `log.entry_bytes` of a membership."""
        return max(self.body_bytes, self.membership_bytes) - APPEND_ENTRIES_OVERHEAD_BYTES

    @property
    def heartbeat_us(self) -> int:
        """The heartbeat interval in microseconds."""
        return self.heartbeat_ms * 1_000

    @property
    def discovery_interval_us(self) -> int:
        """How often a server without a leader sends discovery messages, in microseconds."""
        return DISCOVERY_INTERVAL_HEARTBEATS * self.heartbeat_us

    @property
    def election_timeout_us_minimum(self) -> int:
        """The shortest election timeout in microseconds."""
        return self.election_timeout_ms_minimum * 1_000

    @property
    def election_timeout_us_maximum(self) -> int:
        """The longest election timeout in microseconds."""
        return self.election_timeout_ms_maximum * 1_000


class WaitingRead(NamedTuple):
    """A read that waits until a quorum has answered `round` (dissertation, section 6.4)."""

    token: Hashable
    read_index: Index
    round: int


class UnconfirmedAnswer(NamedTuple):
    """The answer to an administrator's request that needs no change of the membership.

    It is valid once a quorum has answered `round`. Until then, another leader may have changed the
    membership.
    """

    token: Hashable
    refusal: Refusal | None
    round: int


@dataclass(slots=True)
class Newcomer:
    """A server that wants to become a member, as the leader knows it. There is one for
    each name.
    """

    identity: ServerId
    address: str
    discovered_us: int
    """When its latest discovery message arrived."""
    nonce: int = 0
    """The nonce of the unanswered challenge, or 0."""
    challenged_us: int = -NEVER
    """When the latest challenge was first sent."""
    repeated_us: int = -NEVER
    """When it was last sent."""
    answered_after_us: int = 0
    """How long the answer to the latest challenge took."""
    delay_us: int = 0
    """The shorter of the last two such times. One late answer may have been held somewhere."""
    proved_us: int = -NEVER
    """When the latest challenge that it answered was sent."""
    first_proved_us: int = NEVER
    """When the first challenge that it answered was sent."""
    caught_up_us: int = NEVER
    """Since when it has all committed entries. It is challenged once more after this time."""
    is_duplicate_reported: bool = False
    """Whether it was already reported that two servers use its name."""


@dataclass(slots=True)
class Removal:
    """A member that is to be removed."""

    requested_us: int
    deadline_us: int
    """When the removal is given up and `tokens` are refused."""
    is_dismissed: bool
    """True if an administrator requested it, false if the server leaves by itself."""
    tokens: list[Hashable] = field(default_factory=list)


@dataclass(slots=True)
class RollbackCheck:
    """The questions of a server that was restarted from disk: what have others observed of it?"""

    nonce: int
    began_us: int
    answered: set[str] = field(default_factory=set)
    """The names of the members that answered."""
    vote_requested_us: int = NEVER
    """When it was first asked for a vote."""


class OwnSnapshot(NamedTuple):
    """The progress of the runtime's own snapshot."""

    snapshot: int
    index: Index  # type: ignore[assignment]  # hides tuple.index
    size_bytes: int
    piece_bytes_maximum: int
    is_complete: bool

    def pieces(self, piece_bytes: int) -> int:
        """How many pieces of this size are ready. Only the snapshot's last one may be shorter."""
        whole, rest_bytes = divmod(self.size_bytes, piece_bytes)
        return whole + (self.is_complete and rest_bytes > 0)


class LeadershipTransfer(NamedTuple):
    """A leadership transfer in progress. The leader accepts no commands during it."""

    target: ServerId
    deadline_us: int


@dataclass(slots=True)
class State:
    """The state of one server. All times are microseconds of the clock given to `Server.step`."""

    configuration: ServerConfiguration
    random: Random

    # Persistent, together with the log, as long as the instance exists
    cluster: Cluster | None = None
    """None if and only if the role is EMPTY."""
    instance_ended: bool = False
    """This instance has ended. No more steps are allowed."""
    current_term: Term = 0
    voted_for: ServerId | None = None
    """Set at most once in a term."""
    log: Log = field(default_factory=Log)
    was_member: bool = False
    """Whether any membership in the log, committed or not, contained this instance."""

    # Volatile, on all servers
    role: Role = Role.EMPTY
    leader: ServerId | None = None
    """The leader of `current_term`, if known."""
    commit_index: Index = 0
    """Never decreases, and is at most the last index of the log."""
    delivered_index: Index = 0
    """Committed entries up to here were given to the runtime."""
    is_open: bool = False
    """Whether a committed OPEN entry names this epoch."""
    opened_at: Index = 0
    """The index of that entry. 0 if there is none, or if it came in a snapshot."""
    reported_commit_index: Index = 0
    """The highest index that a leader reported as committed. A server that has it knows the
    members.
    """
    applied_index: Index = 0
    """The store has applied the log up to here. This and the next three are only used with a user's
    state machine (`consensus.skipping`).
    """
    failed_index: Index = 0
    """The command for which the store has not enough memory; 0 if there is none."""
    decided_index: Index = 0
    """A reported commit index that this server has reached. The log has the SKIP entries of all
    commands up to here.
    """
    awaited_index: Index = 0
    """The next `decided_index`."""
    election_timeout_us: int = 0
    """The current random timeout. A new one is chosen for each ballot and each change of role."""
    election_deadline_us: int = NEVER
    heard_from_leader_us: int = -NEVER
    """When the last message of the current term's leader arrived."""
    is_saving_vote: bool = False
    """Term or vote are not durable yet. The election timer starts when they are."""
    candidate_since_us: int = 0
    """When it last voted for itself."""
    first_term: Term = 0
    """The term with which this process began."""
    body_bytes: dict[str, int] = field(default_factory=dict)
    """The latest `PathMeasured` for each name."""
    too_old_peers: frozenset[str] = frozenset()
    """The latest `TooOldPeersChanged`."""
    too_old_reported: frozenset[str] = frozenset()
    """Those of them that this server has reported as a leader."""
    left_behind_in: Cluster | None = None
    """The recovery epoch whose committed level this version does not support, if any."""

    # Volatile, on followers
    reorder_buffer: ReorderBuffer = field(default_factory=ReorderBuffer)
    incoming_entries: IncomingEntries = field(default_factory=IncomingEntries)
    incoming: IncomingSnapshot | None = None
    has_new_pieces: bool = False
    """Whether pieces arrived in this step and must be answered."""

    # Volatile, on candidates and pre-candidates
    ballot: int = 0
    """Counts the elections and pre-votes of this server."""
    first_ballot: int = 0
    """The first of the pre-votes that this server has begun in a row, without another role."""
    votes_granted: set[ServerId] = field(default_factory=set)
    """Only members of the latest membership. Each vote is for these ballots, or for the term."""
    votes_of_term: set[ServerId] = field(default_factory=set)
    """For a pre-candidate that was a candidate of this term until its timeout: the votes that it
    had then. Otherwise empty.
    """
    votes_answered: set[ServerId] = field(default_factory=set)
    resend_deadline_us: int = NEVER
    pre_votes: dict[int, tuple[int, int]] = field(default_factory=dict)
    """The pre-votes since the last leader, by ballot: when each began, and how long its first
    answer took (or 0).
    """

    # Volatile, on leaders
    progress: dict[ServerId, Progress] = field(default_factory=dict)
    """The followers: the other members in the order of the latest membership, then the newcomers
    that are catching up.
    """
    round: int = 0
    """Counts the steps in which the leader sent something. Never decreases in one process."""
    rounds_sent_us: deque[int] = field(default_factory=lambda: deque(maxlen=ROUNDS_KEPT))
    """When the latest rounds were sent. The last entry is for `round`."""
    rounds_committed: deque[Index] = field(default_factory=lambda: deque(maxlen=ROUNDS_KEPT))
    """The commit index when each of these rounds was sent."""
    heartbeat_deadline_us: int = NEVER
    send_deadline_us: int = NEVER
    """When the pace of a path allows more, or a datagram counts as lost."""
    leading_since_us: int = 0
    quorum_heard_us: int = 0
    """Since when a quorum had answered, at the latest heartbeat. Pauses of the process move it."""
    longest_silence: tuple[int, int] = (0, 0)
    """The longest recent wait for a quorum, also in earlier terms, and when it ended."""
    first_index_of_term: Index = 0
    """The index of this leader's NOOP, or of the entry after it that raises the level to the floor.
    Earlier entries are committed only together with it.
    """
    persisted_index: Index = 0
    """The leader counts itself only up to this index."""
    may_commit: bool = False
    """Whether a server acknowledged new entries since the commit index was calculated."""
    uncommitted_bytes: int = 0
    unindexed_reads: list[Hashable] = field(default_factory=list)
    """Reads that arrived before this leader committed an entry of its own term."""
    waiting_reads: deque[WaitingRead] = field(default_factory=deque)
    read_deadline_us: int = NEVER
    """When reads that still wait get a round to all followers, after one to a quorum."""
    transfer: LeadershipTransfer | None = None
    newcomers: dict[str, Newcomer] = field(default_factory=dict)
    """By name. At most LEARNERS_MAXIMUM."""
    removals: dict[str, Removal] = field(default_factory=dict)
    """By name. Only members."""
    membership_tokens: list[Hashable] = field(default_factory=list)
    """Requests that are answered when the latest membership is committed."""
    unconfirmed_answers: list[UnconfirmedAnswer] = field(default_factory=list)
    """In order of their rounds."""
    latest_cut_number: int = 0
    """The highest number that this server has given a snapshot in its messages."""
    own_snapshot: OwnSnapshot | None = None
    stopping: dict[ServerId, int] = field(default_factory=dict)
    """Members that asked for permission to stop, and when."""
    released: dict[ServerId, int] = field(default_factory=dict)
    """Members that got permission to stop, and when. The leader does not count on them any more."""

    # Volatile, for discovery, leaving and stopping
    discovery_deadline_us: int = NEVER
    is_leaving: bool = False
    """This server is removed by scaling down, and asks the leader to remove it."""
    leave_deadline_us: int = NEVER
    """When it asks the leader again."""
    is_stopping: bool = False
    """This server will stop and be restarted later, and asks for permission."""
    may_stop: bool = False
    """The leader of the current term gave permission to stop."""
    stop_deadline_us: int = NEVER
    cluster_seen: Cluster | None = None
    """For an empty server: the cluster whose member answered it."""
    leader_seen: tuple[str, str] | None = None
    """Name and `host:port` of the leader, as reported by a member."""
    is_dismissed: bool = False
    """A member reported that an administrator removed this name."""
    empty_heard_us: dict[str, int] = field(default_factory=dict)
    """When an empty server last sent a discovery message, by expected name."""
    members_heard_us: dict[str, int] = field(default_factory=dict)
    """When a server of a cluster last sent a discovery message to this server while it had no
    leader, by name.
    """
    replaced_members: dict[str, tuple[ServerId, int]] = field(default_factory=dict)
    """Servers that use a member's name but are not its instance, by name, and when they were last
    heard.

    The instance of that member has lost its data.
    """
    reported_lost_us: int = -NEVER
    """When a member last reported that the quorum is lost."""
    is_quorum_lost: bool = False
    """The result of the check at the latest discovery message."""
    is_resumed: bool = False
    """Whether this process continues an instance from disk."""
    rollback_check: RollbackCheck | None = None
    """While it is set, this server neither starts elections nor votes."""
    observed_states: dict[ServerId, ObservedState] = field(default_factory=dict)
    """What this server observed of other members."""
    reported_addresses: dict[ServerId, tuple[str, str]] = field(default_factory=dict)
    """Members that reported a new address: their address in the membership at that time, and
    the new one.
    """
    has_wrong_address: bool = False
    """The membership has a wrong address for this server. It sends discovery messages until that is
    corrected.
    """
    joined_members: set[ServerId] = field(default_factory=set)
    """Members that have shown that they joined this cluster."""

    trace: list[TraceEvent] = field(default_factory=list)

    identity: ServerId = field(init=False)
    """The identity from the configuration, stored here for speed."""

    def __post_init__(self) -> None:
        self.identity = self.configuration.identity

    @property
    def membership(self) -> Membership:
        """The latest membership in the log. It is in force as soon as it is appended."""
        return self.log.membership

    @property
    def address(self) -> str:
        """The address of this server: `host:port`."""
        name = self.identity.name
        expected = next((address for peer, address in self.configuration.peers if peer == name), "")
        member = self.membership.member(name)
        return expected or (member.address if member is not None else "")

    def address_of(self, server: ServerId) -> str:
        """The address of a member: `host:port`, or empty if unknown.

        An address that the member reported itself has priority, until the log changes its address.
        """
        if server == self.identity:
            return self.address
        member = self.membership.member(server.name)
        if member is None:
            return ""
        before, told = self.reported_addresses.get(server, ("", ""))
        return told if before == member.address else member.address

    @property
    def is_new_cluster(self) -> bool:
        """Whether the cluster was created, and its log has no OPEN entry yet."""
        cluster = self.cluster
        if cluster is None:
            return False
        return cluster.epoch == FIRST_EPOCH and self.log.opening(cluster) is None

    @property
    def floor(self) -> int:
        """The lowest feature level that the log has while this server leads."""
        return min(self.configuration.floor, self.configuration.level)

    @property
    def is_caught_up(self) -> bool:
        """Whether this server has all entries that are known to be committed."""
        return self.commit_index >= self.reported_commit_index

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
        """Whether this leader can count on a member.

        It must have answered a round, and have had all entries committed then. That round was sent
        at or after `asked_us`, and at or after `since_us` less the member's usual delay. It must
        not have permission to stop.
        """
        if identity == self.identity:
            return True
        progress = self.progress.get(identity)
        return (
            not self.is_released(identity)
            and progress is not None
            and progress.caught_up_us is not None
            and progress.caught_up_us >= max(asked_us, since_us - progress.delay_us)
        )

    def is_left_behind(self, follower: ServerId) -> bool:
        """Whether this follower has said that it does not support the committed feature level."""
        supported = self.progress[follower].level
        return supported is not None and supported < self.log.level_at(self.commit_index)

    def is_answering(self, progress: Progress, now_us: int) -> bool:
        """Whether a follower has answered within an election timeout and its usual delay."""
        timeout_us = self.configuration.election_timeout_us_maximum + progress.delay_us
        return progress.last_heard_us is not None and progress.last_heard_us >= now_us - timeout_us

    def is_released(self, identity: ServerId) -> bool:
        """Whether this member has permission to stop and seems to have stopped.

        If it still answers long after it got permission, it is still running.
        """
        released_us = self.released.get(identity)
        if released_us is None:
            return False
        progress = self.progress.get(identity)
        heard_us = None if progress is None else progress.last_heard_us
        timeout_us = RELEASE_ELECTION_TIMEOUTS * self.configuration.election_timeout_us_maximum
        return heard_us is None or heard_us <= released_us + timeout_us

    def wants_to_stop(self, identity: ServerId) -> bool:
        """Whether this member waits for permission to stop, or `is_released`."""
        is_waiting = identity in self.stopping and identity not in self.released
        return is_waiting or self.is_released(identity)

    def others(self) -> tuple[ServerId, ...]:
        """The instances that are the other members of the latest membership, in order."""
        return self.log.membership.others(self.identity)

    def new_progress(self, follower: ServerId, next_index: Index) -> Progress:
        """The progress of a follower that this leader knows nothing about yet."""
        body_bytes = self.body_bytes.get(follower.name, self.configuration.body_bytes)
        return Progress(next_index, self.round + 1, body_bytes)

    def draw_election_timeout(self) -> None:
        """Choose a new random election timeout (section 5.2)."""
        configuration = self.configuration
        self.election_timeout_us = self.random.randint(
            configuration.election_timeout_us_minimum, configuration.election_timeout_us_maximum
        )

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
