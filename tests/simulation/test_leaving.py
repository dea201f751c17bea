"""Simulated replicas that leave the cluster."""

from tests.simulation.schedules.world_schedules import ScriptedWorld


def test_a_removed_replica_does_not_join_again() -> None:
    """The empty instance after the removal must end before it finds the cluster."""
    with ScriptedWorld(5, 1) as world:
        world.create_cluster()
        for process in world.pods.running()[:2]:
            world.pods.wanted.remove(process.name)
            process.stop(leaves=True)
            world.run_s(3)
            assert (process.is_alive, process.replica.instances_started) == (False, 2)
            assert process.state.discovery.cluster_seen is None


def test_a_power_failure_loses_no_cluster_whose_members_are_leaving() -> None:
    """Only the fault `disaster` may lose a quorum. The checks of other runs rely on that."""
    with ScriptedWorld(2, 1) as world:
        world.drawn_faults = world.drawn_faults._replace(disks=1.0)
        world.create_cluster()
        world.start_clients()
        world.run_s(1)
        cluster = world.leader.state.cluster
        members = world.pods.running()
        world.pods.add("ss-2")
        for process in members:
            world.pods.scale_away(process.name)
        for process in members:
            process.crash()
        world.heal_and_judge()
        assert world.leader.state.cluster == cluster
