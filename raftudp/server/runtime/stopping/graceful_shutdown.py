"""Decides when a replica that was told to stop may end, and what it does until then.

A leader hands over leadership first. A follower asks the leader for permission, and the leader
permits one stop after the other (`core.consensus.stop_permission`). A replica that does not come
back asks the leader to remove it from the membership instead. After a timeout the replica ends
without permission. A member without a disk waits longer, for as long as its end would lose the
quorum. If such a member was not removed in time, it asks for permission like any other. See
raftudp/docs/reference/replicas.md#stopping-a-replica.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple

from raftudp.common.sentences import Names
from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.quorum import quorum_size
from raftudp.core.consensus.vocabulary import Role
from raftudp.diagnosis.advice import BRING_BACK
from raftudp.diagnosis.evidence import UNHEARD_US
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
        may_have_only_copy = intent.waits and not has_disk
        return GracefulShutdown(
            now_us,
            self.timeout_us if intent.waits else 0,
            leaves=intent.leaves,
            peers=self.peers if intent.peers is None else intent.peers,
            last_copy_timeout_us=self.last_copy_timeout_us if may_have_only_copy else 0,
            missing_pods_timeout_us=0 if intent.peers is None else self.last_copy_timeout_us,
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
        last_copy_timeout_us: int = 0,
        missing_pods_timeout_us: int = 0,
    ) -> None:
        """`leaves`: the replica does not come back, so it must be removed from the membership.

        `peers`: the names of the other servers that are expected to be members. A sole member may
        end at once only if all of them were removed from the cluster, because after a recovery they
        may just not have rejoined yet.

        `last_copy_timeout_us`: how long the stop timeout is suspended while the replica's end would
        lose the quorum; for a replica without a disk.

        `missing_pods_timeout_us`: how long the stop timeout is suspended while the cluster needs
        this replica because other members have no pods. Set it only if `peers` are the other pods
        of a StatefulSet.
        """
        self.leaves: Final = leaves
        self.began_us: Final = now_us
        self.timeout_us: Final = stop_timeout_us
        self._peers: Final = frozenset(peers)
        self._last_copy_until_us: Final = now_us + last_copy_timeout_us
        self._missing_pods_timeout_us: Final = missing_pods_timeout_us
        self._deadline_us = now_us + stop_timeout_us
        self._transferred_us = now_us - TRANSFER_INTERVAL_US
        self._asks_permission = not leaves
        """Whether the replica has asked for permission to stop, and not only to be removed."""

    def may_end(self, status: ServerStatus, now_us: int) -> bool:
        """Whether the process may end now. `status` is the server's current status."""
        # Once the cluster no longer needs the replica, the stop timeout begins again.
        later_us = min(now_us + self.timeout_us, self._needed_until_us(status))
        self._deadline_us = max(self._deadline_us, later_us)

        return self._may_end_now(status) or self.longest_wait_us(status, now_us) == 0

    def should_ask_permission(self, now_us: int) -> bool:
        """Whether a leaving replica must now ask for permission to stop, because it was not removed
        within the stop timeout. This is true only once.
        """
        if self._asks_permission or now_us < self.began_us + self.timeout_us:
            return False

        self._asks_permission = True
        return True

    def _needed_until_us(self, status: ServerStatus) -> int:
        """The time until which the stop timeout is suspended, if nothing changes."""
        if self.members_without_pods(status):  # this applies also to a replica with a disk
            return self.began_us + self._missing_pods_timeout_us

        # One or two members have no quorum without this one, unless it is removed. So one that will
        # come back waits only to save the last copy of the data.
        has_spare_member = len(status.membership.members) > quorum_size(status.membership)
        can_wait_help = has_spare_member or self.leaves
        waits = self._is_needed(status) if can_wait_help else self.holds_last_copy(status)
        return self._last_copy_until_us if waits else self.began_us

    def should_announce_end(self, status: ServerStatus) -> bool:
        """Whether the replica may end, and other replicas go on serving its clients. It then runs
        for another `ANNOUNCEMENT_US`.
        """
        has_successor = status.role is not Role.LEADER and (self.leaves or bool(status.leader))
        return has_successor and self._may_end_now(status)

    def members_without_pods(self, status: ServerStatus) -> list[str]:
        """Return the members that have no pod in the StatefulSet, if their absence means that a
        working cluster would lose its quorum without this replica. Otherwise the list is empty.

        The PodDisruptionBudget does not prevent such an eviction, because it counts only pods.
        """
        if not self._missing_pods_timeout_us or self.leaves or status.leader is None:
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
        return holds_data and not self._may_end_now(status)

    def _may_end_now(self, status: ServerStatus) -> bool:
        """Whether the process may end now: the other replicas can continue without this one."""
        keeps_data = status.cluster is None or self._last_copy_until_us == self.began_us
        if status.too_old_members and status.leader is None and keeps_data:
            return True  # the others run without it already, and can't permit the stop
        if status.cluster is None or not status.membership.is_filled_by(status.identity):
            return not self._may_be_listed(status)
        membership = status.membership
        is_alone = len(membership.identities()) == 1 and self._peers <= set(membership.dismissed)
        is_permitted = status.may_stop and status.role is not Role.LEADER and self._asks_permission
        return is_alone or is_permitted

    def what_it_waits_for(self, status: ServerStatus) -> str | None:
        """Describe, for the log, why the replica can't end safely yet. Returns None if it may
        end.
        """
        if self._may_end_now(status):
            return None

        if missing := self.members_without_pods(status):
            return (
                "the cluster would stop without this replica, because these members have no pods:"
                f" {', '.join(missing)}. Scale the StatefulSet up until it has them"
            )
        if status.role is Role.LEADER:
            reason = "no other member could take over leadership: each is down, behind or stopping"
            return reason + _way_out(status)
        if self.leaves:
            return (
                "this replica can be removed from the cluster only while all other members run. If"
                f" it ends without being removed, {self.later_removal(status)}{_way_out(status)}"
            )
        if status.leader is None:
            return "there is no leader, and only a leader can permit the stop"
        return "without this replica, no majority of the members has all data" + _way_out(status)

    def later_removal(self, status: ServerStatus) -> str:
        """Say how to remove this replica from the cluster after its end."""
        # `member remove` would bar the name from a later scale-up.
        is_pod = bool(self._missing_pods_timeout_us and self._peers)
        if is_pod:
            return "scale up and down again"
        return (
            f"run 'member remove {status.identity.name}' in the shell when all others are running"
        )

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
        if (
            status.role is not Role.LEADER
            or status.is_transferring
            or now_us - self._transferred_us < TRANSFER_INTERVAL_US
        ):
            return False
        self._transferred_us = now_us
        return True

    @property
    def deadline_us(self) -> int:
        """The time at which the replica ends even without permission. `may_end` postpones it while
        the cluster needs the replica.
        """
        return self._deadline_us

    def longest_wait_us(self, status: ServerStatus, now_us: int) -> int:
        """How long the replica still waits for the others if nothing changes."""
        return max(self._deadline_us, self._needed_until_us(status), now_us) - now_us


def _way_out(status: ServerStatus) -> str:
    """Name the members whose return would let this replica end, as further sentences. Empty if
    there are none.
    """
    # A follower hears only its leader, so it can't tell which of several other followers is down.
    present = {status.identity.name, *([status.leader.name] if status.leader else [])}
    present |= {
        one.name
        for one in status.followers
        if one.last_heard_us is not None and one.last_heard_us <= UNHEARD_US
    }
    names = Names(one.name for one in status.membership.members if one.name not in present)
    if not names:
        return ""

    if len(names) > 1 and status.role is not Role.LEADER:
        awaited = f"those of {names} that are down or behind, which `raftudp why` names"
    else:
        awaited = f"{names}"
    text = f". It waits for {awaited}. {BRING_BACK.format(awaited=names)}"

    # A follower gets no answer either if its own request is lost on the way.
    if status.role is not Role.LEADER and status.leader is not None:
        text += (
            ". If all members run, the datagrams of this replica may get lost: check the network"
            f" from it to {status.leader.name}"
        )
    return text
