"""The commands that a leader proposes when times to live end."""

from raftudp.core.consensus.inputs import Input
from raftudp.server.replica.expiry import ttl_expiry


def proposals(expiry: ttl_expiry.TtlExpiry, now_us: int) -> list[Input]:
    return expiry.step(now_us)[0]
