"""Replicas lose their data, one after the other, while clients work.

Leaders are among them. Each one gets its data back from the cluster, and no acknowledged write is
lost.
"""

import os
import random
import statistics
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.suites.integration.relay import DrawnFaults
from tests.suites.integration.replicas import RealCluster, time_s, until_timeout
from tests.suites.live.checking import check_linearizable
from tests.suites.live.clients import ClientProcess, Plan
from tests.suites.live.lab import Lab, why_not
from tests.suites.live.switch import Switch
from tests.suites.live.watcher import Watcher

NAMES = ["ss-0", "ss-1", "ss-2"]
CLIENT_HOSTS = ["c-0", "c-1"]
RETURNS = 30
DEAD_S = 0.8
"""The longest time between a kill and the start of the next process."""
DRIZZLE = DrawnFaults(loss=0.005, doubling=0.02, delay_ms=2)
OPERATIONS_MINIMUM = 1_000

WHY_NOT = why_not()
pytestmark = [
    pytest.mark.release,
    pytest.mark.skipif(WHY_NOT is not None, reason=f"no live lab: {WHY_NOT}"),
    pytest.mark.timeout(600),
]


class Returns:
    """Thirty replicas were killed and restarted: the results."""

    def __init__(self, seed: int, directory: Path) -> None:
        self._random = random.Random(seed)
        self.killed: Counter[str] = Counter()
        self.leaders_killed = 0
        self.times_s: list[float] = []
        """The time from the start of a process until it is a member."""
        self.own_times_s: list[float] = []
        """The same, from the time at which the process has a socket.

        It leaves out the start of Python.
        """
        with ExitStack() as stack:
            lab = stack.enter_context(Lab([*NAMES, *CLIENT_HOSTS]))
            switch = Switch(lab)
            self._cluster = cluster = stack.enter_context(lab.cluster(NAMES, directory))
            watcher = stack.enter_context(Watcher(lab, CLIENT_HOSTS[0], cluster))
            self._instance_ids = {name: watcher.wait_for_voter(name) for name in NAMES}
            clients = [
                stack.enter_context(ClientProcess(lab, host, plan(cluster, number, seed)))
                for number, host in enumerate(CLIENT_HOSTS)
            ]
            switch.set_faults(DRIZZLE)
            for number in range(RETURNS):
                leader = cluster.last_elected()
                victim = NAMES[number // 2 % 3] if number % 2 else leader
                if victim == leader:
                    self.leaders_killed += 1
                self._return(victim, watcher)
            switch.heal()
            self.operations = [one for client in clients for one in client.finish()]
            self.ended = cluster.ended()
            self.elections = cluster.elections()
        self.outcomes = Counter(operation.outcome.value for operation in self.operations)

    def _return(self, victim: str, watcher: Watcher) -> None:
        cluster = self._cluster
        self.killed[victim] += 1
        cluster.kill(victim)
        time.sleep(self._random.uniform(0, DEAD_S))
        cluster.start(victim)
        before = self._instance_ids[victim]
        instance_id = watcher.wait_for_voter(victim, not_as=before)
        self._instance_ids[victim] = instance_id
        filled_s = self._filled_s(victim)
        self.times_s.append(filled_s - cluster.started_s[victim])
        self.own_times_s.append(filled_s - time_s(cluster.life(victim, "incarnation")[0]))

    def _filled_s(self, victim: str) -> float:
        """When the replica logged that it is a member. Its status says so earlier."""
        for _ in until_timeout():
            if line := self._cluster.became_voter(victim):
                return time_s(line)
        raise AssertionError(f"{victim} is a voter, but has not logged this")

    def __str__(self) -> str:
        own = f"{statistics.median(self.own_times_s):.2f}, {max(self.own_times_s):.2f} s"
        return (
            f"{self.killed.total()} returns, {self.leaders_killed} of leaders; from the start of"
            f" the process to voter: median {statistics.median(self.times_s):.2f} s, worst"
            f" {max(self.times_s):.2f} s (without the start of Python {own});"
            f" {len(self.operations)} operations {dict(self.outcomes)}; leaders of"
            f" {len(self.elections)} terms"
        )


def plan(cluster: RealCluster, number: int, seed: int) -> Plan:
    """The plan for the clients on the host with this number."""
    return Plan(
        first_process=100 * number,
        threads=3,
        servers=list(cluster.addresses.values()),
        key_file=str(cluster.key_file),
        keys=[f"k{key}" for key in range(5)],
        timeout_s=3.0,
        pause_ms=25.0,
        seed=seed,
    )


def test_thirty_returns(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Thirty times, a replica is killed and restarts empty. Every second time it is the leader.

    The history must be linearizable. With a stale read or a lost write it must not be.
    """
    seed = int(os.environ.get("LIVE_SEED", "") or int.from_bytes(os.urandom(4)))
    with capsys.disabled():
        print(f"\n{RETURNS} returns, LIVE_SEED={seed}")
    run = Returns(seed, tmp_path)
    with capsys.disabled():
        print(run)
    where = f"seed {seed}; the logs are in {tmp_path}"
    assert not run.ended, f"replicas ended by themselves: {run.ended}; {where}"
    states = check_linearizable(run.operations, tmp_path / "history.jsonl", where)
    with capsys.disabled():
        print(f"{states} configurations searched")
    assert run.outcomes["done"] >= OPERATIONS_MINIMUM, "a run that did nothing proves nothing"
    assert min(run.killed[name] for name in NAMES) >= RETURNS // 6
    assert run.leaders_killed >= RETURNS // 2
