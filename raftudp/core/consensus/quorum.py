"""Calculation of quorums.

A quorum is a majority of *all* members. A vacant member (one whose instance was removed and not yet
replaced) counts in that total, but can't be part of a quorum.
"""

from collections.abc import Collection, Mapping
from itertools import repeat

from raftudp.core.consensus.vocabulary import Membership, ServerId


def quorum_size(membership: Membership) -> int:
    """The number of servers in a quorum. Vacant members count like the others."""
    return len(membership.members) // 2 + 1


def is_quorum(membership: Membership, identities: Collection[ServerId]) -> bool:
    """Whether these servers include a quorum of the membership. Other servers
    don't count.
    """
    present_count = sum(member in identities for member in membership.identities())
    return present_count >= quorum_size(membership)


def quorum_value(membership: Membership, values: Mapping[ServerId, int], absent: int) -> int:
    """The highest value that a quorum has reached.

    Vacant members and members that are not in `values` have the value `absent`. With match indexes,
    the result is the highest index that may be committed (paper, section 5.3). With rounds, it is
    the latest one that a quorum has answered. With times, it is when a quorum was last heard from.
    """
    reached = list(map(values.get, membership.identities(), repeat(absent)))
    vacant_count = len(membership.members) - len(reached)
    reached += [absent] * vacant_count
    reached.sort()
    return reached[-quorum_size(membership)]
