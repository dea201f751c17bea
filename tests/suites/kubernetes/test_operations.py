"""Mistakes with the number of replicas, and the way from a total loss to the nightly backup."""

import json
import re
from collections.abc import Iterator

import pytest

from raftudp.operations.administration.backup_file import verify
from tests.suites.kubernetes.cluster import REGISTRY, TAG, run
from tests.suites.kubernetes.conftest import namespace
from tests.suites.kubernetes.release import WAIT, Release, needs_helm, without_volumes
from tests.suites.manual import block

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200), needs_helm]
FIVE = "replicaCount=5,gateway.enabled=false"
SMALL = "replicaCount=1,persistence.enabled=true,shell.enabled=false,gateway.enabled=false"


@pytest.fixture
def release(images: None) -> Iterator[Release]:
    with namespace(made=True) as found:
        yield Release(found.namespace, "store")


@pytest.fixture
def late_class(release: Release) -> Iterator[str]:
    """The name of a storage class whose only volume is bound when a pod needs it."""
    name = release.namespace
    storage_class = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": name},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    volume = {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name},
        "spec": {
            "storageClassName": name,
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "1Ti"},
            "hostPath": {"path": "/var/tmp"},  # no test writes to it
        },
    }
    manifests = json.dumps(storage_class) + json.dumps(volume)

    release.kubectl("create", "-f", "-", text=manifests)
    yield name
    release.kubectl("delete", "--wait=false", "-f", "-", text=manifests)


def scale(release: Release, count: int) -> None:
    """Without Helm, whose checks would see it."""
    release.kubectl("scale", "statefulset", release.name, f"--replicas={count}")
    release.wait_for(f"{count} pods", release.pods, lambda pods: len(pods) == count)


def wait_for_recorded(release: Release, count: int) -> None:
    """Wait until the marker has so many members."""

    def members() -> list[object]:
        field = "jsonpath={.data.marker}"
        marker = json.loads(release.kubectl("get", "cm", f"{release.name}-marker", "-o", field))
        return list(marker.get("current_members") or marker["members"])

    release.wait_for(f"{count} members in the marker", members, lambda seen: len(seen) == count)


def advice(release: Release, text: str) -> str:
    """Wait until `status` has this text, and return all of it."""
    return release.wait_for_output(text, "exec", release.client, "--", "raftudp", "status")


def test_a_nightly_backup_is_restored_after_a_total_loss(release: Release) -> None:
    """The cluster was scaled down before, and its settings still name the pods that have left."""
    release.values += f",{FIVE},shell.enabled=false"
    install = without_volumes(block("guides/kubernetes/helm.md", "docker-registry"))
    release.follow(install, registry=REGISTRY, user="test", password="test")
    secrets = "-o=jsonpath={.spec.imagePullSecrets[*].name}"
    assert release.kubectl("get", "pod", release.client, secrets) == "my-registry"
    lost = release.wait_for_voters(*release.replicas(5))[release.client]["cluster_id"]
    release.shell("put saved yes")
    release.wait_for_ready_count(5)
    release.kubectl("create", "job", "backup-now", f"--image={REGISTRY}/missing")  # a failed try
    assert " raftudp-20" in release.follow(block("guides/operate/back-up.md", "backup-now"))
    scale(release, 3)
    wait_for_recorded(release, 3)
    release.kill(*release.replicas())
    told = advice(release, "--after-total-loss")
    assert f"{release.name}-3" not in told
    init = re.findall("kubectl exec .* raftudp init .*", told)[0].replace(" -ti", "")
    done = release.run_when_answered("sh", "-c", f"{init} --yes {lost}")
    assert done.returncode == 0, done.stderr
    listing = block("guides/operate/back-up.md", "backups.sh list")
    rest = block("guides/operate/back-up.md", "backups.sh fetch").text
    (line,) = release.follow(listing).splitlines()
    # The second key is the report of the job.
    assert "2 keys" in line and line.endswith(f"of the cluster {lost}")
    release.follow(rest.replace("fetch latest", "fetch $name"), name=line.split()[0])
    assert verify(release.home / "nightly").keys == 2
    assert release.shell("get saved")[0]["value"] == "yes"


def test_members_without_pods_are_reported_and_do_not_end_the_service(release: Release) -> None:
    """Five members with volumes are scaled to 0, and then to 3."""
    soon = "extraEnv[0].name=RAFTUDP_STOP_TIMEOUT,extraEnv[0].value=3"
    release.install("--set", f"{FIVE},persistence.enabled=true,shell.enabled=false,{soon}")
    release.wait_for_voters(*release.replicas(5))
    scale(release, 0)
    with pytest.raises(AssertionError, match="--set replicaCount=5"):
        release.upgrade("--set", "replicaCount=3")
    scale(release, 3)
    told = advice(release, "tolerates no failure")
    assert "spelling" not in told
    before = release.ready_pods()
    last = release.replicas()[-1]
    release.kubectl("delete", "pod", last, "--wait=false")
    # This event comes after five seconds, so the usual timeout is over.
    release.wait_for_output("these members have no pods", "describe", "pod", last)
    release.shell("put served yes")
    assert release.pods()[last].uid == before[last].uid
    run("sh", "-c", re.findall("kubectl scale .*", told)[0])
    release.wait_until_recreated(before, last)
    release.wait_for_voters(*release.replicas(5))


def test_helm_waits_for_a_volume_that_binds_late(release: Release, late_class: str) -> None:
    """No backup is needed for that. Later upgrades don't mount the volume."""
    backups = f"backup.enabled=true,backup.storageClass={late_class},backup.schedule=0 0 29 2 *"
    release.install("--set", f"{SMALL},{backups}", *WAIT)

    phase = release.kubectl("get", f"pvc/{release.name}-backups", "-o=jsonpath={.status.phase}")
    assert phase == "Bound"

    release.upgrade(*WAIT)
    assert "claimName" not in release.kubectl("get", "jobs", "-o", "json")


def test_commands_reach_the_replica_behind_a_proxy(release: Release) -> None:
    """Some meshes put their container first. The repair of a deleted key works there too."""
    release.install("--set", SMALL, *WAIT)
    key = release.key()
    proxy = {"name": "proxy", "image": f"{REGISTRY}/servidor:{TAG}", "command": ["sleep", "1d"]}
    patch = [{"op": "add", "path": "/spec/template/spec/containers/0", "value": proxy}]
    release.kubectl("patch", f"sts/{release.name}", "--type=json", "--patch", json.dumps(patch))
    release.wait_for_rollout(1)

    first = release.kubectl("get", "pod", release.client, "-o=jsonpath={.spec.containers[0].name}")
    assert first == "proxy"
    assert release.client in release.kubectl("logs", release.client)

    release.kubectl("delete", "secret", f"{release.name}-key")
    release.upgrade()
    told = release.wait_for_output("\nkubectl exec", "logs", "-l", f"app={release.name}-key")
    run("sh", "-c", re.findall("kubectl exec .*", told)[0])
    assert release.key() == key
