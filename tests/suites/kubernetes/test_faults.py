"""Replicas that are frozen, disconnected or stopped. Their pods stay."""

import json
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.suites.kubernetes.cluster import THREE, Cluster
from tests.suites.kubernetes.load import Load
from tests.suites.kubernetes.nodes import need_processes

WRITES = 50
"""So many are committed while a fault lasts."""
STOP = ("raftudp-shell", "-c", "stop ss-1")
OUTCOME_UNKNOWN = 3
"""The exit status if the replica stops and its answer is lost."""
pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]


@contextmanager
def frozen(cluster: Cluster, pod: str) -> Iterator[None]:
    """Suspend the processes of a pod."""
    cluster.signal(pod, "STOP")
    try:
        yield
    finally:
        cluster.signal(pod, "CONT")


@contextmanager
def cut(addresses: list[tuple[str, str]]) -> Iterator[None]:
    """Drop UDP from the first to the second address of each pair, on the node."""
    rules = [
        ["FORWARD", "-p", "udp", "-s", sender, "-d", receiver, "-j", "DROP"]
        for sender, receiver in addresses
    ]
    made: list[list[str]] = []
    try:
        for rule in rules:
            subprocess.run(["iptables", "--wait", "-I", *rule], check=True)
            made.append(rule)
        yield
    finally:
        for rule in made:
            subprocess.run(["iptables", "--wait", "-D", *rule], check=True)


def newest_term(cluster: Cluster, names: list[str]) -> int:
    """The latest term in which one of these was the leader, according to their logs.

    This is faster than a status, which waits for silent servers. A pod that is frozen for long is
    restarted by its liveness probe.
    """
    logs = [cluster.kubectl("logs", name) for name in names]
    lines = [json.loads(line) for log in logs for line in log.splitlines()]
    return max((one["term"] for one in lines if one["event"] == "become_leader"), default=0)


def work_under_another(cluster: Cluster, leader: str) -> None:
    """Wait for another leader, and until it has committed writes of the clients.

    The fault lasts until then.
    """

    def committed() -> int:
        """The number of writes that another leader has committed. 0 while there is none."""
        lines = cluster.status().values()
        led = [one for one in lines if one.get("role") == "leader" and one["name"] != leader]
        return max((line["commit_index"] for line in led), default=0)

    reached = cluster.wait_for("another leader", committed, bool)
    cluster.wait_for("its work", committed, lambda index: index > reached + WRITES)


def test_a_frozen_leader_is_replaced(
    cluster: Cluster, tmp_path: Path, tell: Callable[[str], None]
) -> None:
    """When it continues, it is a follower, and the same instance."""
    with Load(cluster, tmp_path / "frozen") as load:
        before = cluster.wait_for_voters(*THREE)
        (leader,) = (name for name in THREE if before[name]["role"] == "leader")
        others = [name for name in THREE if name != leader]
        with frozen(cluster, leader):
            term = cluster.wait_for(
                "another leader",
                lambda: newest_term(cluster, others),
                lambda term: term > before[leader]["term"],
            )
        after = cluster.wait_for_voters(*THREE)
    assert after[leader]["term"] >= term
    assert after[leader]["role"] != "leader" or after[leader]["term"] > term, "it needs an election"
    assert {n: a["incarnation"] for n, a in after.items()} == {
        n: a["incarnation"] for n, a in before.items()
    }
    tell(load.check())


@pytest.mark.parametrize("both_ways", [True, False])
def test_a_disconnected_leader_is_replaced(
    cluster: Cluster, tmp_path: Path, tell: Callable[[str], None], both_ways: bool
) -> None:
    """In both directions, or only for what it receives.

    Clients still reach it, and it returns no outdated values.
    """
    pods = cluster.ready_pods()
    need_processes(cluster, "ss-0")
    if shutil.which("iptables") is None:
        pytest.skip("iptables is not installed")
    with Load(cluster, tmp_path / ("cut" if both_ways else "deaf")) as load:
        status = cluster.leader_status()
        leader = status["name"]
        term = status["term"]
        others = [pods[name].address for name in THREE if name != leader]
        deaf = [(other, pods[leader].address) for other in others]
        mute = [(pods[leader].address, other) for other in others] if both_ways else []
        with cut(deaf + mute):
            work_under_another(cluster, leader)
        after = cluster.wait_for_voters(*THREE)
    assert max(answer["term"] for answer in after.values()) > term, "the cut was not felt"
    restarts = {name: pod.restarts for name, pod in cluster.pods().items()}
    assert restarts == {name: pod.restarts for name, pod in pods.items()}
    tell(load.check())


def test_a_stop_in_the_shell_restarts_nothing_but_the_program(cluster: Cluster) -> None:
    """Also several times: Kubernetes would wait longer before each restart of the container."""
    seen = {cluster.instance_ids()["ss-1"]}
    for _ in range(3):
        done = cluster.run_when_answered(*cluster.exec_words("c1", *STOP))
        assert done.returncode in (0, OUTCOME_UNKNOWN), done.stderr
        cluster.wait_for(
            "another incarnation",
            lambda: cluster.status().get("ss-1", {}).get("incarnation"),
            lambda found: found not in (None, *seen),
        )
        seen.add(cluster.instance_ids()["ss-1"])
    assert cluster.pods()["ss-1"].restarts == 0
