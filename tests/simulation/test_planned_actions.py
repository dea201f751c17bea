"""Overlapping rollouts, drains and scaling lose no data, and the search would notice otherwise."""

from collections.abc import Callable

import pytest

from raftudp.core.consensus import leadership_transfer, membership_change
from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Membership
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
THREE_PODS = {"ss-0", "ss-1", "ss-2"}


@pytest.mark.parametrize("seed", [*range(QUICK_SEEDS), *thorough(*range(QUICK_SEEDS, 12))])
def test_random_actions_keep_the_quorum(seed: int) -> None:
    counts = random_planned_run(seed)
    assert counts.stops and counts.commits and counts.crashes <= 1


@pytest.mark.release
@pytest.mark.parametrize("seed", range(12, SEEDS))
def test_more_random_actions_keep_the_quorum(seed: int) -> None:
    assert random_planned_run(seed).commits


def running_names(world: PlannedWorld) -> set[str]:
    return {process.name for process in world.pods.running()}


def scale_down_without(world: PlannedWorld, *drained: str) -> None:
    """Create the cluster, and scale it to three while the `drained` pods stay Pending."""
    world.begin()
    for name in drained:
        world.drain(name, LAST_COPY_TIMEOUT_US)
    world.run_s(1)

    world.scale(3)
    world.run_s(1)


@pytest.mark.parametrize("has_volumes", [False, *thorough(True)])
def test_a_scale_down_during_a_drain_removes_both_leaving_pods(has_volumes: bool) -> None:
    with PlannedWorld(5, 0, has_volumes=has_volumes) as world:
        scale_down_without(world, "ss-0")

        assert running_names(world) == {"ss-1", "ss-2"}
        assert world.stop_checks.members() == THREE_PODS


def test_leaving_pods_wait_while_the_others_are_no_quorum() -> None:
    with PlannedWorld(5, 0) as world:
        scale_down_without(world, "ss-0", "ss-1")

        world.run_us(STOP_TIMEOUT_US)

        assert running_names(world) == {"ss-2", "ss-3", "ss-4"}


def test_a_lost_pod_stays_a_member_until_the_operator_removes_it() -> None:
    with PlannedWorld(5, 0) as world:
        world.begin()
        world.lose_pod("ss-4")
        world.run_s(1)

        world.scale(3)
        world.run_s(1)
        assert running_names(world) == THREE_PODS
        assert world.stop_checks.members() == THREE_PODS | {"ss-4"}

        counts = world.finish()
        assert counts.additions == 2  # both names were free for the last scale-up


def test_a_pod_with_a_volume_waits_for_members_without_pods() -> None:
    with PlannedWorld(5, 0, has_volumes=True) as world:
        scale_down_without(world, "ss-3", "ss-4")
        process = world.pods.latest["ss-1"]

        world.delete_pod("ss-1")
        world.run_us(2 * STOP_TIMEOUT_US)
        assert process.is_alive

        world.remove_member("ss-3")
        world.remove_member("ss-4")
        world.run_s(1)
        assert not process.is_alive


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
def test_the_search_finds_a_stop_that_ignores_the_quorum(monkeypatch: pytest.MonkeyPatch) -> None:
    faulty = wait_only_for_the_last_copy(lambda shutdown: not shutdown.leaves)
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


@pytest.mark.thorough
def test_a_leaving_pod_that_ignores_the_quorum_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    """The fault shows only if no removal is possible, which random actions rarely cause."""
    faulty = wait_only_for_the_last_copy(lambda shutdown: shutdown.leaves)
    monkeypatch.setattr(GracefulShutdown, "_needed_until_us", faulty)

    with PlannedWorld(5, 0) as world:
        scale_down_without(world, "ss-0", "ss-1")

        with pytest.raises(Violation, match="loses the quorum"):
            world.run_us(STOP_TIMEOUT_US)


def has_everyone_answered(state: State, resulting: Membership, asked_us: int, now_us: int) -> bool:
    """A faulty `_has_quorum_answered`, by which a removal needs all remaining members."""
    return set(resulting.identities()) <= set(state.confirmed_members(asked_us, now_us))


def test_a_leaving_pod_that_ends_as_a_member_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(membership_change, "_has_quorum_answered", has_everyone_answered)

    with PlannedWorld(5, 0, has_volumes=True) as world:
        scale_down_without(world, "ss-0")

        with pytest.raises(Violation, match="ends as a member"):
            world.run_us(STOP_TIMEOUT_US)


@pytest.mark.thorough
def test_a_pod_with_a_volume_that_does_not_wait_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(GracefulShutdown, "members_without_pods", lambda *_: [])

    with PlannedWorld(5, 0, has_volumes=True) as world:
        scale_down_without(world, "ss-3", "ss-4")
        world.delete_pod("ss-1")

        with pytest.raises(Violation, match="does not wait for the members without pods"):
            world.run_us(2 * STOP_TIMEOUT_US)


def test_a_time_to_live_that_does_not_end_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(TtlExpiry, "lead", lambda *_: None)

    with PlannedWorld(3, 0) as world:
        world.begin()
        with pytest.raises(Violation, match="does not end"):
            world.run_s(10)
