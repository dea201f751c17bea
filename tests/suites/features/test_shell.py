"""Each command of the shell, in sessions of `raftudp up`.

A step is a line, and fields of one object in its JSON output. A pattern stands for a part of a
field. A line may use a field of an earlier output, such as `{lease}`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from itertools import takewhile
from pathlib import Path
from typing import Any

import pytest

from tests.suites.features.both_clients import NOTES
from tests.suites.integration.replicas import until_timeout
from tests.suites.integration.up_process import DEADLINE_S, started_up

Step = tuple[str, dict[str, Any]]
DONE = {"outcome": "done"}
WITH_ONE_REPLICA: list[Step] = [
    ("submit write a 1", DONE),
    ("submit compare a 0 9", {"outcome": "not done"}),
    ("submit compare a 1 2", DONE),
    ("submit read a", {"value": "2"}),
    ("history a", {"items": re.compile("'value': '1'.*'value': '2'")}),
    ("revert a {create_revision}", DONE),
    ("get a", {"value": "1"}),
    ('submit transaction "is a 1" "write b 3" "delete a"', DONE),
    ("submit list", {"items": re.compile(r"^\[{'key': 'b', 'value': '3'[^}]*}]")}),
    ("set c 4", DONE),
    ("du", {"keys": 2}),
    ("watch c --count 1", {"key": "c", "value": "4"}),
    ("store ss-0 c", {"items": re.compile("'key': 'c', 'value': '4'")}),
    ("export c", {"key": "c", "value": "4"}),
    ("export --file {directory}/keys.json", {}),
    ("submit delete b", {"found": True}),
    ("del c", {"found": True}),
    ("ls", {"items": []}),
    ("import {directory}/keys.json --yes", {"added": 2}),
    ("get b", {"value": "3"}),
    ("increment b", {"operation": "increment", "value": "4", **DONE}),
    ("increment b -6 --ttl 10m", {"value": "-2"}),
    ("get b --ttl", {"left_s": re.compile(r"^(5\d\d|60\d)\.")}),
    ("lease grant 10m", {"ttl_s": 600}),
    ("put leased 5 --lease {lease}", DONE),
    ("lease", {"lease": re.compile("[0-9a-f]+")}),
    ("lease list", {"lease": re.compile("[0-9a-f]+")}),
    ("lease renew {lease}", {"ttl_s": 600}),
    ("lease show {lease}", {"keys": ["leased"]}),
    ("lease revoke {lease} --yes", DONE),
    ("get leased", {"found": False}),
    ("put jobs/failed/a 1", DONE),
    ("queue jobs", {"failed": 1, "items": re.compile("'id': 'a'")}),
    ("queue jobs retry all", {"retried": 1}),
    ("queue", {"prefix": "jobs/", "waiting": 1}),
    ("call milk", {"result": "noted"}),
    ("ask what", {"result": "milk"}),
    ("level raise --yes", DONE),
    ("level", {"outdated": []}),
    ("log ss-0 --count 64", {"entries": re.compile("delete c")}),
    ("increment b 1.5", {"operation": "increment", "error": re.compile("whole number")}),
    ("help", {"help": re.compile("read a key")}),
    ("quit", {}),
]
WITH_THREE_REPLICAS: list[Step] = [
    ("init", {"is_new": False}),
    ("put a 1", DONE),
    ("servers", {"name": "ss-2", "answers": True}),
    ("members", {"name": "ss-2", "voter": True}),
    ("why", {"text": re.compile("The cluster works")}),
    ("leader transfer ss-0", DONE),
    ("leader", {"name": re.compile("ss-")}),
    ("compare", {"equal": True}),
    ("pause ss-2", DONE),
    ("status ss-2", {"error": re.compile(".")}),
    ("resume", {"name": "ss-2", **DONE}),
    ("cut ss-0", DONE),
    ("put a 2", DONE),
    ("store ss-0", {"items": re.compile("'value': '1'")}),
    ("heal", {"name": "ss-0", **DONE}),
    ("store ss-0", {"items": re.compile("'value': '2'")}),
    ("member remove ss-2 --yes", DONE),
    ("member add ss-2", DONE),
    ("members", {"name": "ss-2", "voter": True}),
    ("kill ss-2 --yes", DONE),
    ("status ss-2", {"error": re.compile(".")}),
    ("start ss-2", DONE),
    ("status ss-2", {"state": "ready"}),
    ("forget ss-2 --yes", DONE),
    ("put a 3", DONE),
    ("compare", {"equal": True}),
    ("stop ss-1 ss-2 --yes", DONE),
    ("recover ss-0 --yes {cluster_id}", DONE),
    ("get a", {"value": "3"}),
    ("exit", {}),
]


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
                outputs = [*outputs_of(line)]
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
