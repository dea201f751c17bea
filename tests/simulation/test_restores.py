"""Restores are all or nothing in simulated clusters, and the simulator would notice otherwise."""

from collections.abc import Callable
from functools import partial
from itertools import count
from random import Random

import pytest

from raftudp.core.store.restores.commands import LeaseRule, Source
from raftudp.operations.administration.restore_steps import RestoreStage
from raftudp.simulation.planted_bugs.planting import PlantedBug
from raftudp.simulation.restores.files import empty_backup
from raftudp.simulation.results import Counts
from raftudp.simulation.runner import Report
from raftudp.simulation.settings import Fault, Settings
from raftudp.simulation.world import World
from tests.simulation.planted_bugs import holder_bugs, restore_bugs
from tests.simulation.schedules.restore_schedules import (
    RestoreWorld,
    Victim,
    kill_at_every_step_of_opening,
)

SCHEDULES = {
    bug.script: None
    for bug in (*vars(restore_bugs).values(), *vars(holder_bugs).values())
    if isinstance(bug, PlantedBug) and bug.script
}
KINDS = [name for name in Counts._fields if name.startswith("restores_")]


def kill_at_every_step(seed: int, victim: Victim, source: Source, *, is_in_use: bool) -> Counts:
    """One restore for each step, with a kill at that step. If it fails, it is run again."""
    with RestoreWorld(seed, is_in_use=is_in_use, rate=10) as world:
        restores = world.restores
        empty = empty_backup(Random(seed))
        file = restores.file_from(source)
        for step in count():
            # Otherwise the cluster may have the data of the file, and there is nothing to do.
            world.restore(restores.file_from(Source.ETCD) if is_in_use else empty, LeaseRule.BACKUP)
            command = restores.restore(file)
            command.at_step[step] = partial(world.kill, victim, command.end)
            world.wait_for_commands()
            if command.stage is not RestoreStage.RESTORED:
                world.restore(file)
            if step >= command.steps:
                break
        return world.finish()


def member_down(seed: int) -> None:
    """The first restore of a cluster runs while a follower stands still."""
    with RestoreWorld(seed, is_in_use=False) as world:
        next(one for one in world.pods.running() if one is not world.leader).pause()
        world.run_s(2)
        world.restore(world.restores.file_from(Source.ETCD))
        world.finish()


@pytest.mark.release
def test_random_runs_finish_restores_of_each_kind() -> None:
    """Runs in which every restore fails would pass all checks, and prove nothing."""
    report = Report()
    faults = (Fault.AMNESIA, Fault.COMPACTION, Fault.DISKS, Fault.RESTORES)
    for seed in range(60):
        world = World(Settings(3, 8, 10, faults, is_exhaustive=False), seed)
        if Fault.RESTORES in world.drawn_faults.faults:
            report.add(world.run())
        if all(getattr(report.total, kind) for kind in KINDS):
            return
    pytest.fail(f"a kind is missing in {report.total}")


@pytest.mark.parametrize("victim", Victim)
def test_a_kill_at_every_step_in_an_empty_cluster(victim: Victim) -> None:
    """Nobody reads the cluster before it has all keys, and the same command finishes it."""
    counts = kill_at_every_step(0, victim, Source.ETCD, is_in_use=False)
    assert counts.restores_of_etcd >= 12 and counts.restores_into_empty >= 12
    assert (counts.restores_resumed if victim is Victim.COMMAND else counts.crashes) >= 6


@pytest.mark.parametrize("victim", Victim)
def test_a_kill_at_every_step_in_a_cluster_in_use(victim: Victim) -> None:
    """Clients see the earlier or the restored data, and each replaced write is saved."""
    counts = kill_at_every_step(0, victim, Source.SAME_CLUSTER, is_in_use=True)
    assert counts.restores_of_same_cluster >= 12 and counts.searched
    assert (counts.restores_resumed if victim is Victim.COMMAND else counts.crashes) >= 6


@pytest.mark.parametrize("victim", [Victim.LEADER, Victim.ALL_REPLICAS])
def test_a_kill_at_every_step_of_the_opening(victim: Victim) -> None:
    """A new cluster never looks empty. The next test kills the command."""
    assert kill_at_every_step_of_opening(0, victim) >= 5


@pytest.mark.parametrize("schedule", [*SCHEDULES, member_down])
def test_schedules_pass_with_the_current_rules(schedule: Callable[[int], None]) -> None:
    """Otherwise their planted bugs would count as caught for another reason."""
    schedule(0)
