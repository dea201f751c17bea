"""Clients outside the pod `c1`: in other namespaces, and in the replicas' own pods."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.suites.kubernetes.cluster import REGISTRY, TAG, THREE, TIMEOUT_S, Cluster
from tests.suites.kubernetes.conftest import namespace
from tests.suites.kubernetes.load import Load
from tests.suites.kubernetes.user import changed
from tests.suites.manual import block

pytestmark = pytest.mark.timeout(1200)


def wait_for_addresses(cluster: Cluster, addresses: set[str]) -> None:
    """Wait until all replicas vote, and have these addresses in their membership."""

    def listed() -> set[str]:
        lines = cluster.wait_for_voters(*THREE).values()
        return {member["address"] for line in lines for member in line["membership"]}

    cluster.wait_for(f"the addresses {addresses}", listed, lambda seen: seen == addresses)


def test_a_client_in_another_namespace_writes(cluster: Cluster) -> None:
    """It knows only one server, which does not lead.

    It finds the leader by the name that this server reports.
    """
    with namespace(made=True) as other:
        copy = block("guides/kubernetes/kubectl.md", "raftudp-application-key")
        cluster.follow(changed(copy, {"my-app": other.namespace}))
        container = {
            "name": "app",
            "image": f"{REGISTRY}/cliente:{TAG}",
            "env": [{"name": "RAFTUDP_TIMEOUT", "value": f"{TIMEOUT_S:.0f}"}],
            "resources": {"requests": {"cpu": "50m"}},
            "volumeMounts": [{"name": "key", "mountPath": "/etc/raftudp/key"}],
        }
        pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": "app", "labels": {"raftudp-client": "true"}},
            "spec": {
                "containers": [container],
                "terminationGracePeriodSeconds": 1,
                "volumes": [{"name": "key", "secret": {"secretName": "raftudp-application-key"}}],
            },
        }
        # A new namespace refuses pods until Kubernetes has created this account.
        other.wait_for_output("serviceaccount/default", "get", "serviceaccounts", "-o", "name")
        other.kubectl("apply", "-f", "-", text=json.dumps(pod))
        other.kubectl("wait", "--for=condition=Ready", "pod/app", f"--timeout={TIMEOUT_S:.0f}s")
        server = f"{cluster.follower()}.ss-service.{cluster.namespace}.svc:6000"
        options = ("--servers", server, "--key-file", "/etc/raftudp/key/key", "--json")
        words = ("raftudp-shell", *options, "-c", "submit write from-elsewhere yes")
        told = other.kubectl("exec", "app", "--", *words)
    assert json.loads(told)["outcome"] == "done"
    (read,) = cluster.shell("submit read from-elsewhere")
    assert read["value"] == "yes"


def test_short_names_are_replaced_during_a_rolling_update(
    cluster: Cluster, tmp_path: Path, tell: Callable[[str], None]
) -> None:
    """Clusters of older manifests have names that resolve only in their own namespace.

    No request fails during the update.
    """
    full = {f"{name}.ss-service.{cluster.namespace}.svc:6000" for name in THREE}
    wait_for_addresses(cluster, full)
    short = "RAFTUDP_ADDRESS=$(RAFTUDP_NAME).ss-service:6000"
    finished = ("rollout", "status", "statefulset/ss", f"--timeout={TIMEOUT_S:.0f}s")
    cluster.kubectl("set", "env", "statefulset/ss", short)
    cluster.kubectl(*finished)
    wait_for_addresses(cluster, {f"{name}.ss-service:6000" for name in THREE})
    with Load(cluster, tmp_path / "names") as load:
        cluster.kubectl("rollout", "undo", "statefulset/ss")
        cluster.kubectl(*finished)
        wait_for_addresses(cluster, full)
    tell(load.check())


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
