"""The simulated administrators give their commands all that these need."""

from raftudp.system.marker.content import MarkerState
from tests.simulation.schedules.world_schedules import ScriptedWorld


def test_a_recovery_names_a_server_that_only_the_marker_file_knows() -> None:
    """The server joined after the creation and is gone, and no replica with data knows it."""
    with ScriptedWorld(3, 0) as world:
        world.create_cluster()
        marker = world.administrators.marker
        created = marker.content
        servers = (*created.servers, ("ss-3", "ss-3:6000"))
        assert marker.replace(created, created._replace(current_members=servers))
        world.forget("ss-1", "ss-2")
        world.run_s(3)

        world.administrators.run_needed_command(is_bad=False)
        world.run_until(lambda: not world.administrators.running)

        assert world.is_marked(MarkerState.RECOVERED)
