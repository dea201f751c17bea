"""What the pods may do, in the cluster and on their nodes."""

from __future__ import annotations

import pytest

from tests.suites.kubernetes.cluster import THREE, Cluster

pytestmark = pytest.mark.timeout(1200)


def test_pods_have_the_rights_that_they_need_and_no_others(cluster: Cluster) -> None:
    """A replica can read its StatefulSet.

    Commands in its pod and in the client's can change the marker. Only the Job that creates the key
    can read the Secret.
    """

    def may(account: str, verb: str, what: str) -> bool:
        user = f"--as=system:serviceaccount:{cluster.namespace}:{account}"
        return cluster.kubectl("auth", "can-i", verb, what, user, check=False).startswith("yes")

    assert may("raftudp-replica", "get", "statefulsets/ss")
    for account in ("raftudp-replica", "raftudp-operator"):
        assert may(account, "update", "configmaps/raftudp-marker")
    assert may("raftudp-key", "update", "secrets/raftudp-key")
    for account in ("raftudp-replica", "raftudp-operator", "raftudp-key"):
        assert not may(account, "list", "secrets")
        assert not may(account, "create", "pods")
        assert not may(account, "update", "statefulsets/ss")
        assert not may(account, "get", "configmaps/another")
    assert not may("raftudp-operator", "get", "secrets/raftudp-key")


def test_all_pods_meet_the_restricted_standard(cluster: Cluster) -> None:
    """The API server refuses other pods in this namespace."""
    words = ("run", "other", "--image=other", "--dry-run=server")
    told = cluster.kubectl(*words, check=False)
    if "created" in told:
        pytest.skip("the cluster does not enforce Pod Security: Kubernetes does so since 1.23")
    assert 'violates PodSecurity "restricted' in told
    cluster.wait_for_voters(*THREE)
    (written,) = cluster.shell("submit write restricted yes")
    assert written["outcome"] == "done"


def test_a_replica_has_no_rights_in_its_container(cluster: Cluster) -> None:
    """It does not run as root, and the root file system is read-only."""
    script = "import os; print(os.getuid()); open('/opt/x', 'w')"
    told = cluster.kubectl(
        "exec", "ss-0", "--", "/opt/raftudp/bin/python", "-c", script, check=False
    )
    assert told.startswith("10001\n")
    assert "Read-only file system" in told
