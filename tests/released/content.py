"""What both the released version and this one know by the same names: run with either."""

from __future__ import annotations

from raftudp.consensus.vocabulary import Cluster, Membership

CLUSTER = Cluster(b"c" * 16, 2, b"e" * 16)
"""The one that the datagrams are of."""


def plain(value: object) -> object:
    """A message's content as JSON has it; bytes as `hex:...`."""
    if isinstance(value, bytes):
        return "hex:" + value.hex()
    if isinstance(value, tuple):
        return [plain(one) for one in value]
    if isinstance(value, Membership):  # the recorded content has its caches too
        return [*map(plain, (value.members, value.dismissed, value.identities())), {}]
    return value
