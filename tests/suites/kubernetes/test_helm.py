"""Two releases of the chart in one namespace, used as the manual says."""

import json
import re
import socket
from collections.abc import Iterator
from functools import partial
from secrets import token_hex

import pytest
import yaml

from raftudp.formats.wire.keys import application_key_text
from tests.suites.integration.replicas import free_ports
from tests.suites.kubernetes.cluster import (
    ROOT,
    TIMEOUT_S,
    Cluster,
    default_storage_class,
    run,
    with_own_images,
)
from tests.suites.kubernetes.conftest import namespace
from tests.suites.kubernetes.etcd_service import USERS_SECRET, VALUES, EtcdService, is_done
from tests.suites.kubernetes.gateway import forwarded
from tests.suites.kubernetes.release import WAIT, Release, needs_helm, without_volumes
from tests.suites.kubernetes.user import changed, paste
from tests.suites.manual import block, unchained

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200), needs_helm]
SECONDS = f"--timeout={TIMEOUT_S:.0f}s"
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
        shared.restrict_pods()
        service = EtcdService(shared.namespace, "orders-raftudp", tmp_path_factory.mktemp("tls"))
        service.declare_users()
        service.renew()
        yield service


@pytest.fixture(scope="module")
def orders(images: None, applications: Cluster, etcd: EtcdService) -> Release:
    """A release in that namespace. Its API for etcd needs client certificates."""
    release = Release(etcd.namespace, "orders")
    release.values += f",applicationKey.namespaces={{{applications.namespace}}},{VALUES}"
    paste(with_own_images(block("guides/kubernetes/helm.md", "docker build").text), ROOT)
    install = without_volumes(block("guides/kubernetes/helm.md", "put colour"))
    assert "done: colour" in release.follow(install)
    return release


@pytest.fixture(scope="module")
def expandable(orders: Release) -> Iterator[str]:
    """The name of a copy of the default storage class that allows larger claims."""
    copy = default_storage_class() | {"allowVolumeExpansion": True}
    copy["metadata"] = {"name": orders.namespace}
    orders.kubectl("create", "-f", "-", text=json.dumps(copy))
    yield orders.namespace
    orders.kubectl("delete", "storageclass", orders.namespace)


@pytest.fixture(scope="module")
def bank(orders: Release, expandable: str) -> Release:
    """A second one, with volumes and the state machine of the manual."""
    release = Release(orders.namespace, "bank")
    release.values += ",shell.enabled=false,gateway.enabled=false,backup.enabled=true"
    release.values += f",persistence.enabled=true,persistence.storageClass={expandable}"
    source = block("guides/python/state-machines.md", "class Bank").text
    (release.home / "bank.py").write_text(source)
    release.follow(block("guides/kubernetes/helm.md", "bank.py"))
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
    # The name patroni is that of the declared user.
    add = changed(block("guides/kubernetes/connect.md", "add patroni"), {"patroni": "for-etcd"})
    token = orders.follow(f"{add.strip()} 2> messages")
    # The servers learn of a new token a moment later.
    orders.wait_for("a write", lambda: etcd.put("/service/b", "for-etcd", token.strip()), is_done)
    assert orders.shell("get /service/b")[0]["value"] == "1"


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


def test_volumes_and_key_survive_the_removal(orders: Release, bank: Release) -> None:
    """The next installation must use them. The other cluster is not changed."""
    pods = orders.ready_pods()
    key = bank.key()
    assert with_client(bank, bank.client, "call(b'cash alice 100')") == "b'100'"
    bank.uninstall()
    with pytest.raises(AssertionError, match="To continue with their data, add --set persistence"):
        bank.install(*MACHINE, "--set", "persistence.enabled=false,persistence.storageClass=")
    bank.install(*MACHINE, *WAIT)
    assert with_client(bank, bank.client, "ask(b'alice')") == "b'100'"
    assert bank.key() == key
    assert orders.pods() == pods


def test_volumes_are_enlarged_without_a_restart(bank: Release) -> None:
    """Claims and StatefulSet ask for the new size. The rest is up to the storage's driver."""
    pods = bank.ready_pods()
    bank.follow(block("guides/kubernetes/scale.md", "patch pvc"))
    bank.follow(block("guides/kubernetes/scale.md", "--cascade=orphan"))
    claims = [f"pvc/raft-{name}" for name in pods]
    sizes = bank.kubectl("get", f"sts/{bank.name}", *claims, "-o=jsonpath={..requests.storage}")
    assert sizes.split() == ["20Gi"] * 4
    assert bank.pods() == pods


def test_only_the_backups_are_left_after_a_full_removal(orders: Release, bank: Release) -> None:
    """The other cluster is not changed."""
    pods = orders.ready_pods()
    bank.follow(block("guides/kubernetes/helm.md", "helm uninstall"))
    bank.follow(block("guides/kubernetes/helm.md", "delete pvc"))
    names = bank.kubectl("get", "statefulsets,jobs,pvc,secrets,configmaps", "-o", "name").split()
    left = [name for name in names if bank.name in name]
    assert left == [f"persistentvolumeclaim/{bank.name}-backups"]
    assert orders.pods() == pods


def test_upgrades_keep_the_data(orders: Release) -> None:
    """One replaces all replicas and adds one. A rollback undoes both."""
    orders.shell("put upgraded yes")
    orders.wait_for_ready_count(3)
    before = orders.ready_pods()
    key = orders.key()
    scale = block("guides/kubernetes/scale.md", "replicaCount=5")
    orders.follow(changed(scale, {"=5": "=4,resources.limits.memory=2Gi --wait-for-jobs"}))
    orders.wait_for_rollout(4)
    assert not {pod.uid for pod in before.values()} & {pod.uid for pod in orders.pods().values()}
    run("helm", "rollback", "-n", orders.namespace, "orders", "--wait-for-jobs", *WAIT)
    orders.wait_for_rollout()
    assert orders.shell("get upgraded")[0]["value"] == "yes"
    assert orders.key() == key


@pytest.fixture(scope="module")
def worker(orders: Release, applications: Cluster) -> str:
    """The application of the manual, with a standby."""
    manifest = with_own_images(block("guides/kubernetes/connect.md", "kind: Deployment").text)
    manifest = re.sub("raftudp-(?!client)", f"{orders.name}-", manifest)
    manifest = manifest.replace(".default.svc", f".{orders.namespace}.svc")
    deployment = yaml.safe_load(manifest)
    # Without a request, a pod on a busy node gets too little processor time to keep a lock.
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    container["resources"] = {"requests": {"cpu": "30m"}}
    applications.kubectl("apply", "-f", "-", text=json.dumps(deployment))
    applications.kubectl("rollout", "status", "deploy/worker", SECONDS)
    return "deploy/worker"


def test_why_works_in_an_application_s_pod(applications: Cluster, worker: str) -> None:
    why = block("guides/operate/troubleshoot.md", "deploy/my-app")
    command = changed(why, {"-n my-app deploy/my-app": worker})
    applications.follow_until("A read works", command)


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

    script = block("guides/secure/cluster-key.md", "use old new").text
    lines = unchained(script.replace(" && sleep 180", "")).splitlines()
    function, *preparation, first, second, third = lines
    orders.follow("\n".join(preparation))
    old = orders.key()
    new = (orders.home / "new").read_text()
    for step, (line, text) in enumerate({first: old + new, second: new + old, third: new}.items()):
        orders.follow(f"{function}\n{line}")
        label = f"app in ({orders.name}, {orders.name}-http)"
        wait_for_file(orders, label, "/etc/raftudp/key/key", text)
        wait_for_file(applications, "app=worker", "/etc/raftudp/key", application_key_text(text))
        with_client(applications, worker, f"put('step', '{step}')")
        with forwarded(orders, orders.name) as gateway:
            assert gateway.curl("keys/step") == str(step)


def test_a_deleted_token_is_replaced(orders: Release) -> None:
    words = ("get", "secret", f"{orders.name}-admin-token", "--ignore-not-found")
    token = partial(orders.kubectl, *words, "-o=jsonpath={.data.token}")
    old = token()
    orders.follow(block("guides/kubernetes/secure.md", "delete secret"))
    orders.wait_for("a new token", token, lambda seen: seen not in ("", old))


def test_an_ingress_names_the_gateway(orders: Release) -> None:
    orders.wait_for_ready_count(3)
    orders.follow(block("guides/kubernetes/connect.md", "ingress"))
    rule = orders.kubectl("get", "ingress", "-o=jsonpath={..host} {..service.name}")
    assert rule == f"store.example.com {orders.name}-http"
