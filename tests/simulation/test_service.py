"""The real queue, `increment` and `update` survive restores, recoveries and new clusters."""

from __future__ import annotations

import pytest

from raftudp.core.store.restores.commands import LeaseRule, Source
from raftudp.simulation.schedules import service_schedules as schedules


def test_jobs_outlive_their_workers() -> None:
    """`raftudp simulate --plant all` shows that the checks of these schedules find mistakes."""
    schedules.failing_workers(0)


@pytest.mark.parametrize(
    ("leases", "is_idle"),
    [(LeaseRule.BACKUP, True), (LeaseRule.LIVE, False), (LeaseRule.NONE, False), (None, True)],
)
def test_a_restore_in_place_leaves_no_job(leases: LeaseRule | None, is_idle: bool) -> None:
    schedules.restore_in_place(0, leases, is_idle=is_idle)


@pytest.mark.parametrize(
    ("leases", "is_unnoticed"),
    [(LeaseRule.BACKUP, True), (LeaseRule.LIVE, False), (LeaseRule.NONE, False)],
)
def test_workers_follow_a_restored_cluster_or_raise(leases: LeaseRule, is_unnoticed: bool) -> None:
    """A worker that only repeated its requests would leave the jobs of the new cluster."""
    schedules.restore_into_new_replicas(0, leases, is_idle=False, is_unnoticed=is_unnoticed)


def test_workers_follow_an_empty_new_cluster() -> None:
    schedules.empty_new_cluster(0, is_idle=False)


def test_workers_go_on_after_a_restore_without_their_queue() -> None:
    assert schedules.restore_of_other_data(0, Source.ETCD).counts.restores_of_etcd == 1


@pytest.mark.parametrize("is_quick", [True, False])
def test_a_recovery_leaves_no_job(is_quick: bool) -> None:
    result = schedules.recovery_of_a_stale_replica(0, is_idle=is_quick, is_quick=is_quick)
    assert result.counts.commits_lost
