"""The story of a simulated run's logs agrees with what really happened."""

from __future__ import annotations

import pytest

from tests.marks import thorough
from tests.timeline.logged_world import LoggedWorld
from tests.timeline.story_errors import Errors, errors_of, read

NO_ERRORS = Errors([], [], [])


@pytest.mark.parametrize("seed", [*range(100, 103), *thorough(*range(103, 200))])
def test_the_story_has_no_error_of_two_seconds(seed: int) -> None:
    """The logs are whole, or end during one of the faults."""
    world = LoggedWorld(seed)
    world.play()

    whole = read(world.lines, "info", world.schedule.now_us)
    assert errors_of(whole, world.samples) == NO_ERRORS

    unfinished = read(world.lines, "debug", world.faulty_us[seed % len(world.faulty_us)])
    assert errors_of(unfinished, world.samples) == NO_ERRORS
