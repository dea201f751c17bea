"""How the replicas stop when their deployment is removed."""

import subprocess
from collections.abc import Iterator

import pytest

from tests.suites.kubernetes.cluster import THREE, TIMEOUT_S, Cluster
from tests.suites.kubernetes.conftest import namespace
from tests.suites.kubernetes.release import needs_helm
from tests.suites.manual import block

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]


@pytest.fixture
def removable(images: None) -> Iterator[Cluster]:
    """A deployment of its own, applied as from Git."""
    with namespace(made=True) as cluster:
        values = "{scriptNames: true, persistence: {enabled: false}, gateway: {enabled: false}}"
        (cluster.home / "values.yaml").write_text(values)
        cluster.follow(block("guides/kubernetes/helm.md", "helm template"))
        cluster.client = "deploy/c1"
        cluster.ready_pods()
        yield cluster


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
