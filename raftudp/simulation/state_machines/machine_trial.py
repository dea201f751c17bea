"""Tests a user's own state machine in isolation, before any cluster is simulated.

This finds most mistakes quickly, and shows which method is wrong. A cluster cannot show that:
faulty loading of snapshots and a dependence on the clock both appear only as replicas that differ.
"""

from random import Random
from typing import Final

from raftudp.core.store.commands import CallStatus
from raftudp.core.store.user_machine.runner import MachineRunner
from raftudp.errors import MachineError
from raftudp.simulation.checks.violations import Violation, first_difference
from raftudp.simulation.servers.tested_machine import TestedMachine
from raftudp.simulation.state_machines.machine_replay import MachineReplay, failure_text

COMMANDS: Final = 300
MISTAKES: Final = frozenset(
    {"deterministic", "exception", "half-done change", "save and load", "read", "machine"}
)
"""The names of the checks (`Violation.check`) whose failure means a mistake in the user's class. A
failure of any other check means a mistake in raftudp.
"""


def try_machine(machine: TestedMachine) -> None:
    """Run a fixed series of random commands on the user's state machine. Raises Violation if it is
    not deterministic, fails, or does not save and load its state correctly.
    """
    random = Random(0)
    commands = [machine.random_command(random) for _ in range(COMMANDS)]
    before = commands[: COMMANDS // 2]
    after = commands[COMMANDS // 2 :]

    try:
        one = machine.in_use()
        other = machine.in_use()
        _compare(one, other, before, "deterministic", "another object after the same commands")
        MachineReplay(machine).check(dict(enumerate(commands, 1)), ())
        loaded = machine.in_use()
        loaded.load(one.save())
        _compare(one, loaded, after, "save and load", "an object that loaded the saved state")
    except MachineError as error:
        raise Violation("machine", str(error)) from error


def read_problem(machine: TestedMachine) -> str | None:
    """Return a message about the first random query for which `read` fails, or None. This is no
    violation, because the replicas stay equal, and some classes raise an error on purpose.
    """
    if machine.random_query is None:
        return None

    errors: list[Exception] = []
    runner = machine.in_use(lambda _method, error: errors.append(error))
    random = Random(0)
    for _ in range(COMMANDS):
        query = machine.random_query(random)
        if runner.read(query).status is CallStatus.FAILED:
            return f"{runner.latest.name}.read({query!r}) {failure_text(errors[-1], 'query')}"
        runner.apply(machine.random_command(random))
    return None


def _compare(
    one: MachineRunner, other: MachineRunner, commands: list[bytes], check: str, who: str
) -> None:
    """Apply the commands to both state machines. Raises Violation if their results or saved states
    differ after any command.
    """
    for command in commands:
        call = f"{one.latest.name}.apply({command!r})"
        answer = one.apply(command)
        other_answer = other.apply(command)
        if answer != other_answer:
            difference = first_difference(answer.data, other_answer.data)
            raise Violation(check, f"{call} had another result in {who}: {difference}")

        state = b"".join(one.save())
        other_state = b"".join(other.save())
        if state != other_state:
            difference = first_difference(state, other_state)
            raise Violation(check, f"{call} led to another state in {who}: {difference}")
