"""Two releases of the chart in one namespace, used as the manual says."""

from __future__ import annotations

import base64
import json
import re
import socket
from collections.abc import Iterator
from secrets import token_hex

import pytest
import yaml

from raftudp.runtime.key_files.key_creation import new_key_text
from raftudp.wire.keys import application_key_text
from tests.suites.integration.replicas import free_ports
from tests.suites.kubernetes.cluster import REGISTRY, TAG, TIMEOUT_S, Cluster, run
from tests.suites.kubernetes.conftest import namespace
from tests.suites.kubernetes.etcd_service import USERS_SECRET, VALUES, EtcdService, is_done
from tests.suites.kubernetes.gateway import forwarded
from tests.suites.kubernetes.release import WAIT, Release, example, needs_helm

pytestmark = [pytest.mark.timeout(1200), needs_helm]
SECONDS = f"--timeout={TIMEOUT_S:.0f}s"
SMALL = ("--set", "shell.enabled=false,gateway.enabled=false")
DURABLE = ("--set", "persistence.enabled=true,backup.enabled=true")
MACHINE = ("--set", "machine.class=bank:Bank,machine.configMap=bank-1")


@pytest.fixture(scope="module")
def applications() -> Iterator[Cluster]:
    """The namespace of an application."""
    with namespace(made=True) as found:
        yield found


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdService]:
    """A namespace with the strictest Pod Security Standard, and the Secrets for etcd's API."""
    with namespace(made=True) as shared:
        standard = "pod-security.kubernetes.io/enforce=restricted"
        run("kubectl", "label", "namespace", shared.namespace, standard)
        service = EtcdService(shared.namespace, "orders-raftudp", tmp_path_factory.mktemp("tls"))
        service.declare_users()
        service.renew()
        yield service


@pytest.fixture(scope="module")
def orders(images: None, applications: Cluster, etcd: EtcdService) -> Release:
    """A release in that namespace. Its API for etcd needs client certificates."""
    release = Release(etcd.namespace, "orders")
    values = f"applicationKey.namespaces={{{applications.namespace}}}"
    release.install("--set", values, "--set", VALUES, *WAIT)
    return release


@pytest.fixture(scope="module")
def bank(orders: Release) -> Release:
    """A second one, with volumes and the state machine of the manual."""
    release = Release(orders.namespace, "bank")
    source = example("raftudp/docs/state-machines.md", "A bank", "python")
    release.kubectl("create", "configmap", "bank-1", f"--from-literal=bank.py={source}")
    release.install(*SMALL, *DURABLE, *MACHINE, *WAIT)
    return release


def with_client(cluster: Cluster, pod: str, call: str) -> str:
    """The result of a call of the Python client in a pod, with the pod's settings."""
    client = f"raftudp.Client(timeout={TIMEOUT_S})"
    program = f"import raftudp\nwith {client} as client: print(client.{call})"
    return cluster.kubectl("exec", pod, "--", "python", "-c", program).strip()


def test_the_notes_can_be_copied(orders: Release) -> None:
    """All lines work in a shell. The test uses a free port, and has no terminal."""
    notes = run("helm", "get", "notes", "-n", orders.namespace, "orders").removeprefix("NOTES:")
    (port,) = free_ports(1, socket.SOCK_STREAM)
    notes = notes.replace(" 8080:", f" {port}:").replace("127.0.0.1:8080", f"127.0.0.1:{port}")
    orders.shell("put colour none")  # this waits until the new cluster is open to clients
    script = f"exec </dev/null >&2; trap '[ -z \"$!\" ] || kill $!' EXIT\n{notes}"
    done = orders.run_when_answered("bash", "-ec", script)
    assert done.returncode == 0, done.stderr
    assert orders.shell("get colour")[0]["value"] == "red"
    assert "my-app" in orders.in_client("raftudp", "access", "list")


def test_a_program_for_etcd_writes_through_the_service(orders: Release, etcd: EtcdService) -> None:
    """It signs in with a token, and `raftudp get` reads what it wrote."""
    in_pod = ("exec", orders.client, "--")
    token = orders.kubectl(*in_pod, "raftudp", "access", "add", "for-etcd", "--write", "etcd/")
    # The servers learn of a new token a moment later.
    orders.wait_for("a write", lambda: etcd.put("etcd/a", "for-etcd", token.strip()), is_done)
    assert orders.shell("get etcd/a")[0]["value"] == "1"


def test_a_declared_user_needs_a_certificate(orders: Release, etcd: EtcdService) -> None:
    """It is the user of the manual. Metrics need none. The list of members names no single pod."""
    user = ("/service/a", "patroni", "choose-a-long-password")
    assert is_done(etcd.put(*user))
    assert orders.shell("get /service/a")[0]["value"] == "1"
    assert etcd.put(*user, has_certificate=False).status in (400, 401)
    assert "certificate_expiry" in etcd.call("/metrics", has_certificate=False).text
    (member,) = json.loads(etcd.call("/v3/cluster/member/list", {}).text)["members"]
    assert member["clientURLs"] == [f"https://{etcd.name}:2379"]


def test_renewed_certificates_are_used_without_a_restart(
    orders: Release, etcd: EtcdService
) -> None:
    """By both pods. The authority is new too."""
    before = etcd.ready_pods(2)
    certificate = etcd.renew()
    # The kubelet updates files within a minute, or when the pod is changed.
    for pod in before.values():

        def served(address: str = pod.address) -> tuple[int, str]:
            etcd.kubectl(
                "annotate", "pods", "-l", etcd.label, "--overwrite", f"read={token_hex(4)}"
            )
            answer = etcd.call("/v3/cluster/member/list", {}, host=address)
            return answer.status, answer.certificate

        orders.wait_for("the new certificate", served, lambda seen: seen == (200, certificate))
    assert etcd.pods() == before


def test_only_one_pod_for_etcds_api_is_evicted(orders: Release, etcd: EtcdService) -> None:
    """Its replacement can't start while the Secret with the users is missing."""
    first, second = etcd.ready_pods(2)
    allowed = ("get", "pdb", etcd.name, "-o", "jsonpath=allowed {.status.disruptionsAllowed}")
    etcd.wait_for_output("allowed 1", *allowed)
    etcd.kubectl("delete", "secret", USERS_SECRET)
    try:
        assert "Success" in etcd.evict(first)
        assert "disruption budget" in etcd.evict(second)
    finally:
        etcd.declare_users()


def test_two_clusters_share_a_namespace(orders: Release, bank: Release) -> None:
    """Each has its own members, key and data."""
    for release in (orders, bank):
        release.wait_for_voters(*release.replicas())
        release.shell(f"put owner {release.release}")
    assert [each.shell("get owner")[0]["value"] for each in (orders, bank)] == ["orders", "bank"]
    assert orders.key() != bank.key()


def test_a_backup_is_written_to_its_volume(bank: Release) -> None:
    """By the CronJob of the release."""
    bank.kubectl("create", "job", f"--from=cronjob/{bank.name}-backup", "now")
    bank.kubectl("wait", "--for=condition=complete", "job/now", SECONDS)
    assert " raftudp-20" in bank.kubectl("logs", "job/now")


def test_volumes_and_key_survive_the_removal(orders: Release, bank: Release) -> None:
    """The next installation must use them. The other cluster is not changed."""
    pods, key = orders.ready_pods(), bank.key()
    assert with_client(bank, bank.client, "call(b'cash alice 100')") == "b'100'"
    bank.uninstall()
    with pytest.raises(AssertionError, match="To continue with their data, add --set persistence"):
        bank.install(*SMALL, *MACHINE)
    bank.install(*SMALL, *DURABLE, *MACHINE, *WAIT)
    assert with_client(bank, bank.client, "ask(b'alice')") == "b'100'"
    assert bank.key() == key
    bank.uninstall()
    assert orders.pods() == pods


def test_upgrades_keep_the_data(orders: Release) -> None:
    """One replaces all replicas and adds one. A rollback undoes both."""
    orders.shell("put upgraded yes")
    orders.wait_for_ready_count(3)
    before, key = orders.ready_pods(), orders.key()
    orders.upgrade("--set", "replicaCount=4,resources.limits.memory=2Gi", "--wait-for-jobs", *WAIT)
    orders.wait_for_rollout(4)
    assert not {pod.uid for pod in before.values()} & {pod.uid for pod in orders.pods().values()}
    run("helm", "rollback", "-n", orders.namespace, "orders", "--wait-for-jobs", *WAIT)
    orders.wait_for_rollout()
    assert orders.shell("get upgraded")[0]["value"] == "yes"
    assert orders.key() == key


@pytest.fixture(scope="module")
def worker(orders: Release, applications: Cluster) -> str:
    """The application of the manual, with a standby."""
    manifest = example("deploy/README.md", "With the Python client", "yaml")
    manifest = re.sub("raftudp-(?!client)", f"{orders.name}-", manifest)
    manifest = manifest.replace(".default.svc", f".{orders.namespace}.svc")
    manifest = manifest.replace("localhost:5001/servidor:latest", f"{REGISTRY}/servidor:{TAG}")
    deployment = yaml.safe_load(manifest)
    # Without a request, a pod on a busy node gets too little processor time to keep a lock.
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    container["resources"] = {"requests": {"cpu": "30m"}}
    applications.kubectl("apply", "-f", "-", text=json.dumps(deployment))
    applications.kubectl("rollout", "status", "deploy/worker", SECONDS)
    return "deploy/worker"


def test_a_standby_takes_over(applications: Cluster, worker: str) -> None:
    """One pod works at a time. Its key does not allow a backup."""

    def working() -> list[str]:
        logs = applications.kubectl("logs", "-l", "app=worker", "--prefix", check=False)
        return [line.split("/")[1] for line in logs.splitlines() if line.endswith("] working")]

    (first,) = applications.wait_for("a pod that works", working, bool)
    applications.kubectl("delete", "pod", first)
    (second,) = applications.wait_for("another one", working, bool)
    assert second != first
    with pytest.raises(AssertionError, match="application key"):
        applications.kubectl("exec", second, "--", "raftudp", "backup", "/tmp/backup")


def test_applications_follow_a_change_of_the_key(
    orders: Release, applications: Cluster, worker: str
) -> None:
    """Only the Secret with the cluster key is changed, in three steps."""

    def wait_for_file(cluster: Cluster, label: str, path: str, text: str) -> None:
        def texts() -> set[str]:
            # The kubelet updates files within a minute, or when the pod is changed.
            change = ("annotate", "pods", "-l", label, "--overwrite", f"read={token_hex(4)}")
            pods = cluster.kubectl(*change, "-o", "name").split()
            return {cluster.kubectl("exec", pod, "--", "cat", path, check=False) for pod in pods}

        cluster.wait_for(f"the new {path}", texts, lambda seen: seen == {text})

    old, new = orders.key(), new_key_text()
    for step, text in enumerate((old + new, new + old, new)):
        patch = json.dumps({"data": {"key": base64.b64encode(text.encode()).decode()}})
        orders.kubectl("patch", "secret", f"{orders.name}-key", "--patch", patch)
        label = f"app in ({orders.name}, {orders.name}-http)"
        wait_for_file(orders, label, "/etc/raftudp/key/key", text)
        wait_for_file(applications, "app=worker", "/etc/raftudp/key", application_key_text(text))
        with_client(applications, worker, f"put('step', '{step}')")
        with forwarded(orders, orders.name) as gateway:
            assert gateway.curl("keys/step") == str(step)
