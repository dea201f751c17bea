"""Relates the addresses that the client uses to the replicas that they should lead to."""

from collections.abc import Iterable
from typing import Self

from raftudp.core.consensus.vocabulary import Member
from raftudp.formats.wire.client_messages import LeaderHint
from raftudp.system.network.addresses import is_same_server


class ReplicaAddress(str):
    """The `HOST:PORT` at which the replica `name` is expected. A request to it accepts an answer
    only from that replica, because the replica behind an address can change.

    It is a string, so that it passes through the public methods that take an address, and through
    their overrides in subclasses.
    """

    name: str | None

    def __new__(cls, address: str, name: str | None = None) -> Self:
        """Create the address. If `name` is None, any replica may answer."""
        created = super().__new__(cls, address)
        created.name = name
        return created


def is_same_replica(
    address: str, name: str | None, member: Member | LeaderHint, members: Iterable[Member]
) -> bool:
    """Whether `address` means `member`. A shorter or longer form of the member's address does so
    only if no other replica answers there and it matches no other member.

    `name` is that of the replica at `address`. With None, only the addresses decide. `members` is
    empty while the member list is unknown.
    """
    if address == member.address:
        return True
    if name not in (None, member.name) or not is_same_server(address, member.address):
        return False

    others = (other for other in members if other.name != member.name)
    return not any(is_same_server(address, other.address) for other in others)
