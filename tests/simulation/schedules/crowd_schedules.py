"""Schedules that test bursts of requests from `Crowd` clients: at the leader, with a short history
of changes, and during snapshots.
"""

from random import Random

from raftudp.core.store.commands import Delete, Put
from raftudp.server.replica.snapshots.compaction import Compaction
from raftudp.simulation.network.transport import address_of
from raftudp.simulation.settings import SHORT_HISTORY, SLOW_PROCESSORS, DrawnFaults, Fault
from raftudp.simulation.users.crowds import SERVED_US, Rush
from raftudp.simulation.world import SLICE_US
from tests.simulation.schedules.world_schedules import ScriptedWorld


def crowds_read_from_the_leader(seed: int) -> None:
    """Check that the leader stays while `Crowd` clients send it more than a second of work."""
    with CrowdedWorld(3, seed) as world:
        world.create_cluster()
        world.start_clients()
        with world.steady_leader.required():
            world.rush_at_once(Rush.WATCHES)
            world.rush_at_once(Rush.LONG_READS, address_of(world.leader.name))


def watches_resume_late(seed: int) -> None:
    """Check watches that resume at revisions older than the retained history. One watched key is
    created and at once deleted again.

    The test is repeated several times, because only some watches happen to resume from before a
    deletion that is no longer in the history.
    """
    with CrowdedWorld(3, seed) as world:
        world.create_cluster()
        world.start_clients()
        world.start_bystander(world.schedule.now_us + SERVED_US)  # only its first write
        world.run_s(1)
        for number in range(5):
            world.crowds.members[0].submit(Put(b"unused", b"%d" % number), Delete(b"unused"))
            world.run_s(1)
            world.rush_at_once(Rush.WATCHES)
        world.finish()


def snapshots_under_crowds(seed: int) -> None:
    """Test snapshots under load. A follower needs a snapshot while the leader applies long
    commands, and installs it while it is serving a long read for a `Crowd` client.
    """
    with CrowdedWorld(3, seed) as world:
        world.create_cluster()
        world.start_clients()
        for _ in range(3):
            world.send_snapshot_under_load()
        world.finish()


class CrowdedWorld(ScriptedWorld):
    """A cluster with a tiny work budget per iteration, short logs and a short history of changes.
    The script decides when the `Crowd` clients send their requests.
    """

    def _draw_faults(self, random: Random) -> DrawnFaults:
        drawn = super()._draw_faults(random)
        return drawn._replace(
            faults=(Fault.CROWDS,),
            processor=SLOW_PROCESSORS[0],
            compaction=Compaction(4, 20_000),
            history_limits=SHORT_HISTORY,
        )

    def rush_at_once(self, kind: Rush, server: str | None = None) -> None:
        """Let all crowds send the same kind of requests, and wait for their answers."""
        for crowd in self.crowds.members:
            crowd.rush(kind, server)
        self._await_crowds()

    def _await_crowds(self) -> None:
        while not all(crowd.has_finished for crowd in self.crowds.members):
            self.schedule.run_until(self.schedule.now_us + SLICE_US)

    def send_snapshot_under_load(self) -> None:
        """Cut a follower off until it needs a snapshot, and reconnect it while the leader applies
        long commands and the follower serves a long read. Runs until a snapshot is installed.
        """
        reader, *writers = self.crowds.members
        self._await_crowds()
        leader = self.leader
        follower = next(one for one in self.pods.running() if one is not leader)
        self.network.cut(leader.name, follower.name)
        self.run_s(1)
        installed = self.checks.installed
        for writer in writers:
            writer.rush(Rush.COMMANDS)
        self.run_until(lambda: leader.state_machine.is_half_applied)
        reader.read_very_long(address_of(follower.name))
        self.network.mend()
        self.run_until(lambda: self.checks.installed > installed)

    def finish(self) -> None:
        """Let all requests end, and check their answers."""
        self._heal()
        self._judge()
