"""The largest status of a replica, and its parts."""

from raftudp.core.consensus.vocabulary import Cluster, Member, Membership
from raftudp.formats.wire import client_messages as w
from raftudp.limits import (
    ADDRESS_BYTES_MAXIMUM,
    INTEGER_MAXIMUM,
    MEMBERS_MAXIMUM,
    NAME_BYTES_MAXIMUM,
    STATUS_TEXT_BYTES_MAXIMUM,
)

ID = b"\xff" * 16
GREATEST = INTEGER_MAXIMUM
NAME = "n" * NAME_BYTES_MAXIMUM
ADDRESS = "h" * (ADDRESS_BYTES_MAXIMUM - 6) + ":65535"
CLUSTER = Cluster(ID, GREATEST, ID)


def membership_of(count: int, dismissed: int = 0) -> Membership:
    """A membership with this many of the largest slots and of the longest removed names."""
    return Membership(
        tuple(
            Member(f"{number:0{NAME_BYTES_MAXIMUM}}", ADDRESS, ID, vacated=ID)
            for number in range(count)
        ),
        tuple(f"{number:0{NAME_BYTES_MAXIMUM}}" for number in range(dismissed)),
    )


def largest_status() -> w.StatusAnswer:
    word = "w" * STATUS_TEXT_BYTES_MAXIMUM
    follower = w.Follower(NAME, GREATEST, GREATEST, GREATEST, GREATEST)
    return w.StatusAnswer(
        request=GREATEST,
        name=NAME,
        instance_id=ID,
        role=word,
        state=word,
        durability=word,
        term=GREATEST,
        leader=w.LeaderHint(NAME, ADDRESS),
        commit_index=GREATEST,
        last_applied=GREATEST,
        last_log_index=GREATEST,
        last_log_term=GREATEST,
        cluster=CLUSTER,
        uptime_s=GREATEST,
        version=word,
        membership=membership_of(MEMBERS_MAXIMUM),
        is_dismissed=True,
        is_open=True,
        followers=(follower,) * MEMBERS_MAXIMUM,
    )
