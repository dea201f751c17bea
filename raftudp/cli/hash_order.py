"""Detects state machines that depend on the iteration order of a set, or on `hash`.

A simulation can't detect this: its replicas run in one process, and so share one hash seed. This
module executes the same random commands in new processes, with different hash seeds.
"""

import os
import subprocess
import sys
from collections.abc import Sequence
from random import Random
from typing import Final, NamedTuple, TextIO

from raftudp.errors import MachineError
from raftudp.operations.local.replica_processes import import_path_options
from raftudp.server.runtime.stopping.parent_death_signal import PARENT_VARIABLE, kill_with_parent
from raftudp.simulation.servers.tested_machine import find_tested_machine

COMMANDS: Final = 300
FIRST_SEED: Final = "1"
OTHER_SEEDS: Final = ("2", "3", "4", "5", "6")
"""Two seeds in all miss the order of two words in four of ten cases, and six in one of fifty."""
_SORT_SETS: Final = "Sort each set before you iterate over it, and don't use hash()."
_NO_CLOCK: Final = (
    "They have the same hash seed, so look for the clock or random numbers. Let the client choose"
    " such values, and send them in the command."
)


class _Step(NamedTuple):
    """One command that a process has executed, or the failure of that process."""

    command_hex: str | None
    """None for a failure."""
    text: str
    """The command, its result and the state after it, or the last line of the error."""


def hash_order_problem(name: str) -> str | None:
    """Run the state machine `name` (MODULE:CLASS) in processes with different hash seeds. Returns a
    message about the first difference, or None if they agree.
    """
    first = _steps(name, FIRST_SEED, ())
    # The other processes get these commands, because `random_command` may iterate over a set too.
    commands = [step.command_hex for step in first if step.command_hex is not None]

    for seed in OTHER_SEEDS:
        if difference := _difference(first, _steps(name, seed, commands)):
            if repeated := _difference(first, _steps(name, FIRST_SEED, commands)):
                return _message(name, _NO_CLOCK, FIRST_SEED, repeated)
            return _message(name, _SORT_SETS, seed, difference)
    return None


def _difference(first: Sequence[_Step], second: Sequence[_Step]) -> tuple[str, str] | None:
    for one, other in zip(first, second, strict=False):
        have_both_failed = one.command_hex is None and other.command_hex is None
        if one != other and not have_both_failed:
            return one.text, other.text
    return None


def _message(name: str, advice: str, second_seed: str, difference: tuple[str, str]) -> str:
    one, other = difference
    return (
        f"{name} differs between two processes that execute the same commands. {advice}\n"
        f"  with PYTHONHASHSEED={FIRST_SEED}: {one}\n"
        f"  with PYTHONHASHSEED={second_seed}: {other}"
    )


def _steps(name: str, hash_seed: str, commands_hex: Sequence[str]) -> list[_Step]:
    """Execute the commands in a new process with this hash seed. If there are none, that process
    draws random ones.
    """
    command = [*import_path_options(), "-m", "raftudp.cli.hash_order", name]
    ended = subprocess.run(  # noqa: S603 (our own program)
        [sys.executable, *command],
        env={**os.environ, "PYTHONHASHSEED": hash_seed, PARENT_VARIABLE: str(os.getpid())},
        input="".join(f"{one}\n" for one in commands_hex),
        capture_output=True,
        text=True,
        errors="replace",
        check=False,
    )

    lines = (line.partition("\t") for line in ended.stdout.splitlines())
    steps = [_Step(command_hex, text) for command_hex, tab, text in lines if tab]
    if ended.returncode:
        last_line = ended.stderr.rstrip().rpartition("\n")[2]
        steps.append(_Step(None, f"the process has failed: {last_line}"))
    return steps


def main(name: str, output: TextIO) -> None:
    """Execute the commands from standard input, or else random ones, on the state machine `name`.
    Write one line for each to `output`.
    """
    commands = [bytes.fromhex(line) for line in sys.stdin]
    machine = find_tested_machine(name)
    if not commands:
        random = Random(0)  # noqa: S311 (the same commands in each run)
        # The other processes get these commands as `bytes`, and a `bytearray` prints differently.
        commands = [bytes(machine.random_command(random)) for _ in range(COMMANDS)]

    runner = machine.in_use()
    for command in commands:
        try:
            answer = runner.apply(command)
            result = f"gives {answer.data!r}, then save {b''.join(runner.save())!r}"
        except MachineError:  # `try_machine` reports it, if it happens with each seed
            result = "makes the state machine fail"
        output.write(f"{command.hex()}\t{command!r} {result}\n")


if __name__ == "__main__":
    kill_with_parent()
    with os.fdopen(os.dup(sys.stdout.fileno()), "w") as results:
        # What the class itself prints or logs is not compared, because it may have the time.
        os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
        main(sys.argv[1], results)
