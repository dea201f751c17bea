"""A deployment with volumes, created and removed by the scripts. The data is kept."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.suites.kubernetes.cluster import (
    REGISTRY,
    TAG,
    THREE,
    TIMEOUT_S,
    Cluster,
    default_storage_class,
    run,
)
from tests.suites.kubernetes.conftest import namespace
from tests.suites.kubernetes.load import Load
from tests.suites.manual import block

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]
Tell = Callable[[str], None]
OPTIONS = ("--registry", REGISTRY, "--tag", TAG, "--volumes")


def deploy(cluster: Cluster, *further: str) -> str:
    """The output of `deployCluster.sh`, from the build to the next command."""
    return cluster.script("deployCluster.sh", *OPTIONS, *further)


def data_of(cluster: Cluster, kind: str, name: str) -> dict[str, str]:
    """The data of a ConfigMap or Secret. Empty if it does not exist."""
    text = cluster.kubectl("get", kind, name, "-o", "json", "--ignore-not-found")
    found: dict[str, Any] = json.loads(text or "{}")
    return dict(found.get("data") or {})


def kept_by_a_deployment(cluster: Cluster) -> list[object]:
    """The pods, the instances, the key and the marker."""
    return [
        cluster.ready_pods(),
        cluster.instance_ids(),
        data_of(cluster, "secret", "raftudp-key"),
        data_of(cluster, "configmap", "raftudp-marker"),
    ]


def wait_until_gone(cluster: Cluster, kinds: str) -> None:
    """Wait until the deleted objects have ended."""
    cluster.wait_for(
        f"no {kinds}", lambda: cluster.kubectl("get", kinds, "-o", "name"), lambda told: not told
    )


@pytest.fixture(scope="module")
def durable(images: None) -> Iterator[Cluster]:
    """A deployment by the script, which also creates the namespace."""
    with namespace(made=False) as cluster:
        told = cluster.follow(block("guides/kubernetes/kubectl.md", "--volumes"))
        assert f"next: kubectl exec -n {cluster.namespace} c1 -ti -- raftudp-shell\n" in told
        yield cluster


def test_every_replica_has_a_volume(durable: Cluster) -> None:
    """5Gi of the default storage class, bound. The replica reports that its data is on disk."""
    claims = json.loads(durable.kubectl("get", "persistentvolumeclaims", "-o", "json"))["items"]
    default = default_storage_class()["metadata"]["name"]
    assert {claim["metadata"]["name"] for claim in claims} == {f"raft-{name}" for name in THREE}
    for claim in claims:
        assert claim["status"]["phase"] == "Bound"
        assert claim["spec"]["storageClassName"] == default
        assert claim["spec"]["resources"]["requests"]["storage"] == "5Gi"
    seen = durable.wait_for_voters(*THREE)
    assert {line["durability"] for line in seen.values()} == {"disk"}


def test_deployed_again_nothing_changes(durable: Cluster) -> None:
    """Key, marker, pods and data are the same. The script prints the same next command."""
    durable.shell("submit write deployed once")
    before = kept_by_a_deployment(durable)
    durable.wait_for_ready_count(3)
    assert deploy(durable).startswith("next: kubectl exec")
    assert kept_by_a_deployment(durable) == before
    (read,) = durable.shell("submit read deployed")
    assert read["value"] == "once"


def test_the_script_waits_for_the_new_container_of_the_client(durable: Cluster) -> None:
    """The pod stays Ready while its container is replaced. A hook makes that slow.

    The user's files in /tmp are kept. Without a build, too, nothing else changes.
    """
    rendered = yaml.safe_load_all(deploy(durable, "--render", "-"))
    (pod,) = (each for each in rendered if each["kind"] == "Pod")
    slow = {"exec": {"command": ["sh", "-c", "[ ! -e /tmp/kept ] || sleep 15"]}}
    pod["spec"]["containers"][0]["lifecycle"] = {"postStart": slow}
    durable.kubectl("delete", "pod", "c1")
    durable.kubectl("create", "-f", "-", text=json.dumps(pod))
    durable.kubectl("wait", "--for=condition=Ready", "pod/c1", f"--timeout={TIMEOUT_S:.0f}s")
    durable.kubectl("exec", "c1", "--", "touch", "/tmp/kept")
    before = kept_by_a_deployment(durable)
    durable.wait_for_ready_count(3)
    told = deploy(durable, "--no-build")  # this names the image by its digest
    restarts = "jsonpath={.status.containerStatuses[0].restartCount}"
    assert durable.kubectl("get", "pod", "c1", "-o", restarts) == "1"
    durable.kubectl("exec", "c1", "--", "rm", "/tmp/kept")
    assert told.startswith("next: kubectl exec")
    assert kept_by_a_deployment(durable) == before


def test_the_api_server_accepts_the_single_file(durable: Cluster, tmp_path: Path) -> None:
    """All its objects, except a policy for which it may be too old."""
    rendered = tmp_path / "all.yaml"
    served = run("kubectl", "api-versions").split()
    with namespace(made=True) as other:
        other.script("deployCluster.sh", *OPTIONS, "--render", str(rendered))
        objects = [one for one in yaml.safe_load_all(rendered.read_text()) if one]
        known = [one for one in objects if one["apiVersion"] in served]
        assert {one["kind"] for one in objects if one not in known} <= {"PodDisruptionBudget"}
        # A pod is refused where its account is not there yet, which a dry run would not make.
        accounts = [one for one in known if one["kind"] == "ServiceAccount"]
        other.kubectl("apply", "-f", "-", text=yaml.safe_dump_all(accounts))
        told = other.kubectl("apply", "--dry-run=server", "-f", "-", text=yaml.safe_dump_all(known))
        assert told.count("(server dry run)") == len(known) > 10
        assert not other.pods()
    assert len(durable.pods()) == len(THREE)


def test_two_deleted_at_once_keep_their_identities(
    durable: Cluster, tmp_path: Path, tell: Tell
) -> None:
    """One of them is the leader, under load.

    The second one stops only when the first one is a member again.
    """
    before = durable.instance_ids()
    leader = durable.leader()
    other = next(name for name in THREE if name != leader)
    with Load(durable, tmp_path / "two") as load:
        durable.delete(leader, other)
    assert durable.instance_ids() == before
    tell(load.check())


def test_a_rolling_update_keeps_identities(durable: Cluster, tmp_path: Path, tell: Tell) -> None:
    """Under load. Every pod is replaced."""
    pods = durable.ready_pods()
    before = durable.instance_ids()
    with Load(durable, tmp_path / "rollout") as load:
        durable.roll()
    assert durable.instance_ids() == before
    assert not {pod.uid for pod in pods.values()} & {pod.uid for pod in durable.pods().values()}
    tell(load.check())


def test_a_replica_gets_its_data_back_on_a_new_volume(durable: Cluster) -> None:
    """That is how the manual moves a replica whose volume belongs to a node."""
    before = durable.ready_pods()
    instances = durable.instance_ids()
    durable.follow(block("guides/kubernetes/scale.md", "kubectl delete pvc"))
    durable.wait_until_replaced(before, "ss-1")
    assert {name for name, _ in durable.instance_ids().items() - instances.items()} == {"ss-1"}


def test_a_cluster_can_be_scaled_to_zero_and_back(durable: Cluster) -> None:
    """A deployment in the meantime does not start it."""
    before = durable.instance_ids()
    durable.shell("submit write slept well")
    durable.scale(0)
    told = deploy(durable, "--no-build")
    assert told == f"next: kubectl scale -n {durable.namespace} statefulset ss --replicas=3\n"
    assert not durable.pods()
    durable.scale(3)
    assert durable.instance_ids() == before
    (read,) = durable.shell("submit read slept")
    assert read["value"] == "well"


def test_a_removed_deployment_keeps_its_data_until_it_is_purged(durable: Cluster) -> None:
    """`undeploy.sh` keeps the volumes, the key and the marker.

    With --purge it removes them too. Both can be run twice.
    """
    before = durable.instance_ids()
    durable.shell("submit write removed no")
    for _ in range(2):
        durable.follow(block("guides/kubernetes/kubectl.md", "undeploy.sh"))
        wait_until_gone(durable, "all")
    deploy(durable, "--no-build")
    assert durable.instance_ids() == before
    (read,) = durable.shell("submit read removed")
    assert read["value"] == "no"
    for _ in range(2):
        durable.script("undeploy.sh", "--purge")
        assert not data_of(durable, "configmap", "raftudp-marker")
        assert not data_of(durable, "secret", "raftudp-key")
        wait_until_gone(durable, "all,persistentvolumeclaims")
