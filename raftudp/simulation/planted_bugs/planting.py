"""Planting a bug: some functions are replaced during the runs, and restored afterwards.

The replaced code does not know the bugs. A bug is caught if a check that is meant for it stops a
run. Other checks do not count, because the intended check may be broken while another one finds the
bug by chance.

A bug is a function with the decorators `bug` and `replaces`. Its docstring describes the mistake.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Final, NamedTuple

from raftudp.core.consensus import invariants
from raftudp.simulation.checks.violations import Stuck, Violation
from raftudp.simulation.settings import BASIC_FAULTS, Settings
from raftudp.simulation.world import World

SEEDS_MAXIMUM: Final = 400
ASSERTION: Final = "assertion"
"""The check name that is reported when a run ends with an `AssertionError`, for example from the
core's own invariants.
"""
STUCK: Final = "stuck"
CRASH: Final = "crash"
"""The check name that is reported when a run ends with an exception other than `Violation`, `Stuck`
or `AssertionError`. No bug may list it in `caught_by`.
"""

SHORT: Final = Settings(seconds=5, faults=BASIC_FAULTS, is_exhaustive=False)
"""The default settings of the runs with a planted bug. Many short runs find more than a few long
ones. Restores, jobs, the lone reader, the faults in `OF_PIECES` and `bad-leader-disk` would only
make the runs slower: the bugs that need these have scripts or settings of their own.
"""


class Patch(NamedTuple):
    """A function, method or name that is replaced while the bug is planted."""

    owner: object
    """The module or class whose attribute `name` is replaced."""
    name: str
    replacement: object


type Patches = tuple[Patch, ...]


class PlantedBug(NamedTuple):
    """A deliberate bug: the patches that plant it, the runs that expose it, and the checks that
    must catch it.
    """

    name: str
    caught_by: tuple[str, ...]
    """The names of the checks that are meant to find the bug. The bug counts as caught when any of
    them fails.
    """
    changes: Patches
    settings: Settings = SHORT
    """The settings of the random runs that search for the bug. They are not used if there is a
    `script`.
    """
    script: Callable[[int], object] | None = None
    """A function that takes a seed and runs a scripted scenario that shows the bug. It is for bugs
    that random runs rarely find. With None, random runs are used.
    """


class Caught(NamedTuple):
    """The result of `run_planted_bug` when a check in `PlantedBug.caught_by` found the bug."""

    check: str
    seed: int
    seeds: int
    """The number of runs until the bug was caught."""
    message: str


class Missed(NamedTuple):
    """The result of `run_planted_bug` when no check in `PlantedBug.caught_by` found the bug."""

    seeds: int
    otherwise: tuple[tuple[str, int], ...]
    """The checks outside `PlantedBug.caught_by` that failed, as `(check name, number of runs that
    it stopped)`.
    """


@contextmanager
def planted(planted_bug: PlantedBug) -> Iterator[None]:
    """Plant the bug for the duration of the `with` block."""
    with ExitStack() as stack:
        for owner, name, replacement in planted_bug.changes:
            # Read the attribute from the dictionary, so that a static method is restored as one.
            stack.callback(setattr, owner, name, vars(owner)[name])
            setattr(owner, name, replacement)
        yield


def run_planted_bug(
    planted_bug: PlantedBug, first_seed: int = 0, seeds_maximum: int = SEEDS_MAXIMUM
) -> Caught | Missed:
    """Run seeds with the bug, starting with `first_seed`, until it is caught."""
    otherwise: Counter[str] = Counter()
    with planted(planted_bug):
        for seeds in range(1, seeds_maximum + 1):
            seed = first_seed + seeds - 1
            failure = _run(planted_bug, seed)
            if failure is None:
                continue

            check, message = failure
            if check in planted_bug.caught_by:
                return Caught(check, seed, seeds, message)
            otherwise[check] += 1

    runs_by_check = sorted(otherwise.items())
    return Missed(seeds_maximum, tuple(runs_by_check))


def _run(planted_bug: PlantedBug, seed: int) -> tuple[str, str] | None:
    """The name and the message of the check that stopped the run, or None if none did."""
    try:
        if planted_bug.script is None:
            World(planted_bug.settings, seed).run()
        else:
            planted_bug.script(seed)
    except Violation as violation:
        return violation.check, str(violation)
    except Stuck as stuck:
        return STUCK, str(stuck)
    except AssertionError as error:
        return ASSERTION, str(error)
    except Exception as error:  # a bug may break anything
        return CRASH, repr(error)
    return None


# ---- defining a bug


def bug(
    name: str,
    caught_by: Sequence[str],
    *,
    settings: Settings = SHORT,
    script: Callable[[int], object] | None = None,
) -> Callable[[Patches], PlantedBug]:
    """Return a decorator that turns patches, such as those from `replaces`, into a `PlantedBug`."""
    return lambda changes: PlantedBug(name, tuple(caught_by), changes, settings, script)


def replaces(owner: object, name: str) -> Callable[[Callable[..., object]], Patches]:
    """Return a decorator that turns a function into a patch for the function, method or property
    `name` of `owner`.
    """
    kind = type(vars(owner)[name])
    is_wrapped = kind in (staticmethod, property)

    def to_patches(function: Callable[..., object]) -> Patches:
        replacement = kind(function) if is_wrapped else function
        return (Patch(owner, name, replacement),)

    return to_patches


def also(*others: Patch) -> Callable[[Patches], Patches]:
    """A decorator that adds further patches to a bug."""
    return lambda changes: (*others, *changes)


def do_nothing(*_: object) -> None:
    """Ignore all arguments. Planted bugs use this replacement to disable a function."""


UNGUARDED: Final = (
    Patch(invariants, "check_state", do_nothing),
    Patch(invariants, "check_step", do_nothing),
)
"""The patches that switch the core's own invariants off, so that a run continues until a check of
the simulator sees the consequence of the bug.
"""
