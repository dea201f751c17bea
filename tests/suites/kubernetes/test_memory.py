"""Rollouts of replicas without volumes whose store is large for their memory."""

import time
from collections.abc import Callable

import pytest

from tests.suites.kubernetes.cluster import TIMEOUT_S, Cluster, PodSeen
from tests.suites.kubernetes.conftest import namespace
from tests.suites.kubernetes.release import WAIT, Release, needs_helm
from tests.suites.kubernetes.user import changed
from tests.suites.manual import block

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200), pytest.mark.usefixtures("images")]
Tell = Callable[[str], None]
DEPLOY = f"deploy/deployCluster.sh --no-build --timeout {TIMEOUT_S:.0f}"
STORE_MIB = 200
"""The size of a store that fits into 320Mi once, but not twice."""
FILL = """
import contextlib, os, sys, raftudp
with raftudp.Client(timeout=300) as client, contextlib.suppress(raftudp.StoreFull):
    for number in range(4 * int(sys.argv[1])):
        client.put(f"large/{number}", os.urandom(256 * 1024))
"""
COUNT = "import raftudp; print(raftudp.Client(timeout=300).count('large/'))"


def fill(cluster: Cluster, size_mib: int) -> None:
    """Write keys until the store has this size, or is full."""
    cluster.kubectl("exec", cluster.client, "--", "python", "-c", FILL, str(size_mib))


def stored_mib(cluster: Cluster) -> float:
    return int(cluster.kubectl("exec", cluster.client, "--", "python", "-c", COUNT)) / 4


def check_rollout_stops(cluster: Cluster, before: dict[str, PodSeen]) -> None:
    """The last pod says why it is not Ready, the others stay, and the cluster serves."""
    *others, last = cluster.replicas()
    cluster.wait_for_output(f"{last} has too little memory", "describe", "pod", last)
    cluster.wait_for_voters(*others, last)
    cluster.shell("get large/0")

    pods = cluster.pods()
    assert not pods[last].is_ready
    assert all(pods[name] == before[name] for name in others)


def test_the_script_repairs_a_low_limit_and_keeps_a_high_one(tell: Tell) -> None:
    with namespace(made=False) as cluster:
        cluster.follow(DEPLOY)
        fill(cluster, STORE_MIB)
        before = cluster.ready_pods()

        cluster.kubectl("set", "resources", "statefulset/ss", "--limits=memory=320Mi")
        check_rollout_stops(cluster, before)

        began = time.monotonic()
        cluster.follow(DEPLOY)
        before = cluster.ready_pods()
        tell(f" repaired in {time.monotonic() - began:.0f} s;")

        both = ("statefulset/ss", "deployment/raftudp-http")
        cluster.kubectl("set", "resources", *both, "--limits=memory=2Gi")
        raised = cluster.wait_until_replaced(before, *before)
        cluster.wait_for_ready_count(3)
        told = cluster.follow(DEPLOY)

        assert "keeping the memory limit of StatefulSet/ss, which is 2Gi" in told
        assert cluster.kubectl("get", *both, "-o=jsonpath={..limits.memory}") == "2Gi 2Gi"
        assert cluster.pods() == raised
        assert stored_mib(cluster) == STORE_MIB


@needs_helm
def test_helm_repairs_a_low_limit(tell: Tell) -> None:
    with namespace(made=True) as found:
        release = Release(found.namespace, "raftudp")
        release.client = "deploy/raftudp-shell"
        release.install(*WAIT)
        fill(release, STORE_MIB)
        before = release.ready_pods()

        with pytest.raises(AssertionError, match="UPGRADE FAILED"):
            release.upgrade("--set=resources.limits.memory=320Mi", "--wait", "--timeout=20s")
        check_rollout_stops(release, before)

        began = time.monotonic()
        more_memory = block("guides/kubernetes/scale.md", "limits.memory")
        release.follow(changed(more_memory, {"requests.memory=1Gi": "requests.memory=160Mi"}))
        release.wait_until_replaced(before, *before)
        tell(f" repaired in {time.monotonic() - began:.0f} s;")

        assert stored_mib(release) == STORE_MIB


def test_a_rollout_of_a_full_store_ends(cluster: Cluster, tell: Tell) -> None:
    fill(cluster, 1_024)
    full_mib = stored_mib(cluster)
    before = cluster.ready_pods()

    began = time.monotonic()
    cluster.roll()
    after = cluster.wait_until_replaced(before, *before)
    tell(f" {full_mib:.0f} MiB in {time.monotonic() - began:.0f} s;")

    assert not any(pod.restarts for pod in after.values())
    assert stored_mib(cluster) == full_mib
