"""The file with the values of each round, and how they are written as text."""

import json
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from statistics import geometric_mean
from typing import NamedTuple

from raftudp.version import __version__

FILE = Path(__file__).resolve().parents[1] / "results.json"

type Rounds = dict[str, list[float]]
"""For each figure of one side, its value in each round."""


def key_of(figure: str, peer: str) -> str:
    """The key in `Rounds`. `peer` is empty unless the load has several other sides."""
    return f"{figure}:{peer}" if peer else figure


class Measured(NamedTuple):
    """One load. It has its own circumstances, because it can be measured again alone."""

    ours: Rounds
    theirs: Rounds
    seconds: float
    commit: str
    machine: str
    versions: list[str]
    own_version: str = __version__
    """The version of raftudp at `commit`."""

    def only(self, figures: Collection[str]) -> Measured:
        ours, theirs = (
            {key: side[key] for key in sorted(side) if key.partition(":")[0] in figures}
            for side in self[:2]
        )
        return self._replace(ours=ours, theirs=theirs)


type Results = Mapping[str, Measured]


def read(file: Path = FILE) -> Results:
    loads = json.loads(file.read_bytes()) if file.exists() else {}
    return {name: Measured(**fields) for name, fields in loads.items()}


def save(file: Path, name: str, measured: Measured) -> None:
    """Replace one load, which is one line. An interruption leaves the file as it was."""
    loads = sorted({**read(file), name: measured}.items())
    lines = ",\n".join(f'"{load}": {json.dumps(one._asdict())}' for load, one in loads)
    new = file.with_suffix(".part")
    new.write_text(f"{{\n{lines}\n}}\n")
    new.replace(file)


def number_text(value: float) -> str:
    """At most three significant digits."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"


def mean_text(values: Sequence[float], unit: str = "") -> str:
    """The geometric mean, so that the two sides of a row give its ratio."""
    return number_text(geometric_mean(values) if all(values) else 0) + unit


def spread_text(values: Sequence[float], unit: str = "") -> str:
    least = number_text(min(values))
    most = number_text(max(values))
    return mean_text(values, unit) + ("" if least == most else f" ({least} to {most})")
