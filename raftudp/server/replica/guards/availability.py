"""Decides whether a replica can serve a request in its present state."""

from collections.abc import Callable
from typing import Final, TypeAlias

from raftudp.core.consensus.lag import Lag
from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.server import Server
from raftudp.core.consensus.vocabulary import Cluster, Index, Role
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.feature_level import SERVING_LEVEL
from raftudp.formats.wire import client_messages as wire
from raftudp.formats.wire.client_messages import (
    Ask,
    Backup,
    LeaderHint,
    LifetimeRequest,
    Read,
    RefusalReason,
    Write,
)

WATCH_LAG_US_MAXIMUM: Final = 1_000_000
"""How long a follower may lack a committed entry before it refuses watches, so that their clients
move to another replica.
"""
NOBODY: Final = LeaderHint("", "")
OnStore: TypeAlias = (
    Write
    | Read
    | wire.RangePages
    | Ask
    | LifetimeRequest
    | Backup
    | wire.MemberBackup
    | wire.KeyspaceRead
    | wire.ChangesRequest
    | wire.RenewLeases
    | wire.BackupSaved
)
"""Requests that must name the replica's cluster and recovery epoch."""


class Availability:
    """Holds the server's latest status, and decides from it which client requests are refused."""

    def __init__(
        self,
        state_machine: ReplicatedState,
        status: ServerStatus,
        *,
        must_wait: Callable[[], bool],
        machine_stopped_at: Callable[[], Index],
    ) -> None:
        """`must_wait` returns whether revisions have yet to advance after a recovery.
        `machine_stopped_at` returns the index of the command for which the user's state machine
        lacks memory, or 0.
        """
        self._state_machine = state_machine
        self._must_wait = must_wait
        self._machine_stopped_at = machine_stopped_at
        self._lag = Lag()
        self._was_readable = state_machine.level >= SERVING_LEVEL and state_machine.keys_count > 0
        self._is_total_loss = False
        """Whether the marker file says that a cluster was created, and all replicas are empty."""
        self._is_behind = False
        """Whether this follower has lacked a committed entry for too long to serve watches."""
        self.note_status(status)

    def note_status(self, status: ServerStatus) -> None:
        """Store the server's new status, and update `leader` and `leads`."""
        self.status = status
        self.leader = leader_hint(status)
        self.leads = status.role is Role.LEADER

    def note_step(self, server: Server, now_us: int, *, is_total_loss: bool) -> bool:
        """Measure the server's lag after the core's steps, and record whether all data is lost.
        Returns whether this replica has just fallen too far behind to serve watches.
        """
        self._is_total_loss = is_total_loss

        was_behind = self._is_behind
        server.update_lag(self._lag, now_us)
        self._is_behind = now_us - self._lag.since_us >= WATCH_LAG_US_MAXIMUM
        return self._is_behind and not was_behind

    def note_changes(self) -> None:
        """Record whether the store may now serve stale reads and watches. Once it may, that
        holds even if all its keys are deleted."""
        self._was_readable = self._was_readable or self._is_readable()

    def serves(self, cluster: Cluster | None) -> bool:
        """Whether requests for `cluster` may skip the checks of `refusal_of`. They may if this
        replica belongs to that cluster, has a readable store, and supports the cluster's feature
        level.
        """
        is_own = cluster is not None and cluster == self.status.cluster
        return is_own and self._was_readable and not self.status.is_left_behind

    def refusal_of(self, request: OnStore, cluster: Cluster | None) -> RefusalReason | None:
        """Return the reason to refuse the whole request, or None if it may proceed.

        A request for another recovery epoch is refused. It may have been sent before a recovery,
        and its client may already have been told that the outcome is unknown
        (raftudp/client/README.md#recovery-epochs-and-lost-quorums).
        """
        if self.status.cluster not in (None, cluster):
            return RefusalReason.OTHER_EPOCH
        if self.loss is RefusalReason.TOTAL_LOSS:
            return RefusalReason.TOTAL_LOSS

        is_watch = isinstance(request, wire.ChangesRequest)
        if self.status.cluster is None:
            return RefusalReason.EMPTY if is_watch else None
        if self.status.is_left_behind and (is_watch or getattr(request, "stale", False)):
            return RefusalReason.NOT_LEADER  # after NOT_READY, clients would ask here again

        # Other reads wait for a read index, which only an open cluster with the floor gives.
        is_readable = self._was_readable or self._is_readable()
        if not is_readable and (is_watch or getattr(request, "stale", False)):
            return self.loss or RefusalReason.NOT_READY
        if type(request) is wire.Watch and self._is_too_early_for(request):
            return self.loss or RefusalReason.NOT_READY
        return self.loss if is_watch else None

    def _is_too_early_for(self, watch: wire.Watch) -> bool:
        # A client asks without a wait while it looks for a replica. A follower that is behind still
        # gives it changes then, because no other replica may have them any more.
        return (self._is_behind and watch.wait_ms > 0) or (watch.for_etcd and self._must_wait())

    def _is_readable(self) -> bool:
        """Whether the store may serve stale reads and watches.

        A new cluster may start by restoring a backup. So an empty store must not be read until the
        cluster has opened for clients.
        """
        state = self._state_machine
        status = self.status
        has_opened = status.is_open and state.last_applied >= status.opened_at
        return state.level >= SERVING_LEVEL and (has_opened or state.keys_count > 0)

    @property
    def loss(self) -> RefusalReason | None:
        """The reason why no server can lead until an administrator acts; None if there is none."""
        if self._is_total_loss and self.status.cluster is None:  # it may have been bound since
            return RefusalReason.TOTAL_LOSS
        return RefusalReason.QUORUM_LOST if self.status.is_quorum_lost else None

    def refusal_of_quiet(self) -> RefusalReason | None:
        """Return the reason to refuse watches that have no changes to report, or None if they may
        wait.

        Such watches are refused if this replica might not learn of new changes: it knows no leader
        (and so may be cut off), does not support the cluster's feature level, has a stopped state
        machine, or lags.
        """
        is_cut_off = self.status.leader is None or self.status.is_left_behind
        is_stalled = self._machine_stopped_at() > 0 or self._is_behind
        if is_cut_off or is_stalled:
            return self.loss or RefusalReason.NOT_READY
        return self.loss


def leader_hint(status: ServerStatus) -> LeaderHint:
    """The name and address of the leader. An empty server knows them from the servers that answered
    its discovery messages, if any did.
    """
    if status.leader is not None and status.leader_address:
        return LeaderHint(status.leader.name, status.leader_address)
    if status.cluster is None and status.leader_seen is not None:
        return LeaderHint(*status.leader_seen)
    return NOBODY
