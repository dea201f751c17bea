"""Mistakes with Helm, their repair with what the programs say, and the move to Helm."""

import json
import re
from collections.abc import Iterator

import pytest

from tests.suites.kubernetes.cluster import REGISTRY, TAG, THREE, TIMEOUT_S, run
from tests.suites.kubernetes.conftest import namespace
from tests.suites.kubernetes.release import Release, needs_helm
from tests.suites.kubernetes.user import changed
from tests.suites.manual import block

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200), needs_helm]
NO_GATEWAY = ("--set", "gateway.enabled=false")


@pytest.fixture(scope="module")
def release(images: None) -> Iterator[Release]:
    """A release that the tests install and change one after the other."""
    with namespace(made=True) as found:
        yield Release(found.namespace, "store")


def refusal(release: Release, values: str) -> str:
    """The error of an upgrade that must be refused."""
    with pytest.raises(AssertionError, match="UPGRADE FAILED") as refused:
        release.upgrade("--set", values)
    return str(refused.value)


def test_a_storage_class_that_does_not_exist(release: Release) -> None:
    """The upgrade to another class is refused, with a command that removes the empty claims."""
    release.install(*NO_GATEWAY, "--set", "persistence.enabled=true,persistence.storageClass=gone")
    release.wait_for("three pods", release.pods, lambda pods: len(pods) == 3)
    told = refusal(release, "persistence.storageClass=")
    assert 'storage class "gone"' in told
    run("sh", "-c", re.findall("helm uninstall .*", told)[0])
    assert not release.kubectl("get", "statefulsets,persistentvolumeclaims", "-o", "name")


def test_a_wrong_setting_in_the_first_installation(release: Release) -> None:
    """The log names it in JSON, `status` names the pods, and an upgrade corrects it."""
    setting = "extraEnv[0].name=RAFTUDP_HEARTBEAT_MS,extraEnv[0].value="
    release.install(*NO_GATEWAY, "--set", setting + "fast")
    log = release.wait_for_output("RAFTUDP_HEARTBEAT_MS", "logs", release.client)
    assert json.loads(log.splitlines()[-1])["level"] == "error"
    status = ("exec", f"deploy/{release.name}-shell", "--", "raftudp-shell", "-c", "status")
    told = release.wait_for(
        "the reason",
        lambda: " ".join(release.kubectl(*status, check=False).split()),
        lambda told: "exit status 2" in told,
    )
    assert "--accept-data-loss" not in told
    release.upgrade("--set", setting + "50")
    release.wait_for_rollout()


@pytest.mark.parametrize(
    ("values", "advice"),
    [
        ("persistence.enabled=true", "--set persistence.enabled=false"),
        ("fullnameOverride=other", "would be replaced by an empty one"),
        ("replicaCount=0", "deletes all data"),
    ],
)
def test_changes_that_lose_data_are_refused(release: Release, values: str, advice: str) -> None:
    """The error says what to do."""
    assert advice in refusal(release, values)


def test_a_lost_quorum_is_recovered_with_the_advised_commands(release: Release) -> None:
    """An upgrade is refused until then. The commands have the names of the release."""
    first, *others = release.replicas()
    release.shell("put only copy")
    release.wait_until_kept_by(first)
    cluster_id = release.leader_status()["cluster_id"]
    release.kill(*others)
    release.wait_for_state("quorum-lost")
    release.wait_for_ready_count(0)
    status = re.findall("kubectl exec .*", refusal(release, "podLabels.new=label"))[0]
    told = release.wait_for(
        "the advice for servers that all answer",
        lambda: run("sh", "-c", f"{status.replace(' -ti', '')} 2>&1 || true"),
        lambda told: "raftudp recover" in told and "--gone" not in told,
    )
    recover = re.findall("kubectl exec .* raftudp recover .*", told)[0].replace(" -ti", "")
    done = release.run_when_answered("sh", "-c", f"{recover} --yes {cluster_id}")
    assert done.returncode == 0, done.stderr
    release.wait_for_voters(first, *others)
    assert release.shell("get only")[0]["value"] == "copy"


def test_without_volumes_only_the_secrets_are_kept(release: Release) -> None:
    """So a new cluster can be created, and applications keep their key."""
    key = release.key()
    release.uninstall()
    kinds = "all,configmaps,roles,poddisruptionbudgets"
    release.wait_for(
        "nothing else",
        lambda: release.kubectl("get", kinds, "-o", "name"),
        lambda names: release.name not in names,
    )
    assert release.key() == key


@pytest.mark.parametrize("options", [(), ("--volumes",)], ids=["memory", "volumes"])
def test_a_deployment_moves_to_helm(images: None, options: tuple[str, ...]) -> None:
    """With the commands of the manual. No replica restarts, and upgrades work afterwards."""
    with namespace(made=False) as cluster:
        images_there = ("--registry", REGISTRY, "--tag", TAG, "--no-build")
        cluster.script("deployCluster.sh", *images_there, *options)
        cluster.shell("put moved yes")
        before = cluster.ready_pods()
        moved = Release(cluster.namespace, "raftudp")
        with pytest.raises(AssertionError, match="move-a-running-cluster-to-helm"):
            moved.install("--take-ownership")
        cluster.values = ""  # all come from the running cluster
        cluster.follow(block("guides/kubernetes/helm.md", "--take-ownership"))
        assert cluster.pods() == before
        with pytest.raises(AssertionError, match="Helm manages this cluster"):
            cluster.script("undeploy.sh")
        cluster.wait_for_ready_count(3)
        memory = block("guides/kubernetes/scale.md", "limits.memory")
        cluster.follow(changed(memory, {"requests.memory=1Gi": "requests.memory=160Mi"}))
        cluster.kubectl("rollout", "status", "statefulset/ss", f"--timeout={TIMEOUT_S:.0f}s")
        cluster.wait_until_replaced(before, *THREE)
        cluster.client = "deploy/c1"
        cluster.kubectl("rollout", "status", cluster.client, f"--timeout={TIMEOUT_S:.0f}s")
        assert cluster.shell("get moved")[0]["value"] == "yes"
