"""A recovery can lose the entry in which a write had a conflict, and keep another copy of it."""

import pytest

from raftudp.errors import NotDone, OutcomeUnknown
from raftudp.simulation.checks.violations import Violation
from tests.simulation.schedules.conflict_schedules import (
    AMOUNT,
    START,
    ConflictWorld,
    RefusedIncrementWorld,
    UnsentRetryWorld,
)


def test_a_recovery_can_execute_a_write_whose_conflict_it_loses() -> None:
    with ConflictWorld(0, timeout_s=10) as world:
        assert isinstance(world.error, NotDone)
        assert "contention" in str(world.error)
        assert world.counter < AMOUNT

        world.recover()

        assert world.counter == START + AMOUNT
        world.heal_and_judge()

        # A client that knows of the recovery must not rely on the conflict.
        world.call.refused_in = world.leader.state.cluster
        with pytest.raises(Violation, match=f"changes by {AMOUNT}"):
            world.heal_and_judge()


@pytest.mark.parametrize("scene", [ConflictWorld, RefusedIncrementWorld, UnsentRetryWorld])
def test_a_change_is_not_retried_after_a_recovery(scene: type[ConflictWorld]) -> None:
    with scene(0) as world:
        assert world.caller.is_alive

        world.recover()

        assert world.counter == START + AMOUNT
        assert isinstance(world.error, OutcomeUnknown)
        assert "an earlier attempt may have been done" in str(world.error)
        world.heal_and_judge()
