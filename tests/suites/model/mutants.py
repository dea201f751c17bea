"""Changes each comparison and condition of raft.pml in turn, and reports what notices the change.

Usage: python -m tests.suites.model.mutants [TEXT]

With TEXT, only the mutants whose name contains it. The status is 1 if a mutant survives that
README.md does not explain.
"""

import os
import sys
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from functools import partial

from tests.suites.model import spin
from tests.suites.model.mutations import Mutation, mutations_of, with_switches
from tests.suites.model.replay import ModelScript, script_of
from tests.suites.model.searches import RUNS, SEARCHES, SEEDS

TEXT = (spin.FOLDER / spin.MODEL).read_text()
SMALL_SEARCHES = ("old-messages", "vacated-survivor")
"""They come first, because they notice many mutants in little time."""
OPTIMISED_FROM = 8
"""With so many mutants, the faster searches save more time than the compiler needs."""

Trial = Callable[[Mutation], None]
"""Raises an exception if it notices the mutation."""


@contextmanager
def _search(name: str, mutations: Sequence[Mutation]) -> Iterator[Trial]:
    """The compiler needs longer than most searches, so one program has all mutants."""
    bounds, wanted = SEARCHES[name]
    edits = [
        (TEXT, f"hidden short mutant;\n{with_switches(TEXT, mutations)}"),
        ('step("create"', 'c_code { mutant = atoi(getenv("MUTANT")); }; step("create"'),
    ]
    with spin.copy_of_model(edits) as folder:
        spin.generate(folder, bounds, NOTES=1)
        optimises = name not in SMALL_SEARCHES and len(mutations) >= OPTIMISED_FROM
        spin.build(folder, "-O1" if optimises else "-O0", "-DPRINTF")

        def search(number: int) -> None:
            output = spin.run(folder, "env", f"MUTANT={number}", "./pan", "-n", "-w20")
            if missing := wanted - spin.result_of(output).reached:
                raise spin.SearchError(f"The search does not reach {', '.join(sorted(missing))}.")

        search(-1)  # a fault without any mutation must not count as a success
        yield lambda mutation: search(mutations.index(mutation))


@contextmanager
def _replays(seed: int, _: Sequence[Mutation]) -> Iterator[Trial]:
    def replay(edits: spin.Edits) -> None:
        for bounds, _ in RUNS.values():
            script = script_of(spin.random_run(bounds, seed, edits), bounds)
            if script not in passed:
                ModelScript().run(script)
                passed.add(script)

    passed: set[str] = set()
    replay(())
    yield lambda mutation: replay([(TEXT, mutation.applied_to(TEXT))])


def _stages() -> dict[str, Callable[[Sequence[Mutation]], AbstractContextManager[Trial]]]:
    replays = [(f"replays of seed {n}", partial(_replays, n)) for n in range(1, SEEDS + 1)]
    small = [(name, partial(_search, name)) for name in SMALL_SEARCHES]
    large = [(name, partial(_search, name)) for name in SEARCHES if name not in SMALL_SEARCHES]
    return dict([*small, *replays[:2], *large, *replays[2:]])


def _noticed(trial: Trial, mutation: Mutation) -> str:
    """Why the trial fails. Empty if it passes."""
    try:
        trial(mutation)
    except Exception as error:  # a wrong run may break a replay in any way
        return f"{type(error).__name__}: {error}".partition("\n")[0]
    return ""


def survivors_of(mutations: Sequence[Mutation]) -> Sequence[Mutation]:
    """Try the stages in order. A mutant that one of them notices is not tried again."""
    for name, stage in _stages().items():
        if not mutations:
            break
        with stage(mutations) as trial, ThreadPoolExecutor(os.cpu_count()) as pool:
            reasons = dict(
                zip(mutations, pool.map(partial(_noticed, trial), mutations), strict=True)
            )
        noticed = [f"{one.name} ({reason})" for one, reason in reasons.items() if reason]
        print(
            f"{name} noticed {len(noticed)} of {len(mutations)}", *noticed, sep="\n  ", flush=True
        )
        mutations = [one for one in mutations if not reasons[one]]
    return mutations


def main(part_of_name: str = "") -> None:
    mutations = [one for one in mutations_of(TEXT) if part_of_name in one.name]
    if not mutations:
        sys.exit(
            f"No mutant has {part_of_name!r} in its name. Try the name of an inline of raft.pml."
        )
    survivors = [one.name for one in survivors_of(mutations)]
    print(f"{len(survivors)} of {len(mutations)} mutants survive", *survivors, sep="\n  ")
    readme = (spin.FOLDER / "README.md").read_text()
    if unexplained := [name for name in survivors if f"`{name}`" not in readme]:
        advice = (
            "Add a search that notices these mutants, or say in README.md why they are harmless:"
        )
        sys.exit("\n  ".join([advice, *unexplained]))


if __name__ == "__main__":
    main(" ".join(sys.argv[1:]))
