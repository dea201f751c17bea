"""A cluster without volumes, under load, while its pods are deleted, replaced and scaled."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.suites.kubernetes.cluster import THREE, TIMEOUT_S, Cluster
from tests.suites.kubernetes.load import Load
from tests.suites.manual import block

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]
FIVE = (*THREE, "ss-3", "ss-4")
ROLES = ["follower", "follower", "leader"]
Tell = Callable[[str], None]


def client_restarts(cluster: Cluster) -> str:
    """How often the client's container was restarted."""
    path = "jsonpath={.status.containerStatuses[0].restartCount}"
    return cluster.kubectl("get", "pod", "c1", "-o", path)


def wait_for_addresses(cluster: Cluster, addresses: set[str]) -> None:
    """Wait until all replicas vote, and have these addresses in their membership."""

    def listed() -> set[str]:
        lines = cluster.wait_for_voters(*THREE).values()
        return {member["address"] for line in lines for member in line["membership"]}

    cluster.wait_for(f"the addresses {addresses}", listed, lambda seen: seen == addresses)


def test_two_deleted_at_once_stop_one_after_the_other(
    cluster: Cluster, tmp_path: Path, tell: Tell
) -> None:
    """One of them is the leader. The second one stops only when the first one is a member again."""
    leader = cluster.leader()
    other = next(name for name in THREE if name != leader)
    with Load(cluster, tmp_path / "two") as load:
        cluster.delete(leader, other)
    tell(load.check())


def test_all_three_deleted_at_once_stop_one_after_the_other(
    cluster: Cluster, tmp_path: Path, tell: Tell
) -> None:
    """No data is lost, although all instances were replaced."""
    before = cluster.instance_ids()
    with Load(cluster, tmp_path / "three") as load:
        cluster.delete(*THREE)
    after = cluster.instance_ids()
    assert not set(before.values()) & set(after.values())
    tell(load.check())


def test_a_rolling_update_loses_nothing(cluster: Cluster, tmp_path: Path, tell: Tell) -> None:
    """Every write is done, every pod is replaced, and no container had to restart.

    The update also replaces the addresses of older manifests, which resolve only in their own
    namespace.
    """
    full = {f"{name}.ss-service.{cluster.namespace}.svc:6000" for name in THREE}
    wait_for_addresses(cluster, full)
    short = "RAFTUDP_ADDRESS=$(RAFTUDP_NAME).ss-service:6000"
    finished = ("rollout", "status", "statefulset/ss", f"--timeout={TIMEOUT_S:.0f}s")
    cluster.kubectl("set", "env", "statefulset/ss", short)
    cluster.kubectl(*finished)
    wait_for_addresses(cluster, {f"{name}.ss-service:6000" for name in THREE})
    before = cluster.ready_pods()
    client_before = client_restarts(cluster)
    with Load(cluster, tmp_path / "rollout") as load:
        cluster.kubectl("rollout", "undo", "statefulset/ss")
        cluster.kubectl(*finished)
        wait_for_addresses(cluster, full)
    after = cluster.ready_pods()
    assert all(after[name].uid != before[name].uid for name in THREE)
    assert not any(pod.restarts for pod in after.values())
    assert client_restarts(cluster) == client_before
    tell(load.check())


def test_clients_and_replicas_use_the_new_addresses(cluster: Cluster) -> None:
    """After the pods of the tests above were replaced."""
    pods = cluster.ready_pods()
    assert any(len(cluster.addresses[name]) > 1 for name in THREE), cluster.addresses
    assert not any(pod.restarts for pod in pods.values())
    assert client_restarts(cluster) == "0"


def test_voters_follow_the_scale(cluster: Cluster, tmp_path: Path, tell: Tell) -> None:
    """Three, five, three. New replicas vote. Removed ones leave the membership, and log why."""
    with Load(cluster, tmp_path / "scale") as load:
        cluster.scale(5)
        cluster.wait_for_voters(*FIVE)
        cluster.scale(3)
        cluster.wait_for_voters(*THREE)
    tell(load.check())
    members = cluster.leader_status()["membership"]
    assert {member["name"] for member in members} == set(THREE)
    # Clients that were started with five replicas still have all five names.
    servers = ",".join(f"{name}={name}.ss-service:6000" for name in FIVE)
    told = cluster.wait_for(
        "an answer of all members",
        lambda: cluster.in_client("raftudp-shell", "--servers", servers, "-c", "status"),
        lambda told: sorted(re.findall(r"(?m)^ss-\d +(leader|follower) ", told)) == ROLES,
    )
    assert "spelling" not in told


def test_the_clients_pod_is_not_needed(cluster: Cluster) -> None:
    """Draining a node removes it permanently.

    Status and commands work from a replica's pod, and the script creates `c1` again without
    changing the replicas.
    """
    before = cluster.ready_pods()
    cluster.kubectl("delete", "pod", "c1")
    from_replica = Cluster(cluster.namespace)
    from_replica.client = "ss-0"
    from_replica.wait_for_state("ready")
    assert "exists already" in cluster.kubectl("exec", "ss-0", "--", "raftudp", "init")
    cluster.follow(block("guides/kubernetes/kubectl.md", "--client"))
    (written,) = cluster.shell("submit write c1 back")
    assert written["outcome"] == "done"
    assert cluster.pods() == before
