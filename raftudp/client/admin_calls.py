"""Builds the requests that change servers or the cluster."""

from raftudp.client.requests import Administer
from raftudp.formats.wire.admin_messages import AddMember, RaiseLevel, RemoveMember, Stop, Transfer


def raise_level(level: int) -> Administer:
    return Administer(None, RaiseLevel(level))


def stop(address: str) -> Administer:
    return Administer(address, Stop())


def transfer(name: str | None) -> Administer:
    return Administer(None, Transfer(name or ""))


def remove_member(name: str) -> Administer:
    return Administer(None, RemoveMember(name))


def add_member(name: str) -> Administer:
    """Build the request that allows a removed server to join again."""
    return Administer(None, AddMember(name))
