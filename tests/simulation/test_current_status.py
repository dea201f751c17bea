"""A replica's status follows its core, also after changes that leave no trace event."""

import pytest

from raftudp.core.consensus.vocabulary import Role
from raftudp.simulation.checks.violations import Violation
from tests.simulation.schedules.world_schedules import ScriptedWorld


def test_a_learner_stops_naming_a_dead_leader() -> None:
    with ScriptedWorld(3, 1) as world:
        world.create_cluster()
        leader = world.leader
        latest = world.pods.latest
        name = next(name for name in world.names if name != leader.name)
        latest[name].wipe()
        world.run_until(lambda: latest[name].state.role is Role.LEARNER, step_us=1_000)
        assert latest[name].replica.latest_status.leader == leader.identity
        leader.pause()
        world.run_s(1)
        status = latest[name].replica.latest_status
        assert (status.role, status.leader) == (Role.LEARNER, None)


def test_a_learner_reports_its_promotion_at_once() -> None:
    with ScriptedWorld(3, 1) as world:
        world.create_cluster()
        latest = world.pods.latest
        name = next(name for name in world.names if name != world.leader.name)
        latest[name].wipe()
        world.run_until(lambda: latest[name].state.role is Role.LEARNER, step_us=1_000)
        world.run_until(lambda: latest[name].state.role is Role.FOLLOWER)
        assert latest[name].replica.latest_status.role is Role.FOLLOWER


@pytest.mark.parametrize("outdated", [{"role": Role.LEARNER}, {"term": 1}, {"leader": None}])
def test_the_simulator_finds_an_outdated_status(outdated: dict[str, object]) -> None:
    with ScriptedWorld(3, 1) as world:
        world.create_cluster()
        replica = world.leader.replica
        replica.latest_status = replica.latest_status._replace(**outdated)
        with pytest.raises(Violation, match="as role, term and leader"):
            world.run_s(1)
