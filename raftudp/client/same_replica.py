"""Decides whether an address that the client uses and a member's address are the same replica."""

from collections.abc import Iterable

from raftudp.core.consensus.vocabulary import Member
from raftudp.formats.wire.client_messages import LeaderHint
from raftudp.system.network.addresses import is_same_server


def is_same_replica(
    address: str, name: str | None, member: Member | LeaderHint, members: Iterable[Member]
) -> bool:
    """Whether `address` means `member`. A shorter or longer form of the member's address does so
    only if no other replica answers there and it matches no other member.

    `name` is that of the replica at `address`. With None, only the addresses decide. `members` is
    empty while the member list is unknown.
    """
    return address == member.address or (
        name in (None, member.name)
        and is_same_server(address, member.address)
        and not any(
            other.name != member.name and is_same_server(address, other.address)
            for other in members
        )
    )
