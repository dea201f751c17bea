"""The possible changes of a membership. Each changes only one member.

See raftudp/core/consensus/README.md#rules-for-membership-changes.

No change replaces one instance by another in one step. So any two quorums of successive memberships
have a server in common. `membership_change` decides *when* a change is made.
"""

from collections.abc import Callable

from raftudp.core.consensus.vocabulary import Member, Membership, ServerId
from raftudp.limits import DISMISSED_MAXIMUM, MEMBERS_MAXIMUM


def vacated(membership: Membership, identity: ServerId) -> Membership:
    """VACATE: return the membership without the instance `identity`. Its member stays, as a vacant
    member, and records the instance ID in `vacated`.
    """
    assert membership.is_filled_by(identity)
    return _with(
        membership,
        identity.name,
        lambda member: member._replace(instance_id=None, vacated=identity.instance_id),
    )


def filled(membership: Membership, identity: ServerId, address: str) -> Membership:
    """FILL: put an instance into a vacant member. The instance must differ from the member's most
    recently vacated instance.
    """
    member = membership.member(identity.name)
    assert member is not None and member.instance_id is None, (
        "only a vacant member gets an instance"
    )
    assert member.vacated != identity.instance_id, "an instance never reappears after its VACATE"
    return _with(
        membership,
        identity.name,
        lambda member: member._replace(address=address, instance_id=identity.instance_id),
    )


def readdressed(membership: Membership, identity: ServerId, address: str) -> Membership:
    """Change the address of a member. All quorums stay the same."""
    assert membership.is_filled_by(identity)
    return _with(membership, identity.name, lambda member: member._replace(address=address))


def added(membership: Membership, identity: ServerId, address: str) -> Membership:
    """Add a new name together with its instance."""
    assert membership.member(identity.name) is None
    assert len(membership.members) < MEMBERS_MAXIMUM
    member = Member(identity.name, address, identity.instance_id)
    dismissed = allowed(membership, identity.name).dismissed
    return Membership((*membership.members, member), dismissed)


def removed(membership: Membership, name: str, *, is_dismissed: bool) -> Membership:
    """Return the membership without the member `name`. With `is_dismissed`, that name can't join
    again by itself. Only the latest `DISMISSED_MAXIMUM` such names are remembered.
    """
    members = tuple(member for member in membership.members if member.name != name)
    assert len(members) == len(membership.members) - 1 >= 1
    dismissed = allowed(membership, name).dismissed
    if is_dismissed:
        dismissed = (*dismissed, name)[-DISMISSED_MAXIMUM:]
    return Membership(members, dismissed)


def allowed(membership: Membership, name: str) -> Membership:
    """Allow a dismissed name to join again."""
    dismissed = tuple(other for other in membership.dismissed if other != name)
    return Membership(membership.members, dismissed)


def _with(membership: Membership, name: str, change: Callable[[Member], Member]) -> Membership:
    members = tuple(
        change(member) if member.name == name else member for member in membership.members
    )
    return Membership(members, membership.dismissed)
