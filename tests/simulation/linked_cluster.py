"""A simulated cluster without faults on links with a rate and a delay, to measure it."""

from collections.abc import Callable
from random import Random
from typing import Final

from raftudp.client.requests import Get
from raftudp.client.results import Value
from raftudp.core.consensus.vocabulary import Cluster, Role
from raftudp.core.store.commands import Put
from raftudp.errors import ClientError
from raftudp.server.replica.snapshots.compaction import Compaction
from raftudp.simulation.clients.clients import CallerEnvironment, SimulatedCaller
from raftudp.simulation.environment.links import Uplink, Uplinks
from raftudp.simulation.servers.process import Process
from raftudp.simulation.settings import Settings
from raftudp.simulation.world import World

MBIT: Final = 125_000
"""In bytes."""
TIMEOUT_US: Final = 60_000_000
STEP_US: Final = 5_000


class Caller(SimulatedCaller):
    """A client that repeats operations, and records how long each took."""

    def __init__(self, name: str, environment: CallerEnvironment) -> None:
        super().__init__(name, environment)
        self._began_us: dict[int, int] = {}
        self._next: Callable[[], Put | Get] | None = None
        self.took_us: list[int] = []

    @property
    def is_idle(self) -> bool:
        """Whether all operations have ended."""
        return not self._began_us

    def submit(self, operation: Put | Get) -> None:
        """Start one operation."""
        now_us = self._schedule.now_us
        self._began_us[self._session.submit(operation, now_us, now_us + TIMEOUT_US)] = now_us
        self._settle()

    def repeat(self, operation: Put | Get, at_a_time: int = 1) -> None:
        """Keep so many operations running."""
        self._next = lambda: operation
        for _ in range(at_a_time):
            self.submit(operation)

    def _complete(self, handle: int, value: Value | ClientError, cluster: Cluster | None) -> None:
        assert not isinstance(value, ClientError), value
        self.took_us.append(self._schedule.now_us - self._began_us.pop(handle))
        if self._next is not None:
            self._schedule.after(0, self.submit, self._next())


class LinkedCluster(World):
    """Three replicas in memory. Each replica and each client is a host with its own uplink."""

    def __init__(self, compaction: Compaction = Compaction(), seed: int = 1) -> None:  # noqa: B008  # immutable
        super().__init__(Settings(faults=(), is_exhaustive=False), seed)
        self.drawn_faults = self.drawn_faults._replace(compaction=compaction, batch_interval_us=1)
        object.__setattr__(self._environment, "drawn_faults", self.drawn_faults)
        self.network._batch_interval_us = 1
        self.create_cluster()
        self.network.heal()

    @property
    def leader(self) -> Process:
        """The only leader."""
        (leader,) = (one for one in self.pods.running() if one.state.role is Role.LEADER)
        return leader

    def use(self, link: Uplink) -> Uplinks:
        """Change the links, and let the replicas notice it."""
        links = self.set_links(link)
        self.wait(1)
        return links

    def caller(self) -> Caller:
        """A new client that has found the leader and has a session."""
        name = f"caller-{len(self._callers)}"
        caller = self._callers[name] = Caller(name, self._new_environment(self.pods.wanted))
        self.call(caller, Put(b"first", b""))
        caller.took_us.clear()
        return caller

    def call(self, caller: Caller, operation: Put | Get) -> float:
        """Run one operation. Returns the seconds that it took."""
        caller.submit(operation)
        self.wait_until(lambda: caller.is_idle)
        return caller.took_us[-1] / 1e6

    def fill(self, megabytes: float) -> None:
        """Put so much data into the store. Call this before `use`."""
        self.set_links(Uplink(0, 100_000 * MBIT))
        self.network._batch_interval_us = 1_000  # fewer steps, so that the test is faster
        caller = self.caller()
        for number in range(round(megabytes * 10)):
            self.call(caller, Put(b"data/%d" % number, bytes(100_000)))
        self.network._batch_interval_us = 1

    def wipe_follower(self) -> str:
        """A follower restarts empty. Returns its name when the leader begins to send it data."""
        follower = next(one for one in self.pods.running() if one is not self.leader)
        follower.wipe()
        self.wait_until(
            lambda: any(
                one.name == follower.name and one != follower.identity
                for one in self.leader.state.as_leader.progress
            )
        )
        return follower.name

    def pause_often(self, pause_us: int, between_us: int, random: Random) -> None:
        """From now on each replica stands still again and again. The times are maxima."""

        def pause(process: Process) -> None:
            process.is_paused = True
            self.schedule.after(random.randrange(pause_us), resume, process)

        def resume(process: Process) -> None:
            process.resume()
            self.schedule.after(random.randrange(between_us), pause, process)

        for process in self.pods.running():
            pause(process)

    def has_applied(self, name: str, index: int) -> bool:
        """Whether the store of this replica has the log up to `index`."""
        return self.pods.latest[name].replica.last_applied >= index

    def wait(self, seconds: float) -> None:
        """Let this time pass."""
        self.schedule.run_until(self.schedule.now_us + int(seconds * 1e6))

    def wait_until(self, is_done: Callable[[], bool]) -> float:
        """Returns the seconds that it took."""
        began_us = self.schedule.now_us
        while not is_done():
            assert self.schedule.now_us < began_us + TIMEOUT_US, "it never ends"
            self.schedule.run_until(self.schedule.now_us + STEP_US)
        return (self.schedule.now_us - began_us) / 1e6
