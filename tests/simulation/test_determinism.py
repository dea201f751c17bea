"""One seed always gives the same run, also in another process and with another hash seed."""

import json
import os
import sys

import pytest

from raftudp.simulation.runner import Report, run_seeds
from raftudp.simulation.settings import Settings
from raftudp.simulation.world import World
from tests.child_programs import run_program
from tests.simulation.schedules.service_schedules import ServiceWorld

SHORT = Settings(seconds=3)


@pytest.mark.every_python
def test_a_seed_gives_the_same_run_twice() -> None:
    """The digest covers every delivery, every event, the log and every answer.

    Seed 0 uses encryption and the linearizability search. The run between the two must differ, and
    must leave no state behind.
    """
    first, other, again = (World(SHORT, seed).run().digest for seed in (0, 1, 0))
    assert first == again != other


@pytest.mark.every_python
def test_the_client_for_asyncio_gives_the_same_run_twice() -> None:
    """It must take no time and no random number from the machine. The simulated event loop also
    depends on the version of asyncio.
    """

    def committed() -> object:
        with ServiceWorld(0, ttl_s=1) as world:
            world.wait_for_job()
            world.run_s(1)
            assert world.service.records.finished
            return world.checks.committed

    assert committed() == committed()


@pytest.mark.thorough
@pytest.mark.parametrize("hash_seed", ["1", pytest.param("4242", marks=pytest.mark.release)])
def test_a_run_does_not_depend_on_the_hash_seed(hash_seed: str) -> None:
    """The command runs in a process of its own, as for a user."""
    done = run_program(
        [sys.executable, "-m", "raftudp", "simulate", "--seeds", "3", "--seconds", "3", "--json"],
        env={**os.environ, "PYTHONHASHSEED": hash_seed},
        check=True,
    )
    report = Report()
    for outcome in run_seeds(SHORT, 0, 3, 1):
        report.add(outcome)
    printed = json.loads(done.stdout)
    assert printed["digest"] == report.digest
    assert printed["violations"] == 0
