"""Replicas on separate hosts, with all faults of networks and processes.

The results of their clients must be linearizable.
"""

import os
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.suites.integration.replicas import RealCluster
from tests.suites.live.checking import check_linearizable
from tests.suites.live.clients import ClientProcess, Plan
from tests.suites.live.lab import Lab, why_not
from tests.suites.live.nemesis import Nemesis
from tests.suites.live.switch import Switch

CLIENT_HOSTS = ["c-0", "c-1"]
THREADS = 4
KEYS = [f"k{number}" for number in range(5)]
TIMEOUT_S = 2.0
PAUSE_MS = 12.0
OPERATIONS_MINIMUM = 500

WHY_NOT = why_not()
pytestmark = [
    pytest.mark.skipif(WHY_NOT is not None, reason=f"no live lab: {WHY_NOT}"),
    pytest.mark.timeout(300),
]


class Run:
    """The results of a run with faults."""

    def __init__(self, replicas: int, duration_s: float, seed: int, directory: Path) -> None:
        names = [f"ss-{number}" for number in range(replicas)]
        with ExitStack() as stack:
            lab = stack.enter_context(Lab([*names, *CLIENT_HOSTS]))
            self.switch = Switch(lab)
            self.cluster = cluster = stack.enter_context(lab.cluster(names, directory))
            clients = [
                stack.enter_context(ClientProcess(lab, host, plan(cluster, number, seed)))
                for number, host in enumerate(CLIENT_HOSTS)
            ]
            self.nemesis = Nemesis(self.switch, cluster, CLIENT_HOSTS, seed)
            self.nemesis.cause_faults(duration_s)
            self.operations = [one for client in clients for one in client.finish()]
            self.ended = cluster.ended()
            self.elections = cluster.elections()
        self.outcomes = Counter(operation.outcome.value for operation in self.operations)

    def __str__(self) -> str:
        struck = ", ".join(f"{name} {count}" for name, count in sorted(self.nemesis.struck.items()))
        return (
            f"{len(self.operations)} operations {dict(self.outcomes)}; leaders of"
            f" {len(self.elections)} terms; struck: {struck}; {self.switch.dropped} packets dropped"
            f" by rules; on the wire {dict(self.switch.carried)}"
        )


def plan(cluster: RealCluster, number: int, seed: int) -> Plan:
    """The plan for the clients on the host with this number."""
    return Plan(
        first_process=100 * number,
        threads=THREADS,
        servers=list(cluster.addresses.values()),
        key_file=str(cluster.key_file),
        keys=KEYS,
        timeout_s=TIMEOUT_S,
        pause_ms=PAUSE_MS,
        seed=seed,
    )


def check_something_happened(run: Run) -> None:
    """A run without operations and faults would prove nothing."""
    assert run.outcomes["done"] >= OPERATIONS_MINIMUM
    assert set(run.nemesis.struck) == set(run.nemesis.names), "every fault strikes"
    assert len(run.elections) > run.nemesis.struck["kill"] + 1
    assert run.switch.dropped > 0
    carried = run.switch.carried
    assert min(carried[what] for what in ("delayed", "doubled", "overtaken", "lost")) > 0


@pytest.mark.parametrize(
    ("replicas", "duration_s"),
    [
        pytest.param(5, 34, marks=pytest.mark.release),
        (3, 28),
        pytest.param(5, 32, marks=pytest.mark.release),
    ],
    ids=["five", "three", "five-again"],
)
def test_histories_are_linearizable(
    replicas: int, duration_s: float, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The history must be linearizable in spite of kills, pauses, cuts and loss.

    With a stale read or a lost write it must not be.
    """
    seed = int(os.environ.get("LIVE_SEED", "") or int.from_bytes(os.urandom(4)))
    with capsys.disabled():
        print(f"\n{replicas} replicas, {duration_s} s, LIVE_SEED={seed}")
    run = Run(replicas, duration_s, seed, tmp_path)
    path = tmp_path / "history.jsonl"
    with capsys.disabled():
        print(run)
    where = f"seed {seed}; the history is in {path}, logs are beside it"
    assert not run.ended, f"replicas ended by themselves: {run.ended}; {where}"
    states = check_linearizable(run.operations, path, where)
    check_something_happened(run)
    with capsys.disabled():
        print(f"{states} configurations searched; history: {path}")
