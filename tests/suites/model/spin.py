"""Runs Spin on the model: complete searches, shortest counterexamples and random runs."""

import re
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

FOLDER = Path(__file__).parent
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
    confirmed_reads: bool = False
    """A client reads, and confirms the leader itself."""
    tries_all: bool = False
    """Also the steps that should change nothing, such as a message of an old term."""

    @property
    def names(self) -> str:
        return LETTERS[: self.members + self.new_names]

    @property
    def instances(self) -> list[str]:
        """As scripts call them, in the order of the model."""
        spares = (f"{name}'{self.spares[:n].count(name) + 2}" for n, name in enumerate(self.spares))
        return [*self.names, *spares]


type Edits = Sequence[tuple[str, str]]
"""Changes of the model: each text is replaced by another one. It must occur exactly once."""


class SearchResult(NamedTuple):
    states: int
    reached: set[str]


class SearchError(Exception):
    """A search was not complete, or had another result than expected. The first line says which."""


def search(
    bounds: Bounds,
    edits: Edits = (),
    *,
    hash_bits: int = 20,
    optimises: bool = False,
) -> SearchResult:
    """Visit every state. Raises SearchError if a property is violated, or a state was left out.

    `optimises`: the compiler needs three seconds more, and the search is faster.
    """
    with copy_of_model(edits) as folder:
        generate(folder, bounds, NOTES=1)
        build(folder, "-O1" if optimises else "-O0", "-DPRINTF", "-DNOBOUNDCHECK")
        output = run(folder, "./pan", "-n", f"-w{hash_bits}")
        if "assertion violated" in output:
            output += _trail(folder, _options(bounds, NOTES=1, PRINTS=1))
    return result_of(output)


def result_of(output: str) -> SearchResult:
    """Read the output of `pan`. Raises SearchError unless the search was complete and correct."""
    if violated := re.search(r"^violated (\w+)", output, re.MULTILINE):
        raise SearchError(f"The model violates {violated[1]}.\n{output}")
    if "invalid array index" in output:
        raise SearchError(f"The model uses an invalid array index.\n{output}")
    states = re.search(r"(\S+) states, stored", output)
    is_incomplete = re.search("not completed|too small|MEMLIM|out of memory", output)
    if states is None or is_incomplete or "errors: 0" not in output:
        raise SearchError(f"The search is not complete.\n{output}")
    return SearchResult(int(float(states[1])), set(re.findall(r"reached (\w+)\n", output)))


def counterexample(bounds: Bounds, edits: Edits, violated: str) -> str:
    """A shortest run of the changed model that violates this property."""
    settings = {"PROPERTY": violated, "WAITS": 1, "TRIES_ALL": 1, "SHORTEST": 1}
    with copy_of_model(edits) as folder:
        generate(folder, bounds, **settings)
        build(folder, "-O0", "-DBFS", "-DNOBOUNDCHECK")
        output = run(folder, "./pan", "-n", "-w20")
        if "assertion violated" in output:
            output = _trail(folder, _options(bounds, **settings, PRINTS=1))
    if f"violated {violated}" not in output:
        raise SearchError(f"No run violates {violated}.\n{output}")
    return output


def random_run(bounds: Bounds, seed: int, edits: Edits = (), statements: int = 50_000) -> str:
    """A run in which the leader waits as the code does. The seed must be positive."""
    options = _options(bounds, WAITS=1, TRIES_ALL=1, PRINTS=1, RANDOM=seed)
    with copy_of_model(edits) as folder:
        output = run(folder, "spin", *options, "-T", "-B", f"-n{seed}", f"-u{statements}", MODEL)
    if failure := re.search("violated .*|Error.*", output):
        raise SearchError(f"A random run failed: {failure[0]}.\n{output}")
    return output


def _options(bounds: Bounds, **settings: object) -> list[str]:
    instances = bounds.instances
    # The limits of `entry_of` in vocabulary.pml and `any` in steps.pml.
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
        "PROPERTY": "ALL",
        **dict.fromkeys(("WAITS", "SHORTEST", "PRINTS", "RANDOM", "NOTES"), 0),
        **settings,
    }
    return [f"-D{name}={value}" for name, value in values.items()]


@contextmanager
def copy_of_model(edits: Edits = ()) -> Iterator[Path]:
    """A temporary folder with the changed model."""
    texts = {source.name: source.read_text() for source in FOLDER.glob("*.pml")}
    for old, new in edits:
        if (count := sum(text.count(old) for text in texts.values())) != 1:
            raise ValueError(f"The model has {old!r} {count} times. Adapt the edit to the model.")
        texts = {name: text.replace(old, new) for name, text in texts.items()}
    with TemporaryDirectory() as folder:
        for name, text in texts.items():
            Path(folder, name).write_text(text)
        yield Path(folder)


def generate(folder: Path, bounds: Bounds, **settings: object) -> None:
    """Write `pan.c`, the source of the program that searches."""
    run(folder, "spin", *_options(bounds, **settings), "-a", MODEL)


def build(folder: Path, *flags: str) -> None:
    always = ("-w", "-DSAFETY", "-DNOREDUCE", "-DNOFAIR", "-DNOCOMP")
    run(folder, "gcc", *always, f"-DMEMLIM={MEMORY_MB_MAXIMUM}", *flags, "-o", "pan", "pan.c")


def _trail(folder: Path, options: list[str]) -> str:
    return run(folder, "spin", *options, "-T", "-B", "-t", MODEL)


def run(folder: Path, *command: str) -> str:
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if result.returncode and "assertion violated" not in result.stdout:
        raise SearchError(f"{command[0]} failed: {result.stdout}{result.stderr}")
    return result.stdout
