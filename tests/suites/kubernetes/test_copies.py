"""A working cluster is copied into another namespace, with and without Helm."""

import json
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import pytest

from tests.suites.kubernetes.cluster import Cluster
from tests.suites.kubernetes.conftest import deployed, namespace
from tests.suites.kubernetes.gateway import forwarded
from tests.suites.kubernetes.release import WAIT, Release, needs_helm
from tests.suites.manual import CodeBlock, block

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]
GUIDE = "guides/operate/copy.md"
WITH_HELM = block(GUIDE, "deploy/chart --namespace copy")
WITHOUT_HELM = block(GUIDE, "deployCluster.sh --namespace copy")
NEW_KEY = block(GUIDE, "generic raftudp-key --namespace copy")
RESTORE = block(GUIDE, "kubectl exec --namespace copy")
COPIED_KINDS = "serviceaccount,role,rolebinding,configmap,service,networkpolicy,deploy,statefulset"
"""Those of an installation, except Secrets and volumes."""


@contextmanager
def installed_with_helm() -> Iterator[Cluster]:
    with namespace(made=True) as found:
        release = Release(found.namespace, "raftudp")
        release.install(*WAIT)
        yield release


@pytest.fixture(scope="module", params=[pytest.param("helm", marks=needs_helm), "plain"])
def original(images: None, request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Its home has the backup `monday`, and a token that may read `colour`."""
    install = installed_with_helm if request.param == "helm" else deployed
    with install() as cluster:
        cluster.shell("put colour red")
        cluster.follow("kubectl exec raftudp-0 -- raftudp access add app --read colour > token")
        cluster.follow(block("guides/operate/back-up.md", "> monday"))
        yield cluster


@pytest.fixture
def copy(original: Cluster) -> Iterator[Cluster]:
    """Its namespace does not exist yet."""
    with namespace(made=False) as found:
        cluster = Release(found.namespace, "raftudp") if isinstance(original, Release) else found
        shutil.copy(original.home / "monday", cluster.home)
        yield cluster


def between(original: Cluster, copy: Cluster, step: CodeBlock) -> str:
    """The commands, with the namespaces of these clusters."""
    commands = re.sub(r"(?<=namespace )copy", copy.namespace, step.commands)
    return commands.replace("--namespace default", f"--namespace {original.namespace}")


def secret(cluster: Cluster, name: str, field: str) -> str:
    cluster.wait_for_output(f"secret/{name}", "get", "secrets", "-o", "name")
    template = "--template={{.data." + field + " | base64decode}}"
    return cluster.kubectl("get", "secret", name, template)


def read_with(cluster: Cluster, key: str) -> str:
    """The output of a read with this key, from a pod that the NetworkPolicy admits."""
    read = "cat > /tmp/key && raftudp get colour --key-file /tmp/key --timeout 3"
    shell = "deploy/raftudp-shell" if isinstance(cluster, Release) else "c1"
    return cluster.kubectl("exec", "-i", shell, "--", "sh", "-c", read, text=key, check=False)


def check_the_copy(original: Cluster, copy: Cluster) -> None:
    """It has the data and the tokens, but none of the original's Secrets gives access to it."""
    copy.ready_pods()
    for name in ("raftudp-key", "raftudp-application-key"):
        read = partial(read_with, copy, secret(copy, name, "key"))
        copy.wait_for("the value", read, lambda told: "colour = red" in told)
        assert "no server answered" in read_with(copy, secret(original, name, "key"))

    with forwarded(copy) as gateway:
        application = gateway._replace(token=(original.home / "token").read_text().strip())
        administrator = gateway._replace(token=secret(original, "raftudp-admin-token", "token"))
        assert application.curl("keys/colour") == "red"
        assert administrator.status("keys/colour") == 401
        assert gateway.status("keys/colour", "-X", "PUT", "-d", "blue") == 200

    assert original.shell("get colour")[0]["value"] == "red"


def copy_objects(original: Cluster, copy: Cluster) -> None:
    """Copy a namespace as a backup tool does: without the fields that Kubernetes assigns."""

    def objects(*words: str) -> list[dict[str, Any]]:
        text = original.kubectl("get", *words, "-o", "json")
        return list(json.loads(text.replace(original.namespace, copy.namespace))["items"])

    items = objects(COPIED_KINDS)
    items += objects("pods", "--field-selector=metadata.name=c1")
    items += objects("secrets", "--selector=owner=helm")
    for item in items:
        metadata = item["metadata"]
        item["metadata"] = {"name": metadata["name"], "labels": metadata.get("labels")}
        if item["kind"] == "Service" and item["spec"]["clusterIP"] != "None":
            del item["spec"]["clusterIP"], item["spec"]["clusterIPs"]

    # Each namespace gets these two from Kubernetes.
    own = [
        each for each in items if each["metadata"]["name"] not in ("default", "kube-root-ca.crt")
    ]
    copy.kubectl("create", "namespace", copy.namespace)
    copy.kubectl("create", "-f", "-", text="\n".join(map(json.dumps, own)))


def check_that_helm_spares_the_original(original: Release, copy: Release) -> None:
    """Helm's copied records would name the original's namespace."""
    identities = "-o=jsonpath={.items[*].metadata['uid','generation']}"
    before = original.kubectl("get", "statefulset,deploy", identities)

    upgrade = "helm upgrade raftudp deploy/chart --reset-then-reuse-values --set logFormat=text"
    upgraded = copy.follow(upgrade, check=False)
    uninstalled = copy.follow("helm uninstall raftudp", check=False)

    assert original.kubectl("get", "statefulset,deploy", identities) == before
    assert original.shell("get colour")[0]["value"] == "red"
    assert "has no deployed releases" in upgraded
    assert "release: not found" in uninstalled


def test_a_new_installation_becomes_a_copy(original: Cluster, copy: Cluster) -> None:
    """A namespace that exists is refused, because it may have a key."""
    install = WITH_HELM if isinstance(original, Release) else WITHOUT_HELM
    copy.follow(between(original, copy, install))
    copy.follow(between(original, copy, RESTORE))
    check_the_copy(original, copy)

    assert "AlreadyExists" in copy.follow(between(original, copy, install), check=False)


def test_a_copied_namespace_gets_its_own_key(original: Cluster, copy: Cluster) -> None:
    """With a key in place, the commands keep the marker."""
    copy_objects(original, copy)
    copy.wait_for("the copied replicas", copy.pods, lambda pods: len(pods) == 3)
    copy.follow(between(original, copy, NEW_KEY))

    copy.wait_for("the new replicas", copy.pods, lambda pods: len(pods) == 3)
    copy.wait_for(
        "running pods",
        lambda: copy.kubectl("get", "pods", "-o=jsonpath={.items[*].status.phase}"),
        lambda phases: set(phases.split()) == {"Running"},
    )
    restore = between(original, copy, RESTORE)
    copy.follow_until("--in-memory", restore)
    copy.follow(restore.replace("restore -", "restore --in-memory -"))
    check_the_copy(original, copy)
    if isinstance(original, Release) and isinstance(copy, Release):
        check_that_helm_spares_the_original(original, copy)

    assert "already exists" in copy.follow(between(original, copy, NEW_KEY), check=False)
    copy.kubectl("get", "configmap", "raftudp-marker")
