"""Runs Spin on the model: complete searches, shortest counterexamples and random runs."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

MODEL = "raft.pml"
LETTERS = "ABCDE"
MEMORY_MB_MAXIMUM = 12_000


class Bounds(NamedTuple):
    """What may happen in the model. The servers are called A, B, C, and so on. A leads at first."""

    members: int = 3
    new_names: int = 0
    spares: str = ""
    """The name of each further instance."""
    terms: int = 2
    """With the term in which A leads."""
    entries: int = 2
    """In each log, after those that created the cluster."""
    losses: int = 0
    """How many instances may lose their data."""
    removable: str = ""
    candidates: str = LETTERS
    twins: bool = False
    """A spare instance may start while the previous one still runs."""
    commands: bool = True
    restarts: bool = True
    recovers: bool = False
    slow_disk: bool = False
    """A leader sends a command before it is durable."""
    followers_commit: bool = False
    """Followers learn the commit index."""

    @property
    def names(self) -> str:
        return LETTERS[: self.members + self.new_names]

    @property
    def instances(self) -> list[str]:
        """As scripts call them, in the order of the model."""
        spares = (f"{name}'{self.spares[:n].count(name) + 2}" for n, name in enumerate(self.spares))
        return [*self.names, *spares]


class SearchResult(NamedTuple):
    states: int
    reached: set[str]


class SearchError(Exception):
    """A search was not complete, or had another result than expected."""


def search(
    bounds: Bounds,
    without: str = "NOTHING",
    *,
    hash_bits: int = 22,
    optimises: bool = True,
    tries_all: bool = False,
) -> SearchResult:
    """Visit every state. Raises SearchError if a property is violated, or a state was left out.

    `optimises`: the compiler needs three seconds more, and the search is faster.
    `tries_all`: also take the steps that `matters` in the model skips.
    """
    settings = {"WITHOUT": without, "NOTES": 1, "TRIES_ALL": int(tries_all)}
    options = _options(bounds, **settings)
    with _verifier(options, "-O1" if optimises else "-O0", "-DPRINTF") as folder:
        output = _run(folder, "./pan", "-n", f"-w{hash_bits}")
        if "assertion violated" in output:
            output += _trail(folder, _options(bounds, **settings, PRINTS=1))
    states = re.search(r"(\S+) states, stored", output)
    is_incomplete = re.search("not completed|too small|MEMLIM|out of memory", output)
    if states is None or is_incomplete or "errors: 0" not in output:
        raise SearchError(output)
    return SearchResult(int(float(states[1])), set(re.findall(r"reached (\w+)\n", output)))


def counterexample(bounds: Bounds, without: str, violated: str) -> str:
    """A shortest run that violates this property if this rule is left out."""
    settings = {"WITHOUT": without, "PROPERTY": violated, "WAITS": 1, "TRIES_ALL": 1}
    with _verifier(_options(bounds, **settings), "-O0", "-DBFS") as folder:
        output = _run(folder, "./pan", "-n", "-w20")
        if "assertion violated" in output:
            output = _trail(folder, _options(bounds, **settings, PRINTS=1))
    if f"violated {violated}" not in output:
        raise SearchError(output)
    return output


def random_run(bounds: Bounds, seed: int, statements: int = 50_000) -> str:
    """A run with all rules. The seed must be positive."""
    options = _options(bounds, WAITS=1, TRIES_ALL=1, PRINTS=1, RANDOM=seed)
    with _copy_of_model() as folder:
        output = _run(folder, "spin", *options, "-T", "-B", f"-n{seed}", f"-u{statements}", MODEL)
    if "violated" in output or "Error" in output:
        raise SearchError(output)
    return output


def _options(bounds: Bounds, **settings: object) -> list[str]:
    instances = bounds.instances
    # The sizes of `Entry` and `choose` in vocabulary.pml.
    assert (
        bounds.members + bounds.new_names <= 5 and len(instances) <= 6 and len(bounds.spares) <= 2
    )
    assert bounds.entries + 2 * bounds.recovers < 8 and bounds.terms * (1 + bounds.recovers) <= 8
    values: dict[str, object] = {
        **{name.upper(): int(n) for name, n in bounds._asdict().items() if isinstance(n, int)},
        "NAMES": len(bounds.names),
        "SPARES": len(bounds.spares),
        "SPARE_NAME_1": LETTERS.index(bounds.spares[:1]),
        "SPARE_NAME_2": LETTERS.index(bounds.spares[1:]),
        "REMOVABLE": sum(1 << LETTERS.index(name) for name in bounds.removable),
        "CANDIDATES": sum(1 << n for n, one in enumerate(instances) if one[0] in bounds.candidates),
        "WITHOUT": "NOTHING",
        "PROPERTY": "ALL",
        **dict.fromkeys(("WAITS", "TRIES_ALL", "PRINTS", "RANDOM", "NOTES"), 0),
        **settings,
    }
    return [f"-D{name}={value}" for name, value in values.items()]


@contextmanager
def _copy_of_model() -> Iterator[str]:
    with TemporaryDirectory() as folder:
        for source in Path(__file__).parent.glob("*.pml"):
            shutil.copy(source, folder)
        yield folder


@contextmanager
def _verifier(options: list[str], *flags: str) -> Iterator[str]:
    """A folder with `pan`, the program that Spin generates for the search."""
    with _copy_of_model() as folder:
        _run(folder, "spin", *options, "-a", MODEL)
        always = (
            "-w",
            "-DSAFETY",
            "-DNOREDUCE",
            "-DNOFAIR",
            "-DNOCOMP",
            "-DNOBOUNDCHECK",
            f"-DMEMLIM={MEMORY_MB_MAXIMUM}",
        )
        _run(folder, "gcc", *always, *flags, "-o", "pan", "pan.c")
        yield folder


def _trail(folder: str, options: list[str]) -> str:
    return _run(folder, "spin", *options, "-T", "-B", "-t", MODEL)


def _run(folder: str, *command: str) -> str:
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if result.returncode and "assertion violated" not in result.stdout:
        raise SearchError(f"{command[0]} failed: {result.stdout}{result.stderr}")
    return result.stdout
