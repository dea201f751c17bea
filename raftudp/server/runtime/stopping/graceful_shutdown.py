"""Decides when a replica that was told to stop may end, and what it does until then.

A leader hands over leadership first. A follower asks the leader for permission, and the leader
permits one stop after the other (`core.consensus.stop_permission`). A replica that does not come
back asks the leader to remove it from the membership instead. After a timeout the replica ends
without permission. A member without a disk waits longer, for as long as its end would lose the
quorum. See the table in raftudp/docs/reference/replicas.md#stopping-a-replica.
"""

from collections.abc import Collection
from typing import Final, NamedTuple

from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.quorum import quorum_size
from raftudp.core.consensus.vocabulary import Role
from raftudp.server.runtime.stopping.stop_intent import Intent

TRANSFER_INTERVAL_US: Final = 100_000
ANNOUNCEMENT_US: Final = 100_000
"""How long a stopping replica keeps running after it is allowed to end, to redirect its clients to
other replicas. Over UDP, clients would otherwise notice the end only by a timeout. One notice at
the end is not enough, because it would miss a watching client that is between two requests.
"""


class StopSettings(NamedTuple):
    """A replica's settings for `GracefulShutdown`."""

    timeout_us: int
    last_copy_timeout_us: int
    peers: Collection[str]

    def shutdown_for(self, intent: Intent, now_us: int, *, has_disk: bool) -> GracefulShutdown:
        """Create the shutdown of a replica that is told to stop at `now_us`."""
        peers = self.peers if intent.peers is None else intent.peers
        if not intent.waits:
            return GracefulShutdown(now_us, 0, leaves=intent.leaves, peers=peers)

        return GracefulShutdown(
            now_us,
            self.timeout_us,
            leaves=intent.leaves,
            peers=peers,
            keeps_data=has_disk,
            is_pod=intent.is_pod,
            last_copy_timeout_us=self.last_copy_timeout_us,
        )


class GracefulShutdown:
    """Decides when a stopping replica hands over leadership, and when it may end. The caller acts
    on these decisions.
    """

    def __init__(
        self,
        now_us: int,
        stop_timeout_us: int,
        *,
        leaves: bool,
        peers: Collection[str],
        keeps_data: bool = False,
        is_pod: bool = False,
        last_copy_timeout_us: int = 0,
    ) -> None:
        """`leaves`: the replica does not come back, so it must be removed from the membership.

        `peers`: the names of the other servers that are expected to be members. A sole member may
        end at once only if all of them were removed from the cluster, because after a recovery they
        may just not have rejoined yet.

        `keeps_data`: the replica has a disk, so its end loses no data.

        `is_pod`: `peers` are the other pods of the replica's StatefulSet.

        `last_copy_timeout_us`: how long the stop timeout is suspended while the quorum needs the
        data in the replica's memory, or needs the replica because other members have no pods.
        """
        self.leaves: Final = leaves
        self.began_us: Final = now_us
        self.timeout_us: Final = stop_timeout_us
        self._peers: Final = frozenset(peers)
        self._keeps_data: Final = keeps_data
        self._is_pod: Final = is_pod
        self._last_copy_until_us: Final = now_us + last_copy_timeout_us
        self.deadline_us = now_us + stop_timeout_us
        """The time at which the replica ends even without permission. `postpone_deadline` moves it
        while the cluster needs the replica.
        """
        self._transferred_us = now_us - TRANSFER_INTERVAL_US

    def postpone_deadline(self, status: ServerStatus, now_us: int) -> None:
        """Move the deadline while the cluster needs the replica, so that the stop timeout begins
        again once it does not. Call this before each `may_end`.
        """
        later_us = min(now_us + self.timeout_us, self._needed_until_us(status))
        self.deadline_us = max(self.deadline_us, later_us)

    def may_end(self, status: ServerStatus, now_us: int) -> bool:
        """Whether the process may end now. `status` is the server's current status."""
        return self.is_safe_to_end(status) or self.longest_wait_us(status, now_us) == 0

    def _needed_until_us(self, status: ServerStatus) -> int:
        """The time until which the stop timeout is suspended, if nothing changes."""
        if self._waits_longer(status):
            return self._last_copy_until_us
        return self.began_us

    def _waits_longer(self, status: ServerStatus) -> bool:
        """Whether the last-copy timeout applies now."""
        if self.members_without_pods(status):
            return True
        if self._keeps_data:
            return False

        has_spare_member = len(status.membership.members) > quorum_size(status.membership)
        can_third_join = self._is_pod and len(self._peers) >= 2
        if has_spare_member or can_third_join or self.leaves:
            return self._is_needed(status)

        # One or two members have no quorum without this one, however long it waits. So it waits
        # only to save the last copy of the data.
        return self.holds_last_copy(status)

    def should_announce_end(self, status: ServerStatus) -> bool:
        """Whether the replica may end, and other replicas go on serving its clients. It then runs
        for another `ANNOUNCEMENT_US`.
        """
        has_successor = status.role is not Role.LEADER and (self.leaves or bool(status.leader))
        return has_successor and self.is_safe_to_end(status)

    def members_without_pods(self, status: ServerStatus) -> list[str]:
        """Return the members that have no pod in the StatefulSet, if their absence means that a
        working cluster would lose its quorum without this replica. Otherwise the list is empty.

        The PodDisruptionBudget does not prevent such an eviction, because it counts only pods.
        """
        if not self._is_pod or self.leaves or status.leader is None:
            return []
        others = {member.name for member in status.membership.members} - {status.identity.name}
        is_needed = len(others & self._peers) < quorum_size(status.membership)
        return sorted(others - self._peers) if is_needed else []

    def holds_last_copy(self, status: ServerStatus) -> bool:
        """Whether this replica may have the only copy of its data: there is no leader, or this
        replica leads and no other member can take over.
        """
        return (status.leader is None or status.role is Role.LEADER) and self._is_needed(status)

    def _is_needed(self, status: ServerStatus) -> bool:
        """Whether this replica is a member with data, and the others can't continue without it."""
        holds_data = status.commit_index > 0 and status.membership.is_filled_by(status.identity)
        return holds_data and not self.is_safe_to_end(status)

    def is_safe_to_end(self, status: ServerStatus) -> bool:
        """Whether the other replicas can continue without this one."""
        membership = status.membership
        if status.cluster is None or not membership.is_filled_by(status.identity):
            return not self._may_be_listed(status)

        is_only_member = len(membership.identities()) == 1
        are_peers_removed = self._peers <= set(membership.dismissed)
        if is_only_member and are_peers_removed:
            return True

        # A replica may have asked for permission before it learned that it leaves.
        if self.leaves:
            return False
        return status.may_stop and status.role is not Role.LEADER

    def _may_be_listed(self, status: ServerStatus) -> bool:
        """Whether a replica that is leaving, and is not a voting member, may still be listed in the
        membership under its name.

        The leader makes such a replica a learner. The learner asks to be removed, and the leader
        tells it once it is no longer listed. An empty replica that has not heard of any cluster has
        nothing to remove.
        """
        if not self.leaves or status.is_quorum_lost or status.is_dismissed:
            return False
        if status.cluster is None:
            return status.cluster_seen is not None
        membership = status.membership
        is_known = membership.members and status.is_caught_up
        return not is_known or membership.member(status.identity.name) is not None

    def should_transfer_leadership(self, status: ServerStatus, now_us: int) -> bool:
        """Whether to ask now for a leadership transfer. It is repeated if no other server took
        over.
        """
        if status.role is not Role.LEADER or status.is_transferring:
            return False
        return now_us - self._transferred_us >= TRANSFER_INTERVAL_US

    def note_transfer(self, now_us: int) -> None:
        """Record that the replica has asked for a leadership transfer."""
        self._transferred_us = now_us

    def longest_wait_us(self, status: ServerStatus, now_us: int) -> int:
        """How long the replica still waits for the others if nothing changes."""
        return max(self.deadline_us, self._needed_until_us(status), now_us) - now_us
