"""The real queue, `increment` and `update` survive restores, recoveries and new clusters."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from raftudp.core.store.restores.commands import LeaseRule, Source
from raftudp.formats.wire.admin_messages import OpenForRestore
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.results import RunResult
from raftudp.simulation.users.operators import Operator, init_after_total_loss, recovery
from tests.simulation.schedules.service_schedules import (
    ServiceWorld,
    failing_workers,
    restore_in_place,
)


@contextmanager
def unnoticed(world: ServiceWorld, is_so: bool) -> Iterator[None]:
    """If so, the workers stand still in this block. Then no replica tells them of a loss."""
    world.service.pause_workers(60 * MILLION if is_so else 0)
    yield
    world.service.pause_workers(0)


def wait_for_operators(world: ServiceWorld) -> None:
    """Let time pass until `init` or `recover` has ended."""
    world.run_until(lambda: not world.administrators.running, step_us=10_000)


def replace_cluster(world: ServiceWorld) -> Operator:
    """All replicas lose their data. Start to create a new cluster at the same addresses."""
    assert world.checks.newest is not None, "the cluster was created"
    lost = world.checks.newest.cluster.cluster_id
    for process in world.pods.running():
        process.wipe()
    world.run_s(1)
    return world.start_operator(init_after_total_loss(world.names, lost))


def restore_into_new_replicas(
    seed: int, leases: LeaseRule | None, *, is_idle: bool, is_unnoticed: bool = False
) -> RunResult:
    """All replicas are lost, and a restore creates a new cluster."""
    with ServiceWorld(seed, ttl_s=3) as world:
        backup = world.back_up()
        with world.undoing(is_idle=is_idle), unnoticed(world, is_unnoticed):
            replace_cluster(world).opening = OpenForRestore
            wait_for_operators(world)
            world.restore(backup, leases)
        return world.result()


def restore_of_other_data(seed: int, source: Source) -> RunResult:
    """A file without the queue and the counter is restored while jobs run."""
    with ServiceWorld(seed, ttl_s=3) as world:
        with world.undoing(is_idle=False):
            world.restore(world.restores.file_from(source))
        return world.result()


def empty_new_cluster(seed: int, *, is_idle: bool, is_unnoticed: bool = False) -> RunResult:
    """All replicas are lost, and `init` creates a new cluster."""
    with ServiceWorld(seed, ttl_s=3) as world:
        with world.undoing(is_idle=is_idle), unnoticed(world, is_unnoticed):
            replace_cluster(world)
            wait_for_operators(world)
        return world.result()


def recovery_of_a_stale_replica(seed: int, *, is_idle: bool, is_quick: bool) -> RunResult:
    """Only a replica survives that was cut off while jobs ran. With `is_quick`, the workers get no
    error, and keep their leases.
    """
    with ServiceWorld(seed, ttl_s=10 if is_quick else 1) as world:
        survivor = next(one for one in world.pods.running() if one is not world.leader)
        with world.all_busy():
            committed = len(world.checks.committed)
            world.run_until(lambda: survivor.replica.last_applied >= committed)
            world.isolate(survivor.name)
        with world.undoing(is_idle=is_idle), unnoticed(world, is_quick):
            for process in world.pods.running():
                if process is not survivor:
                    process.wipe()
            world.network.mend()
            world.run_s(2)
            world.start_operator(recovery(world.names, survivor.name, ()))
            wait_for_operators(world)
        return world.result()


def test_jobs_outlive_their_workers() -> None:
    """test_every_bug.py shows that the checks of these schedules find mistakes."""
    failing_workers(0)


@pytest.mark.parametrize(
    ("leases", "is_idle"),
    [(LeaseRule.BACKUP, True), (LeaseRule.LIVE, False), (LeaseRule.NONE, False), (None, True)],
)
def test_a_restore_in_place_leaves_no_job(leases: LeaseRule | None, is_idle: bool) -> None:
    restore_in_place(0, leases, is_idle=is_idle)


@pytest.mark.parametrize(
    ("leases", "is_unnoticed"),
    [(LeaseRule.BACKUP, True), (LeaseRule.LIVE, False), (LeaseRule.NONE, False)],
)
def test_workers_follow_a_restored_cluster_or_raise(leases: LeaseRule, is_unnoticed: bool) -> None:
    """A worker that only repeated its requests would leave the jobs of the new cluster."""
    restore_into_new_replicas(0, leases, is_idle=False, is_unnoticed=is_unnoticed)


def test_workers_follow_an_empty_new_cluster() -> None:
    empty_new_cluster(0, is_idle=False)


def test_workers_go_on_after_a_restore_without_their_queue() -> None:
    assert restore_of_other_data(0, Source.ETCD).counts.restores_of_etcd == 1


@pytest.mark.parametrize("is_quick", [True, False])
def test_a_recovery_leaves_no_job(is_quick: bool) -> None:
    result = recovery_of_a_stale_replica(0, is_idle=is_quick, is_quick=is_quick)
    assert result.counts.commits_lost
