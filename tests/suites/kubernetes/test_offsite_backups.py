"""The guide to off-site backups on Kubernetes. minio runs on this machine, outside the cluster."""

import json
import random
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.suites.integration.s3_store import STALL_BYTES, S3Store, guide, needs_restic, s3_store
from tests.suites.kubernetes.cluster import REGISTRY, TAG, run
from tests.suites.kubernetes.conftest import image_with, namespace
from tests.suites.kubernetes.release import Release, needs_helm
from tests.suites.manual import block, unchained

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200), needs_helm, needs_restic]
LARGE = random.Random(1).randbytes(3 * STALL_BYTES)
PUT_LARGE = (
    "import raftudp, random\nwith raftudp.Client(timeout=300) as client:\n"
    f"  client.put('app/large', random.Random(1).randbytes({len(LARGE)}))"
)
VALUES = (
    f"backup.restic.image.repository={REGISTRY}/restic,backup.restic.image.tag={TAG},"
    "backup.restic.caSecret=restic-ca,backup.keep=1,backup.schedule=0 0 29 2 *,"
    "persistence.enabled=true,gateway.enabled=false,"
    "extraEnv[0].name=RAFTUDP_STOP_TIMEOUT,extraEnv[0].value=1"
)


class Site(Release):
    """The release `raftudp` of the guide."""

    def __init__(self, namespace: str) -> None:
        super().__init__(namespace, "raftudp")
        self.values += f",{VALUES}"

    def create_namespace(self) -> None:
        run("kubectl", "create", "namespace", self.namespace)
        standard = "pod-security.kubernetes.io/enforce=restricted"
        run("kubectl", "label", "namespace", self.namespace, standard)

    def start_job(self, name: str, **variables: str) -> None:
        """Start the CronJob's job, without retries."""
        words = ("--from=cronjob/raftudp-backup", "--dry-run=client", "--output=json")
        job = json.loads(self.kubectl("create", "job", name, *words))
        del job["metadata"]["ownerReferences"]  # the CronJob would delete it with its log
        job["spec"]["backoffLimit"] = 0
        container, _restic = job["spec"]["template"]["spec"]["containers"]
        container["env"] += [{"name": key, "value": value} for key, value in variables.items()]
        self.kubectl("create", "-f", "-", text=json.dumps(job))

    def job_log(self, name: str, status: int, **variables: str) -> str:
        """Run a job that must end with this exit status."""
        self.start_job(name, **variables)
        field = 'jsonpath={..containerStatuses[?(@.name=="backup")].state.terminated.exitCode}'
        words = ("get", "pods", "-l", f"job-name={name}", "-o", field)
        found = self.wait_for(f"the end of {name}", lambda: self.kubectl(*words), bool)
        log = self.kubectl("logs", f"job/{name}")
        assert int(found) == status, log
        return log

    def export(self) -> list[dict[str, object]]:
        """The keys and values of the application."""
        text = run(*self.exec_words(self.client, "raftudp", "export", "app/", "--timeout", "300"))
        return [
            {name: value for name, value in line.items() if name.startswith(("key", "value"))}
            for line in map(json.loads, text.splitlines())
        ]


@pytest.fixture
def restic_image(images: None, tmp_path: Path) -> Iterator[None]:
    """Like the official image, it has /usr/bin/restic as its entry point, and the user root."""
    with image_with("restic", tmp_path):
        yield


@pytest.fixture
def site(restic_image: None) -> Iterator[Site]:
    with namespace(made=False) as found:
        site = Site(found.namespace)
        site.create_namespace()
        site.follow(block("guides/kubernetes/secure.md", "helm install"))
        assert "secret/raftudp-key" not in site.kubectl("get", "secrets", "-o", "name").split()
        yield site


@pytest.fixture
def store(site: Site, tmp_path: Path) -> Iterator[S3Store]:
    """At the address from which this machine reaches the pods."""
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.connect((site.ready_pods()[site.client].address, 6000))
        host = probe.getsockname()[0]
    with s3_store(tmp_path / "store", host) as found:
        site.home = found.home
        yield found


def test_the_guide_leads_from_the_repository_to_the_same_keys(site: Site, store: S3Store) -> None:
    """Failed uploads, and the job of the new cluster, neither add nor delete a backup."""
    store.run(*guide("Create the repository"))
    private_ca = block("guides/operate/back-up.md", "restic-ca")
    site.follow(private_ca, RESTIC_CACERT=store.settings["RESTIC_CACERT"])

    # A failed try has left its Secret and its Job.
    site.kubectl("create", "secret", "generic", "restic", "--from-literal=RESTIC_PASSWORD=wrong")
    site.kubectl("create", "job", "first-backup", f"--image={REGISTRY}/missing")
    site.follow(block("guides/operate/back-up.md", "first-backup"))
    (first,) = store.objects("snapshots")

    wrong = store.settings["RESTIC_PASSWORD"] + "x"
    log = site.job_log("password", 1, RESTIC_PASSWORD=wrong)
    assert "wrong password" in log
    store.stop()
    log += site.job_log("down", 1, RAFTUDP_REPOSITORY_TIMEOUT="1")
    store.start()
    site.shell("put app/password correct-horse-battery")
    run(*site.exec_words("deploy/raftudp-shell", "python", "-c", PUT_LARGE))
    store.relay.stalls_uploads = True
    site.start_job("killed")
    site.wait_for("a stalled upload", lambda: store.relay.has_stalled, bool)
    site.kubectl("delete", "pod", "-l", "job-name=killed", "--grace-period=1")
    store.relay.stalls_uploads = False
    assert store.objects("locks") and store.objects("snapshots") == {first}
    log += site.job_log("next", 0)
    assert log.count("was not uploaded") == 2 and "old backups were not deleted" in log
    store.assert_no_secrets(log + site.kubectl("get", "cronjob", "-o", "yaml"))
    keys = site.export()
    assert len(keys) == 2

    site.kubectl("delete", "namespace", site.namespace)
    site.create_namespace()
    lost = store.fetch()
    store.assert_encrypted(LARGE, b"app/password", b"correct-horse-battery")
    site.follow(private_ca, RESTIC_CACERT=store.settings["RESTIC_CACERT"])
    steps = block("guides/operate/recover.md", "rollout status").text
    install, _, restore = unchained(steps).strip().rpartition("\n")
    site.follow(install)
    assert site.export() == []
    assert f"backup.restic.replaces={lost}" in site.job_log("empty", 1)
    site.follow(restore)
    assert site.export() == keys
    site.kubectl("create", "job", "after-restore", f"--image={REGISTRY}/missing")  # a failed try
    site.follow(block("guides/operate/recover.md", "helm upgrade"), lost_id=lost)
    *old, new = store.clusters()
    assert old == [lost, lost] and new != lost
