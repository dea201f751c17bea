"""How a replica's pod stops, and what `kubectl` shows in the meantime."""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Iterator

import pytest

from tests.suites.kubernetes.cluster import THREE, TIMEOUT_S, Cluster
from tests.suites.kubernetes.conftest import namespace
from tests.suites.kubernetes.release import needs_helm
from tests.suites.kubernetes.user import changed
from tests.suites.manual import block

pytestmark = pytest.mark.timeout(1200)
STOP = ("raftudp-shell", "-c", "stop ss-1")
OUTCOME_UNKNOWN = 3
"""The exit status if the replica stops and its answer is lost."""


@pytest.fixture
def removable(images: None) -> Iterator[Cluster]:
    """A deployment of its own, applied as from Git."""
    with namespace(made=True) as cluster:
        (cluster.home / "values.yaml").write_text("{scriptNames: true, gateway: {enabled: false}}")
        cluster.follow(block("guides/kubernetes/gitops.md", "helm template"))
        cluster.client = "deploy/c1"
        cluster.ready_pods()
        yield cluster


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


def test_the_replica_is_not_process_1(cluster: Cluster) -> None:
    """The kernel ignores signals for process 1 that it does not handle yet."""
    assert "raftudp" not in cluster.kubectl("exec", "ss-0", "--", "cat", "/proc/1/cmdline")


@needs_helm
def test_a_removed_deployment_ends_without_the_right_to_ask(removable: Cluster) -> None:
    """`kubectl delete -k` deletes the service accounts first.

    Still, no replica waits for the others.
    """
    removable.wait_for_voters(*THREE)
    words = ["kubectl", "--namespace", removable.namespace, "logs", "--follow"]
    logs = [subprocess.Popen([*words, name], stdout=subprocess.PIPE, text=True) for name in THREE]
    for log in logs:  # the log of a pod that has ended can't be opened
        assert log.stdout is not None and log.stdout.readline()
    for kind in ("serviceaccount", "rolebinding", "role"):
        removable.kubectl("delete", kind, "raftudp-replica")
    removable.kubectl("delete", "statefulset", "ss")
    for log in logs:
        text, _ = log.communicate(timeout=TIMEOUT_S)
        assert "the StatefulSet ss was deleted" in text
        assert "stop_timeout_over" not in text


def test_a_pod_with_the_only_copy_says_why_it_stays(cluster: Cluster) -> None:
    """`kubectl describe` shows the reason, the command that helps, and the one that ends the
    pod. A backup from that pod brings the data back after the total loss.
    """
    lost = cluster.wait_for_voters(*THREE)["ss-0"]["cluster_id"]
    cluster.shell("put rescued yes")
    cluster.wait_until_kept_by("ss-0")
    before = cluster.ready_pods()
    cluster.kill("ss-1", "ss-2")
    cluster.wait_for_state("quorum-lost")
    cluster.kubectl("delete", "pod", "ss-0", "--wait=false")
    cluster.follow_until("raftudp recover", block("guides/kubernetes/repair.md", "shell -c status"))
    cluster.follow(block("guides/kubernetes/repair.md", "> rescued"))
    told = cluster.follow_until("MayHoldOnlyCopy", block("guides/kubernetes/repair.md", "describe"))
    assert "raftudp recover --from ss-0" in told
    assert f"kubectl exec -n {cluster.namespace} ss-0 -- sh -c 'kill -9 -1'" in told
    # It kills its own container, so it may end with an error, or wait for an answer.
    kill = cluster.adapted(block("guides/kubernetes/repair.md", "kill -9"))
    killing = subprocess.Popen(shlex.split(kill))
    try:
        cluster.wait_until_recreated(before, "ss-0")
    finally:
        killing.kill()
        killing.wait()
    cluster.wait_for_state("total-loss")
    restore = block("guides/kubernetes/repair.md", "raftudp restore")
    script = changed(restore, {"$id": lost, "monday": str(cluster.home / "rescued")})
    done = cluster.run_when_answered("sh", "-c", cluster.adapted(script))
    assert done.returncode == 0, done.stderr
    assert cluster.shell("get rescued")[0]["value"] == "yes"
