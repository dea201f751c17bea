"""Long times to live end within their bounds, and the simulator would notice otherwise."""

import pytest

from raftudp.simulation.planted_bugs.planting import Caught, PlantedBug, run_planted_bug
from raftudp.simulation.settings import Fault
from tests.simulation.long_times.runs import CONDITIONS, long_run, random_long_run
from tests.simulation.planted_bugs import long_time_bugs

BUGS = [one for one in vars(long_time_bugs).values() if isinstance(one, PlantedBug)]


def test_the_bounds_hold_under_all_conditions_at_once() -> None:
    """The counts show that the events have occurred."""
    events = ("upgrade", "recovery", "restore", "partition", "pause", "restart", "transfer")
    counts = long_run(CONDITIONS, events, 2)
    assert counts.recoveries == counts.restores_of_same_cluster == 1
    assert counts.leaders >= 5 and counts.snapshots and counts.resumptions


def test_the_bounds_hold_across_the_level_that_shortens_the_margin() -> None:
    counts = long_run((Fault.CLOCKS, Fault.UPDATES), ("upgrade", "raise", "transfer", "crash"), 1)
    assert counts.leaders >= 3


@pytest.mark.release
@pytest.mark.parametrize("seed", range(24))
def test_the_bounds_hold_under_random_faults(seed: int) -> None:
    """A run lasts until all its times have ended."""
    assert random_long_run(seed).simulated_us > 300_000_000


@pytest.mark.release
@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.name)
def test_the_run_that_catches_a_bug_passes_without_it(bug: PlantedBug) -> None:
    """Otherwise the bug would count as caught for another reason."""
    outcome = run_planted_bug(bug, 0, 30)
    assert isinstance(outcome, Caught) and bug.script
    bug.script(outcome.seed)
