"""Planted bugs: they are removed after a run, and only the intended check counts."""

import inspect
from contextlib import ExitStack

import pytest

from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.planted_bugs.planting import (
    SHORT,
    Caught,
    Missed,
    Patch,
    PlantedBug,
    planted,
    run_planted_bug,
)
from raftudp.simulation.planted_bugs.scene_bugs import SCENE_BUGS
from tests.simulation.planted_bugs.all_bugs import all_planted_bugs, find_planted_bug


class Victim:
    @staticmethod
    def answer() -> str:
        return "sound"


SPOILT = PlantedBug("spoilt", ("one vote",), (Patch(Victim, "answer", "spoilt"),))


@pytest.mark.release
@pytest.mark.timeout(600)  # a seed runs twice, and one run with a bug can take over a minute
@pytest.mark.parametrize(
    "name",
    [
        "half-is-a-quorum",
        "answered-before-commit",
        "instance-id-reused",
        "transaction-in-part",
        "transaction-below-its-level",
        "full-store-refuses-deletes",
        "full-store-stays-full",
        "lock-granted-after-renewal",
        "renewal-moves-no-end",
        "transaction-reads-before-its-writes",
        "watches-without-alarm",
        "write-names-a-future-revision",
    ],
)
def test_random_runs_catch_bugs(name: str) -> None:
    """Random runs find obvious bugs, always in the same way."""
    plant = find_planted_bug(name)
    assert plant is not None and plant.script is None
    outcome = run_planted_bug(plant, 0, 3)
    assert isinstance(outcome, Caught)
    assert run_planted_bug(plant, outcome.seed, 1) == outcome._replace(seeds=1)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "plant", [one for one in all_planted_bugs() if one.script], ids=lambda plant: plant.name
)
def test_a_schedule_catches_its_bug(plant: PlantedBug) -> None:
    """The other bugs need a search over seeds, which test_every_bug.py runs."""
    assert isinstance(run_planted_bug(plant), Caught)


def test_every_bug_takes_the_arguments_of_the_original() -> None:
    """Else each run with the bug crashes, and no check can find it."""
    for plant in all_planted_bugs():
        for owner, name, replacement in plant.changes:
            original = getattr(owner, name)
            if not inspect.isfunction(original):
                continue
            assert callable(replacement)
            parameters = inspect.signature(original).parameters.values()
            named = {each.name: None for each in parameters if each.kind is each.KEYWORD_ONLY}
            others = [each for each in parameters if each.kind is each.POSITIONAL_OR_KEYWORD]
            inspect.signature(replacement).bind(*others, **named)


def test_every_bug_has_a_name_of_its_own() -> None:
    """Each bug is found by its name. Other names find nothing."""
    plants = all_planted_bugs()
    assert [find_planted_bug(plant.name) for plant in plants] == list(plants)
    assert len({plant.name for plant in plants}) == len(plants) >= 40
    assert find_planted_bug("no-such-bug") is None
    assert all(find_planted_bug(name) for name in SCENE_BUGS)


@pytest.mark.parametrize("plant", all_planted_bugs(), ids=lambda plant: plant.name)
def test_bugs_are_gone_afterwards(plant: PlantedBug) -> None:
    """After a run, every replaced function is the original object again, even if the run failed."""
    before = [vars(change.owner)[change.name] for change in plant.changes]
    with ExitStack() as stack:
        stack.enter_context(pytest.raises(Violation))
        stack.enter_context(planted(plant))
        inside = [vars(change.owner)[change.name] for change in plant.changes]
        assert all(a is not b for a, b in zip(before, inside, strict=True))
        raise Violation("one vote", "a run failed")
    after = [vars(change.owner)[change.name] for change in plant.changes]
    assert all(a is b for a, b in zip(before, after, strict=True))


def test_patched_static_methods_are_restored() -> None:
    """The class gets the object from its dictionary again, not the result of an attribute
    lookup.
    """
    with planted(SPOILT):
        assert Victim().answer == "spoilt"
    assert Victim().answer() == "sound"


def test_a_harmless_change_is_missed() -> None:
    """If no check finds anything, the result is "missed", without other checks."""
    quiet = SPOILT._replace(settings=SHORT._replace(seconds=1, faults=()))
    assert run_planted_bug(quiet, 0, 2) == Missed(2, ())


def test_another_check_does_not_count() -> None:
    """If only another check finds the bug, the result is "missed", and names that check."""

    def script(seed: int) -> None:
        raise Violation("log matching", "seen")

    outcome = run_planted_bug(SPOILT._replace(script=script), 5, 3)
    assert outcome == Missed(3, (("log matching", 3),))


@pytest.mark.parametrize(
    ("error", "check"),
    [
        (Violation("one vote", "twice"), "one vote"),
        (AssertionError("never"), "assertion"),
        (KeyError("lost"), "crash"),
    ],
)
def test_every_failure_has_a_name(error: Exception, check: str) -> None:
    """Violations have the name of their check. Assertions and other errors have names too."""

    def script(seed: int) -> None:
        raise error

    outcome = run_planted_bug(SPOILT._replace(script=script, caught_by=(check,)), 7, 1)
    assert isinstance(outcome, Caught)
    assert (outcome.check, outcome.seed, outcome.seeds) == (check, 7, 1)
