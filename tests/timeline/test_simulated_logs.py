"""The story of a simulated run's logs agrees with what really happened."""

import pytest

from tests.marks import thorough
from tests.timeline.logged_world import LoggedWorld
from tests.timeline.story_errors import errors_of_run

KNOWN_ERRORS = {
    **{seed: {"absence_missed"} for seed in (124, 129, 142, 179, 183, 186, 193, 195, 197)},
    **{seed: {"absence_early"} for seed in (164, 180, 199)},
    167: {"absence_early", "left_open"},
}
"""The kinds of error in the seeds that have any. The README of `raftudp/timeline` says what logs
can't show.
"""


@pytest.mark.parametrize("seed", [*range(100, 103), *thorough(*range(103, 200))])
def test_the_story_has_only_the_known_errors(seed: int) -> None:
    """The logs are whole, or end during one of the faults."""
    world = LoggedWorld(seed)
    world.play()

    found = errors_of_run(world).values()
    kinds = {kind for errors in found for kind, times_us in errors._asdict().items() if times_us}
    assert kinds == KNOWN_ERRORS.get(seed, set())
