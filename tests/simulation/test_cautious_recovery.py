"""Without `--gone`, `recover` replaces no working cluster, and loses no write of a silent disk."""

import pytest

from raftudp.diagnosis.evidence import Evidence
from raftudp.simulation.checks.violations import Violation
from tests.simulation.cautious_recovery.runs import random_cautious_run

SEEDS = 300
SEED_WITH_RECOVERY = 0
SEEDS_WITH_REFUSALS = {"lost write": 9, "two clusters": 43}
"""For each check, a seed that fails it if `recover` counts only the members of a stale replica."""


def test_a_recovery_needs_no_gone_if_all_servers_answer() -> None:
    world = random_cautious_run(SEED_WITH_RECOVERY)

    assert world.checks.recoveries and world.acknowledged


@pytest.mark.parametrize("seed", SEEDS_WITH_REFUSALS.values())
def test_a_recovery_is_refused_while_known_servers_are_silent(seed: int) -> None:
    world = random_cautious_run(seed)

    assert world.attempts > world.checks.recoveries


@pytest.mark.parametrize(("check", "seed"), SEEDS_WITH_REFUSALS.items())
def test_the_search_notices_a_recovery_that_ignores_silent_servers(
    check: str, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Evidence, "may_have_data", [])

    with pytest.raises(Violation, match=f"^{check}"):
        random_cautious_run(seed)


@pytest.mark.release
@pytest.mark.parametrize("seed", range(SEEDS))
def test_random_changes_and_mishaps_leave_one_cluster_with_its_writes(seed: int) -> None:
    assert random_cautious_run(seed).acknowledged
