"""A server's volatile state, grouped by topic, such as elections or replication. Every role has
this state, and it survives a change of role.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from raftudp.core.congestion.path import NEVER
from raftudp.core.consensus.incoming_entries import IncomingEntries
from raftudp.core.consensus.reorder_buffer import ReorderBuffer
from raftudp.core.consensus.snapshot_transfer import IncomingSnapshot
from raftudp.core.consensus.vocabulary import (
    Cluster,
    Index,
    ObservedState,
    ServerId,
    Term,
)


@dataclass(slots=True)
class ElectionState:
    """The election timer, and what else every role needs for elections."""

    timeout_us: int = 0
    """The current random timeout. A new one is chosen for each ballot and each change of role."""
    deadline_us: int = NEVER
    """When a pre-vote begins, unless a leader is heard first. NEVER for a leader."""
    heard_from_leader_us: int = -NEVER
    """When the last message of the current term's leader arrived."""
    asked_for_pre_vote: tuple[int, int] = (0, 0)
    """The term and the time of the latest request for a pre-vote. No rule depends on it."""
    is_saving_vote: bool = False
    """Term or vote are not durable yet. The election timer starts when they are."""
    ballot: int = 0
    """Counts the elections and pre-votes of this server."""


@dataclass(slots=True)
class TimeoutState:
    """The measurements to which `timeouts` adapts."""

    first_term: Term = 0
    """The term with which this process began."""
    pre_votes: dict[int, tuple[int, int]] = field(default_factory=dict)
    """The pre-votes since the last leader, by ballot: when each began, and how long its first
    answer took (or 0).
    """
    longest_silence: tuple[int, int] = (0, 0)
    """The longest recent wait for a quorum, also in earlier terms, and when it ended."""


@dataclass(slots=True)
class ReplicationState:
    """What a sender and a receiver of entries keep from one leader to the next."""

    round: int = 0
    """Counts the steps in which this process sent something as a leader, in all of its terms."""
    body_bytes: dict[str, int] = field(default_factory=dict)
    """The size of the largest message that fits into one datagram, by the peer's name, from the
    latest `PathMeasured`.
    """
    reported_commit_index: Index = 0
    """The highest index that a leader reported as committed. A server that has it knows the
    members.
    """
    reorder_buffer: ReorderBuffer = field(default_factory=ReorderBuffer)
    incoming_entries: IncomingEntries = field(default_factory=IncomingEntries)

    def drop_buffered(self) -> None:
        """Drop the early messages and the pieces of entries that are not in the log yet."""
        self.reorder_buffer.clear()
        self.incoming_entries.clear()


@dataclass(slots=True)
class SnapshotState:
    """The snapshot that this server receives, and the numbering of those that it sends."""

    incoming: IncomingSnapshot | None = None
    has_new_pieces: bool = False
    """Whether pieces arrived in this step and must be answered."""
    latest_cut_number: int = 0
    """The highest number that this server has given a snapshot in its messages."""


@dataclass(slots=True)
class DiscoveryState:
    """What `discovery` has learned about the other servers."""

    deadline_us: int = NEVER
    """The earliest time for the next discovery messages."""
    cluster_seen: Cluster | None = None
    """The cluster whose member answered this server while this server was empty."""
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
    reported_addresses: dict[ServerId, tuple[str, str]] = field(default_factory=dict)
    """Members that reported a new address: their address in the membership at that time, and
    the new one.
    """
    has_wrong_address: bool = False
    """The membership has a wrong address for this server. It sends discovery messages until that is
    corrected.
    """


@dataclass(slots=True)
class QuorumLossState:
    """The signs of a lost quorum that `discovery` has seen. A new leader makes them void."""

    replaced_members: dict[str, tuple[ServerId, int]] = field(default_factory=dict)
    """The members that have lost their data, by name. Each value is the other instance that now
    uses the name, and the time when it was last heard.
    """
    reported_us: int = -NEVER
    """When a member last reported that the quorum is lost."""
    is_lost: bool = False
    """The result of the check at the latest discovery message."""


@dataclass(slots=True)
class RollbackCheck:
    """The progress of a restarted server's check that its disk is not an old copy. The server asks
    the other members what they have observed of it.
    """

    nonce: int
    began_us: int
    answered: set[str] = field(default_factory=set)
    """The names of the members that answered."""
    vote_requested_us: int = NEVER
    """When the restarted server was first asked for a vote."""


@dataclass(slots=True)
class RollbackState:
    """What `rollback_detection` needs to recognise an old copy of a data directory."""

    is_resumed: bool = False
    """Whether this process continues an instance from disk."""
    check: RollbackCheck | None = None
    """The check in progress, if any. During it, this server neither starts elections nor votes."""
    observed_states: dict[ServerId, ObservedState] = field(default_factory=dict)
    """What this server observed of other members."""


@dataclass(slots=True)
class ShutdownState:
    """This server's own requests to leave the cluster or to stop."""

    is_leaving: bool = False
    """This server is removed by scaling down, and asks the leader to remove it."""
    leave_deadline_us: int = NEVER
    """When this server next asks the leader to remove it."""
    is_stopping: bool = False
    """This server will stop and be restarted later, and asks for permission."""
    may_stop: bool = False
    """The leader of the current term gave permission to stop."""
    stop_deadline_us: int = NEVER
    """When this server next asks for permission to stop."""


@dataclass(slots=True)
class LevelState:
    """Which servers are too old for a feature level."""

    too_old_peers: frozenset[str] = frozenset()
    """The names of the running servers whose version is too old. They come from the latest
    `TooOldPeersChanged`; a member is removed when a message from it is accepted.
    """
    too_old_reported: frozenset[str] = frozenset()
    """The names in `too_old_peers` that this server has reported as a leader."""
    left_behind_in: Cluster | None = None
    """The cluster and recovery epoch in which a leader has reported a committed feature level that
    this version does not support. None if that has not happened.
    """


@dataclass(slots=True)
class SkippingState:
    """How far a user's state machine has applied the log, and may apply it. Unused without one."""

    applied_index: Index = 0
    """The index of the last entry that the store has applied."""
    failed_index: Index = 0
    """The log index of the command for which the store has not enough memory; 0 if there is none.
    """
    decided_index: Index = 0
    """The index up to which a follower may apply the log. It is a commit index that a leader has
    reported and this server has reached, so the log has the SKIP entries of all commands up to it.
    """
    awaited_index: Index = 0
    """The commit index from a leader that becomes `decided_index` once this server's own commit
    index reaches it.
    """
