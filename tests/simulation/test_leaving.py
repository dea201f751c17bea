"""A replica that leaves ends when it is removed, as the real event loop does."""

from __future__ import annotations

from raftudp.simulation.schedules.world_schedules import ScriptedWorld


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
