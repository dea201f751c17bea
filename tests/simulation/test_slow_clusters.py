"""Administration with slow disks and long round trips. The elections are in `slow_schedules`."""

from __future__ import annotations

import pytest

from raftudp.simulation.schedules.slow_schedules import (
    ROUND_TRIP_US,
    SYNC_US,
    SlowWorld,
    running_cluster,
)
from raftudp.simulation.users.operators import creation

SLOW = pytest.mark.parametrize(("sync_us", "round_trip_us"), [(SYNC_US, 0), (0, ROUND_TRIP_US)])


@SLOW
def test_a_cluster_is_created(sync_us: int, round_trip_us: int) -> None:
    """By one run of `init`, within its usual timeout."""
    with SlowWorld(3, 1) as world:
        world.slow_down_disks(sync_us, *world.names)
        world.slow_down_links(round_trip_us, *world.names)
        world.pods.start_all()
        world.start_operator(creation(world.names))
        world.run_s(50)
        assert world.checks.newest is not None and not world.administrators.running


@SLOW
def test_a_leader_hands_over_and_gets_permission_to_stop(sync_us: int, round_trip_us: int) -> None:
    """With one election, while clients write."""
    with running_cluster(3, 1) as world:
        world.slow_down_disks(sync_us, *world.names)
        world.slow_down_links(round_trip_us, *world.names)
        world.run_s(5)
        leader = world.leader
        term = leader.state.current_term
        leader.act(leader.replica.transfer_leadership)
        assert world.await_commit(20_000_000, after_term=term) == term + 1
        assert world.leader is not leader
        leader.act(lambda now_us: leader.replica.ask_to_stop(now_us, leaves=False))
        world.run_s(6)
        assert leader.state.shutdown.may_stop


def test_a_leader_is_elected_with_syncs_of_five_seconds() -> None:
    """No rule has a limit near two seconds."""
    with running_cluster(3, 1) as world:
        with world.steady_leader.required():
            world.slow_down_disks(5_000_000, *world.names)
            world.run_s(11)
        world.fail_over(31_000_000, terms_maximum=2)
