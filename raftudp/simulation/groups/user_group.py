"""The interface through which `World` starts, ends and checks each kind of user.

A user is anything that sends requests to the cluster, apart from the administrators, whom the
cluster itself needs. A group has all users of one kind. To add a kind, write a subclass of
`UserGroup`, and add it to the list `World.users`.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from raftudp.core.consensus.vocabulary import Cluster
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.clients.clients import CallerEnvironment, SimulatedCaller
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.faults.nemesis import NAMES
from raftudp.simulation.models.witness import Model
from raftudp.simulation.servers.pods import Pods
from raftudp.simulation.settings import DrawnFaults, Fault

type Models = Mapping[Cluster, Model]
"""The model of each recovery epoch's committed log."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupEnvironment:
    """What all groups of a run share."""

    seed: int
    drawn_faults: DrawnFaults
    schedule: EventQueue
    checks: Checks
    pods: Pods
    callers: dict[str, SimulatedCaller]
    """The users to which the network delivers answers, by name."""
    new_environment: Callable[[Iterable[str]], CallerEnvironment]
    """A function that creates the environment of a user who is given the named servers."""

    def has(self, fault: Fault) -> bool:
        """Whether the run has drawn this fault."""
        return fault in self.drawn_faults.faults

    def for_new_user(self) -> CallerEnvironment:
        """Create the environment of a user who is given all servers that may run."""
        servers = NAMES if self.has(Fault.SCALING) else self.pods.wanted
        return self.new_environment(servers)

    def connect(self, *users: SimulatedCaller) -> None:
        """Let the network deliver answers to these users."""
        for user in users:
            self.callers[user.name] = user


class UserGroup:
    """All users of one kind in a run. `World` calls the methods in the order in which they stand
    here, and a subclass overrides those that it needs. Creating a group starts nothing.
    """

    def __init__(self, environment: GroupEnvironment) -> None:
        self._environment = environment

    def start(self) -> None:
        """Start the users that work from the beginning, if the run has any."""

    def begin_safety_phase(self) -> None:
        """Start the users that work only once all faults occur, if the run has any."""

    def finish(self) -> None:
        """Tell the users to finish their work, because the faults have ended."""

    @property
    def has_finished(self) -> bool:
        """Whether the run need not wait for these users any longer. `World` asks only while all
        wanted servers run and have applied the whole log.
        """
        return True

    def repair(self) -> None:
        """Clear up what the faults have left. Called again and again until the run has settled."""

    def check(self, models: Models) -> None:
        """Raise Violation unless the committed logs explain all that the users saw."""

    def end(self) -> None:
        """End the users' coroutines. Called at the end of every run, even of a failed one."""
