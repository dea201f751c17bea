"""The manifests match the schemas of many versions of Kubernetes, and have the intended content."""

from typing import Any

import kubernetes_validate
import pytest

from raftudp.server.runtime.configuration import SETTINGS
from raftudp.system.network.addresses import parse_named_servers
from tests.marks import thorough
from tests.simulation.planned_actions import stateful_set as simulated_set
from tests.suites.deployment.manifests import (
    DEPLOY,
    environment_of,
    find,
    in_namespace,
    kustomized,
    objects,
    pod_labels,
    pod_specs,
    rendered,
)

VERSIONS = ("1.25", "1.28", "1.31", "1.34", "1.37")
HOUR_S = 3_600
DAY_S = 24 * HOUR_S
LONGEST_PAUSE_S = 300
"""Of Kubernetes, between two tries of a container."""


@pytest.fixture(scope="module")
def base() -> list[dict[str, Any]]:
    return kustomized("base")


@pytest.fixture(scope="module")
def volumes() -> list[dict[str, Any]]:
    return kustomized("overlays/volumes")


@pytest.mark.parametrize("version", [VERSIONS[-1], *thorough(*VERSIONS[:-1])])
def test_every_object_fits_its_schema(
    base: list[dict[str, Any]], volumes: list[dict[str, Any]], version: str
) -> None:
    """Unknown fields are errors."""
    budget = objects((DEPLOY / "disruption-budget.yaml").read_text())
    for one in (*base, *volumes, *budget):
        kubernetes_validate.validate(one, version, strict=True)


def test_the_validator_sees_a_wrong_field(base: list[dict[str, Any]]) -> None:
    """Otherwise the test above would prove nothing."""
    wrong = find(base, "Service", "ss-service") | {"sepc": {}}
    with pytest.raises(kubernetes_validate.ValidationError):
        kubernetes_validate.validate(wrong, VERSIONS[0], strict=True)


def test_the_released_names_are_kept(base: list[dict[str, Any]]) -> None:
    """The StatefulSet `ss` with three replicas, the label, the container, the service and the
    port, which is UDP.
    """
    stateful_set = find(base, "StatefulSet", "ss")["spec"]
    assert (stateful_set["replicas"], stateful_set["serviceName"]) == (3, "ss-service")
    assert stateful_set["podManagementPolicy"] == "Parallel"
    assert stateful_set["template"]["metadata"]["labels"] == {"app": "rep"}
    (container,) = stateful_set["template"]["spec"]["containers"]
    assert container["name"] == "servidor"
    service = find(base, "Service", "ss-service")["spec"]
    assert service["clusterIP"] == "None"
    assert service["publishNotReadyAddresses"] is True
    assert service["ports"] == [{"name": "servidor-port", "port": 6000, "protocol": "UDP"}]
    assert find(base, "Pod", "c1")["spec"]["containers"][0]["name"] == "cliente"


def test_every_pod_is_restricted(volumes: list[dict[str, Any]]) -> None:
    """As the Pod Security Standard "restricted" requires, and with a read-only root file system."""
    pods = pod_specs(volumes)
    others = {f"raftudp-{name}" for name in ("key", "founding", "budget", "http", "secrets")}
    assert pods.keys() == {"ss", "c1", *others}
    for name, pod in pods.items():
        assert pod["securityContext"]["runAsNonRoot"] is True, name
        assert pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}, name
        (container,) = pod["containers"]
        assert container["securityContext"] == {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        }, name
        assert container["resources"]["limits"].keys() == {"memory"}, name
        assert container["resources"]["requests"].keys() == {"cpu", "memory"}, name


def test_roles_name_the_one_object_that_they_are_for(base: list[dict[str, Any]]) -> None:
    """No role can list or delete objects, or covers all objects.

    A right to create can't name an object: Jobs have it for the key, the marker and the disruption
    budget, and replicas have it for Events. These can also read their own namespace.
    """
    pods = [f"ss-{ordinal}" for ordinal in range(7)]
    roles = {one["metadata"]["name"]: one["rules"] for one in base if one["kind"] == "Role"}
    granted = {
        name: [(rule["resources"], rule.get("resourceNames"), rule["verbs"]) for rule in rules]
        for name, rules in roles.items()
    }
    marker = (["configmaps"], ["raftudp-marker"], ["get", "update"])
    reads_pods = (["pods"], pods, ["get"])
    assert granted == {
        "raftudp-replica": [
            marker,
            (["statefulsets"], ["ss"], ["get", "watch"]),
            reads_pods,
            (["namespaces"], None, ["get"]),
            (["events"], None, ["create"]),
        ],
        "raftudp-operator": [
            marker,
            (["statefulsets"], ["ss"], ["get"]),
            reads_pods,
            (["configmaps"], None, ["create"]),
            (["pods"], pods, ["delete"]),
        ],
        "raftudp-key": [
            reads_pods,
            (
                ["secrets"],
                ["raftudp-key", "raftudp-application-key", "raftudp-admin-token"],
                ["get", "update"],
            ),
            (["secrets"], None, ["create"]),
        ],
        "raftudp-budget": [
            (["statefulsets"], ["ss"], ["get"]),
            (["poddisruptionbudgets"], None, ["create"]),
        ],
    }
    assert not any(one["kind"].startswith("ClusterRole") for one in base)


def test_pods_end_after_replicas_do(base: list[dict[str, Any]]) -> None:
    """The grace period is longer than a stop and the request to the API server.

    It leaves days to save the only copy of the data: Kubernetes can replace all pods that are not
    Ready at once, and nobody may look before the weekend is over.
    """
    pod = find(base, "StatefulSet", "ss")["spec"]["template"]["spec"]
    environment = environment_of(pod)
    assert environment["RAFTUDP_ON_STOP"] == "auto"
    longest_s = int(environment["RAFTUDP_LAST_COPY_TIMEOUT"])
    assert 3 * DAY_S < longest_s < pod["terminationGracePeriodSeconds"] - 5
    assert int(environment["RAFTUDP_STOP_TIMEOUT"]) < HOUR_S / 2 < longest_s
    assert int(environment["RAFTUDP_STOP_TIMEOUT"]) > float(str(SETTINGS["stop_timeout_s"].default))

    simulated_us = (simulated_set.STOP_TIMEOUT_US, simulated_set.LAST_COPY_TIMEOUT_US)
    simulated_s = [one * simulated_set.SHORTENING // 1_000_000 for one in simulated_us]
    assert simulated_s == [int(environment["RAFTUDP_STOP_TIMEOUT"]), longest_s]


def test_a_replica_can_be_stopped_immediately_after_its_start(base: list[dict[str, Any]]) -> None:
    """The kernel ignores signals for process 1 that it does not handle yet, so a replica is not
    process 1.
    """
    pod = find(base, "StatefulSet", "ss")["spec"]["template"]["spec"]
    assert pod["shareProcessNamespace"] is True
    assert environment_of(pod)["POD_UID"]["fieldRef"]["fieldPath"] == "metadata.uid"


def test_slow_starts_are_allowed(volumes: list[dict[str, Any]]) -> None:
    """A replica may load a large disk, and the Jobs may wait for images or nodes."""
    (container,) = find(volumes, "StatefulSet", "ss")["spec"]["template"]["spec"]["containers"]
    probe = container["startupProbe"]
    assert probe["periodSeconds"] * probe["failureThreshold"] >= HOUR_S / 2
    for name in ("raftudp-key", "raftudp-founding", "raftudp-budget"):
        job = find(volumes, "Job", name)["spec"]
        assert job["template"]["spec"]["restartPolicy"] == "OnFailure"
        assert job["backoffLimit"] > DAY_S / LONGEST_PAUSE_S
        assert "activeDeadlineSeconds" not in job


def test_only_members_and_clients_reach_the_replicas(base: list[dict[str, Any]]) -> None:
    """The policy uses the labels of the pods that send datagrams.

    The Job that creates the key sends none. Clients can be in any namespace, and members only in
    this one.
    """
    policies = [one["spec"] for one in base if one["kind"] == "NetworkPolicy"]
    labels = pod_labels(base)
    guarded = [policy["podSelector"]["matchLabels"].items() for policy in policies]
    assert [name for name, its in labels.items() if guarded[0] <= its.items()] == ["ss"]
    (policy,) = policies
    assert policy["policyTypes"] == ["Ingress"]
    (rule,) = policy["ingress"]
    wanted = [peer["podSelector"]["matchLabels"].items() for peer in rule["from"]]
    members, clients = rule["from"]
    assert members == {"podSelector": {"matchLabels": {"app": "rep"}}}
    assert clients["namespaceSelector"] == {}
    let_in = {name for name, its in labels.items() if any(one <= its.items() for one in wanted)}
    assert let_in == {"ss", "c1", "raftudp-founding", "raftudp-http"}
    (container,) = pod_specs(base)["ss"]["containers"]
    (port,) = (one for one in container["ports"] if one["name"] == "servidor-port")
    assert rule["ports"] == [{"protocol": port["protocol"], "port": port["containerPort"]}]


def test_objects_that_live_as_long_as_the_data_are_in_no_manifest(
    volumes: list[dict[str, Any]],
) -> None:
    """Applying a manifest would empty them if they were ever set by `kubectl apply`. Deleting it
    would delete them although the volumes still have the data.
    """
    names = {one["metadata"]["name"] for one in volumes if one["kind"] in {"ConfigMap", "Secret"}}
    assert names == {"raftudp-settings"}


def test_the_overlay_adds_only_volumes(
    base: list[dict[str, Any]], volumes: list[dict[str, Any]]
) -> None:
    """Volume raft at /data, 5Gi of do-block-storage, and the option that uses it."""
    plain, durable = (find(those, "StatefulSet", "ss") for those in (base, volumes))
    (claim,) = durable["spec"]["volumeClaimTemplates"]
    assert claim["metadata"]["name"] == "raft"
    assert claim["spec"]["storageClassName"] == "do-block-storage"
    assert claim["spec"]["resources"]["requests"]["storage"] == "5Gi"
    pod = durable["spec"]["template"]["spec"]
    assert environment_of(pod)["RAFTUDP_DATA_DIRECTORY"] == "/data"
    assert {"name": "raft", "mountPath": "/data"} in pod["containers"][0]["volumeMounts"]
    assert "volumeClaimTemplates" not in plain["spec"]

    changed = [(one["kind"], one["metadata"]["name"]) for one in volumes if one not in base]
    assert sorted(changed) == [("Job", "raftudp-founding"), ("StatefulSet", "ss")]
    assert len(volumes) == len(base)


def test_the_single_file_has_the_options() -> None:
    """Registry, tag, namespace, number of replicas, storage class and size."""
    all_of_it = rendered(
        *("--registry", "registry.example/me", "--tag", "7", "--namespace", "raft"),
        *("--replicas", "5", "--volumes", "--storage-class", "fast", "--volume-size", "1Gi"),
    )
    for one in all_of_it:
        assert one["metadata"]["namespace"] == "raft"
        kubernetes_validate.validate(one, VERSIONS[-1], strict=True)
        for subject in one.get("subjects", ()):
            assert subject["namespace"] == "raft"
    images = {pod["containers"][0]["image"] for pod in pod_specs(all_of_it).values()}
    assert images == {"registry.example/me/servidor:7", "registry.example/me/cliente:7"}
    stateful_set = find(all_of_it, "StatefulSet", "ss")["spec"]
    assert stateful_set["replicas"] == 5
    claim = stateful_set["volumeClaimTemplates"][0]["spec"]
    assert claim["storageClassName"] == "fast"
    assert claim["resources"]["requests"]["storage"] == "1Gi"
    servers = find(all_of_it, "ConfigMap", "raftudp-settings")["data"]["RAFTUDP_SERVERS"]
    assert [name for name, _ in parse_named_servers(servers)] == [f"ss-{n}" for n in range(5)]


def test_without_options_the_single_file_is_the_base() -> None:
    """In the namespace `default`."""
    assert rendered() == in_namespace(kustomized("base"), "default")


def test_no_namespace_is_named(base: list[dict[str, Any]]) -> None:
    """So that `kubectl apply -k deploy/base --namespace raft` works. Replicas learn theirs when
    they start, and tell others a name that resolves in every namespace.
    """
    assert not any("namespace" in one["metadata"] for one in base)
    subjects = [subject for one in base for subject in one.get("subjects", ())]
    assert subjects
    assert not any("namespace" in subject for subject in subjects)
    environment = environment_of(pod_specs(base)["ss"])
    assert environment["RAFTUDP_ADDRESS"] == "$(RAFTUDP_NAME).ss-service.$(NAMESPACE).svc:6000"
    assert next(iter(environment)) == "NAMESPACE", "a variable is known to those after it"


def test_commands_work_in_a_replicas_pod(base: list[dict[str, Any]]) -> None:
    """The client's pod may be gone. The replica itself reads the marker from a file."""
    replica, client = (pod_specs(base)[name] for name in ("ss", "c1"))
    for name in ("RAFTUDP_SERVERS", "RAFTUDP_KEY_FILE", "RAFTUDP_MARKER"):
        assert environment_of(replica)[name] == environment_of(client)[name]
    assert replica["containers"][0]["args"] == ["serve", "--marker", "/etc/raftudp/marker/marker"]
    for account in (pod["serviceAccountName"] for pod in (replica, client)):
        binding = find(base, "RoleBinding", account)
        assert binding["subjects"] == [{"kind": "ServiceAccount", "name": account}]
        rules = find(base, "Role", binding["roleRef"]["name"])["rules"]
        assert rules[0]["resourceNames"] == ["raftudp-marker"] and "update" in rules[0]["verbs"]


def test_either_ip_family_is_served(base: list[dict[str, Any]]) -> None:
    """The Service uses the IP family of the cluster, and replicas listen on both."""
    service = find(base, "Service", "ss-service")["spec"]
    assert not {"ipFamilies", "ipFamilyPolicy"} & service.keys()
    environment = environment_of(pod_specs(base)["ss"])
    assert environment["RAFTUDP_LISTEN"].startswith("[::]:")
    assert environment["RAFTUDP_HTTP"].startswith("[::]:")
