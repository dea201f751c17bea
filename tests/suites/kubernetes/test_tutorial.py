"""The tutorial, in order. Before its last step, its cluster also serves some of the guides."""

from __future__ import annotations

import re
import socket
from collections.abc import Iterator

import pytest

from raftudp.operations.administration.backup_file import items
from tests.suites.integration.replicas import free_ports
from tests.suites.kubernetes.cluster import THREE, Cluster
from tests.suites.kubernetes.conftest import namespace
from tests.suites.kubernetes.gateway import forwarded
from tests.suites.kubernetes.user import changed
from tests.suites.manual import block

pytestmark = pytest.mark.timeout(1200)


@pytest.fixture(scope="module")
def cluster(images: None) -> Iterator[Cluster]:
    with namespace(made=False) as found:
        told = found.follow(block("tutorials/kubernetes.md", "deployCluster.sh"))
        assert re.findall(r"(?m)^(c1|ss-\d) .* Running", told) == ["c1", *THREE]
        yield found


def test_the_key_survives_a_deleted_pod(cluster: Cluster) -> None:
    """The logs have the messages that the page shows."""
    session = block("tutorials/kubernetes.md", "raftudp> ")
    typed = "\n".join(re.findall("raftudp> (.*)", session.text))
    script = f"{session.commands.strip()} <<< '{typed}'"
    cluster.wait_for(
        "the value and the status",
        lambda: cluster.follow(script, check=False),
        lambda told: "\ncolour = red" in told and "APPLIED" in told,
    )
    cluster.follow_until("is open to clients.", block("tutorials/kubernetes.md", "open to clients"))
    assert "colour = red" in cluster.follow(block("tutorials/kubernetes.md", "delete pod"))
    cluster.follow_until("ss-1 has the data again", block("tutorials/kubernetes.md", "rollout"))
    shell = block("guides/use/shell.md", "kubectl exec").commands.strip()
    cluster.follow_until("colour = red", f"{shell} <<< 'get colour'")


def test_status_and_logs_show_all_replicas(cluster: Cluster) -> None:
    cluster.follow_until(" leader ", block("guides/kubernetes/monitor.md", "raftudp status"))
    told = cluster.follow(block("guides/kubernetes/monitor.md", "kubectl logs"))
    cluster.follow(block("guides/use/timeline.md", "kubectl logs"))
    read = cluster.follow(block("guides/kubernetes/monitor.md", "logs --kubernetes"))
    for name in THREE:
        assert re.search(f" {name} +{name} is ready", told) and f"[pod/{name}/" in told
        assert f"  {name}  " in read
        assert name in (cluster.home / "timeline.html").read_text()


def test_the_gateway_accepts_both_tokens(cluster: Cluster) -> None:
    """That of an application, and the administrator's."""
    cluster.follow(block("guides/kubernetes/connect.md", "my-app-token"))
    token = cluster.kubectl("get", "secret/my-app-token", "--template={{base64decode .data.token}}")
    with forwarded(cluster) as gateway:
        app = gateway._replace(token=token)
        cluster.wait_for("an absent key", lambda: app.status("keys/my-app/a"), (404).__eq__)
    (port,) = free_ports(1, socket.SOCK_STREAM)
    changes = {" 8080:": f" {port}:", ":8080/": f":{port}/", "-d red": "-d blue"}
    cluster.follow_until(
        "blue", changed(block("guides/kubernetes/connect.md", "port-forward"), changes)
    )


def test_a_backup_is_made_and_restored(cluster: Cluster) -> None:
    """The pod's file system is read-only, so standard output and input are used."""
    with pytest.raises(AssertionError, match="-- raftudp backup - > FILE"):
        cluster.kubectl("exec", "c1", "--", "raftudp", "backup", "monday")
    cluster.shell("submit write kept 1", "submit write removed 1")
    assert "complete" in cluster.follow(block("guides/kubernetes/back-up.md", "> monday"))
    cluster.shell("submit write kept 2", "submit delete removed")
    cluster.follow(block("guides/kubernetes/back-up.md", "> before-restore"))
    before = {item.key: item.value for item in items(cluster.home / "before-restore")}
    assert before[b"kept"] == b"2"
    kept, removed = cluster.shell("submit read kept", "submit read removed")
    assert (kept["value"], removed["value"]) == ("1", "1")


def test_the_last_step_removes_replicas_and_key(cluster: Cluster) -> None:
    assert "all is removed" in cluster.follow(block("tutorials/kubernetes.md", "undeploy.sh"))
    assert not cluster.pods()
    assert not cluster.kubectl("get", "secret", "raftudp-key", "--ignore-not-found")
