"""Detects state machines that depend on the iteration order of a set, or on `hash`.

A simulation can't detect this: its replicas run in one process, and so share one hash seed. This
module executes the same random commands in two new processes, with different hash seeds.
"""

from __future__ import annotations

import os
import subprocess
import sys
from random import Random
from typing import Final

import click

from raftudp.errors import ConfigurationError, MachineError
from raftudp.operations.local.replica_processes import import_path_options
from raftudp.server.runtime.stopping.parent_death_signal import PARENT_VARIABLE, kill_with_parent
from raftudp.simulation.servers.tested_machine import find_tested_machine

COMMANDS: Final = 300
HASH_SEEDS: Final = ("1", "2")


def hash_order_problem(name: str) -> str | None:
    """Run the state machine `name` (MODULE:CLASS) in two processes with different hash seeds.
    Returns a message about the first difference, or None if they agree.
    """
    first, second = (_lines(name, hash_seed) for hash_seed in HASH_SEEDS)
    for one, other in zip(first, second, strict=False):
        if one != other:
            return (
                f"{name} differs between two processes that execute the same"
                f" commands. Sort each set before you iterate over it, and don't use hash().\n"
                f"  with PYTHONHASHSEED={HASH_SEEDS[0]}: {one}\n"
                f"  with PYTHONHASHSEED={HASH_SEEDS[1]}: {other}"
            )
    return None


def _lines(name: str, hash_seed: str) -> list[str]:
    """Run the random commands in a new process with this hash seed, and return its output lines."""
    command = [*import_path_options(), "-m", "raftudp.cli.hash_order", name]
    ended = subprocess.run(  # noqa: S603 (our own program)
        [sys.executable, *command],
        env={**os.environ, "PYTHONHASHSEED": hash_seed, PARENT_VARIABLE: str(os.getpid())},
        capture_output=True,
        text=True,
        check=False,
    )
    return [*ended.stdout.splitlines(), *ended.stderr.splitlines()[-1:]]


def main(name: str) -> None:
    """Run random commands on the state machine `name`, and print each command with its answer and
    the resulting state.
    """
    machine = find_tested_machine(name)
    random = Random(0)  # noqa: S311 (the same commands in both processes)
    runner = machine.in_use()
    for _ in range(COMMANDS):
        command = machine.random_command(random)
        answer = runner.apply(command)
        click.echo(f"{command!r} gives {answer.data!r}, then save {b''.join(runner.save())!r}")


if __name__ == "__main__":
    kill_with_parent()
    try:
        main(sys.argv[1])
    except (ConfigurationError, MachineError) as error:
        sys.exit(str(error))
