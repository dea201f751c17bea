"""Schedules with administrators or watchers. They need whole replicas, so they use a `World`."""

from collections.abc import Callable
from typing import Self

from raftudp.core.consensus.vocabulary import Role
from raftudp.simulation.checks.violations import Stuck, Violation
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.servers.process import Process
from raftudp.simulation.settings import Settings
from raftudp.simulation.users.operators import creation, recovery
from raftudp.simulation.world import World
from raftudp.system.marker.content import MarkerState


def paused_recovery(seed: int) -> None:
    """An administrator pauses during a recovery, and a second one chooses another surviving
    replica.

    Three of five replicas lose their data. The first administrator writes into the marker file that
    ss-0 continues, and pauses. The second one chooses ss-1, which ss-0 cannot reach. Then the first
    administrator continues.

    See raftudp/core/consensus/SCHEDULES.md#recover-without-two-marker-states.
    """
    with ScriptedWorld(5, seed) as world:
        world.create_cluster()
        world.forget("ss-2", "ss-3", "ss-4")
        world.isolate("ss-0")

        first = world.start_operator(recovery(world.names, "ss-0", ()))
        first.pauses_after = MarkerState.RECOVERING
        world.run_s(2)

        world.start_operator(recovery(world.names, "ss-1", ()))
        world.run_s(30)

        world.network.mend()
        world.run_s(10)

        recoveries = world.checks.recoveries
        if recoveries != 1:
            raise Violation(
                "one epoch", f"{recoveries} surviving replicas continued and served clients"
            )


def two_recoveries_at_once(seed: int) -> None:
    """Two administrators recover the same cluster at the same time.

    Three of five replicas lose their data. Each administrator chooses another of the two surviving
    replicas, which have the same data.
    """
    with ScriptedWorld(5, seed) as world:
        world.create_cluster()
        world.forget("ss-2", "ss-3", "ss-4")
        for survivor in ("ss-0", "ss-1"):
            world.start_operator(recovery(world.names, survivor, ()))
        world.run_s(20)
        assert world.checks.recoveries == 1


def recovery_during_a_partition(seed: int) -> None:
    """All replicas have their data, but can't reach each other. A recovery must be refused."""
    with ScriptedWorld(3, seed) as world:
        world.create_cluster()
        survivor = world.leader.name
        for name in world.names:
            world.isolate(name)
        world.run_s(3)
        world.start_operator(recovery(world.names, survivor, ()))
        world.run_until(lambda: not world.administrators.running, step_us=MILLION)
        assert world.is_marked(MarkerState.CREATED)


def watch_begins_at_a_lagging_follower(seed: int) -> None:
    """Check that a watch begins with the latest writes, although its client knows only a follower
    that lacks them.
    """
    with ScriptedWorld(3, seed) as world:
        world.create_cluster()
        world.start_clients()
        world.run_s(1)
        follower = next(name for name in world.names if name != world.leader.name)
        world.isolate(follower)
        world.run_s(1)
        world.start_watcher(follower)
        world.run_s(1)
        world.heal_and_judge()


def members_replaced_during_creation(seed: int) -> None:
    """`init` stops before the marker file says *founded*. Two members are replaced, one after the
    other. Then `init` runs again, and must finish.

    See raftudp/core/consensus/SCHEDULES.md#resume-a-creation-only-with-its-first-instances.
    """
    with ScriptedWorld(3, seed) as world:
        world.pods.start_all()
        world.start_operator(creation(world.names)).ends_before = MarkerState.CREATED
        world.run_s(10)
        assert world.is_marked(MarkerState.CREATING)
        for name in world.names[:2]:
            world.forget(name)
            world.run_s(10)
        world.start_operator(creation(world.names))
        world.run_s(40)
        if not world.is_marked(MarkerState.CREATED):
            raise Stuck("an interrupted `init` can never finish")


def change_that_outlives_its_leader(seed: int) -> None:
    """A change of the membership survives the leader that appended it.

    An administrator re-admits a server. The leader and the other member have appended the change
    when the link between them fails, so there is no majority. Then one of them leads again, and may
    commit it.
    """
    with ScriptedWorld(3, seed) as world:
        world.create_cluster()
        administrators = world.administrators
        network = world.network

        for other in ("ss-0", "ss-1"):
            # Otherwise the server would already be joining again when the administrator re-admits
            # it.
            network.cut("ss-2", other)
        world.run_s(1)
        administrators.change_member("ss-2", removes=True)
        world.run_until(lambda: not administrators.running)

        administrators.change_member("ss-2", removes=False)
        world.run_until(lambda: _appended(world) is not None)

        network.cut("ss-0", "ss-1")
        network.cut("ss-1", "ss-0")
        world.run_until(lambda: _appended(world) is None)

        network.mend()
        for other in ("ss-0", "ss-1"):
            network.cut("ss-2", other)

        world.run_until(lambda: not administrators.running)
        world.run_s(1)
        administrators.member_calls.judge()


def _appended(world: World) -> str | None:
    """The name of a leader whose log has an uncommitted membership, or None."""
    for process in world.pods.running():
        state = process.state
        if state.role is Role.LEADER and state.log.membership_index > state.commit_index:
            return process.name
    return None


class ScriptedWorld(World):
    """A whole simulated cluster. Its only faults are those of the script."""

    def __init__(self, servers: int, seed: int, *, rate: int = Settings().rate) -> None:
        super().__init__(
            Settings(servers, rate=rate, faults=(), is_exhaustive=False, uses_keyspace=False), seed
        )
        self.names = tuple(self.pods.wanted)
        self.start_operator = self.administrators.start_operator

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.end_all()

    @property
    def leader(self) -> Process:
        """The leader of the highest term."""
        leaders = [one for one in self.pods.running() if one.state.role is Role.LEADER]
        return max(leaders, key=lambda one: one.state.current_term)

    def is_marked(self, state: MarkerState) -> bool:
        """Whether the marker file has this state."""
        content = self.administrators.marker.content
        return content is not None and content.state is state

    def run_s(self, seconds: int) -> None:
        """Let simulated time pass."""
        self.schedule.run_until(self.schedule.now_us + seconds * MILLION)

    def run_until(self, is_so: Callable[[], bool], *, step_us: int = 50) -> None:
        """Run the simulation in steps of `step_us` until `is_so` returns true. The default step is
        shorter than any message delay. Raises Stuck after 30 simulated seconds.
        """
        deadline_us = self.schedule.now_us + 30 * MILLION
        while not is_so():
            if self.schedule.now_us > deadline_us:
                raise Stuck("the expected state was not reached")
            self.schedule.run_until(self.schedule.now_us + step_us)

    def isolate(self, name: str) -> None:
        """Cut the links between this replica and the others. Clients still reach it."""
        for other in self.names:
            if other != name:
                self.network.cut(name, other)
                self.network.cut(other, name)

    def start_watcher(self, server: str) -> None:
        """Add a watcher that is given only this server."""
        self._watchers.start_one((server,))

    def heal_and_judge(self) -> None:
        """End all faults, let the clients finish, and check what they saw."""
        self._heal()
        self._judge()

    def forget(self, *names: str) -> None:
        """Crash the named replicas at the same time, and run for 3 s. Replicas without disks lose
        their data.
        """
        for name in names:
            self.pods.latest[name].crash()
        self.run_s(3)
