"""The end of the faults must not itself lose data."""

from tests.simulation.schedules.world_schedules import ScriptedWorld


def test_a_duplicate_with_the_only_data_stays_if_its_namesake_has_ended() -> None:
    with ScriptedWorld(1, 0) as world:
        world.create_cluster()
        pods = world.pods
        only = world.leader
        pods.start_duplicate(only.name)
        pods.latest[only.name] = pods.twins[only.name]
        pods.twins[only.name] = only
        pods.latest[only.name].crash()
        pods.heal()
        assert pods.all_running() == [only]
