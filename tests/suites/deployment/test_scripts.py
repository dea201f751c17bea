"""The scripts pass shellcheck.

Their behaviour is tested with programs that only record their calls. kind itself is not run.
"""

import re
import shutil
from pathlib import Path

import pytest
import yaml

from raftudp import __version__
from raftudp.common.durations import parse_duration
from raftudp.server.runtime.status.pod_events import TOO_LITTLE_MEMORY
from tests.suites.deployment.manifests import DEPLOY, ROOT, run
from tests.suites.deployment.stand_ins import StandIns

SCRIPTS = sorted(path.name for path in DEPLOY.glob("*.sh"))
KIND = "kind-with-registry.sh"
CLAIM = "/spec/volumeClaimTemplates/0/spec"
CLASS = f"{CLAIM}/storageClassName"
SIZE = f"{CLAIM}/resources/requests/storage"


@pytest.fixture
def kind(tmp_path: Path) -> StandIns:
    """A machine without cluster and registry."""
    stand_ins = StandIns(tmp_path, "docker", "kind", "kubectl")
    stand_ins.answer("docker inspect --format {{.State.Running}}", "no such object", status=1)
    stand_ins.answer("docker inspect --format {{json", '{"bridge":{}}')
    stand_ins.answer("kind get nodes", "node-a\nnode-b\n")
    return stand_ins


@pytest.fixture
def cluster(tmp_path: Path) -> StandIns:
    """A machine with docker, and a cluster that has nothing yet."""
    stand_ins = StandIns(tmp_path, "docker", "kubectl")
    stand_ins.answer("docker inspect", "r/servidor@sha256:1\nr/cliente@sha256:2\n")
    stand_ins.answer("kubectl kustomize", "kind: List\n")
    stand_ins.answer("kubectl get namespace", "not found", status=1)
    stand_ins.answer("kubectl get storageclass", "fast|\nstandard|true\n")
    return stand_ins


@pytest.mark.parametrize(("options", "count"), [((), 1), (("--volumes",), 0)])
def test_the_last_message_says_if_the_data_is_only_in_memory(
    cluster: StandIns, options: tuple[str, ...], count: int
) -> None:
    done = cluster.run("deployCluster.sh", *options)

    assert done.returncode == 0, done.stderr
    assert done.stderr.splitlines()[-1].count("only in memory") == count


@pytest.mark.parametrize(("size", "has_volumes"), [("", False), ("5Gi", True)])
def test_the_values_for_helm_have_the_choice_of_storage(
    cluster: StandIns, size: str, *, has_volumes: bool
) -> None:
    statefulset = "kubectl --namespace default get statefulset ss"
    cluster.answer(f"{statefulset} --ignore-not-found", f"ss/raftudp-replica|3|3||{size}|")
    cluster.answer(f"{statefulset} --output jsonpath={{range", '  - {"name":"A"}\n')

    done = cluster.run("deployCluster.sh", "--helm-values")

    assert yaml.safe_load(done.stdout)["persistence"]["enabled"] is has_volumes


def test_shellcheck_finds_nothing() -> None:
    """In the scripts of deploy/ and .ci/."""
    scripts = (*DEPLOY.glob("*.sh"), *DEPLOY.glob("*.bash"), *(ROOT / ".ci").iterdir())
    done = run("shellcheck", "--external-sources", *map(str, scripts))
    assert done.returncode == 0, done.stdout


@pytest.mark.parametrize("script", SCRIPTS)
def test_help_does_nothing_else(script: str) -> None:
    """It has an example, and is on standard output."""
    done = run(str(DEPLOY / script), "--help")
    assert (done.returncode, done.stderr) == (0, "")
    assert "usage:" in done.stdout
    assert "Example:" in done.stdout


@pytest.mark.parametrize("script", SCRIPTS)
def test_wrong_options_end_with_status_two(script: str) -> None:
    """Before anything is done, with a line that says what to do."""
    done = run(str(DEPLOY / script), "--nonsense")
    assert done.returncode == 2
    assert "unknown option --nonsense; see --help" in done.stderr


@pytest.mark.parametrize(
    "words",
    [
        ("--replicas", "8"),
        ("--replicas",),
        ("--log-format", "xml"),
        ("--namespace", "A"),
        ("--volume-size", "1Gi"),
        *(("--timeout", wrong) for wrong in ("0", "1.5", "5x", "m", "1m1m", "1h30", "500ms", "2d")),
    ],
)
def test_wrong_values_end_with_status_two(cluster: StandIns, words: tuple[str, ...]) -> None:
    """No program is called."""
    assert cluster.run("deployCluster.sh", *words).returncode == 2
    assert cluster.calls == []


@pytest.mark.parametrize("timeout", ["99999", "90s", "1h30m", "1.1h", "2000ms", "1d"])
def test_a_timeout_means_the_same_as_for_raftudp(cluster: StandIns, timeout: str) -> None:
    done = cluster.run("deployCluster.sh", "--no-build", "--timeout", timeout)

    assert done.returncode == 0, done.stderr
    wait = f"rollout status statefulset/ss --timeout={parse_duration(timeout):.0f}s"
    assert cluster.called(f"kubectl --namespace default {wait}")


def test_the_timeout_for_backups_takes_units(cluster: StandIns) -> None:
    """The pod never starts, so the script ends with the timeout that it has used."""
    cluster.answer("kubectl --namespace default get cronjobs", "a-backup\n")

    assert "within 1 s" in cluster.run("backups.sh", "--timeout", "1000ms", "list").stderr
    assert cluster.run("backups.sh", "--timeout", "5x", "list").returncode == 2


def test_a_copy_of_the_script_for_backups_explains_a_wrong_timeout(tmp_path: Path) -> None:
    copy = shutil.copy(DEPLOY / "backups.sh", tmp_path)

    done = run(copy, "--timeout", "5m", "list")

    assert done.returncode == 2
    assert "a number of seconds" in done.stderr


def test_the_first_run_creates_registry_and_cluster(kind: StandIns) -> None:
    """One control plane and four workers. Each node gets the address of the registry."""
    done = kind.run(KIND)
    assert done.returncode == 0, done.stderr
    assert "deploy/deployCluster.sh --registry localhost:5001" in done.stdout
    assert kind.called("docker run --detach --restart=always --publish 127.0.0.1:5001:5000")
    assert kind.called("kind create cluster --name raftudp --config=-")
    configuration, first, second, announcement = kind.texts
    roles = [node["role"] for node in yaml.safe_load(configuration)["nodes"]]
    assert roles == ["control-plane", *["worker"] * 4]
    assert first == second == '[host."http://kind-registry:5000"]\n'
    assert kind.called("docker exec -i node-b cp /dev/stdin")
    assert kind.called("docker network connect kind kind-registry")
    assert yaml.safe_load(announcement)["metadata"]["namespace"] == "kube-public"


def test_a_second_run_changes_nothing(kind: StandIns, tmp_path: Path) -> None:
    """Registry, cluster and connection exist. The nodes get the same settings again."""
    kind.answer("docker inspect --format {{.State.Running}}", "true")
    kind.answer("docker inspect --format {{json", '{"bridge":{},"kind":{}}')
    kind.answer("kind get clusters", "other\nraftudp\n")
    assert kind.run(KIND).returncode == 0
    for beginning in ("docker run", "docker start", "docker network", "kind create"):
        assert not kind.called(beginning)
    assert kind.called("kubectl config use-context kind-raftudp")


def test_a_registry_that_was_stopped_is_started(kind: StandIns) -> None:
    """It is not created again, because it has images."""
    kind.answer("docker inspect --format {{.State.Running}}", "false")
    assert kind.run(KIND).returncode == 0
    assert kind.called("docker start kind-registry")
    assert not kind.called("docker run")


@pytest.mark.parametrize("is_running", ["true", "false"])
def test_a_registry_with_another_port_is_refused(kind: StandIns, is_running: str) -> None:
    kind.answer("docker inspect --format {{.State.Running}}", is_running)
    kind.answer("docker inspect --format {{range .HostConfig.PortBindings}}", "15002 \n")
    done = kind.run(KIND, "--port", "5002")
    assert done.returncode == 1
    assert "Use --port 15002," in done.stderr and "docker rm -f -v kind-registry" in done.stderr
    assert not kind.called("docker start") and not kind.called("kind")
    assert kind.run(KIND, "--port", "15002").returncode == 0


def test_stopped_nodes_get_the_commands_that_help(kind: StandIns) -> None:
    kind.answer("docker inspect --format {{.State.Running}}", "false")
    kind.answer("kind get clusters", "raftudp\n")

    done = kind.run(KIND)

    assert done.returncode == 1 and not kind.called("docker exec")
    assert "docker start node-a node-b\n" in done.stderr
    assert "kind delete cluster --name raftudp" in done.stderr


def test_a_cluster_that_the_kubeconfig_lacks_is_added(kind: StandIns) -> None:
    kind.answer("docker inspect --format {{.State.Running}}", "true")
    kind.answer("kind get clusters", "raftudp\n")
    kind.answer("kubectl config use-context", "no context exists", status=1)

    assert kind.run(KIND).returncode == 0
    assert kind.called("kind export kubeconfig --name raftudp")


def test_a_name_that_kind_refuses_starts_nothing(kind: StandIns) -> None:
    done = kind.run(KIND, "--name", "My_Cluster")

    assert done.returncode == 2 and kind.calls == []
    assert "lower-case" in done.stderr and "inotify" not in done.stderr


def test_a_failure_of_kind_names_a_possible_cause(kind: StandIns) -> None:
    kind.answer("kind create", "failed to join node\n", status=1)
    told = kind.run(KIND).stderr
    assert "if that error says that a node did not start" in told
    assert "fs.inotify.max_user_instances" in told and "--workers 1" in told
    assert "--workers 1" not in kind.run(KIND, "--workers", "1").stderr


def test_images_are_built_without_attestations(cluster: StandIns) -> None:
    """An attestation gives an unchanged image a new digest, which restarts all pods."""
    assert cluster.run("deployCluster.sh").returncode == 0
    assert "BUILDX_NO_DEFAULT_ATTESTATIONS=1" in cluster.build_environment


def test_remaining_pods_are_reported(cluster: StandIns) -> None:
    """Their names are in use until they end. Other pods can have the same label."""
    cluster.answer("kubectl --namespace default get pods --selector app=rep", "other-1 ")
    assert cluster.run("deployCluster.sh").returncode == 0
    cluster.answer("kubectl --namespace default get pods --selector app=rep", "ss-1 ss-2 ")
    done = cluster.run("deployCluster.sh")
    assert done.returncode == 1
    assert "still ending (ss-1 ss-2)" in done.stderr
    assert "deploy/undeploy.sh --namespace default" in done.stderr


def test_the_first_error_ends_the_script(kind: StandIns) -> None:
    """The output says what was being done, and has the error of the program."""
    kind.answer("kind create", "no space left\n", status=1)
    done = kind.run(KIND)
    assert done.returncode != 0
    assert "no space left" in done.stderr
    assert "stopped at: creating the cluster raftudp" in done.stderr
    assert not kind.called("kind get nodes")


def test_a_deployment_builds_pushes_applies_and_waits(cluster: StandIns) -> None:
    """In this order. The last line says what to do next."""
    done = cluster.run("deployCluster.sh", "--registry", "r", "--namespace", "raft", "--tag", "7")
    assert done.returncode == 0, done.stderr
    assert done.stdout == "next: kubectl exec -n raft c1 -ti -- raftudp-shell\n"
    wanted = [
        "docker build --quiet --target servidor --tag r/servidor:7",
        "docker push --quiet r/servidor:7",
        "docker build --quiet --target cliente --tag r/cliente:7",
        "docker push --quiet r/cliente:7",
        "kubectl create namespace raft",
        "kubectl --namespace raft delete job raftudp-key raftudp-founding raftudp-budget",
        "kubectl apply -f",
        "kubectl --namespace raft wait --for=condition=complete job/raftudp-founding",
        "kubectl --namespace raft wait --for=condition=complete job/raftudp-budget",
        "kubectl --namespace raft rollout status statefulset/ss",
        "kubectl --namespace raft wait --for=condition=Ready pod/c1",
        "kubectl --namespace raft delete --ignore-not-found pods --wait=false --field-selector",
    ]
    places = [
        next(n for n, call in enumerate(cluster.calls) if call.startswith(beginning))
        for beginning in wanted
    ]
    assert places == sorted(places)


def test_a_second_deployment_keeps_the_scale(cluster: StandIns) -> None:
    """An administrator may have changed it."""
    cluster.answer("kubectl --namespace default get statefulset ss", "ss/raftudp-replica|9|9||")
    done = cluster.run("deployCluster.sh", "--no-build")
    assert done.returncode == 0, done.stderr
    assert "9 replicas" in done.stderr


def test_a_deployment_that_is_scaled_to_zero_is_not_started(cluster: StandIns) -> None:
    """The script does not wait for pods, and says how to start them."""
    cluster.answer("kubectl --namespace raft get statefulset ss", "ss/raftudp-replica|0|||")
    done = cluster.run("deployCluster.sh", "--no-build", "--namespace", "raft")
    assert done.returncode == 0, done.stderr
    assert done.stdout == "next: kubectl scale -n raft statefulset ss --replicas=3\n"
    assert cluster.called("kubectl apply")
    assert not cluster.called("kubectl --namespace raft wait")


@pytest.mark.parametrize(
    "marker",
    [
        '"members": [\n"name": "ss-0",\n"name": "ss-4",',
        '"members": [\n"name": "ss-6",\n],\n"current_members": [\n"name": "ss-4",',
    ],
    ids=["created with five", "scaled to five"],
)
def test_the_advice_after_a_scale_to_zero_starts_all_members(
    cluster: StandIns, marker: str
) -> None:
    """A member that does not start counts as failed."""
    get = "kubectl --namespace default get"
    cluster.answer(f"{get} statefulset ss", "ss/raftudp-replica|0|||")
    cluster.answer(f"{get} configmap raftudp-marker", marker)
    done = cluster.run("deployCluster.sh", "--no-build")
    assert done.stdout == "next: kubectl scale statefulset ss --replicas=5\n", done.stderr


def test_a_cluster_that_is_not_ready_is_not_updated(cluster: StandIns) -> None:
    """An update could delete the last copy of the data.

    A cluster that was never created has nothing to lose.
    """
    cluster.answer("kubectl --namespace raft get statefulset ss", "ss/raftudp-replica|3|1||")
    marker = "kubectl --namespace raft get configmap raftudp-marker"
    words = ("--no-build", "--namespace", "raft")
    assert cluster.run("deployCluster.sh", *words).returncode == 0
    cluster.answer(marker, "{}")
    done = cluster.run("deployCluster.sh", *words)
    assert done.returncode == 1
    assert "only 1 of 3 replicas are Ready" in done.stderr
    assert "kubectl exec -n raft c1 -ti -- raftudp-shell -c status" in done.stderr
    applied = [call for call in cluster.calls if call.startswith("kubectl apply")]
    assert all(call.startswith("kubectl apply --selector app=cliente ") for call in applied)
    assert cluster.run("deployCluster.sh", *words, "--force").returncode == 0


@pytest.mark.parametrize(
    ("shape", "digest", "options", "is_refused"),
    [
        ("1|1||", "old", (), True),
        ("2|2||", "old", (), True),
        ("3|3||", "old", ("--replicas", "2"), True),
        ("2|2||", "1", (), False),
        ("2|2|||json", "1", ("--log-format", "text"), True),
        ("2|2|||text", "1", ("--log-format", "json"), True),
        ("2|2|||text", "1", (), False),
        ("2|2||", "old", ("--force",), False),
        ("2|2||", "old", ("--replicas", "3"), False),
        ("1|1|fast|1Gi", "old", ("--volumes",), False),
        ("1|||", "old", (), False),
    ],
)
def test_an_upgrade_that_loses_the_data_is_refused(
    cluster: StandIns, shape: str, digest: str, options: tuple[str, ...], is_refused: bool
) -> None:
    """That is another image or log format for one or two working replicas without volumes."""
    get = "kubectl --namespace default get statefulset"
    cluster.answer(f"{get} ss", f"ss/raftudp-replica|{shape}")
    cluster.answer(f"{get}/ss", f"r/servidor@sha256:{digest}|{__version__}")
    done = cluster.run("deployCluster.sh", "--registry", "r", *options)
    assert done.returncode == int(is_refused), done.stderr
    assert ("kubectl scale statefulset ss --replicas=3" in done.stderr) == is_refused
    assert cluster.called("kubectl apply") != is_refused


@pytest.mark.parametrize(
    ("running", "option", "image", "is_refused"),
    [
        ("0.10.0", "", "", True),
        ("0.10.0", "--no-build", "0.100.0", True),
        ("0.10.0", "--no-build", "0.11.13", False),
        ("0.10.0", "--force", "", False),
        ("0.11.0", "", "", False),
        ("0.11.13", "", "", False),
        ("0+unknown", "", "", False),
    ],
)
def test_an_upgrade_skips_no_release(
    cluster: StandIns, running: str, option: str, image: str, is_refused: bool
) -> None:
    """It is refused before the push, because a pod that restarts may pull the same tag."""
    here = "kubectl --namespace default"
    cluster.answer(f"{here} get statefulset ss", "ss/raftudp-replica|3|3||")
    cluster.answer(f"{here} get pods --selector app=rep", "ss-0|True|today\n")
    cluster.answer(f"{here} exec ss-0 -c servidor", f"raftudp, version {running} (native module)")
    cluster.answer("docker run", f"raftudp, version {image}")
    done = cluster.run("deployCluster.sh", *option.split())
    assert done.returncode == int(is_refused), done.stderr
    assert ("Upgrade to the latest 0.11.x first" in done.stderr) == is_refused
    assert (cluster.called("kubectl apply") or cluster.called("docker push")) != is_refused


def test_only_the_clients_pod_is_created_again(cluster: StandIns) -> None:
    """Draining a node removes it permanently, and an evicted pod never runs again.

    Nothing else is applied, whether replicas are Ready or not. A pod that runs or starts is kept.
    """
    cluster.answer("kubectl --namespace raft get statefulset ss", "ss/raftudp-replica|3|1||")
    words = ("--client", "--namespace", "raft")
    done = cluster.run("deployCluster.sh", *words)
    assert done.returncode == 0, done.stderr
    assert done.stdout == "next: kubectl exec -n raft c1 -ti -- raftudp-shell\n"
    (applied,) = (call for call in cluster.calls if call.startswith("kubectl apply"))
    assert applied.startswith("kubectl apply --selector app=cliente ")
    assert not cluster.called("docker")
    for seen in ("Running||r/cliente|1|true", "Pending||r/cliente||"):
        cluster.answer("kubectl --namespace raft get pod c1", seen)
        assert cluster.run("deployCluster.sh", *words).returncode == 0
        assert not cluster.called("kubectl apply")


@pytest.mark.parametrize(
    ("option", "state"),
    [
        ("--client", "Failed|"),
        ("--client", "Running|deleted"),
        ("--no-build", "Failed|"),
        ("--no-build", "Pending|"),
    ],
)
def test_a_client_that_does_not_run_is_replaced(cluster: StandIns, option: str, state: str) -> None:
    """It is deleted before the manifests are applied. A pod c1 with another label would stay."""
    cluster.answer("kubectl --namespace default get statefulset ss", "ss/raftudp-replica|3|3||")
    cluster.answer("kubectl --namespace default get pod c1", f"{state}|r/cliente||false")
    done = cluster.run("deployCluster.sh", option)
    assert done.returncode == 0, done.stderr
    deleted, applied = (call for call in cluster.calls if "delete pod" in call or "apply" in call)
    assert "--selector app=cliente --field-selector metadata.name=c1" in deleted
    assert applied.startswith("kubectl apply")


@pytest.mark.parametrize(
    ("refusal", "is_replaced"),
    [("Forbidden: pod updates may not change fields other than", True), ("timeout", False)],
)
def test_a_client_with_other_settings_is_replaced(
    cluster: StandIns, refusal: str, is_replaced: bool
) -> None:
    """Kubernetes can't change the requests of a pod. Otherwise the user's files in it are kept."""
    cluster.answer("kubectl --namespace default get statefulset ss", "ss/raftudp-replica|3|3||")
    cluster.answer("kubectl --namespace default get pod c1", "Running||r/cliente|1|true")
    cluster.answer("kubectl apply --dry-run=server", refusal, status=1)

    done = cluster.run("deployCluster.sh")

    assert done.returncode == 0, done.stderr
    assert any("metadata.name=c1" in call for call in cluster.calls) is is_replaced
    assert ("c1 has other settings" in done.stderr) is is_replaced


@pytest.mark.parametrize("script", ["deployCluster.sh", "undeploy.sh"])
def test_objects_of_others_are_not_changed(cluster: StandIns, script: str) -> None:
    """The names are common, so other deployments may use them."""
    cluster.answer("kubectl --namespace default get statefulset ss", "ss/|3|3||")
    done = cluster.run(script)
    assert done.returncode == 1
    assert "a StatefulSet ss that is not raftudp's" in done.stderr
    assert not any("apply" in call or "delete" in call for call in cluster.calls)


def test_volumes_can_not_be_changed(cluster: StandIns) -> None:
    """Kubernetes does not allow to change or add them. The error says what to do instead."""
    set_there = "kubectl --namespace default get statefulset ss"
    words = ("--no-build", "--volumes")
    cluster.answer(set_there, "ss/raftudp-replica|3|3|fast|1Gi")
    assert cluster.run("deployCluster.sh", *words).returncode == 0
    patches = yaml.safe_load(cluster.texts[0])["patches"]
    claim = [patch["value"] for patch in yaml.safe_load(patches[-1]["patch"])]
    assert claim == ["1Gi", "fast"]
    done = cluster.run("deployCluster.sh", *words, "--volume-size", "2Gi")
    assert "the storage class fast and the size 1Gi, which can't be changed" in done.stderr
    assert not cluster.called("kubectl --namespace default delete")
    cluster.answer(set_there, "ss/raftudp-replica|3|3||")
    done = cluster.run("deployCluster.sh", *words)
    assert "have no volumes, and can't be given any" in done.stderr
    assert not cluster.called("kubectl --namespace default delete")


def test_only_pods_and_volumes_of_the_deployment_are_removed(cluster: StandIns) -> None:
    """Others may have the same label."""
    get = "kubectl --namespace default get"
    cluster.answer(f"{get} pods", "pod/ss-0\npod/ss-12\npod/theirs\npod/my-ss-1\n")
    claims = ("raft-ss-0", "raft-ss-12", "data-theirs-0")
    listed = "".join(f"persistentvolumeclaim/{claim}\n" for claim in claims)
    cluster.answer(f"{get} persistentvolumeclaims", listed)
    assert cluster.run("undeploy.sh", "--purge").returncode == 0
    delete = "kubectl --namespace default delete --ignore-not-found "
    deleted = [call.removeprefix(delete) for call in cluster.calls if call.startswith(delete)]
    assert "pod/ss-0 pod/ss-12 --grace-period=1" in deleted
    assert "persistentvolumeclaim/raft-ss-0 persistentvolumeclaim/raft-ss-12" in deleted
    assert not any("app=rep" in words or "theirs" in words for words in deleted)


@pytest.mark.parametrize("exec_status", [0, 1])
def test_removal_ends_the_pods_that_wait_to_stop(cluster: StandIns, exec_status: int) -> None:
    """A second deletion would not end them. If such a pod has just ended, the removal continues."""
    here = "kubectl --namespace default"
    get_pods = f"{here} get pods --selector app=rep --output"
    cluster.answer(f"{get_pods} name", "pod/ss-0\npod/ss-2\npod/theirs\n")
    cluster.answer(f"{get_pods} jsonpath=", "pod/ss-2\npod/theirs\n")
    cluster.answer(f"{here} exec", status=exec_status)

    assert cluster.run("undeploy.sh").returncode == 0

    (kill,) = (call for call in cluster.calls if "kill -9" in call)
    assert kill.startswith(f"{here} exec pod/ss-2 ")
    deletion = f"{here} delete --ignore-not-found pod/ss-0 pod/ss-2 --grace-period=1"
    assert cluster.calls.index(kill) < cluster.calls.index(deletion)


def test_without_a_new_image_no_pod_restarts(cluster: StandIns) -> None:
    """The image is named by its digest, or by its tag if the digest is not known."""

    def images_named(*words: str) -> list[dict[str, str]]:
        done = cluster.run("deployCluster.sh", "--registry", "r", *words)
        assert done.returncode == 0, done.stderr
        named: list[dict[str, str]] = yaml.safe_load(cluster.texts[0])["images"]
        return named

    built = images_named()
    assert [image["digest"] for image in built] == ["sha256:1", "sha256:2"]
    assert images_named("--no-build") == built
    assert not cluster.called("docker build")
    cluster.answer("docker pull", "no such host\n", status=1)
    assert [image["newTag"] for image in images_named("--no-build")] == ["latest", "latest"]


def test_a_deployment_stops_at_the_first_error(cluster: StandIns) -> None:
    """If an image is missing, nothing is applied.

    If pods don't become ready, the script shows them.
    """
    cluster.answer("docker push", "denied\n", status=1)
    done = cluster.run("deployCluster.sh")
    assert done.returncode != 0
    assert "denied" in done.stderr
    assert "stopped at: pushing localhost:5001/servidor:latest" in done.stderr
    assert not cluster.called("kubectl apply")
    assert "rollout" not in done.stderr
    cluster.answer("kubectl --namespace default wait", "timed out\n", status=1)
    waited = cluster.run("deployCluster.sh", "--no-build")
    assert waited.returncode != 0
    assert "stopped at: waiting for the creation of the cluster" in waited.stderr
    assert "goes on with the rollout" in waited.stderr
    assert "kubectl rollout status statefulset/ss" in waited.stderr
    assert cluster.called("kubectl --namespace default get pods")


def test_volumes_that_were_kept_must_be_used(cluster: StandIns) -> None:
    """Without them, the replicas would be empty, and would report a total loss because of the
    marker.
    """
    claims = "kubectl --namespace default get persistentvolumeclaims"
    cluster.answer(claims, "data-theirs-0|Bound|slow|9Gi\nraft-ss-0|Bound|fast|1Gi\n")
    done = cluster.run("deployCluster.sh", "--no-build")
    assert done.returncode == 1
    assert "give --volumes" in done.stderr
    assert not cluster.called("kubectl apply")
    assert cluster.run("deployCluster.sh", "--no-build", "--volumes").returncode == 0
    assert claim_patches(cluster) == {SIZE: "1Gi", CLASS: "fast"}


def claim_patches(cluster: StandIns) -> dict[str, str | None]:
    """What the script changes in the claim of the overlay, by path. None: removed."""
    patches = yaml.safe_load(cluster.texts[0])["patches"]
    return {each["path"]: each.get("value") for each in yaml.safe_load(patches[-1]["patch"])}


def test_volumes_are_of_the_default_storage_class(cluster: StandIns) -> None:
    """Unless another one is named. A class that does not exist is an error before any change."""
    words = ("deployCluster.sh", "--no-build", "--volumes")
    assert cluster.run(*words).returncode == 0
    assert claim_patches(cluster) == {SIZE: "5Gi", CLASS: None}
    assert cluster.run(*words, "--storage-class", "fast").returncode == 0
    assert claim_patches(cluster) == {SIZE: "5Gi", CLASS: "fast"}
    done = cluster.run(*words, "--storage-class", "do-block-storage")
    assert done.returncode == 1
    assert "there is no storage class do-block-storage" in done.stderr
    assert "with --storage-class: fast standard" in done.stderr
    cluster.answer("kubectl get storageclass", "fast|\n")
    done = cluster.run(*words)
    assert done.returncode == 1
    assert "no default storage class" in done.stderr
    assert not cluster.called("kubectl apply")


def test_replicas_that_never_got_volumes_are_created_again(cluster: StandIns) -> None:
    """Their storage class does not exist, and can't be changed. Claims with a volume are kept."""
    cluster.answer(
        "kubectl --namespace default get statefulset ss", "ss/raftudp-replica|3||gone|5Gi"
    )
    claims = "kubectl --namespace default get persistentvolumeclaims"
    cluster.answer(claims, "raft-ss-0|Pending|gone|5Gi\nraft-ss-1|Pending|gone|5Gi\n")
    done = cluster.run("deployCluster.sh", "--no-build", "--volumes")
    assert done.returncode == 0, done.stderr
    assert cluster.called("kubectl --namespace default delete statefulset ss")
    assert cluster.called("kubectl --namespace default delete persistentvolumeclaim raft-ss-1")
    assert claim_patches(cluster) == {SIZE: "5Gi", CLASS: None}
    cluster.answer(claims, "raft-ss-0|Bound|gone|5Gi\nraft-ss-1|Pending|gone|5Gi\n")
    assert cluster.run("deployCluster.sh", "--no-build", "--volumes").returncode == 0
    assert not cluster.called("kubectl --namespace default delete persistentvolumeclaim")


def test_an_image_that_is_not_in_the_registry_changes_nothing(cluster: StandIns) -> None:
    """A registry that only the cluster reaches is no error."""
    unknown = "manifest for r/servidor:7 not found: manifest unknown: manifest unknown\n"
    cluster.answer("docker pull", unknown, status=1)
    done = cluster.run("deployCluster.sh", "--no-build", "--tag", "7")
    assert done.returncode == 1
    assert "the registry has no image localhost:5001/servidor:7; nothing was changed" in done.stderr
    assert not cluster.called("kubectl apply")


@pytest.mark.parametrize(
    ("pods", "ready", "is_allowed"),
    [
        ("ss-0|True|now\nss-1|True|now\nss-2|False|\n", 2, True),
        ("ss-0|False|\nss-1|False|\nss-2|False|\n", 0, True),
        ("ss-0|True|now\nss-1|True|now\nss-2|False|now\n", 2, False),
        ("ss-0|False|\nss-1|True|now\nss-2|True|now\n", 2, False),
        ("ss-0|True|now\nss-1|False|\nss-2|False|\n", 1, False),
        ("ss-0|False|now\nss-1|False|\nss-2|False|\n", 0, False),
    ],
)
def test_a_wrong_image_can_be_corrected(
    cluster: StandIns, pods: str, ready: int, is_allowed: bool
) -> None:
    """Pods that don't run have no data, and are replaced first if they are the last ones.

    The advised command runs in a pod that works.
    """
    cluster.answer(
        "kubectl --namespace default get statefulset ss", f"ss/raftudp-replica|3|{ready}||"
    )
    cluster.answer("kubectl --namespace default get configmap raftudp-marker", "{}")
    cluster.answer("kubectl --namespace default get pods --selector app=rep", pods)
    cluster.answer("kubectl --namespace default get secret raftudp-key", "abc")
    done = cluster.run("deployCluster.sh", "--no-build")
    assert (done.returncode == 0) is is_allowed, done.stderr
    working = next((line.partition("|")[0] for line in pods.splitlines() if "|now" in line), "c1")
    assert is_allowed or f"kubectl exec {working} -ti -- raftudp-shell -c status" in done.stderr


def report_too_little_memory(cluster: StandIns, pod: str, readiness: str) -> None:
    """Describe three running pods. `readiness` has the condition Ready of each."""
    get = "kubectl --namespace default get"
    pods = "".join(f"ss-{n}|{ready}|now\n" for n, ready in enumerate(readiness.split()))
    selector = f"reason={TOO_LITTLE_MEMORY},involvedObject.uid=small"

    cluster.answer(f"{get} statefulset ss", f"ss/raftudp-replica|3|{readiness.count('True')}||")
    cluster.answer(f"{get} configmap raftudp-marker", "{}")
    cluster.answer(f"{get} pods --selector app=rep", pods)
    cluster.answer(f"{get} secret raftudp-key", "abc")
    cluster.answer(f"{get} pod {pod}", "small")
    cluster.answer(f"{get} events --field-selector {selector}", "event/one")


@pytest.mark.parametrize(
    ("pod", "readiness", "is_allowed"),
    [
        ("ss-2", "True True False", True),
        ("ss-1", "True False True", False),
        ("ss-", "True False True", False),
        ("ss-", "True False False", False),
        ("ss-", "False False False", False),
    ],
)
def test_too_little_memory_is_repaired_or_the_refusal_has_the_command(
    cluster: StandIns, pod: str, readiness: str, is_allowed: bool
) -> None:
    """With the name `ss-`, all pods have reported it."""
    report_too_little_memory(cluster, pod, readiness)

    done = cluster.run("deployCluster.sh", "--no-build")

    assert (done.returncode == 0) is is_allowed, done.stderr
    assert cluster.called("kubectl apply -f") is is_allowed
    assert is_allowed or "kubectl set resources statefulset/ss" in done.stderr


def test_a_rollout_that_stops_for_memory_names_the_command(cluster: StandIns) -> None:
    report_too_little_memory(cluster, "ss-2", "True True False")
    cluster.answer("kubectl --namespace default rollout", "timed out", status=1)

    done = cluster.run("deployCluster.sh", "--no-build")

    assert done.returncode == 1
    assert "ss-2 has too little memory" in done.stderr
    assert "kubectl set resources statefulset/ss" in done.stderr
    assert "kubectl delete pod ss-2" in done.stderr


@pytest.mark.parametrize(
    ("target", "running", "manifests", "kept"),
    [
        ("StatefulSet/ss", "2Gi", "1Gi", ["2Gi"]),
        ("Deployment/raftudp-http", "1500M", "1Gi", ["1500M"]),
        ("StatefulSet/ss", "", "1Gi", ["null"]),
        ("StatefulSet/ss", "1Gi", "1024Mi", []),
        ("StatefulSet/ss", "322122547200m", "1Gi", []),
        ("StatefulSet/ss", "2Gi", "4Gi", []),
        ("StatefulSet/ss", "2Gi", "", []),
    ],
)
def test_a_higher_memory_limit_is_kept(
    cluster: StandIns, target: str, running: str, manifests: str, kept: list[str]
) -> None:
    cluster.answer(f"kubectl --namespace default get {target}", f"{target}={running}\n")
    cluster.answer("kubectl patch --local", f"Service/ss=\n{target}={manifests}\n")

    done = cluster.run("deployCluster.sh", "--no-build")

    assert done.returncode == 0, done.stderr
    assert re.findall(r"limits: \{memory: (\w+)", cluster.texts[-1]) == kept
    assert (f"keeping the memory limit of {target}" in done.stderr) == bool(kept)


def test_a_deleted_key_is_taken_from_a_replica(cluster: StandIns) -> None:
    """A new key would lock out all clients."""
    cluster.answer("kubectl --namespace default get statefulset ss", "ss/raftudp-replica|3|3||")
    cluster.answer("kubectl --namespace default get pods --selector app=rep", "ss-0|True|now\n")
    cluster.answer("kubectl --namespace default exec ss-0 -c servidor -- cat /etc/", "the key")
    assert cluster.run("deployCluster.sh", "--no-build").returncode == 0
    assert cluster.called("kubectl create secret generic raftudp-key --from-file=key=")
    cluster.answer("kubectl --namespace default get secret raftudp-key", "abc")
    assert cluster.run("deployCluster.sh", "--no-build").returncode == 0
    assert not cluster.called("kubectl create secret")


@pytest.mark.parametrize("status", [0, 1])
def test_an_empty_key_is_not_put_back(cluster: StandIns, status: int) -> None:
    """It would replace the copies of the other replicas."""
    cluster.answer("kubectl --namespace default get statefulset ss", "ss/raftudp-replica|3|3||")
    cluster.answer("kubectl --namespace default get pods --selector app=rep", "ss-0|True|now\n")
    cluster.answer("kubectl --namespace default exec ss-0", status=status)

    done = cluster.run("deployCluster.sh", "--no-build")

    assert done.returncode == 1
    assert "pod ss-0" in done.stderr
    assert not [call for call in cluster.calls if " apply " in call]


def test_settings_of_a_removed_deployment_are_used_again(cluster: StandIns) -> None:
    """Such as those of the user's own state machine, without which no replica can read the data."""
    here = "kubectl --namespace default"
    cluster.answer(f"{here} get statefulset ss", "ss/raftudp-replica")
    cluster.answer(f"{here} get persistentvolumeclaims", "persistentvolumeclaim/raft-ss-0\n")
    assert cluster.run("undeploy.sh").returncode == 0
    kept = [call for call in cluster.calls if "configmap raftudp-kept" in call]
    assert kept[-1].startswith(f"{here} create configmap raftudp-kept --from-literal=shape=")
    removed = next(
        n for n, call in enumerate(cluster.calls) if "delete --ignore-not-found stateful" in call
    )
    assert cluster.calls.index(kept[-1]) < removed
    assert cluster.run("undeploy.sh", "--purge").returncode == 0
    assert not cluster.called(f"{here} create configmap")


def test_kept_settings_are_applied_first(cluster: StandIns) -> None:
    """The manifests are applied to the StatefulSet that was kept, with as many replicas."""
    here = "kubectl --namespace default"
    kept = f"{here} get configmap raftudp-kept --ignore-not-found --output jsonpath="
    cluster.answer(kept + "{.data.shape}", "5||1Gi")
    cluster.answer(kept + "{.data.stateful-set}", "{}")
    cluster.answer(f"{here} get persistentvolumeclaims", "raft-ss-0|Bound|fast|1Gi\n")
    done = cluster.run("deployCluster.sh", "--no-build", "--volumes")
    assert done.returncode == 0, done.stderr
    assert "5 replicas" in done.stderr
    assert claim_patches(cluster) == {SIZE: "1Gi", CLASS: None}
    create = "kubectl create --raw /apis/apps/v1/namespaces/default/statefulsets -f"
    beginnings = (create, "kubectl apply -f", f"{here} delete configmap raftudp-kept")
    places = [
        next(n for n, call in enumerate(cluster.calls) if call.startswith(beginning))
        for beginning in beginnings
    ]
    assert places == sorted(places)


@pytest.mark.parametrize(
    ("script", "call"),
    [
        ("deployCluster.sh", "kubectl kustomize"),
        ("deployCluster.sh", "kubectl --namespace default delete job"),
        ("deployCluster.sh", "kubectl apply"),
        ("deployCluster.sh", "kubectl --namespace default rollout"),
        ("undeploy.sh", "kubectl --namespace default delete"),
    ],
)
def test_every_failed_command_is_named(cluster: StandIns, script: str, call: str) -> None:
    """Also in functions. The program's own error is shown too."""
    cluster.answer(call, "for a reason\n", status=1)
    words = ["--no-build"] if script == "deployCluster.sh" else []
    done = cluster.run(script, *words)
    assert done.returncode != 0
    assert cluster.called(call)
    assert "for a reason" in done.stderr
    assert "stopped at: " in done.stderr


def test_removal_keeps_volumes(cluster: StandIns) -> None:
    """Key and marker belong to the data. --purge removes all three."""
    cluster.answer(
        "kubectl --namespace raft get persistentvolumeclaims", "persistentvolumeclaim/raft-ss-0\n"
    )
    delete = "kubectl --namespace raft delete --ignore-not-found "
    kept = ("persistentvolumeclaim/raft-ss-0", "configmap raftudp-marker", "secret raftudp-key")
    assert cluster.run("undeploy.sh", "--namespace", "raft").returncode == 0
    assert cluster.called(delete + "statefulset ss --cascade=orphan")  # or a policy may delete them
    assert not any(cluster.called(delete + what) for what in kept)
    assert cluster.run("undeploy.sh", "--namespace", "raft", "--purge").returncode == 0
    assert all(cluster.called(delete + what) for what in kept)


def test_removal_without_volumes_is_complete(cluster: StandIns) -> None:
    """A marker without its cluster would only prevent a new one."""
    assert cluster.run("undeploy.sh").returncode == 0
    delete = "kubectl --namespace default delete --ignore-not-found "
    assert cluster.called(delete + "configmap raftudp-marker")
    assert cluster.called(delete + "secret raftudp-key")


@pytest.mark.parametrize(
    ("script", "verb"), [("deployCluster.sh", "upgrade"), ("undeploy.sh", "uninstall")]
)
def test_a_release_of_helm_is_not_changed(cluster: StandIns, script: str, verb: str) -> None:
    """The error has the command of Helm."""
    cluster.answer("kubectl --namespace default get configmap raftudp-settings", "store")
    done = cluster.run(script)
    assert done.returncode == 1
    assert f"helm {verb} -n default store" in done.stderr
    assert not any("apply" in call or "delete" in call for call in cluster.calls)


def test_the_right_to_list_storage_classes_is_not_needed(cluster: StandIns) -> None:
    """Without it, no claim is deleted: its class may exist."""
    cluster.answer("kubectl get storageclass", "Forbidden\n", status=1)
    assert cluster.run("deployCluster.sh", "--no-build", "--volumes").returncode == 0
    claims = "kubectl --namespace default get persistentvolumeclaims"
    cluster.answer(claims, "raft-ss-0|Pending|slow|5Gi\n")
    assert cluster.run("deployCluster.sh", "--no-build", "--volumes").returncode == 0
    assert not cluster.called("kubectl --namespace default delete persistentvolumeclaim")


@pytest.mark.parametrize("script", ["deployCluster.sh", "undeploy.sh"])
def test_what_helm_has_kept_is_not_changed(cluster: StandIns, script: str) -> None:
    """Key and marker of the release `raftudp` have the same names as those of the scripts."""
    claims = "kubectl --namespace default get persistentvolumeclaims --selector app=raftudp"
    cluster.answer(claims, "persistentvolumeclaim/raft-raftudp-0\n")
    done = cluster.run(script)
    assert done.returncode == 1
    assert "volumes of the Helm release raftudp" in done.stderr
    assert not any("apply" in call or "delete" in call for call in cluster.calls)


def test_a_cluster_on_volumes_starts_with_all_its_members(cluster: StandIns) -> None:
    """It was scaled to 0. The size of its volumes may be written in another unit."""
    here = "kubectl --namespace default get"
    cluster.answer(f"{here} statefulset ss", "ss/raftudp-replica|0||standard|1Gi")
    cluster.answer(
        f"{here} persistentvolumeclaims --selector app=rep", "raft-ss-0|Bound|standard|1Gi"
    )
    marker = (
        '"members": [\n"name": "ss-6",\n],\n"current_members": [\n"name": "ss-4",\n"name": "ss-0",'
    )
    cluster.answer(f"{here} configmap raftudp-marker", marker)
    options = ("deployCluster.sh", "--no-build", "--volumes", "--volume-size", "1024Mi")
    assert "Deploy with --replicas 5" in cluster.run(*options, "--replicas", "3").stderr
    assert not cluster.called("kubectl apply")
    done = cluster.run(*options, "--replicas", "5")
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize(
    ("cronjobs", "words", "error"),
    [
        ("", ["list"], "no cluster in the namespace default takes nightly backups"),
        ("a-backup\nb-backup\n", ["list"], "choose a cluster with --name: a b"),
        ("a-backup\n", ["fetch", "../key"], "is no name of a backup"),
        ("a-backup\n", ["restore", "monday"], "The volume has:\nraftudp-1"),
        ("a-backup\n", ["fetch", "latest", __file__], "exists already"),
    ],
)
def test_backups_are_not_guessed(
    cluster: StandIns, cronjobs: str, words: list[str], error: str
) -> None:
    """A pod that was started is removed again."""
    here = "kubectl --namespace default"
    cluster.answer(f"{here} get cronjobs", cronjobs)
    cluster.answer(f"{here} get pods", "pod/files\n")
    cluster.answer(f"{here} exec pod/files --container backup -- ls", "raftudp-1\n")
    done = cluster.run("backups.sh", *words)
    assert done.returncode != 0 and error in done.stderr
    assert cluster.called(f"{here} create") == cluster.called(f"{here} delete job")


def test_options_of_a_restore_reach_the_pod(cluster: StandIns) -> None:
    """All that follows the name of the backup."""
    here = "kubectl --namespace default"
    in_pod = f"{here} exec pod/files --container backup --"
    cluster.answer(f"{here} get cronjobs", "a-backup\n")
    cluster.answer(f"{here} get pods", "pod/files\n")
    cluster.answer(f"{in_pod} ls", "raftudp-1\n")
    options = "--resume --leases none --keep /a/ --keep /b/"
    assert cluster.run("backups.sh", "restore", "latest", *options.split()).returncode == 0
    assert cluster.called(f"{in_pod} raftudp restore /backups/raftudp-1 {options}")


def test_a_restore_after_a_total_loss_names_its_options(cluster: StandIns) -> None:
    here = "kubectl --namespace default"
    lost = "ab" * 16
    in_pod = f"{here} exec pod/files --container backup --"
    cluster.answer(f"{here} get cronjobs", "a-backup\n")
    cluster.answer(f"{here} get pods", "pod/files\n")
    cluster.answer(f"{in_pod} ls", "raftudp-1\n")
    cluster.answer(f"{in_pod} raftudp restore", "", 1)
    cluster.answer(f"{in_pod} raftudp why", f'{{"command": "init --after-total-loss {lost}"}}')
    done = cluster.run("backups.sh", "restore", "latest")
    assert done.returncode == 1
    assert f"--after-total-loss {lost} --yes {lost}" in done.stdout + done.stderr


def test_latest_is_no_backup_whose_upload_failed(cluster: StandIns) -> None:
    """It may be that of an empty cluster, which the repository has refused."""
    here = "kubectl --namespace default"
    refused = "raftudp-2.not-uploaded-0123abcd"
    in_pod = f"{here} exec pod/files --container backup --"
    cluster.answer(f"{here} get cronjobs", "a-backup\n")
    cluster.answer(f"{here} get pods", "pod/files\n")
    cluster.answer(f"{in_pod} ls", f"raftudp-1\n{refused}\n")
    assert "was not uploaded" in cluster.run("backups.sh", "restore", "latest").stderr
    assert not cluster.called(f"{in_pod} raftudp restore")
    assert cluster.run("backups.sh", "restore", refused).returncode == 0


def test_new_manifests_do_not_restart_two_replicas_without_volumes(cluster: StandIns) -> None:
    """They replace the pods, although the image is the same."""
    get = "kubectl --namespace default get statefulset"
    cluster.answer(f"{get} ss", "ss/raftudp-replica|2|2||")
    cluster.answer(f"{get}/ss", "r/servidor@sha256:1|")
    assert "another version" in cluster.run("deployCluster.sh", "--registry", "r").stderr
    assert not cluster.called("kubectl apply")


@pytest.mark.parametrize(
    ("deployed", "options", "expected"),
    [
        ("r:1/me/cliente@sha256:2|r:1/me/servidor@sha256:1", "", "r:1/me/cliente sha256:2"),
        ("r/cliente:7|r/servidor:7", "", "r/cliente 7"),
        ("|r:1/servidor:7", "", "r:1/cliente 7"),
        ("|r/servidor@sha256:1", "", "r/cliente latest"),
        ("r/cliente@sha256:2|r/servidor@sha256:1", "--tag 8", "r/cliente 8"),
        ("|r/servidor:7", "--registry other", "other/cliente 7"),
    ],
)
def test_the_client_gets_the_deployed_image(
    cluster: StandIns, deployed: str, options: str, expected: str
) -> None:
    """Options win, and a guess is reported."""
    get = "kubectl --namespace default get statefulset"
    cluster.answer(f"{get} ss", "ss/raftudp-replica|3|3||")
    cluster.answer(f"{get}/ss", deployed)
    done = cluster.run("deployCluster.sh", "--client", *options.split())
    _, image = yaml.safe_load(cluster.texts[0])["images"]
    assert [image["newName"], image.get("digest") or image["newTag"]] == expected.split()
    assert ("tag is not known" in done.stderr) == ("latest" in expected)


def test_a_deployment_records_the_clients_image(cluster: StandIns) -> None:
    assert cluster.run("deployCluster.sh", "--registry", "r").returncode == 0
    assert "raftudp/client-image: 'r/cliente@sha256:2'" in cluster.texts[0]


@pytest.mark.parametrize("options", ["", "--purge"])
def test_removal_stops_the_backups_and_keeps_them(cluster: StandIns, options: str) -> None:
    here = "kubectl --namespace default"
    cluster.answer(f"{here} get persistentvolumeclaim raftudp-backups", "pvc/raftudp-backups")
    told = cluster.run("undeploy.sh", *options.split()).stderr
    assert "the backups are kept" in told and "all is removed" not in told
    for one in yaml.safe_load_all((DEPLOY / "backup.yaml").read_text()):
        kind = one["kind"].lower()
        name = one["metadata"]["name"]
        is_removed = cluster.called(f"{here} delete --ignore-not-found {kind} {name}")
        assert is_removed == (kind != "persistentvolumeclaim")


NOT_ON_A_MAC = (
    # bash 4 and later
    r"\b(mapfile|readarray|coproc|shopt|BASHPID|EPOCH\w+)\b|\bwait -n|\[\[ -v |&>>|\|&|;&",
    r"\b(declare|local) -\w*[Aglnu]|\$\{\w+([,^@]|\[-)",
    r"\$\{\w+\[[@*]\]\}",  # with `set -u`, an empty array is an error in bash 3.2
    # GNU's programs and options
    r"(^|[|(;&]) *(realpath|readlink|timeout|tac|nproc|flock|stat|date|xargs|sha\d+sum)[ )]",
    r"(?<!-)\b(sed|grep|sort|head|tail|cut|cp|mv|rm|mktemp|base64)( -\w+)* --\w",
    r"\b(sed -\w*[irz]|grep -\w*P|head -n -|base64 -w|mktemp -p)|\bsed [^|]*\\[+?|swb]",
    r"\bpaste (?![^|)]* -( |\)|$))",
)


def test_the_scripts_need_only_what_a_mac_has() -> None:
    """That is bash 3.2 and BSD's tools. This finds the usual mistakes.

    The other tests here use the first `bash` on the PATH, so they can run with a real 3.2.
    """
    assert not [
        f"{script.name}: {line}"
        for script in DEPLOY.glob("*.*sh")
        for line in script.read_text().splitlines()
        if any(re.search(pattern, line) for pattern in NOT_ON_A_MAC)
    ]
