"""The state that only a candidate or only a leader has.

`transitions` creates it when the server takes the role, and drops it as a whole when the role ends.
A field that must outlast the role belongs in `concern_state`.
"""

from collections import deque
from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import NamedTuple

from raftudp.core.congestion.path import NEVER
from raftudp.core.consensus.lag import Lag
from raftudp.core.consensus.outputs import Refusal
from raftudp.core.consensus.progress import Progress
from raftudp.core.consensus.vocabulary import (
    Index,
    ServerId,
)

ROUNDS_KEPT = 32_768
"""The number of recent rounds (steps in which messages were sent) whose sending time and commit
index a leader keeps. They cover seconds under the highest load.
"""


@dataclass(slots=True)
class Candidacy:
    """The attempt of a pre-candidate or candidate to be elected."""

    votes_granted: set[ServerId] = field(default_factory=set)
    """The members, including this server, whose pre-vote or vote is counted in the current
    attempt.
    """
    votes_answered: set[ServerId] = field(default_factory=set)
    resend_deadline_us: int = NEVER
    """When the request for a pre-vote or vote is next sent to the members that have not
    answered.
    """
    first_ballot: int = 0
    """The ballot number of this server's first pre-vote since it last became a pre-candidate.
    Answers to earlier ballots are ignored.
    """
    voted_us: int = 0
    """When this server last voted for itself."""
    votes_of_term: set[ServerId] = field(default_factory=set)
    """The members that had voted for this server when its election in this term timed out. A late
    vote can still complete the quorum. Empty unless the server went from candidate back to
    pre-candidate.
    """


class DiskProbe(NamedTuple):
    """A NOOP with which a leader tests whether its followers can save quickly, before it hands over
    because of its own disk. The defaults mean that there was no such test.
    """

    noop_index: Index = 0
    appended_us: int = -NEVER
    is_evaluated: bool = False
    """Whether the leader has already seen the NOOP saved. The result counts only at that moment,
    because another disk may hang afterwards.
    """


@dataclass(slots=True, kw_only=True)
class Leadership:
    """The state of a leader in one term."""

    # Replication
    progress: dict[ServerId, Progress]
    """The followers: the other members in the order of the latest membership, then the newcomers
    that are catching up.
    """
    first_index_of_term: Index
    """The index of the last entry that this leader appended at its election: its NOOP, or the LEVEL
    entry after it. Earlier entries are committed only together with this one.
    """
    persisted_index: Index = 0
    """The last index that the leader's storage reported as durable. The leader counts itself for a
    commit only up to here. It begins at 0, because a report from an earlier term may be about
    entries that were replaced.
    """
    disk_lag: Lag = field(default_factory=Lag)
    """Tracks how long the leader's own disk has lacked a committed entry. This can happen because a
    quorum of followers is enough for a commit.
    """
    saved_total_bytes: int = 0
    """`Log.total_bytes_at` of the last entry that the leader's disk had at the latest heartbeat. It
    is kept here, because that entry may be compacted while the disk hangs.
    """
    may_commit: bool = False
    """Whether the commit index must be calculated again, because a server has stored more entries
    or the membership has changed.
    """
    uncommitted_bytes: int = 0
    rounds_sent_us: deque[int] = field(default_factory=lambda: deque(maxlen=ROUNDS_KEPT))
    """When the latest rounds were sent. The last entry is for `ReplicationState.round`."""
    rounds_committed: deque[Index] = field(default_factory=lambda: deque(maxlen=ROUNDS_KEPT))
    """The commit index when each of the rounds in `rounds_sent_us` was sent."""
    heartbeat_deadline_us: int
    send_deadline_us: int = NEVER
    """The next time at which the leader may have something to send: pacing allows another datagram,
    a datagram counts as lost, an answer is late, or a new commit index is due.
    """
    own_snapshot: OwnSnapshot | None = None

    # The beginning and the end of the leadership
    elected_us: int
    quorum_heard_us: int
    """When a quorum was last heard from, as computed at the latest heartbeat. A pause of this
    process is added, so that it does not count as silence.
    """
    transfer: LeadershipTransfer | None = None
    disk_probe: DiskProbe = field(default_factory=DiskProbe)
    """This leader's latest test of its followers' disks."""

    # Reads
    unindexed_reads: list[Hashable] = field(default_factory=list)
    """The tokens of the reads that have no read index yet. They get one at the end of the step,
    once this leader has committed an entry of its own term.
    """
    waiting_reads: deque[WaitingRead] = field(default_factory=deque)
    read_deadline_us: int = NEVER
    """When all followers are asked to confirm the leadership for waiting reads, if only the fastest
    ones were asked so far; otherwise NEVER.
    """

    # Membership changes
    newcomers: dict[str, Newcomer] = field(default_factory=dict)
    """The servers that want to become members, by name. At most LEARNERS_MAXIMUM."""
    removals: dict[str, Removal] = field(default_factory=dict)
    """The pending removals of members, by name."""
    membership_tokens: list[Hashable] = field(default_factory=list)
    """Requests that are answered when the latest membership is committed."""
    unconfirmed_answers: list[UnconfirmedAnswer] = field(default_factory=list)
    """The answers to membership requests that need no change, oldest first. Each waits until a
    quorum confirms that this server still leads.
    """

    # Permission to stop
    stopping: dict[ServerId, int] = field(default_factory=dict)
    """Members that asked for permission to stop, and when. The time is `NEVER` for a member that
    has asked only while a membership was uncommitted: such a request only keeps the leader from
    handing over to it.
    """
    released: dict[ServerId, int] = field(default_factory=dict)
    """The members that got permission to stop, and when. The leader treats such a member as
    stopped, unless it has restarted or is still answering long after the permission.
    """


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
    """When the newcomer's latest discovery message arrived."""
    nonce: int = 0
    """The nonce of the unanswered challenge, or 0."""
    challenged_us: int = -NEVER
    """When the latest challenge was first sent."""
    repeated_us: int = -NEVER
    """When the latest challenge was last sent."""
    answered_after_us: int = 0
    """How long the answer to the latest challenge took."""
    delay_us: int = 0
    """The newcomer's usual response time, which extends the leader's timeouts for this newcomer. It
    is the shorter of the last two values of `answered_after_us`, so that a single delayed answer
    does not count.
    """
    proved_us: int = -NEVER
    """The latest time at which the newcomer is known to have been running: when the latest
    challenge that it answered was first sent.
    """
    first_proved_us: int = NEVER
    """When the first challenge that the newcomer answered was sent."""
    caught_up_us: int = NEVER
    """When the newcomer first had all committed entries; NEVER until then. It must answer one more
    challenge after this time.
    """
    is_duplicate_reported: bool = False
    """Whether it was already reported that two servers use the newcomer's name."""


@dataclass(slots=True)
class Removal:
    """A member that is to be removed."""

    requested_us: int
    deadline_us: int
    """When the removal is given up and `tokens` are refused."""
    is_dismissed: bool = False
    """Whether an administrator has requested the removal."""
    is_leaving: bool = False
    """Whether the server itself has requested it."""
    tokens: list[Hashable] = field(default_factory=list)


class OwnSnapshot(NamedTuple):
    """How much of the snapshot that this leader produces for its followers is ready to send."""

    snapshot: int
    index: Index  # type: ignore[assignment]  # hides tuple.index
    size_bytes: int
    piece_bytes_maximum: int
    is_complete: bool

    def pieces(self, piece_bytes: int) -> int:
        """How many pieces of this size are ready. Only the snapshot's last one may be shorter."""
        whole, rest_bytes = divmod(self.size_bytes, piece_bytes)
        if self.is_complete and rest_bytes > 0:
            return whole + 1
        return whole


class LeadershipTransfer(NamedTuple):
    """A leadership transfer in progress. The leader accepts no commands during it."""

    target: ServerId
    deadline_us: int
