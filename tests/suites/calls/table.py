"""The rows of COUNTS.md: which there are, how they are counted, and their text."""

import json
import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

PAGE = Path(__file__).with_name("COUNTS.md")
PROGRAMS = {
    "front": "client / gateway",
    "leader": "leader",
    "follower-1": "follower 1",
    "follower-2": "follower 2",
}
HEADING = "## Counts"
Calls = dict[str, dict[str, float]]
"""For one operation, by program and function."""


class Row(NamedTuple):
    way: str
    operation: str
    callers: int


ROWS = [
    Row("Client", "put", 1),
    Row("Client", "get", 1),
    Row("AsyncClient", "put", 64),
    Row("AsyncClient", "get", 64),
    Row("etcd", "put", 64),
    Row("etcd", "transaction", 1),
]
"""The hot paths: the latency of one caller, the rate of many, and the update of Kubernetes."""


def measure(rows: Sequence[Row], *, has_disks: bool = True, libraries: bool = False) -> list[Calls]:
    """Count in a new process, which inherits no settings."""
    task = json.dumps({"rows": rows, "has_disks": has_disks, "libraries": libraries})
    environment = {name: os.environ[name] for name in ("LD_LIBRARY_PATH",) if name in os.environ}
    environment |= {"PYTHONPATH": str(PAGE.parents[3]), "PYTHONHASHSEED": "0"}
    command = [sys.executable, "-m", "tests.suites.calls.measurement", task]
    with TemporaryDirectory() as directory, Path(directory, "log").open("w") as log:
        ended = subprocess.run(
            command, cwd=directory, env=environment, stdout=log, stderr=log, check=False
        )
        assert ended.returncode == 0, Path(log.name).read_text()[-3_000:]
        return json.loads(Path(directory, "counts.json").read_text())


def _line(cells: Sequence[object]) -> str:
    way, operation, callers, front, *replicas = cells
    padded = [f"{way:12}", f"{operation:11}", f"{callers:>7}", f"{front:>16}"]
    return f"| {' | '.join([*padded, *(f'{cell:>10}' for cell in replicas)])} |"


def counted_lines(*, has_disks: bool = True) -> list[str]:
    """The table for the present code."""
    lines = [
        _line(["through", "operation", "callers", *PROGRAMS.values()]),
        _line(["---"] * 2 + ["--:"] * 5),
    ]
    counted = measure(ROWS, has_disks=has_disks)
    for row, calls in zip(ROWS, counted, strict=True):
        totals = [sum(calls.get(program, {}).values()) for program in PROGRAMS]
        lines.append(_line([*row, *(f"{total:.1f}" for total in totals)]))
    return lines


def recorded_lines() -> list[str]:
    """The table on the page."""
    return PAGE.read_text().split(HEADING)[1].strip().splitlines()


def rewrite() -> None:
    """Replace the table, and keep the text above it."""
    introduction = PAGE.read_text().split(HEADING)[0]
    PAGE.write_text(introduction + "\n".join([HEADING, "", *counted_lines(), ""]))
