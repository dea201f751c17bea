"""The Helm chart, the manifests that are made from it, and its package for a release."""

import json
import os
import re
import runpy
import shutil
import subprocess
from pathlib import Path
from typing import Any

import kubernetes_validate
import pytest
import yaml

from raftudp import __version__
from raftudp.common.machine_memory import default_data_bytes_maximum
from raftudp.common.sizes import parse_size
from raftudp.gateways.etcd.etcd_settings import default_answer_bytes
from tests.suites.deployment.chart import CHART, IN_MEMORY, by_name, parent_chart, templated
from tests.suites.deployment.manifests import (
    DEPLOY,
    ROOT,
    environment_of,
    find,
    kustomized,
    objects,
    pod_labels,
    pod_specs,
    run,
)
from tests.suites.manual import GUIDES, block, blocks

pytestmark = pytest.mark.skipif(shutil.which("helm") is None, reason="helm is not installed")
EVERYTHING = (
    "persistence.enabled=true,persistence.storageClass=fast,backup.enabled=true",
    "serviceMonitor.enabled=true,gateway.tlsSecret=tls,applicationKey.namespaces={shop}",
    "machine.class=bank:Bank,machine.configMap=bank,podLabels.a=b,podAnnotations.c=d",
    "nodeSelector.disk=ssd,tolerations[0].operator=Exists,priorityClassName=high",
    "imagePullSecrets[0].name=registry,image.pullPolicy=Always,image.tag=20250101",
    "gateway.ingress.enabled=true,gateway.ingress.host=a.example,gateway.ingress.tlsSecret=host",
    "prometheusRule.enabled=true,grafanaDashboard.enabled=true,etcd.enabled=true",
    "commonLabels.team=shop,commonLabels.year=2026,commonAnnotations.owner=me",
    "gateway.replicaCount=2,gateway.usersSecret=users,etcd.usersSecret=users",
    "etcd.tlsSecret=tls,etcd.clientCertAuth=true,etcd.clientCrlSecret=crl",
    "backup.restic.existingSecret=restic,backup.restic.caSecret=ca,backup.restic.repository=s3:x",
)


def test_the_files_are_up_to_date() -> None:
    """They have the objects that deploy/render.py writes."""
    made = runpy.run_path(str(DEPLOY / "render.py"))["manifests"]()
    for path, text in made.items():
        assert objects(path.read_text()) == objects(text), f"{path.name}: run deploy/render.py"
    assert {path.name for path in DEPLOY.glob("base/*") - made.keys()} == {"kustomization.yaml"}


def test_all_ways_to_install_give_the_same_objects() -> None:
    """The chart, the base and the single file. With volumes, the chart and the overlay."""
    plain = "plainManifests=true,scriptNames=true"
    single_file = objects((DEPLOY / "raftudp.yaml").read_text())
    assert by_name(templated(plain)) == by_name(kustomized("base")) == by_name(single_file)
    volumes = templated(plain, "persistence.enabled=true,persistence.storageClass=do-block-storage")
    assert by_name(volumes) == by_name(kustomized("overlays/volumes"))


def test_the_size_of_the_history_is_a_value() -> None:
    """Without it, the replicas choose the default."""
    setting = {"name": "RAFTUDP_HISTORY_BYTES_MAXIMUM", "value": "200MiB"}
    (replicas,) = (one for one in templated("historySize=200MiB") if one["kind"] == "StatefulSet")
    assert setting in replicas["spec"]["template"]["spec"]["containers"][0]["env"]
    assert setting["name"] not in str(templated())


def test_the_chart_and_the_script_set_logs_as_text() -> None:
    """For replicas and gateways."""
    script = run(str(DEPLOY / "deployCluster.sh"), "--log-format", "text", "--render", "-")
    for made in (templated("logFormat=text"), list(yaml.safe_load_all(script.stdout))):
        assert re.findall(r"LOG_FORMAT', 'value': '(\w+)", str(made)) == ["text", "text"]


def memory_limits(*values: str) -> dict[str, Any]:
    """By the name of the container."""
    pods = (each["spec"] for each in pod_templates(templated(*values)))
    containers = (container for pod in pods for container in pod["containers"])
    return {one["name"]: one["resources"].get("limits", {}).get("memory") for one in containers}


@pytest.mark.parametrize(
    ("replicas", "others"), [("4Gi", "4Gi"), ("1.5G", "1.5G"), ("256Mi", "512Mi"), ("null", None)]
)
def test_memory_limits_follow_that_of_the_replicas(replicas: str, others: str | None) -> None:
    """Of all containers that may hold all data."""
    values = f"etcd.enabled=true,resources.limits.memory={replicas}"
    limits = memory_limits(values)
    assert [limits[name] for name in ("gateway", "etcd", "cliente")] == [others] * 3


def test_own_memory_limits_stay() -> None:
    """Also a removed one. Kubernetes refuses a limit below the request."""
    limits = memory_limits(
        "etcd.enabled=true,etcd.resources.requests.memory=3Gi",
        "gateway.resources.limits.memory=300Mi,shell.resources.limits.memory=null",
    )
    assert (limits["gateway"], limits["cliente"], limits["etcd"]) == ("300Mi", None, "3Gi")


def test_the_single_pod_keeps_its_sizes() -> None:
    """`kubectl apply` can't change it. The Deployment has room for a snapshot of etcd."""
    plain = templated("plainManifests=true,scriptNames=true,resources.limits.memory=4Gi")
    single = pod_specs(plain)["c1"]
    managed = pod_specs(templated())["a-raftudp-shell"]
    assert single["containers"][0]["resources"]["limits"] == {"memory": "512Mi"}
    sizes = [pod["volumes"][-1]["emptyDir"]["sizeLimit"] for pod in (single, managed)]
    assert sizes == ["64Mi", "10Gi"]


def test_the_answers_of_etcds_api_fit_into_their_pod() -> None:
    """By default, the keys of a full store are one answer."""
    limits = memory_limits("etcd.enabled=true")
    replica = parse_size(limits["servidor"])
    server = parse_size(limits["etcd"])
    assert default_data_bytes_maximum(replica) < default_answer_bytes(server) < server // 2
    setting = {"name": "RAFTUDP_ANSWER_BYTES_MAXIMUM", "value": "200MiB"}
    assert str(setting) in str(templated("etcd.enabled=true,etcd.answerMemory=200MiB"))
    assert setting["name"] not in str(templated("etcd.enabled=true"))


def test_the_chart_is_valid() -> None:
    """For `helm lint`, and with all options for the schemas of Kubernetes."""
    done = run("helm", "lint", "--strict", str(CHART), IN_MEMORY)
    assert done.returncode == 0, done.stdout
    for one in templated(*EVERYTHING):
        if one["apiVersion"] != "monitoring.coreos.com/v1":
            kubernetes_validate.validate(one, "1.37", strict=True)


def test_releases_share_no_name_and_no_label() -> None:
    """So several fit into a namespace. None refers to an object of the plain manifests."""
    first, second = (templated(*EVERYTHING, release=name) for name in "ab")
    for other in (second, kustomized("base")):
        assert not by_name(first).keys() & by_name(other).keys()
        ours, theirs = ({its["app"] for its in pod_labels(x).values()} for x in (first, other))
        assert not ours & theirs
    text = json.dumps(first).replace('"raftudp-client"', "").replace('chart": "raftudp-', "")
    assert not [name for name in ('"raftudp-', '"ss"', "ss-0", '"rep"') if name in text]


def test_all_pods_use_the_private_registry() -> None:
    """Also those of Jobs. One image is enough."""
    pods = pod_specs(templated(*EVERYTHING, "image.repository=private/store"))
    assert len(pods) == 8
    for pod in pods.values():
        assert pod["imagePullSecrets"] == [{"name": "registry"}]
        assert pod["containers"][0]["image"] == "private/store:20250101"


def test_extra_variables_replace_the_defaults() -> None:
    """Kubernetes refuses a name that appears twice, and a value that is a number."""
    found = templated("extraEnv[0].name=RAFTUDP_STOP_TIMEOUT,extraEnv[0].value=100")
    pod = pod_specs(found)["a-raftudp"]
    assert environment_of(pod)["RAFTUDP_STOP_TIMEOUT"] == "100"
    assert len(environment_of(pod)) == len(pod["containers"][0]["env"])


def test_existing_secrets_are_only_read() -> None:
    """No pod uses those that the chart would create."""
    found = templated("existingSecret=ours,gateway.existingSecret=token,setup.createSecrets=false")
    volumes = [volume for pod in pod_specs(found).values() for volume in pod.get("volumes", ())]
    assert {one["secret"]["secretName"] for one in volumes if "secret" in one} == {"ours", "token"}
    rules = find(found, "Role", "a-raftudp-operator")["rules"]
    assert [rule["verbs"] for rule in rules if "ours" in rule.get("resourceNames", ())] == [["get"]]
    assert "keygen" not in json.dumps(found)


def test_parts_can_be_left_out() -> None:
    """The shell, the gateway and the NetworkPolicy."""
    small = templated("shell.enabled=false,gateway.enabled=false,networkPolicy.enabled=false")
    left_out = by_name(templated()).keys() - by_name(small).keys()
    assert ("Deployment", "a-raftudp-secrets") in by_name(small)
    assert {name for name in left_out if name[0] != "Job"} == {
        ("Deployment", "a-raftudp-shell"),
        ("Deployment", "a-raftudp-http"),
        ("Service", "a-raftudp-http"),
        ("NetworkPolicy", "a-raftudp"),
    }


@pytest.mark.parametrize("change", ["image.tag=2", "extraEnv[0].name=A"])
def test_jobs_run_again_after_a_change(change: str) -> None:
    """They get new names also in Argo CD, where the revision is always 1."""
    before = by_name(templated())
    after = by_name(templated(change))
    assert [kind for kind, _ in before.keys() - after.keys()] == ["Job", "Job"]


def test_prometheus_reaches_replicas_and_gateways() -> None:
    """The ServiceMonitor selects their Services, and the NetworkPolicy opens the port."""
    found = templated("serviceMonitor.enabled=true")
    monitor = find(found, "ServiceMonitor", "a-raftudp")["spec"]
    labels = monitor["selector"]["matchExpressions"][0]["values"]
    services = [one for one in found if one["kind"] == "Service"]
    selected = [one["spec"] for one in services if one["metadata"]["labels"]["app"] in labels]
    assert {one["selector"]["app"] for one in selected} == {"a-raftudp", "a-raftudp-http"}
    assert {one["ports"][0]["name"] for one in selected} == {monitor["endpoints"][0]["port"]}
    rules = find(found, "NetworkPolicy", "a-raftudp")["spec"]["ingress"]
    assert rules[-1]["ports"] == [{"protocol": "TCP", "port": 8080}]


@pytest.mark.parametrize(
    ("values", "error"),
    [
        ("replicas=5", "replicas"),
        ("replicaCount=8", "replicaCount"),
        ("persistence.enable=true", "enable"),
        ("persistence.storageClass=fast", "--set persistence.enabled=true"),
        ("machine.configMap=bank", "--set machine.class=MODULE:CLASS"),
        ("gateway.ingress.enabled=true", "gateway.ingress.host=HOST"),
        ("etcd.enabled=true,etcd.clientCertificates=true", "etcd.tlsSecret=NAME"),
        ("etcd.enabled=true,etcd.clientCrlSecret=crl", "etcd.clientCertAuth=true"),
        ("etcd.enabled=true,etcd.clientCertAuth=true", "etcd.tlsSecret=NAME"),
        ("etcd.enabled=true,etcd.clientCertAuth=true,etcd.tlsSecret=a", "etcd.usersSecret=NAME"),
        ("serviceAccount.create=false", "serviceAccount.name=NAME"),
        ("prometheusRule.enabled=true", "--set serviceMonitor.enabled=true"),
        ("fullnameOverride=a.b", "lower-case letters"),
        ("fullnameOverride=" + "a" * 46, "up to 45"),
    ],
)
def test_wrong_values_are_refused(values: str, error: str) -> None:
    """The error names the value, or says what to do."""
    done = run("helm", "template", "a", str(CHART), IN_MEMORY, "--set", values)
    assert done.returncode == 1
    assert error in done.stderr


def test_a_release_names_the_published_images(tmp_path: Path) -> None:
    """The step of the workflow is run on a copy. Its chart and its manifest name the images."""
    workflow = yaml.safe_load((ROOT / ".github" / "workflows" / "release.yaml").read_text())
    (step,) = (each for each in workflow["jobs"]["build"]["steps"] if each.get("id") == "package")
    shutil.copytree(DEPLOY, tmp_path / "deploy")
    environment = {**os.environ, "GITHUB_REF_NAME": "v1.2.3", "REGISTRY": "example.com/me"}
    subprocess.run(["bash", "-ec", step["run"]], cwd=tmp_path, env=environment, check=True)
    made = tmp_path / "kubernetes"
    manifest = objects((made / "raftudp.yaml").read_text())
    pods = pod_specs([*manifest, *templated(chart=made / "raftudp-1.2.3.tgz")])
    images = {pod["containers"][0]["image"] for pod in pods.values()}
    assert images == {"example.com/me/servidor:1.2.3", "example.com/me/cliente:1.2.3"}


def test_backups_are_kept_when_they_are_switched_off() -> None:
    """By Helm, and by Argo CD with pruning."""
    claim = by_name(templated("backup.enabled=true"))["PersistentVolumeClaim", "a-raftudp-backups"]
    assert claim["metadata"]["annotations"] == {
        "helm.sh/resource-policy": "keep",
        "argocd.argoproj.io/sync-options": "Prune=false",
    }


def pod_templates(among: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Of all objects that create pods, also of the CronJob."""
    specifications = [one.get("spec", {}) for one in among]
    specifications = [each.get("jobTemplate", {}).get("spec", each) for each in specifications]
    return [each["template"] for each in specifications if "template" in each]


def test_an_installation_is_small_and_no_pod_with_a_port_reads_secrets() -> None:
    """The shell's pod keeps the Secrets current."""
    found = templated()
    assert len(found) == 16
    roles = [one for one in found if one["kind"] == "Role"]
    readers = {one["metadata"]["name"] for one in roles if '"secrets"' in json.dumps(one["rules"])}
    assert readers == {"a-raftudp-operator"}
    pods = pod_specs(found)
    assert [each["name"] for each in pods["a-raftudp-shell"]["containers"]][-1] == "secrets"
    for pod in pods.values():
        has_port = any("ports" in container for container in pod["containers"])
        assert not has_port or pod.get("serviceAccountName") not in readers


def test_all_objects_and_pods_have_the_usual_and_the_common_labels() -> None:
    """The selectors stay as they were released, because Kubernetes can't change them."""
    found = templated(*EVERYTHING)
    wanted = {"app.kubernetes.io/name": "raftudp", "app.kubernetes.io/instance": "a"}
    for one in (*found, *pod_templates(found)):
        assert one["metadata"]["labels"].items() >= {**wanted, "year": "2026"}.items()
    for one in found:
        assert one["metadata"]["annotations"]["owner"] == "me"
        if one["kind"] in {"StatefulSet", "Deployment"}:
            assert one["spec"]["selector"] == {"matchLabels": {"app": one["metadata"]["name"]}}


@pytest.mark.parametrize(
    "values", ["etcd.enabled=true", "shell.enabled=false", "plainManifests=true,scriptNames=true"]
)
def test_kubectl_finds_the_container_behind_a_proxy(values: str) -> None:
    """A mesh may put its proxy first in each pod, except in those of Jobs."""
    found = templated(values)
    single_pods = [one for one in found if one["kind"] == "Pod"]

    for pod in (*single_pods, *pod_templates([one for one in found if one["kind"] != "Job"])):
        default = pod["metadata"]["annotations"]["kubectl.kubernetes.io/default-container"]
        assert default == pod["spec"]["containers"][0]["name"]


def test_the_claim_template_has_its_kind() -> None:
    """The API server adds both fields, and Argo CD would report that as a difference."""
    replicas = find(templated("persistence.enabled=true"), "StatefulSet", "a-raftudp")

    (claim,) = replicas["spec"]["volumeClaimTemplates"]

    assert (claim["apiVersion"], claim["kind"]) == ("v1", "PersistentVolumeClaim")


def test_the_job_that_mounts_the_backups_waits_for_nothing() -> None:
    """A Job that waits for the cluster would keep the volume from a restore."""
    pods = pod_specs(templated("backup.enabled=true")).values()

    (pod,) = (one for one in pods if "a-raftudp-backups" in str(one.get("volumes")))

    assert len(pod["volumes"]) == 1
    assert [container["command"] for container in pod["containers"]] == [["true"]]


def test_jobs_refuse_sidecars_and_get_their_values() -> None:
    """A Job never ends beside a sidecar."""
    values = "setup.podAnnotations.mesh=false,backup.podAnnotations.mesh=false"
    pods = pod_templates(templated("backup.enabled=true", values))
    jobs = [pod["metadata"] for pod in pods if "restartPolicy" in pod["spec"]]
    assert len(jobs) == 5
    for job in jobs:
        assert job["labels"]["sidecar.istio.io/inject"] == "false"
        assert job["annotations"] == {"linkerd.io/inject": "disabled", "mesh": "false"}


@pytest.mark.parametrize(
    "repository", ["localhost:5001/me/store", "a.example/me/store", "me/store"]
)
def test_global_values_reach_all_pods(repository: str) -> None:
    """The registry replaces that of the image, and the Secrets are added."""
    values = "global.imageRegistry=mirror.example,global.imagePullSecrets={mirror}"
    for pod in pod_templates(templated(*EVERYTHING, values, f"image.repository={repository}")):
        assert pod["spec"]["imagePullSecrets"] == [{"name": "registry"}, {"name": "mirror"}]
        images = {container["image"] for container in pod["spec"]["containers"]}
        assert images - {"mirror.example/restic/restic:0.19.1"} == {
            "mirror.example/me/store:20250101"
        }


def test_an_own_account_and_own_volumes_are_used() -> None:
    """The account gets the rights of the replicas, and is not created."""
    found = templated(
        "serviceAccount.create=false,serviceAccount.name=mine,gateway.serviceAccountName=web",
        "extraVolumes[0].name=extra,extraVolumeMounts[0].name=extra",
        "gateway.extraVolumes[0].name=extra,gateway.extraVolumeMounts[0].name=extra",
    )
    assert ("ServiceAccount", "mine") not in by_name(found)
    assert find(found, "RoleBinding", "a-raftudp-replica")["subjects"][0]["name"] == "mine"
    for name, account in (("a-raftudp", "mine"), ("a-raftudp-http", "web")):
        pod = pod_specs(found)[name]
        assert pod["serviceAccountName"] == account
        assert pod["volumes"][-1] == pod["containers"][0]["volumeMounts"][-1] == {"name": "extra"}


def test_two_aliases_never_share_a_cluster(tmp_path: Path) -> None:
    """The error has the value that gives each its own."""
    done = run("helm", "template", "a", str(parent_chart(tmp_path)))
    assert "would be one cluster" in done.stderr
    found = templated(done.stderr.partition("--set ")[2].split()[0], chart=tmp_path)
    assert len(by_name(found)) == len(found) == 2 * len(templated())


def test_the_values_of_the_released_chart_are_enough(tmp_path: Path) -> None:
    """`helm upgrade --reuse-values` has no defaults for values that were added later."""
    shutil.copytree(CHART, tmp_path, dirs_exist_ok=True)
    shutil.copy(Path(__file__).with_name("values-0.4.0.yaml"), tmp_path / "values.yaml")
    values = "backup.enabled=true,serviceMonitor.enabled=true,prometheusRule.enabled=true"
    values += ",etcd.enabled=true"
    # These were the defaults. The chart can't tell them from values that a user has set.
    limits = [f"{part}.resources.limits.memory=512Mi" for part in ("gateway", "shell")]
    limits.append("shell.resources.requests.cpu=10m")
    for chosen in (values, f"{values},backup.restic.existingSecret=restic"):
        assert templated(chosen, chart=tmp_path) == templated(chosen, *limits)


def test_restic_gets_its_address_and_the_global_registry() -> None:
    """Its image has a fixed version."""
    found = templated(*EVERYTHING, "global.imageRegistry=mirror.example")
    (pod,) = pod_templates([find(found, "CronJob", "a-raftudp-backup")])
    assert pod["spec"]["containers"][1]["image"] == "mirror.example/restic/restic:0.19.1"
    assert {"name": "RESTIC_REPOSITORY", "value": "s3:x"} in pod["spec"]["containers"][0]["env"]


def test_the_backup_starts_without_the_image_of_restic(tmp_path: Path) -> None:
    """An init container would block it. CRI-O can refuse an image without a registry."""
    (pod,) = pod_templates([find(templated(*EVERYTHING), "CronJob", "a-raftudp-backup")])
    assert "initContainers" not in pod["spec"]
    backup, restic = pod["spec"]["containers"]
    assert restic["image"] == "docker.io/restic/restic:0.19.1"
    script = backup["command"][-1].replace("/opt/restic", str(tmp_path))
    done = run("sh", "-ec", f'sleep() {{ :; }}; raftudp() {{ echo "$1"; exit; }}\n{script}')
    assert "backup.restic.image" in done.stdout and done.stdout.endswith("offsite-backup\n")


@pytest.mark.parametrize(
    ("values", "advice"),
    [
        ("backup.restic.existingSecret=restic", "--set backup.enabled=true"),
        ("backup.enabled=true,backup.restic.repository=s3:x", "--set backup.restic.existingSecret"),
    ],
)
def test_settings_that_would_upload_nothing_are_refused(values: str, advice: str) -> None:
    """The user would believe that there are off-site backups."""
    assert advice in run("helm", "template", str(CHART), IN_MEMORY, "--set", values).stderr


def test_etcd_gets_the_limit_of_transactions() -> None:
    setting = {"name": "RAFTUDP_MAX_TXN_OPS", "value": "1024"}
    assert str(setting) in str(templated("etcd.enabled=true,etcd.maxTxnOps=1024"))


def test_etcd_is_two_pods_and_a_service() -> None:
    """They get the administrator's token also without the gateway. Callers need a token."""
    found = templated("etcd.enabled=true,gateway.enabled=false")
    assert find(found, "Deployment", "a-raftudp-etcd")["spec"]["replicas"] == 2
    assert find(found, "Service", "a-raftudp-etcd")["spec"]["ports"][0]["port"] == 2379
    pods = pod_specs(found)
    assert pods["a-raftudp-etcd"]["containers"][0]["args"] == ["etcd", "--listen", "[::]:2379"]
    assert "RAFTUDP_ANONYMOUS_TOKEN" not in environment_of(pods["a-raftudp-etcd"])
    assert pod_labels(found)["a-raftudp-etcd"]["raftudp-client"] == "true"
    assert pods["a-raftudp-shell"]["containers"][1]["args"][-1].endswith("a-raftudp-admin-token")
    options = "etcd.anonymousToken=dns,etcd.tlsSecret=tls,etcd.clientCertificates=true"
    settings = environment_of(pod_specs(templated("etcd.enabled=true", options))["a-raftudp-etcd"])
    assert settings["RAFTUDP_ANONYMOUS_TOKEN"] == "dns"
    assert settings["RAFTUDP_TLS_CLIENT_CA_FILE"] == "/etc/raftudp/tls/ca.crt"


@pytest.mark.parametrize("version", ["1.20", "1.26", "1.27"])
def test_two_servers_have_a_budget_and_prefer_different_nodes(version: str) -> None:
    """Older versions of Kubernetes refuse the newer fields."""
    found = templated("etcd.enabled=true,gateway.replicaCount=2", version=version)
    by_hand = objects((DEPLOY / "server-budgets.yaml").read_text().replace("raftudp", "a-raftudp"))
    for name in ("a-raftudp-http", "a-raftudp-etcd"):
        budget = find(found, "PodDisruptionBudget", name)
        pod = pod_specs(found)[name]
        assert budget["apiVersion"] == ("policy/v1beta1" if version == "1.20" else "policy/v1")
        selector = find(found, "Deployment", name)["spec"]["selector"]
        rules = pod["affinity"]["podAntiAffinity"]
        term = rules["preferredDuringSchedulingIgnoredDuringExecution"][0]["podAffinityTerm"]
        assert term == {"topologyKey": "kubernetes.io/hostname", "labelSelector": selector}
        wanted = {"maxUnavailable": 1, "selector": selector}
        if version == "1.27":
            wanted["unhealthyPodEvictionPolicy"] = "AlwaysAllow"
            assert find(by_hand, "PodDisruptionBudget", name)["spec"] == wanted
        assert budget["spec"] == wanted
        assert ("topologySpreadConstraints" in pod) == (version == "1.27")


def test_the_anti_affinity_of_the_manual_selects_the_replicas(tmp_path: Path) -> None:
    """Kubernetes accepts a rule that selects no pod."""
    values = tmp_path / "values.yaml"
    values.write_text(block("guides/kubernetes/scale.md", "podAntiAffinity:").text.split("EOF")[1])
    done = run("helm", "template", "raftudp", str(CHART), IN_MEMORY, f"--values={values}")
    assert done.returncode == 0, done.stderr
    replicas = find(objects(done.stdout), "StatefulSet", "raftudp")["spec"]
    term = {"topologyKey": "kubernetes.io/hostname", "labelSelector": replicas["selector"]}
    rules = replicas["template"]["spec"]["affinity"]["podAntiAffinity"]
    assert rules == {"requiredDuringSchedulingIgnoredDuringExecution": [term]}


def test_the_application_of_the_manual_lists_all_replicas() -> None:
    """In a rollout, DNS may have the current address of only one."""
    replicas = find(templated(release="raftudp"), "StatefulSet", "raftudp")["spec"]
    application = objects(block("guides/kubernetes/connect.md", "kind: Deployment").text)
    assert environment_of(pod_specs(application)["worker"])["RAFTUDP_SERVERS"].split(",") == [
        f"raftudp-{ordinal}.{replicas['serviceName']}.default.svc:6000"
        for ordinal in range(replicas["replicas"])
    ]


@pytest.mark.parametrize(
    "rights",
    [
        "etcd.anonymousToken=app",
        "etcd.extraEnv[0].name=RAFTUDP_USERS_FILE,etcd.extraEnv[0].value=/users.toml",
    ],
)
def test_certificates_can_get_their_rights_without_a_secret_of_users(rights: str) -> None:
    pods = pod_specs(
        templated("etcd.enabled=true,etcd.clientCertAuth=true,etcd.tlsSecret=a", rights)
    )
    assert environment_of(pods["a-raftudp-etcd"])["RAFTUDP_CLIENT_CERT_AUTH"] == "true"


def test_a_single_server_has_no_budget() -> None:
    """It would block a drain while the pod is not Ready. Budget and placement are also values."""
    own = "etcd.affinity.nodeAffinity.a=b,etcd.topologySpreadConstraints[0].maxSkew=2"
    found = templated("etcd.enabled=true,etcd.disruptionBudget=false", own)
    assert [name for kind, name in by_name(found) if kind == "PodDisruptionBudget"] == ["a-raftudp"]
    pod = pod_specs(found)["a-raftudp-etcd"]
    assert pod["affinity"] == {"nodeAffinity": {"a": "b"}}
    assert pod["topologySpreadConstraints"] == [{"maxSkew": 2}]


def test_servers_read_certificates_and_users_from_whole_secrets() -> None:
    """Kubernetes never updates a file that is mounted with subPath."""
    pods = pod_specs(templated(*EVERYTHING))
    assert environment_of(pods["a-raftudp-etcd"])["RAFTUDP_CLIENT_CERT_AUTH"] == "true"
    common = {"TLS_CERTIFICATE": "tls", "TLS_KEY": "tls", "USERS": "users"}
    of_clients = {"TLS_CLIENT_CA": "tls", "CLIENT_CRL": "crl"}
    for name, files in (("http", common), ("etcd", common | of_clients)):
        pod = pods[f"a-raftudp-{name}"]
        secrets = {one["name"]: one["secret"]["secretName"] for one in pod["volumes"]}
        mounts = {one["mountPath"]: one for one in pod["containers"][0]["volumeMounts"]}
        for setting, secret in files.items():
            mount = mounts[environment_of(pod)[f"RAFTUDP_{setting}_FILE"].rpartition("/")[0]]
            assert secrets[mount["name"]] == secret
            assert "subPath" not in mount


def test_etcds_service_gets_only_ready_servers_in_the_move() -> None:
    """With the patch of the manual. etcd's members need a Service that publishes all pods."""
    page = (ROOT / "raftudp/docs/guides/etcd/move.md").read_text()
    patch = page.partition("kubectl patch service etcd --type json --patch '")[2].partition("'")[0]
    service: dict[str, Any] = {"selector": {"app": "etcd"}, "publishNotReadyAddresses": True}
    service |= {one["path"].removeprefix("/spec/"): one["value"] for one in json.loads(patch)}
    found = templated("etcd.enabled=true", release="raftudp")
    assert service["selector"] == find(found, "Service", "raftudp-etcd")["spec"]["selector"]
    (port,) = pod_specs(found)["raftudp-etcd"]["containers"][0]["ports"]
    assert service["ports"] == [{"name": "client", "port": port["containerPort"]}]
    assert not service["publishNotReadyAddresses"]


def test_the_authorities_of_clients_can_have_their_own_file(tmp_path: Path) -> None:
    """With the values of the manual."""
    values = tmp_path / "values.yaml"
    values.write_text(block("guides/kubernetes/secure.md", "client-authorities").text)
    done = run("helm", "template", "a", str(CHART), IN_MEMORY, f"--values={values}")
    assert done.returncode == 0, done.stderr
    pod = pod_specs(objects(done.stdout))["a-raftudp-etcd"]
    (container,) = pod["containers"]
    (file,) = (one["value"] for one in container["env"] if "CLIENT_CA_FILE" in one["name"])
    (mount,) = (one for one in container["volumeMounts"] if file.startswith(one["mountPath"] + "/"))
    assert {"name": mount["name"], "configMap": {"name": "client-authorities"}} in pod["volumes"]


def test_the_notes_of_an_upgrade_name_its_last_step(tmp_path: Path) -> None:
    """The command is a comment, because users paste the notes and it can't be undone."""
    chart = shutil.copytree(CHART, tmp_path / "chart")
    # `helm template` does not print the notes.
    notes = 'notes: {{ include (print .Template.BasePath "/NOTES.txt") . | toJson }}'
    (chart / "templates/notes.yaml").write_text(notes)
    for options, starts in (((), []), (("--is-upgrade",), ["#"])):
        only_notes = "--show-only=templates/notes.yaml"
        done = run("helm", "template", str(chart), IN_MEMORY, only_notes, *options)
        lines = yaml.safe_load(done.stdout)["notes"].splitlines()
        assert [line[0] for line in lines if "level raise" in line] == starts


@pytest.mark.parametrize("values", ["etcd.enabled=true", "scriptNames=true,plainManifests=true"])
def test_a_new_version_replaces_the_pods(tmp_path: Path, values: str) -> None:
    """Although the image keeps its tag."""
    newer = shutil.copytree(CHART, tmp_path / "chart")
    description = newer / "Chart.yaml"
    description.write_text(description.read_text().replace(__version__, "99.0.0"))
    for old, new in zip(templated(values), templated(values, chart=newer), strict=True):
        if old["kind"] in ("StatefulSet", "Deployment"):
            assert old["spec"]["template"] != new["spec"]["template"]


@pytest.mark.parametrize(
    ("value", "warns"),
    [("tag=latest", True), ("tag=", True), ("tag=1", False), (f"digest=sha256:{'0' * 64}", False)],
)
def test_the_notes_warn_of_latest(tmp_path: Path, value: str, warns: bool) -> None:
    """`helm template` prints no notes, so they become a manifest."""
    chart = shutil.copytree(CHART, tmp_path / "chart")
    notes = '{{ include "raftudp/templates/NOTES.txt" . | quote }}'
    (chart / "templates/notes.yaml").write_text(f"kind: Notes\ntext: {notes}")
    assert ("be rolled back" in str(templated(f"image.{value}", chart=chart))) == warns


def test_the_guides_use_the_version_as_the_tag() -> None:
    """The tests on Kubernetes set their own tag, so they would not notice a missing one."""
    texts = [one.text for page in GUIDES for one in blocks(page) if one.language in ("sh", "yaml")]
    for line in "".join(texts).splitlines():
        if re.search(r"helm install (?!.*values\.yaml)|5001/\S+:|sh .*--tag |servidor, tag", line):
            assert __version__ in line


@pytest.mark.parametrize(
    ("version", "values", "expected"),
    [
        ("1.22.9", "minReadySeconds=30", None),
        ("1.23.0", "minReadySeconds=30", 30),
        ("1.34.1-eks-1", "minReadySeconds=30", 30),
        ("1.34.1", "minReadySeconds=null", None),
        ("1.34.1", "plainManifests=true", None),
    ],
)
def test_rollouts_can_be_paced_where_kubernetes_has_the_field(
    version: str, values: str, expected: int | None
) -> None:
    replicas = find(templated(values, release="raftudp", version=version), "StatefulSet", "raftudp")
    assert replicas["spec"].get("minReadySeconds") == expected
