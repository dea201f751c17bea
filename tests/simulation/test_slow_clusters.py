"""Administration with slow disks and long round trips. The elections are in `slow_schedules`."""

import pytest

from raftudp.simulation.settings import Fault, Settings
from raftudp.simulation.users.operators import creation
from raftudp.simulation.world import World
from tests.marks import thorough
from tests.simulation.schedules.slow_schedules import (
    ROUND_TRIP_US,
    SYNC_US,
    SlowWorld,
    running_cluster,
)

HUNG_US = 100_000_000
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


@pytest.mark.parametrize("sync_us", [HUNG_US, *thorough(SYNC_US)])
def test_a_leader_with_a_hung_disk_stays_if_a_second_disk_fails(sync_us: int) -> None:
    with running_cluster(3, 1) as world, world.steady_leader.required():
        leader = world.leader
        world.slow_down_disks(HUNG_US, leader.name)
        world.await_commit(SYNC_US)
        world.slow_down_disks(sync_us, next(name for name in world.names if name != leader.name))
        world.run_s(14)
        assert world.leader is leader


def test_a_long_round_trip_is_not_taken_for_a_second_slow_disk() -> None:
    with running_cluster(3, 1) as world:
        world.slow_down_links(ROUND_TRIP_US, *world.names)
        world.run_s(4)
        term = world.leader.state.current_term
        world.slow_down_disks(HUNG_US, world.leader.name)
        assert world.await_commit(20_000_000, after_term=term) == term + 1


def test_a_bad_disk_makes_leaders_hand_over_in_random_runs() -> None:
    settings = Settings(seconds=3, rate=5, faults=(Fault.BAD_LEADER_DISK,), is_exhaustive=False)
    assert any(World(settings, seed).run().counts.disk_handovers for seed in range(10))


def test_a_stopping_process_announces_its_end() -> None:
    with running_cluster(3, 1) as world:
        follower = next(one for one in world.pods.running() if one is not world.leader)
        follower.stop(leaves=False)
        world.run_until(lambda: follower.is_ending, step_us=1_000)
        heard_us = follower.state.election.heard_from_leader_us
        assert follower.is_alive
        world.run_until(lambda: not follower.is_alive, step_us=1_000)
        assert follower.state.election.heard_from_leader_us == heard_us
