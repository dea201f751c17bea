"""Mistakes that people make with a deployment, and their repair with what the program says."""

import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.suites.kubernetes.cluster import (
    REGISTRY,
    ROOT,
    TAG,
    THREE,
    TIMEOUT_S,
    Cluster,
    run,
    with_own_images,
)
from tests.suites.kubernetes.conftest import namespace
from tests.suites.manual import block

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]
PLACES = ("--registry", REGISTRY, "--no-build")
JOBS = ("raftudp-key", "raftudp-founding", "raftudp-budget")
COMPLETELY = ("--cascade=foreground", "--ignore-not-found")
READY = r"(?m)^ss-\d +(?:leader|follower) .* ready\b"
"""A line of `status`."""
KILLED = 137
"""The exit status of `kubectl exec` if the container ends."""
KEPT = (("Secret", "raftudp-key"), ("ConfigMap", "raftudp-marker"))


class Manifests:
    """The manifests of one namespace in a file, for `kubectl` without the script."""

    def __init__(self, cluster: Cluster, path: Path) -> None:
        self._cluster = cluster
        self._path = path
        cluster.script("deployCluster.sh", *PLACES, "--tag", TAG, "--render", str(path))

    def apply(self, tag: str = TAG) -> None:
        """Apply them as the manual says, with this tag for the replicas."""
        self._cluster.kubectl("delete", "job", *JOBS, "--ignore-not-found")
        text = self._path.read_text().replace(f"/servidor:{TAG}", f"/servidor:{tag}")
        self._cluster.kubectl("apply", "-f", "-", text=text)

    def delete(self) -> None:
        """Delete them, and wait until all pods are gone."""
        self._cluster.follow(block("guides/kubernetes/kubectl.md", "delete -k"))
        self._cluster.wait_for("no pods", self._cluster.pods, lambda pods: not pods)


def data_of(cluster: Cluster) -> list[Any]:
    """The data of the key and the marker. None for one that does not exist."""
    found = []
    for kind, name in KEPT:
        text = cluster.kubectl("get", kind, name, "-o", "json", "--ignore-not-found")
        found.append(json.loads(text).get("data") if text else None)
    return found


def wait_until_it_works(cluster: Cluster) -> None:
    """The cluster is created, and all replicas vote."""
    seconds = f"--timeout={TIMEOUT_S:.0f}s"
    cluster.kubectl("wait", "--for=condition=complete", "job/raftudp-founding", seconds)
    cluster.kubectl("rollout", "status", "statefulset/ss", seconds)
    cluster.kubectl("wait", "--for=condition=Ready", "pod/c1", seconds)
    cluster.wait_for_voters(*THREE)


@pytest.fixture(scope="module")
def deployed(images: None) -> Iterator[Cluster]:
    """An empty namespace, in which the tests deploy one after the other."""
    with namespace(made=True) as cluster:
        yield cluster


@pytest.fixture
def manifests(deployed: Cluster, tmp_path: Path) -> Manifests:
    return Manifests(deployed, tmp_path / "all.yaml")


def test_a_wrong_image_in_the_first_deployment(deployed: Cluster, manifests: Manifests) -> None:
    """No replica can start, so none can become Ready alone. The right image is rolled out all the
    same.
    """
    manifests.apply("wrong")
    deployed.wait_for("three pods", deployed.pods, lambda pods: len(pods) == len(THREE))
    deployed.wait_for(
        "a pod without an image",
        lambda: deployed.kubectl("get", "pods"),
        lambda told: "ErrImagePull" in told or "ImagePullBackOff" in told,
    )
    manifests.apply()
    wait_until_it_works(deployed)


def test_key_and_marker_are_kept_when_the_manifests_are_applied(deployed: Cluster) -> None:
    """Also if they were set by `kubectl apply`, as from a copy in Git."""
    before = data_of(deployed)
    for (kind, name), data in zip(KEPT, before, strict=True):
        kept = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "data": data}
        deployed.kubectl("apply", "-f", "-", text=json.dumps(kept))
    pods = deployed.ready_pods()
    deployed.follow(block("guides/kubernetes/kubectl.md", "job/raftudp-founding"))
    wait_until_it_works(deployed)
    assert data_of(deployed) == before
    single_file = with_own_images((ROOT / "deploy" / "raftudp.yaml").read_text())
    for _ in range(2):
        deployed.kubectl("apply", "-f", "-", text=single_file)
    wait_until_it_works(deployed)
    assert (data_of(deployed), deployed.pods()) == (before, pods)


def test_a_deleted_key_is_not_replaced_by_another(deployed: Cluster, manifests: Manifests) -> None:
    """The Job says how to take it from a replica, and the marker is written again."""
    key, marker = data_of(deployed)
    for kind, name in KEPT:
        deployed.kubectl("delete", kind, name)
    manifests.apply()
    told = deployed.follow_until(
        "\nkubectl exec", block("guides/kubernetes/repair.md", "app=raftudp-key")
    )
    assert "To put the key back:" in told
    (command,) = {line for line in told.splitlines() if line.startswith("kubectl exec")}
    assert data_of(deployed)[0] is None
    run("sh", "-c", command)
    wait_until_it_works(deployed)
    key_after, marker_after = data_of(deployed)
    assert key_after == key
    assert len({json.loads(each["marker"])["cluster_id"] for each in (marker, marker_after)}) == 1


def test_a_wrong_image_on_a_running_cluster(deployed: Cluster) -> None:
    """The cluster continues, `status` names the image, and the script corrects it. A tag that the
    registry does not have changes nothing.
    """
    deployed.shell("put kept yes")
    deployed.kubectl("set", "image", "statefulset/ss", f"servidor={REGISTRY}/servidor:wrong")
    status = ("exec", "ss-0", "--", "raftudp-shell", "-c", "status")
    told = deployed.wait_for(
        "the reason",
        lambda: deployed.kubectl(*status, check=False),
        lambda told: "ImagePull" in told and len(re.findall(READY, told)) == 2,
    )
    assert f"{REGISTRY}/servidor:wrong" in told
    assert "kubectl describe" in told
    assert "--accept-data-loss" not in told
    deployed.wait_for_ready_count(2)
    with pytest.raises(AssertionError, match="the registry has no image"):
        deployed.script("deployCluster.sh", *PLACES, "--tag", "wrong")
    deployed.script("deployCluster.sh", *PLACES, "--tag", TAG)
    wait_until_it_works(deployed)
    (read,) = deployed.shell("get kept")
    assert read["value"] == "yes"


def test_the_last_copy_survives_a_rollout(deployed: Cluster) -> None:
    """Two replicas lost their data, and a rollout ends the third one. It waits, an event of the pod
    has the command that helps, and nothing is lost.
    """
    deployed.shell("put only copy")
    last = THREE[-1]
    deployed.wait_until_kept_by(last)
    deployed.kill(*THREE[:-1])
    events = ("get", "events", "--field-selector", f"involvedObject.name={last}", "-o", "json")
    told = deployed.wait_for(
        "the event", lambda: deployed.kubectl(*events), lambda told: "QuorumLost" in told
    )
    before = deployed.pods()
    deployed.kubectl("rollout", "restart", "statefulset/ss")
    # Kubernetes 1.37 deletes all pods that are not Ready at once.
    deployed.kubectl("delete", "pod", *THREE, "--wait=false", "--ignore-not-found")
    deployed.wait_until_recreated(before, *THREE[:-1])
    deployed.wait_for_state("quorum-lost")
    assert deployed.pods()[last].uid == before[last].uid
    messages = [each["message"] for each in json.loads(told)["items"]]
    (advice,) = (each for each in messages if "raftudp recover" in each)
    words = shlex.split(advice[advice.index("kubectl ") :])
    path = ("-o", "jsonpath={.data.marker}")
    marker = json.loads(deployed.kubectl("get", "configmap", "raftudp-marker", *path))
    words = [*(word for word in words if word != "-ti"), "--yes", marker["cluster_id"]]
    done = deployed.run_when_answered(*words)
    if done.returncode == KILLED:  # its pod ends as soon as the others have the data
        in_client = deployed.exec_words("c1", *words[words.index("--") + 1 :])
        done = deployed.run_when_answered(*in_client)
    assert done.returncode == 0, done.stderr
    deployed.wait_until_replaced(before, last)
    deployed.kubectl("rollout", "status", "statefulset/ss", f"--timeout={TIMEOUT_S:.0f}s")
    deployed.wait_for_voters(*THREE)
    (read,) = deployed.shell("get only")
    assert read["value"] == "copy"


def test_without_volumes_the_marker_goes_with_the_data(
    deployed: Cluster, manifests: Manifests
) -> None:
    """Otherwise no new cluster could be created. Clients keep their key."""
    key, _ = data_of(deployed)
    manifests.delete()
    deployed.wait_for("no marker", lambda: data_of(deployed), lambda seen: seen == [key, None])
    manifests.apply()
    wait_until_it_works(deployed)


def test_a_storage_class_that_does_not_exist(images: None, tmp_path: Path) -> None:
    """Replicas that wait for such volumes are created again, with the default class.

    Then volumes, key, marker and the replicas' settings survive a removal.
    """
    with namespace(made=True) as durable:
        words = (*PLACES, "--tag", TAG, "--volumes")
        path = str(tmp_path / "all.yaml")
        durable.script("deployCluster.sh", *words, "--storage-class", "missing", "--render", path)
        durable.kubectl("apply", "-f", path)
        durable.wait_for("pods with claims", durable.pods, lambda pods: len(pods) == len(THREE))
        durable.script("deployCluster.sh", *words)
        durable.shell("put kept yes")
        before = data_of(durable)
        durable.follow(block("guides/kubernetes/kubectl.md", "set env"))
        durable.kubectl("rollout", "status", "statefulset/ss", f"--timeout={TIMEOUT_S:.0f}s")
        durable.script("undeploy.sh")
        assert data_of(durable) == before
        durable.wait_for("no pods", durable.pods, lambda pods: not pods)
        durable.script("deployCluster.sh", *words)
        assert "LOG_LEVEL=debug" in durable.kubectl("set", "env", "statefulset/ss", "--list")
        durable.kubectl("delete", "-f", path, *COMPLETELY)
        durable.wait_for("no pods", durable.pods, lambda pods: not pods)
        assert data_of(durable) == before
        durable.script("deployCluster.sh", *words)
        (read,) = durable.shell("get kept")
        assert read["value"] == "yes"
