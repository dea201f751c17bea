"""A leader reports long waits for commits and followers, and none of those of a busy cluster."""

from raftudp.core.consensus.outputs import FollowerStatus, ServerStatus
from raftudp.core.consensus.vocabulary import Role
from raftudp.server.runtime.status.leader_waits import LeaderWaits, LongWaits
from tests.in_memory_cluster import InMemoryCluster

SECOND_US = 1_000_000
STATUS = InMemoryCluster(1).nodes["ss-0"].replica.latest_status


def leader(last: int, commit: int, slowest: int, heard_us: int = 0) -> ServerStatus:
    followers = (
        FollowerStatus("ss-1", commit, last - commit, 0, 0),
        FollowerStatus("ss-2", slowest, last - slowest, 0, heard_us),
    )
    return STATUS._replace(
        role=Role.LEADER, last_log_index=last, commit_index=commit, followers=followers
    )


def test_a_busy_cluster_has_no_long_waits() -> None:
    waits = LeaderWaits()
    for step in range(1, 10):
        assert waits.update(leader(step + 1, step, step - 1), step * SECOND_US) == LongWaits()


def test_the_wait_for_a_commit_begins_with_the_write() -> None:
    waits = LeaderWaits()
    assert waits.update(leader(4, 4, 4), 0) == LongWaits()
    assert waits.update(leader(5, 4, 4), 60 * SECOND_US) == LongWaits()
    assert waits.update(leader(6, 4, 4), 63 * SECOND_US) == LongWaits(3 * SECOND_US)
    assert waits.update(leader(6, 5, 5), 64 * SECOND_US) == LongWaits()


def test_a_follower_is_behind_only_while_it_answers() -> None:
    waits = LeaderWaits()
    assert waits.update(leader(9, 9, 1, heard_us=5 * SECOND_US), 0) == LongWaits()
    assert waits.update(leader(9, 9, 1), 60 * SECOND_US) == LongWaits()
    assert waits.update(leader(9, 9, 2), 63 * SECOND_US) == LongWaits(behind=(1,))
    assert waits.update(leader(9, 9, 9), 64 * SECOND_US) == LongWaits()
