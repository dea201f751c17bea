"""Overlapping rollouts, drains and scaling lose no data, and the search would notice otherwise."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from raftudp.core.consensus import leadership_transfer
from raftudp.core.consensus.outputs import ServerStatus
from raftudp.server.replica.expiry.ttl_expiry import TtlExpiry
from raftudp.server.runtime.stopping.graceful_shutdown import GracefulShutdown
from raftudp.simulation.checks.violations import Violation
from tests.marks import thorough
from tests.simulation.planned_actions.runs import PlannedWorld, random_planned_run
from tests.simulation.planned_actions.stateful_set import (
    LAST_COPY_TIMEOUT_US,
    STOP_TIMEOUT_US,
)

QUICK_SEEDS = 3
SEEDS = 300
PENDING_US = 3 * STOP_TIMEOUT_US


@pytest.mark.parametrize("seed", [*range(QUICK_SEEDS), *thorough(*range(QUICK_SEEDS, 12))])
def test_random_actions_keep_the_quorum(seed: int) -> None:
    counts = random_planned_run(seed)
    assert counts.stops and counts.commits and not counts.crashes


@pytest.mark.release
@pytest.mark.parametrize("seed", range(12, SEEDS))
def test_more_random_actions_keep_the_quorum(seed: int) -> None:
    assert random_planned_run(seed).commits


def running_names(world: PlannedWorld) -> set[str]:
    return {process.name for process in world.pods.running()}


def test_a_scale_down_during_a_drain_keeps_one_leaving_pod() -> None:
    """That pod ends when the drained one is back."""
    with PlannedWorld(5, 0) as world:
        world.begin()
        world.drain("ss-0", PENDING_US)
        world.run_s(1)

        world.scale(3)
        world.schedule.run_until(world.schedule.now_us + 2 * STOP_TIMEOUT_US)
        assert running_names(world) in ({"ss-1", "ss-2", "ss-3"}, {"ss-1", "ss-2", "ss-4"})

        world.run_until(lambda: running_names(world) == {"ss-0", "ss-1", "ss-2"}, step_us=100_000)
        world.finish()


def test_a_scale_down_ends_if_the_missing_pod_is_scaled_away_too() -> None:
    with PlannedWorld(5, 0) as world:
        world.begin()
        world.drain("ss-4", LAST_COPY_TIMEOUT_US)
        world.run_s(1)

        world.scale(3)
        world.schedule.run_until(world.schedule.now_us + 2 * STOP_TIMEOUT_US)
        assert running_names(world) == {"ss-0", "ss-1", "ss-2"}


# ---- planted bugs


def wait_only_for_the_last_copy(applies: Callable[[GracefulShutdown], bool]) -> object:
    """A faulty `_needed_until_us`: where it `applies`, a replica ignores the quorum."""
    correct = GracefulShutdown._needed_until_us

    def needed_until_us(shutdown: GracefulShutdown, status: ServerStatus) -> int:
        if applies(shutdown) and not shutdown.holds_last_copy(status):
            return shutdown.began_us
        return correct(shutdown, status)

    return needed_until_us


def search() -> None:
    for seed in range(SEEDS):
        random_planned_run(seed)


@pytest.mark.release
@pytest.mark.parametrize("leaves", [False, True], ids=["rollout", "scale-down"])
def test_the_search_finds_a_stop_that_ignores_the_quorum(
    monkeypatch: pytest.MonkeyPatch, leaves: bool
) -> None:
    faulty = wait_only_for_the_last_copy(lambda shutdown: shutdown.leaves == leaves)
    monkeypatch.setattr(GracefulShutdown, "_needed_until_us", faulty)

    with pytest.raises(Violation, match="loses the quorum"):
        search()


@pytest.mark.release
def test_the_search_finds_leadership_that_goes_back_and_forth(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(leadership_transfer, "_is_staying", lambda *_: True)

    with pytest.raises(Violation, match="elections"):
        search()


def test_a_lost_quorum_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    """A rollout stops a second replica while a drained one is Pending."""
    faulty = wait_only_for_the_last_copy(lambda _: True)
    monkeypatch.setattr(GracefulShutdown, "_needed_until_us", faulty)

    with PlannedWorld(3, 0) as world:
        world.begin()
        world.drain("ss-0", PENDING_US)
        world.begin_rollout()
        with pytest.raises(Violation, match="loses the quorum"):
            world.finish()


def test_a_time_to_live_that_does_not_end_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(TtlExpiry, "lead", lambda *_: None)

    with PlannedWorld(3, 0) as world:
        world.begin()
        with pytest.raises(Violation, match="does not end"):
            world.run_s(10)
