"""Each command of the shell, in sessions of `raftudp up`.

A step is a line, and fields of one object in its JSON output. A pattern stands for a part of a
field. A line may use a field of an earlier output, such as `{lease}`.
"""

import json
from collections.abc import Iterator, Sequence
from itertools import takewhile
from pathlib import Path
from typing import Any

import pytest

from tests.suites.features.both_clients import NOTES
from tests.suites.features.shell_steps import WITH_ONE_REPLICA, WITH_THREE_REPLICAS, Step
from tests.suites.integration.replicas import until_timeout
from tests.suites.integration.up_process import DEADLINE_S, started_up


def has(output: dict[str, Any], expected: dict[str, Any]) -> bool:
    return all(
        name in output
        and (want.search(str(output[name])) if hasattr(want, "search") else output[name] == want)
        for name, want in expected.items()
    )


def run_steps(steps: Sequence[Step], directory: Path, *options: str, repeats: bool = False) -> None:
    """The last step must end the shell. `repeats`: try each step until it has its result."""
    fields: dict[str, Any] = {"directory": directory}
    with started_up(directory, "--json", "--gateway-port", "0", *options) as process:

        def outputs_of(line: str) -> Iterator[dict[str, Any]]:
            assert process.stdout is not None
            # The output of the second command marks the end of the first one's.
            print(line.format(**fields), "help quit", sep="\n", file=process.stdin, flush=True)
            while (output := json.loads(process.stdout.readline())).get("usage") != "quit":
                fields.update((name, value) for name, value in output.items() if value is not None)
                yield output

        for line, expected in steps[:-1]:
            for _ in until_timeout(0.2):
                outputs = list(outputs_of(line))
                if (is_met := any(has(output, expected) for output in outputs)) or not repeats:
                    break
            assert is_met, (line, outputs)
        print(steps[-1][0], file=process.stdin, flush=True)
        process.wait(DEADLINE_S)


@pytest.mark.every_python
def test_keys_and_leases(tmp_path: Path) -> None:
    run_steps(WITH_ONE_REPLICA, tmp_path, "--replicas", "1", "--machine", NOTES)


def test_three_replicas_without_failures(tmp_path: Path) -> None:
    steps = takewhile(lambda step: not step[0].startswith("pause"), WITH_THREE_REPLICAS)
    run_steps([*steps, ("exit", {})], tmp_path, repeats=True)


@pytest.mark.thorough
def test_members_and_failures(tmp_path: Path) -> None:
    """Replicas need time to catch up, and a busy machine can cause an election."""
    run_steps(WITH_THREE_REPLICAS, tmp_path, repeats=True)
