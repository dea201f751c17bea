"""Every planted bug is caught by a check that is meant for it."""

import pytest

from raftudp.simulation.planted_bugs.planting import Caught, PlantedBug, run_planted_bug
from tests.simulation.planted_bugs.all_bugs import all_planted_bugs

# The search for one bug may run hundreds of seeds.
pytestmark = [pytest.mark.release, pytest.mark.timeout(3000)]


@pytest.mark.parametrize("bug", all_planted_bugs(), ids=lambda bug: bug.name)
def test_the_bug_is_caught(bug: PlantedBug) -> None:
    outcome = run_planted_bug(bug)

    assert isinstance(outcome, Caught), outcome
