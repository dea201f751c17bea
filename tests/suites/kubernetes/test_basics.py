"""A new cluster, used as the manual says, and what its pods may do. No test disturbs it."""

import json
from collections.abc import Callable

import pytest

from tests.suites.kubernetes.cluster import REGISTRY, TAG, THREE, TIMEOUT_S, Cluster, run
from tests.suites.kubernetes.conftest import namespace
from tests.suites.kubernetes.gateway import forwarded
from tests.suites.kubernetes.user import changed
from tests.suites.manual import block
from tests.suites.terminal_process import TerminalProcess

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]
BASE = "python:3.15-slim"


def test_apply_alone_creates_a_cluster(cluster: Cluster) -> None:
    """Every pod is Ready, every replica votes, the marker records the creation, and reads and
    writes work.
    """
    pods = cluster.ready_pods()
    assert not any(pod.restarts for pod in pods.values())
    seen = cluster.wait_for_voters(*THREE)
    marker = json.loads(
        cluster.kubectl("get", "configmap", "raftudp-marker", "-o", "jsonpath={.data.marker}")
    )
    assert marker["state"] == "founded"
    assert {line["cluster_id"] for line in seen.values()} == {marker["cluster_id"]}
    written, read = cluster.shell("submit write founded yes", "submit read founded")
    assert (written["outcome"], read["value"]) == ("done", "yes")


def test_curl_works_through_a_forwarded_port(cluster: Cluster) -> None:
    """It writes, reads, watches and locks. Without the token it can't."""
    with forwarded(cluster) as gateway:
        gateway.curl("keys/web/colour", "-X", "PUT", "-d", "red")
        assert gateway.curl("keys/web/colour") == "red"
        assert gateway._replace(token="wrong").status("keys/web/colour") == 401
        token = json.loads(gateway.curl("locks/web?ttl=300", "-X", "POST"))["token"]
        assert gateway.status("locks/web?ttl=300", "-X", "POST") == 409
        gateway.curl(f"locks/web?token={token}", "-X", "DELETE")
        assert json.loads(gateway.curl("locks/web?ttl=1", "-X", "POST"))["token"] > token
        # This is last: some versions of kubectl stop forwarding when a connection is reset.
        program, *words = gateway.command("watch?prefix=web/", "--no-buffer", "--include")
        with TerminalProcess(program, words, encoding="utf-8", timeout=TIMEOUT_S) as watch:
            watch.expect("id: ")
            cluster.shell("put web/colour blue")
            watch.expect("blue")


def test_evictions_take_one_replica_at_a_time(cluster: Cluster) -> None:
    """`apply -k` alone creates the disruption budget, in the version that the cluster serves.

    It is removed with the StatefulSet.
    """
    seconds = f"--timeout={TIMEOUT_S:.0f}s"
    cluster.kubectl("wait", "--for=condition=complete", "job/raftudp-budget", seconds)
    told = cluster.kubectl("get", "poddisruptionbudget", "raftudp", "-o", "json")
    budget = json.loads(told)
    assert budget["spec"]["maxUnavailable"] == 1
    assert [owner["name"] for owner in budget["metadata"]["ownerReferences"]] == ["ss"]
    cluster.wait_for_voters(*THREE)
    path = "jsonpath={.status.expectedPods} {.status.disruptionsAllowed}"
    cluster.wait_for(
        "a budget for three",
        lambda: cluster.kubectl("get", "poddisruptionbudget", "raftudp", "-o", path),
        lambda told: told == "3 1",
    )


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


def test_the_replica_is_not_process_1(cluster: Cluster) -> None:
    """The kernel ignores signals for process 1 that it does not handle yet."""
    assert "raftudp" not in cluster.kubectl("exec", "ss-0", "--", "cat", "/proc/1/cmdline")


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


_START = """
import json, os, resource, subprocess, sys, time
began = time.monotonic()
replica = subprocess.Popen(
    ["raftudp", "serve", "--name", "ss-0", "--listen", "127.0.0.1:6999", "--http", "127.0.0.1:8999",
     "--servers", "ss-0=127.0.0.1:6999"],
    env={name: value for name, value in os.environ.items() if not name.startswith("RAFTUDP_")},
    stdout=subprocess.PIPE, text=True)
line = replica.stdout.readline()
took_s = time.monotonic() - began
replica.kill()
replica.wait()
used = resource.getrusage(resource.RUSAGE_CHILDREN)
print(json.dumps([json.loads(line)["event"], took_s, used.ru_utime + used.ru_stime]))
"""


def test_a_replica_starts_fast(cluster: Cluster, tell: Callable[[str], None]) -> None:
    """A second one is started in a replica's pod.

    The test prints the time to its first log line, and the processor time, which should be less
    than a second.
    """
    told = cluster.kubectl("exec", "ss-0", "--", "/opt/raftudp/bin/python", "-c", _START)
    event, took_s, work_s = json.loads(told)
    assert event == "started"
    tell(f" first log line after {took_s:.2f} s, {work_s:.2f} s of the processor's time;")


def test_the_images_add_little_to_their_base(images: None, tell: Callable[[str], None]) -> None:
    """Less than 120 MB each."""
    sizes = {
        name: int(run("docker", "image", "inspect", "--format", "{{.Size}}", name))
        for name in (BASE, f"{REGISTRY}/servidor:{TAG}", f"{REGISTRY}/cliente:{TAG}")
    }
    base = sizes.pop(BASE)
    assert all(size - base < 120_000_000 for size in sizes.values()), sizes
    tell("".join(f" {name} {(size - base) / 1e6:.0f} MB;" for name, size in sizes.items()))
