"""One seed always gives the same run: with every Python version, hash seed and number of processes.

`digests.txt` has the digests of a few runs. Every supported interpreter must reproduce them. After
an intended change of the runs, update the file with `REWRITE_DIGESTS=1 pytest
tests/simulation/test_determinism.py`, and again with `RAFTUDP_NATIVE=0`.

Runs without the native module have their own file. A put counts as more work there, and so takes
more simulated time.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from raftudp import native
from raftudp.simulation.runner import Report, run_seeds
from raftudp.simulation.settings import Settings
from raftudp.simulation.world import World

DIGESTS = Path(__file__).with_name("digests.txt" if native.IS_ACTIVE else "digests_plain.txt")
SHORT = Settings(seconds=3)
SEEDS = (0, 1, 2, 5, 8)
"""Seed 0 uses encryption. Seeds 0 and 8 use the linearizability search."""


def known() -> dict[int, str]:
    lines = DIGESTS.read_text().splitlines() if DIGESTS.exists() else []
    return {int(seed): digest for seed, digest in (line.split() for line in lines)}


@pytest.mark.parametrize("seed", SEEDS)
def test_every_interpreter_makes_the_same_run(seed: int) -> None:
    """The digest covers every delivery, every event, the log and every answer."""
    digest = World(SHORT, seed).run().digest
    if os.environ.get("REWRITE_DIGESTS"):
        digests = {**known(), seed: digest}
        DIGESTS.write_text("".join(f"{one} {digests[one]}\n" for one in sorted(digests)))
    assert known().get(seed) == digest


@pytest.mark.thorough
@pytest.mark.parametrize("hash_seed", ["1", "4242"])
def test_a_run_does_not_depend_on_the_hash_seed(hash_seed: str) -> None:
    """The command runs in a process of its own, as for a user."""
    done = subprocess.run(
        [sys.executable, "-m", "raftudp", "simulate", "--seeds", "3", "--seconds", "3", "--json"],
        env={**os.environ, "PYTHONHASHSEED": hash_seed},
        capture_output=True,
        text=True,
        check=True,
    )
    report = Report()
    for outcome in run_seeds(SHORT, 0, 3, 1):
        report.add(outcome)
    printed = json.loads(done.stdout)
    assert printed["digest"] == report.digest
    assert printed["violations"] == 0


def test_seeds_differ() -> None:
    """Different runs must have different digests."""
    assert len(set(known().values())) == len(SEEDS)
