"""The user's own state machine that simulated clusters run, and what their clients send to it."""

from collections.abc import Callable
from random import Random
from typing import NamedTuple

from raftudp.client.requests import AskMachine
from raftudp.core.state_machines.loading import find_machine
from raftudp.core.state_machines.numbers import machine_number
from raftudp.core.state_machines.protocol import StateMachine
from raftudp.core.store.commands import Call
from raftudp.core.store.user_machine.runner import MachineRunner
from raftudp.errors import ConfigurationError


class TestedMachine(NamedTuple):
    """The class of a user's state machine, with its methods that generate test inputs."""

    make: Callable[[], StateMachine]
    random_command: Callable[[Random], bytes]
    random_query: Callable[[Random], bytes] | None
    """The method that generates a random query. None if the class does not have it."""

    def runner(self) -> MachineRunner:
        """Return a `MachineRunner` with a new instance of the user's state machine, for use in a
        store.
        """
        return MachineRunner(self.make())

    def in_use(self, report: Callable[[str, Exception], None] = lambda *_: None) -> MachineRunner:
        """Return a `MachineRunner` with a new instance of the user's state machine, ready to
        execute commands without a store. `report` is the runner's callback for exceptions.
        """
        runner = MachineRunner(self.make(), report)
        runner.use(runner.latest)
        return runner

    def random_operation(self, random: Random) -> Call | AskMachine:
        """Generate a random command or query for the user's state machine."""
        if self.random_query is not None and random.random() < 0.3:
            return AskMachine(self.random_query(random))
        return Call(self.random_command(random))

    @property
    def number(self) -> int:
        """The number by which members identify their state machine to the leader."""
        return machine_number(*self.runner().latest)


def find_tested_machine(name: str) -> TestedMachine:
    """Load the user's state machine class `name`, given as MODULE:CLASS. Raises ConfigurationError
    if the class cannot be loaded or lacks `random_command`.
    """
    make = find_machine(name)
    random_command = getattr(make, "random_command", None)
    if not callable(random_command):
        raise ConfigurationError(
            f"{name} has no static method random_command; add one that takes a random.Random and"
            " returns a command"
        )
    return TestedMachine(make, random_command, getattr(make, "random_query", None))
