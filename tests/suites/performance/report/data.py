"""The file with the values of each round, and how they are written as text."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import NamedTuple, TypeAlias

from tests.suites.performance.figures import Spread

FILE = Path(__file__).resolve().parents[1] / "results.json"
QUEUES_FILE = FILE.with_name("queue_results.txt")
"""The table that `job_queue` prints."""

Rounds: TypeAlias = dict[str, list[float]]
"""For each figure of one side, its value in each round."""


class Measured(NamedTuple):
    """One load. It has its own circumstances, because it can be measured again alone."""

    ours: Rounds
    theirs: Rounds
    rounds: int
    seconds: float
    commit: str
    machine: str
    versions: list[str]

    def only(self, figures: Collection[str]) -> Measured:
        ours, theirs = ({name: side[name] for name in sorted(figures)} for side in self[:2])
        return self._replace(ours=ours, theirs=theirs)


Results: TypeAlias = Mapping[str, Measured]


def read(file: Path = FILE) -> Results:
    loads = json.loads(file.read_bytes()) if file.exists() else {}
    return {name: Measured(**fields) for name, fields in loads.items()}


def save(file: Path, name: str, measured: Measured) -> None:
    """Replace one load, which is one line. An interruption leaves the file as it was."""
    loads = sorted({**read(file), name: measured}.items())
    lines = ",\n".join(f'"{load}": {json.dumps(one._asdict())}' for load, one in loads)
    (new := file.with_suffix(".part")).write_text(f"{{\n{lines}\n}}\n")
    new.replace(file)


def number_text(value: float) -> str:
    """At most three significant digits."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"


def spread_text(spread: Spread, unit: str = "") -> str:
    median, least, most = map(number_text, spread)
    return f"{median}{unit}" if least == most else f"{median}{unit} ({least} to {most})"
