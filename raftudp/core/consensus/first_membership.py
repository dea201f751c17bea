"""Creating a cluster: how an empty server gets its first membership.

See raftudp/core/consensus/MEMBERS.md#the-first-membership.

The first membership lists the instances that join the cluster. Members forward it to others that
may not have received it.
"""

from raftudp.core.consensus.log import entry_bytes
from raftudp.core.consensus.messages import FirstMembership
from raftudp.core.consensus.outputs import Refusal
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import (
    FIRST_TERM,
    Cluster,
    Entry,
    EntryKind,
    Membership,
    ServerId,
)


def message_to_forward(state: State) -> FirstMembership | None:
    """Return the message that forwards the cluster's first membership to other members.

    Returns None once the log was compacted. The membership is committed by then, and the remaining
    members join when they receive an AppendEntries.
    """
    if state.log.base.index or not state.log.last_index:
        return None
    (first,) = state.log.between(1, 1)
    return FirstMembership(first.data) if isinstance(first.data, Membership) else None


def join_refusal(state: State, cluster: Cluster, membership: Membership) -> Refusal | None:
    """Why this server can't join with this membership. None if it can, or already has.

    A membership is a single log entry, so it must fit into a datagram on every path.
    """
    if state.cluster is not None:
        return None if state.cluster == cluster else Refusal.ALREADY_BOUND
    entry = Entry(FIRST_TERM, EntryKind.MEMBERSHIP, membership)
    if entry_bytes(entry) > state.configuration.membership_bytes_maximum:
        return Refusal.TOO_LARGE
    if len({member.name for member in membership.members}) < len(membership.members):
        return Refusal.ALREADY_BOUND
    # A replica that restarted during `init` is a new instance. The membership names the old one,
    # which may have voted, so the new one must join like any replica that lost its data.
    return None if membership.is_filled_by(state.identity) else Refusal.ALREADY_BOUND


def not_joined(state: State) -> list[ServerId]:
    """Members that have not shown yet that they joined. The first membership is forwarded
    to them.
    """
    return [other for other in state.others() if other not in state.joined_members]
