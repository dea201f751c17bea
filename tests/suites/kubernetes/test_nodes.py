"""Replicas on several nodes, which are drained and lost."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.suites.kubernetes.cluster import THREE, TIMEOUT_S, Cluster
from tests.suites.kubernetes.load import Load
from tests.suites.kubernetes.nodes import lost, nodes_of, ready_nodes
from tests.suites.kubernetes.user import changed
from tests.suites.manual import block

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]
Tell = Callable[[str], None]


@pytest.fixture(autouse=True)
def three_nodes(cluster: Cluster) -> None:
    """All of these tests need them."""
    found = len(ready_nodes(cluster))
    if found < len(THREE):
        pytest.skip(f"the cluster has fewer than three nodes for ordinary pods: {found}")


@contextmanager
def drained(cluster: Cluster, *nodes: str) -> Iterator[None]:
    """Drain all these nodes at the same time, of this namespace's replicas only."""
    label = f"raftudp-test={cluster.namespace}"
    cluster.kubectl("label", "pods", "-l", "app=rep", label)
    options = (f"--pod-selector={label}", f"--timeout={TIMEOUT_S:.0f}s")
    try:
        cluster.kubectl("cordon", *nodes)
        drains = [
            subprocess.Popen(["kubectl", "drain", node, *options], stdout=subprocess.DEVNULL)
            for node in nodes
        ]
        assert [drain.wait() for drain in drains] == [0] * len(nodes)
        yield
    finally:
        cluster.kubectl("uncordon", *nodes)


def test_replicas_run_on_different_nodes(cluster: Cluster) -> None:
    """Also after a rolling update."""
    cluster.roll()
    nodes = nodes_of(cluster, *THREE)
    assert len(set(nodes.values())) == len(THREE), nodes


def test_a_lost_node_is_replaced(cluster: Cluster, tmp_path: Path, tell: Tell) -> None:
    """It had the leader, and the others continue.

    When its pod is deleted as the manual says, the replica starts on another node and votes.
    """
    nodes = nodes_of(cluster, *THREE, "c1")
    name = next(name for name in THREE if nodes[name] != nodes["c1"])

    def leader_after_transfer() -> str:
        cluster.attempt(f"leader transfer {name}")
        return cluster.leader()

    before = cluster.instance_ids()
    with Load(cluster, tmp_path / "lost") as load:
        cluster.wait_for(f"{name} as the leader", leader_after_transfer, name.__eq__)
        with lost(cluster, name) as node:
            cluster.wait_for("a lost node", lambda: ready_nodes(cluster), lambda n: node not in n)
            force = block("guides/kubernetes/repair.md", "--force")
            cluster.follow(changed(force, {"raftudp-1": name}))
            after = cluster.instance_ids()
            assert nodes_of(cluster, name)[name] != node
        cluster.wait_for("the node again", lambda: ready_nodes(cluster), lambda n: node in n)
    assert {n for n in THREE if before[n] != after[n]} == {name}
    assert cluster.instance_ids() == after
    tell(load.check())


def test_two_nodes_are_drained_at_once(cluster: Cluster, tmp_path: Path, tell: Tell) -> None:
    """The disruption budget lets one replica go at a time, and no request fails."""
    nodes = sorted(set(nodes_of(cluster, *cluster.ready_pods()).values()))[:2]
    with Load(cluster, tmp_path / "drained") as load, drained(cluster, *nodes):
        cluster.wait_for_voters(*THREE)
        assert not set(nodes) & set(nodes_of(cluster, *THREE).values())
    tell(load.check())
