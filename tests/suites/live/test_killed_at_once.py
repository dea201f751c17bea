"""All replicas are killed at once, several times, under load.

With disks, no acknowledged write may be lost, and the history must be linearizable.
"""

import os
import random
import time
from collections import Counter
from pathlib import Path

import pytest

from raftudp.simulation.checks.linearizability import SearchResult, check
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, until_timeout
from tests.suites.live.clients import ClientProcess, Plan
from tests.suites.live.corruption import with_lost_write

KILLS = int(os.environ.get("LIVE_KILLS", "") or 5)
WORK_S = (0.5, 2.0)
"""The time between two kills, once there is a leader."""
OPERATIONS_MINIMUM = 100

pytestmark = pytest.mark.timeout(120 + 30 * KILLS)


class Loopback:
    """Takes the place of a lab. Everything runs on this host."""

    def command(self, host: str, *words: str) -> list[str]:
        return list(words)


def leaders(run: RealCluster) -> Counter[str]:
    return Counter({name: len(run.lines(name, "become_leader")) for name in run.names})


def test_no_acknowledged_write_is_lost_if_all_replicas_are_killed(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """All three replicas are killed with `kill -9`.

    Each time they restart with the same instance IDs and all acknowledged writes, and continue
    without an administrator.
    """
    seed = int(os.environ.get("LIVE_SEED", "") or int.from_bytes(os.urandom(4)))
    chance = random.Random(seed)
    disks = {f"ss-{number}": tmp_path / f"data-{number}" for number in range(3)}
    with RealCluster(tmp_path, 3, disks=disks) as run:
        servers = list(run.addresses.values())
        plan = Plan(0, 6, servers, str(run.key_file), ["a", "b", "c"], 3.0, 8.0, seed)
        with ClientProcess(Loopback(), "here", plan) as clients:
            for _ in range(KILLS):
                time.sleep(chance.uniform(*WORK_S))
                led = leaders(run)
                run.restart(*run.names)
                for _ in until_timeout(timeout_s=TIMEOUT_S):
                    if leaders(run) != led:
                        break
            operations = clients.finish()
        lives = {
            name: {one["incarnation"] for one in run.lines(name, "incarnation")} for name in disks
        }
        tracebacks = [name for name in run.names if "Traceback" in run.log(name)]
    outcomes = Counter(operation.outcome.value for operation in operations)
    told = f"LIVE_SEED={seed}: {len(operations)} operations {dict(outcomes)}, {KILLS} kills of all"
    with capsys.disabled():
        print(f"\n{told}")
    assert all(len(each) == 1 for each in lives.values()), f"a replica restarted empty: {lives}"
    assert not tracebacks
    verdict = check(operations)
    assert verdict.answer is SearchResult.LINEARIZABLE, "\n".join(
        (str(seed), *verdict.explanations)
    )
    assert outcomes["done"] >= OPERATIONS_MINIMUM
    assert check(with_lost_write(operations)).answer is SearchResult.VIOLATED
