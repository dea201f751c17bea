"""The values of each round, and the file that keeps them."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[3]
FILE = Path(__file__).with_name("results.json")


class Run(NamedTuple):
    """The circumstances of a measurement."""

    commit: str
    machine: str
    python: str
    seconds: float


class Measured(NamedTuple):
    """One load. It has its own circumstances, because it can be measured again alone."""

    rounds: dict[str, list[float]]
    """For each side, its value in each round. The keys are `ours`, `peer` and `previous`."""
    versions: dict[str, str]
    """Of each side."""
    run: Run
    processor_us: dict[str, list[float]] | None = None
    """Like `rounds`, with the servers' processor time for one call. None if the load has none."""


type Results = Mapping[str, Measured]


def read(file: Path = FILE) -> Results:
    loads = json.loads(file.read_bytes()) if file.exists() else {}
    return {
        name: Measured(**fields | {"run": Run(*fields["run"])}) for name, fields in loads.items()
    }


def save(file: Path, results: Results) -> None:
    """Replace these loads, each in one line. An interruption leaves the file as it was."""
    loads = sorted({**read(file), **results}.items())
    lines = ",\n".join(f'"{load}": {json.dumps(one._asdict())}' for load, one in loads)

    new = file.with_suffix(".part")
    new.write_text(f"{{\n{lines}\n}}\n")
    new.replace(file)
