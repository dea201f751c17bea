"""Replicas on several nodes, which are drained and lost."""

import json
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from tests.suites.kubernetes.cluster import (
    THREE,
    TIMEOUT_S,
    Cluster,
    with_own_images,
)
from tests.suites.kubernetes.conftest import deployed, namespace
from tests.suites.kubernetes.load import Load
from tests.suites.kubernetes.nodes import lost, nodes_of, ready_nodes
from tests.suites.kubernetes.release import WAIT, Release, needs_helm
from tests.suites.kubernetes.user import changed
from tests.suites.manual import block

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]
Tell = Callable[[str], None]
REPLAY_WINDOW = 4096


@pytest.fixture(autouse=True)
def three_nodes() -> None:
    """All of these tests need them."""
    found = len(ready_nodes(Cluster("default")))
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


@pytest.fixture
def release(images: None) -> Iterator[Release]:
    """A release with two gateways, in a namespace with a DNS cache: see test_dns_cache.py."""
    with namespace(made=True, prefix="raftudp-test-dns-cache") as found:
        release = Release(found.namespace, "raftudp")
        release.client = "deploy/raftudp-shell"
        release.install("--set=gateway.replicaCount=2", *WAIT)
        yield release


def start_worker(release: Release) -> str:
    """Start the manual's application on the node of a follower, and return its pod."""
    manifest = with_own_images(block("guides/kubernetes/connect.md", "kind: Deployment").text)
    deployment = yaml.safe_load(manifest.replace(".default.svc", f".{release.namespace}.svc"))
    deployment["spec"]["replicas"] = 1
    pod = deployment["spec"]["template"]["spec"]
    follower = min(set(release.replicas()) - {release.leader()})
    pod["nodeName"] = placement(release)[follower]
    # Without a request, a pod on a busy node gets too little processor time to keep a lock.
    pod["containers"][0]["resources"] = {"requests": {"cpu": "100m"}}
    release.kubectl("apply", "-f", "-", text=json.dumps(deployment))
    release.kubectl("rollout", "status", "deploy/worker", f"--timeout={TIMEOUT_S:.0f}s")
    return release.kubectl("get", "pods", "-l", "app=worker", "-o=jsonpath={..metadata.name}")


def placement(release: Release) -> dict[str, str]:
    """The node of each replica, as the manual's command shows it."""
    header, *rows = release.follow(block("guides/kubernetes/scale.md", "-o wide")).splitlines()
    return {row.split()[0]: row[header.index("NODE") :].split()[0] for row in rows}


def crowded_replicas(release: Release) -> list[str]:
    """Those that share a node."""
    nodes = placement(release)
    return [name for name, node in nodes.items() if list(nodes.values()).count(node) > 1]


def change_key(release: Release) -> None:
    """Follow the manual with its pauses, and wait until no replica has the old key."""
    old = release.key()
    release.follow(block("guides/secure/cluster-key.md", "use old new"))
    new = release.key()
    assert old.strip() not in new

    def keys() -> set[str]:
        read = ("cat", "/etc/raftudp/key/key")
        return {release.kubectl("exec", pod, "--", *read) for pod in release.replicas()}

    release.wait_for("only the new key", keys, lambda seen: seen == {new})


@contextmanager
def drained_as_in_the_manual(release: Release, worker: str) -> Iterator[None]:
    """Drain the leader's node of all pods, or another replica's if the worker runs there."""
    nodes = placement(release)
    spared = nodes_of(release, worker)[worker]
    node = next(node for node in (nodes[release.leader()], *nodes.values()) if node != spared)
    before = release.ready_pods()
    names = {"node-1": node}
    try:
        release.follow(changed(block("guides/kubernetes/scale.md", "kubectl drain"), names))
        release.wait_until_recreated(before, *(name for name in nodes if nodes[name] == node))
        yield
    finally:
        release.follow(changed(block("guides/kubernetes/scale.md", "kubectl uncordon"), names))


def drain_and_spread(release: Release, worker: str) -> None:
    with drained_as_in_the_manual(release, worker):
        release.wait_for_rollout()
        crowded = crowded_replicas(release)
        assert crowded or len(ready_nodes(release)) >= len(THREE)
    if crowded:
        delete = block("guides/kubernetes/scale.md", "kubectl delete pod")
        release.follow(changed(delete, {"raftudp-1": crowded[0]}))
    assert not crowded_replicas(release)


def drain_with_required_anti_affinity(release: Release, worker: str) -> None:
    release.follow(block("guides/kubernetes/scale.md", "podAntiAffinity:"))
    release.wait_for_rollout()
    with drained_as_in_the_manual(release, worker):
        if len(ready_nodes(release)) < len(THREE):
            reasons = "-o=jsonpath={.items[*].status.conditions[*].reason}"
            release.wait_for_output("Unschedulable", "get", "pods", "-l", release.label, reasons)
            allowed = "-o=jsonpath=allowed={.status.disruptionsAllowed}"
            release.wait_for_output("allowed=0", "get", "pdb", release.name, allowed)
    assert not crowded_replicas(release)


@needs_helm
@pytest.mark.timeout(2400)
def test_programs_continue_during_a_change_of_the_key_and_drains(
    release: Release, tell: Tell
) -> None:
    """They have the application key, and are never restarted. No call fails and no lock is lost.

    This test comes first, because the pod c1 of the other tests would block the drain of its node.
    """
    worker = start_worker(release)
    steps: dict[str, Callable[[], None]] = {
        "key": lambda: change_key(release),
        "drain": lambda: drain_and_spread(release, worker),
        "anti-affinity": lambda: drain_with_required_anti_affinity(release, worker),
    }
    with release.start_programs(worker, reads=4 * REPLAY_WINDOW) as programs:
        assert programs.stdin is not None and programs.stdout is not None
        assert programs.stdout.readline() == "begun\n", "the programs ended: see above"
        for name, step in steps.items():
            step()
            print(file=programs.stdin, flush=True)  # wakes the idle client
            release.wait_for_rollout()
            tell(f" {name} done;")
        records = json.loads(programs.communicate(timeout=TIMEOUT_S)[0])
    pauses = (f"{name} {pause_s * 1000:.0f} ms" for name, (pause_s, _) in records.items())
    tell(f" longest pauses: {', '.join(pauses)};")
    failures = [f"{name}: {errors[0]}" for name, (_, errors) in records.items() if errors]
    assert not failures, "\n".join(failures)


def test_replicas_run_on_different_nodes(cluster: Cluster) -> None:
    """Also after a rolling update."""
    cluster.roll()
    nodes = nodes_of(cluster, *THREE)
    assert len(set(nodes.values())) == len(THREE), nodes


def transfer_leadership(cluster: Cluster, name: str) -> None:
    def leader_after_transfer() -> str:
        cluster.attempt(f"leader transfer {name}")
        return cluster.leader()

    cluster.wait_for(f"{name} as the leader", leader_after_transfer, name.__eq__)


def test_a_lost_node_is_replaced(cluster: Cluster, tmp_path: Path, tell: Tell) -> None:
    """It had the leader, and the others continue.

    When its pod is deleted as the manual says, the replica starts on another node and votes.
    """
    nodes = nodes_of(cluster, *THREE, "c1")
    name = next(name for name in THREE if nodes[name] != nodes["c1"])

    before = cluster.instance_ids()
    with Load(cluster, tmp_path / "lost") as load:
        transfer_leadership(cluster, name)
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


def test_a_rollout_during_a_drain_waits_for_the_drained_replica(cluster: Cluster) -> None:
    """The second replica serves beyond its stop timeout, which is short here."""
    if len(ready_nodes(cluster)) > len(THREE):
        pytest.skip("the drained replica would start on a spare node")
    cluster.follow(block("guides/kubernetes/scale.md", "kubectl patch statefulset"))
    cluster.kubectl("set", "env", "statefulset/ss", "RAFTUDP_STOP_TIMEOUT=10")
    cluster.kubectl("rollout", "status", "statefulset/ss", f"--timeout={TIMEOUT_S:.0f}s")
    cluster.wait_for_voters(*THREE)
    with drained(cluster, nodes_of(cluster, "ss-0")["ss-0"]):
        cluster.kubectl("rollout", "restart", "statefulset/ss")
        log = cluster.wait_for_output('"stop_delayed", "level": "warning"', "logs", "ss-2")
        assert "It waits for ss-0." in log
        assert "It waits for ss-0." in cluster.kubectl("describe", "pod", "ss-2")
        why = " ".join(cluster.in_client("raftudp", "why").split())
        assert "ss-2 was told to stop, and waits for ss-0" in why and "uncordon" in why
        assert "kubectl delete" not in why
        cluster.shell("put drained yes")
    cluster.kubectl("rollout", "status", "statefulset/ss", f"--timeout={TIMEOUT_S:.0f}s")
    cluster.wait_for_voters(*THREE)
    assert cluster.shell("get drained")[0]["value"] == "yes"


@pytest.fixture
def own_cluster(images: None) -> Iterator[Cluster]:
    """A deployment without volumes that a test may scale or remove."""
    with deployed() as cluster:
        yield cluster


@contextmanager
def pending_after_drain(cluster: Cluster, pod: str) -> Iterator[None]:
    """Drain the pod's node of that pod. All nodes are cordoned, so its successor stays Pending."""
    nodes = sorted(ready_nodes(cluster))
    selector = f"--pod-selector=raftudp-test-drained={cluster.namespace}"
    cluster.kubectl("label", "pod", pod, f"raftudp-test-drained={cluster.namespace}")
    try:
        cluster.kubectl("cordon", *nodes)
        node = nodes_of(cluster, pod)[pod]
        cluster.kubectl("drain", node, selector, f"--timeout={TIMEOUT_S:.0f}s")
        cluster.wait_for_output("Unschedulable", "get", "pod", pod, "-o=yaml")
        yield
    finally:
        cluster.kubectl("uncordon", *nodes)


def why_with(cluster: Cluster, text: str) -> str:
    """Wait until `why` says this, and return all of its output in one line."""

    def why() -> str:
        return " ".join(cluster.in_client("raftudp", "why").split())

    return cluster.wait_for(repr(text), why, lambda told: text in told)


def grow_to_five(cluster: Cluster) -> None:
    cluster.scale(5)
    cluster.wait_for_voters(*cluster.replicas(5))
    cluster.ready_pods(5)
    cluster.shell("put before yes")


def check_three_tolerate_a_crash(cluster: Cluster) -> None:
    """Wait until the three pods are the only members. They must keep the data if one is killed."""
    cluster.ready_pods(3)
    cluster.wait_for_voters(*THREE)

    cluster.kill("ss-1")
    cluster.wait_for_voters(*THREE)
    assert [line["value"] for line in cluster.shell("get before", "get during")] == ["yes", "yes"]


def test_a_scale_down_ends_during_a_drain(own_cluster: Cluster, tell: Tell) -> None:
    """Both leaving replicas are removed while the drained one is still Pending."""
    cluster = own_cluster
    grow_to_five(cluster)

    with pending_after_drain(cluster, "ss-0"):
        began = time.monotonic()
        cluster.scale(3)
        tell(f" three pods after {time.monotonic() - began:.1f} s;")

        members = {member["name"] for member in cluster.leader_status()["membership"]}
        assert members == set(THREE)
        cluster.shell("put during yes")

    check_three_tolerate_a_crash(cluster)


def test_undeploy_ends_a_pod_that_waits(own_cluster: Cluster) -> None:
    """Without the script's help, that pod would wait for a week."""
    cluster = own_cluster
    cluster.wait_for_voters(*THREE)
    cluster.shell("put before yes")

    with pending_after_drain(cluster, "ss-0"):
        cluster.kubectl("delete", "pod", "ss-2", "--wait=false")
        why_with(cluster, "ss-2 was told to stop, and waits for ss-0")
        told = cluster.follow(block("guides/kubernetes/kubectl.md", "undeploy.sh"))

    assert "all is removed" in told
    assert not cluster.kubectl("get", "pods", "-l", cluster.label, "-o", "name")
