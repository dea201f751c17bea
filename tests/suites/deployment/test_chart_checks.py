"""The chart's checks of what is in the namespace. Helm asks a stand-in for the API server."""

import json
import re
import shutil
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest

from raftudp.version import __version__
from tests.suites.deployment.chart import CHART, IN_MEMORY, by_name, parent_chart, templated
from tests.suites.deployment.manifests import run

pytestmark = pytest.mark.skipif(shutil.which("helm") is None, reason="helm is not installed")
KINDS = ("StatefulSet", "PersistentVolumeClaim", "ConfigMap", "Secret", "Pod")


def refusal(values: str, *present: dict[str, Any], as_aliases: bool = False) -> str:
    """The error for the release `raftudp` in a namespace with these objects, or ""."""
    resources = [{"name": f"{kind.lower()}s", "kind": kind, "namespaced": True} for kind in KINDS]
    answers: dict[str, Any] = {"v1": {"resources": resources}, "api": {"versions": ["v1"]}}
    answers |= {"version": {"gitVersion": "v1.34.0"}, "apis": {"groups": []}}
    for kind in KINDS:
        items = [one for one in present if one["kind"] == kind]
        answers[f"{kind.lower()}s"] = {"kind": f"{kind}List", "items": items}
    answers |= {one["metadata"]["name"]: one for one in present}

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            answer = answers.get(self.path.partition("?")[0].rpartition("/")[2])
            self.send_response(200 if answer else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps({"apiVersion": "v1", **(answer or {})}).encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server, TemporaryDirectory() as work:
        chart = f"{work}/chart"
        # Only the checks: for objects, Helm would need the whole API.
        shutil.copytree(CHART, chart, dirs_exist_ok=True)
        for template in Path(chart).glob("templates/*.yaml"):
            if template.name != "checks.yaml":
                template.unlink()
        if as_aliases:
            chart = str(parent_chart(Path(work, "parent"), Path(chart)))
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        done = run(
            *("helm", "template", "raftudp", chart, IN_MEMORY, f"--set={values}"),
            "--dry-run=server",
            *("--kubeconfig=/dev/null", f"--kube-apiserver=http://127.0.0.1:{server.server_port}"),
            "--disable-openapi-validation",
        )
        server.shutdown()
    return done.stderr if done.returncode else ""


def secret(name: str, key: str) -> dict[str, Any]:
    return {"kind": "Secret", "metadata": {"name": name}, "data": {"key": key}}


def test_an_upgrade_keeps_the_key() -> None:
    """Another Secret must have the same key, unless no replica works with the present one."""
    replicas = by_name(templated("existingSecret=old", release="raftudp"))["StatefulSet", "raftudp"]
    replicas["status"] = {"readyReplicas": 3}
    present = (replicas, secret("old", "YQ=="), secret("copy", "YQ=="), secret("other", "Yg=="))
    for name in ("", "other"):
        assert "--set existingSecret=old" in refusal(f"existingSecret={name}", *present)
    for name in ("old", "copy", "other,force=true"):
        assert not refusal(f"existingSecret={name}", *present)
    replicas["status"] = {}
    assert not refusal("existingSecret=other", *present)


@pytest.mark.parametrize(("name", "script_names"), [("ss", "false"), ("raftudp", "true")])
def test_kept_volumes_keep_their_marker(name: str, script_names: str) -> None:
    """The release `raftudp` and the scripts have other volumes, but the same key and marker."""
    claim = {
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": f"raft-{name}-0"},
        "spec": {},
        "status": {"phase": "Bound"},
    }
    assert f"raft-{name}-0" in refusal(f"scriptNames={script_names}", claim)
    assert not refusal(f"persistence.enabled=true,scriptNames={name == 'ss'}", claim)
    assert not refusal("fullnameOverride=other", claim)


@pytest.mark.parametrize("choice", ["persistence.enabled=false", "persistence.enabled=true"])
def test_an_upgrade_without_a_choice_of_storage_names_the_present_one(choice: str) -> None:
    """The other choice would be refused next."""
    told = refusal("persistence.enabled=null", running(choice))
    assert re.findall(r"--set (\S+)", told) == [choice]


def running(values: str, ready: int = 3) -> dict[str, Any]:
    """The StatefulSet of the release with these values."""
    (found,) = (one for one in templated(values, release="raftudp") if one["kind"] == "StatefulSet")
    return found | {"status": {"readyReplicas": ready}}


def marker(first: int, current: int = 0) -> dict[str, Any]:
    """A marker with so many first and current members."""
    counts = {"members": first, "current_members": current}
    content = {k: [{"name": f"raftudp-{n}"} for n in range(v)] for k, v in counts.items() if v}
    data = {"marker": json.dumps(content)}
    return {"kind": "ConfigMap", "metadata": {"name": "raftudp-marker"}, "data": data}


CLAIM = {
    "kind": "PersistentVolumeClaim",
    "metadata": {"name": "raft-raftudp-0"},
    "spec": {},
    "status": {"phase": "Bound"},
}


@pytest.mark.parametrize("count", [1, 2])
def test_few_replicas_without_volumes_are_not_restarted(count: int) -> None:
    """Upgrades that restart none, or that scale to three, are allowed."""
    few = f"replicaCount={count}"
    present = (running(few, count), marker(count))
    for change in ("image.tag=2", "resources.limits.memory=2Gi"):
        assert "--set replicaCount=3" in refusal(f"{few},{change}", *present)
    for change in (
        "gateway.replicaCount=2",
        "image.tag=2,force=true",
        "image.tag=2,replicaCount=3",
    ):
        assert not refusal(f"{few},{change}", *present)
    del present[0]["metadata"]["annotations"]  # plain manifests have none
    assert "--set replicaCount=3" in refusal(few, *present)


def test_more_memory_is_accepted_while_the_last_pod_is_not_ready() -> None:
    """A rollout with too little memory stops there. For another pod, the error names the option."""
    container = {"name": "servidor", "state": {"running": {"startedAt": "now"}}, "ready": False}
    status = {"containerStatuses": [container]}
    last_pod = {"kind": "Pod", "metadata": {"name": "raftudp-2"}, "status": status}
    present = (running("resources.limits.memory=320Mi", ready=2), marker(3), last_pod)

    assert not refusal("resources.limits.memory=1Gi", *present)

    container["ready"] = True
    assert "--set force=true" in refusal("resources.limits.memory=1Gi", *present)


def test_a_cluster_on_volumes_starts_with_all_its_members() -> None:
    """After a removal, and after a scale to 0. Members that have left need no pod."""
    values = "persistence.enabled=true"
    paused = running(f"{values},replicaCount=0", 0)
    assert "--set replicaCount=5" in refusal(values, CLAIM, marker(5))
    assert "--set replicaCount=5" in refusal(values, CLAIM, marker(3, 5), paused)
    assert not refusal(f"{values},replicaCount=5", CLAIM, marker(3, 5), paused)
    assert not refusal(values, CLAIM, marker(5, 3), paused)
    assert not refusal(values, CLAIM, marker(5), running(f"{values},replicaCount=5", 5))


def test_sizes_of_volumes_are_compared_as_numbers() -> None:
    """The API server writes 1024Mi as 1Gi. For a larger size, the error has the steps."""
    values = "persistence.enabled=true,persistence.size="
    present = (running(values + "1Gi"), CLAIM)
    assert not refusal(values + "1024Mi", *present)
    assert "--cascade=orphan" in refusal(values + "1.5Gi", *present)
    assert "can't be changed" in refusal(values + "1G", *present)
    assert "is not a size" in refusal(values + "1GB", *present)


@pytest.mark.thorough
def test_two_aliases_can_be_upgraded(tmp_path: Path) -> None:
    """Each alias knows its own StatefulSet, and refuses another name for it."""
    values = "orders.fullnameOverride=orders,users.fullnameOverride=users"
    found = templated(values, release="raftudp", chart=parent_chart(tmp_path))
    both = [one for one in found if one["kind"] == "StatefulSet"]
    assert not refusal(values, *both, as_aliases=True)
    assert not refusal(values, both[0], as_aliases=True)
    assert "users would be replaced" in refusal(values + "2", *both, as_aliases=True)
    for one in both:
        del one["metadata"]["annotations"]  # plain manifests have none
    assert not refusal(values, *both, as_aliases=True)


@pytest.mark.thorough
def test_an_upgrade_skips_no_release() -> None:
    """Unless the cluster is stopped. A version that is not known is no obstacle."""

    def refusal_from(version: str, values: str = "", ready: int = 3) -> str:
        replicas = running("persistence.enabled=true", ready)
        replicas["metadata"]["labels"]["app.kubernetes.io/version"] = version
        return refusal(f"persistence.enabled=true,{values}", replicas)

    assert "Upgrade to the latest 0.11.x first" in refusal_from("0.10.0")
    assert "is 0.4.0" in refusal_from("")
    assert not refusal_from("0.10.0", "force=true") and not refusal_from("0.10.0", ready=0)
    for version in ("0.11.0", "0.11.13", __version__, "0.100.0", "main"):
        assert not refusal_from(version)
