"""The deployment of the README and the tutorial: the script, the shell, logs and lost pods.

The tests share one cluster, and the last one removes it.
"""

import json
import re
import socket
from collections.abc import Callable, Iterator
from pathlib import Path

import pexpect
import pytest

from raftudp.diagnosis.failed_request import LEADER_MISSED_US
from tests.suites.integration.replicas import free_ports, time_s
from tests.suites.kubernetes.cluster import THREE, TIMEOUT_S, Cluster
from tests.suites.kubernetes.conftest import namespace
from tests.suites.kubernetes.followed_logs import FollowedLogs
from tests.suites.kubernetes.gateway import forwarded
from tests.suites.kubernetes.load import Load
from tests.suites.kubernetes.user import changed
from tests.suites.manual import block
from tests.suites.terminal_process import TerminalProcess

pytestmark = pytest.mark.timeout(1200)
PROMPT = "raftudp> "
Tell = Callable[[str], None]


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


@pytest.mark.parametrize("program", ["raftudp-shell", "sh"])
def test_a_session_at_a_terminal(cluster: Cluster, program: str) -> None:
    """With the released name of the shell: sh, cd /usr/local/bin, ./cliente."""
    words = ["-n", cluster.namespace, "exec", "c1", "-ti", "--", program]
    with TerminalProcess("kubectl", words, encoding="utf-8", timeout=TIMEOUT_S) as terminal:

        def type_until(keys: str, pattern: str) -> None:
            """Completion and `leader` wait only a second for the servers."""

            def output() -> str:
                terminal.sendline(keys)
                terminal.expect("\n")
                terminal.expect(PROMPT)
                return str(terminal.before)

            cluster.wait_for(pattern, output, lambda told: bool(re.search(pattern, told)))

        if program == "sh":
            terminal.expect(r"\$ ")
            terminal.sendline("cd /usr/local/bin")
            terminal.expect(r"\$ ")
            terminal.sendline("./cliente")
        terminal.expect(PROMPT)
        terminal.sendline("submit write typed 'by hand'")
        terminal.expect("done: typed")
        terminal.expect(PROMPT)
        type_until("lea\t", r"ss-\d is the leader, at ss-\d.ss-service")
        type_until("submit read typ\t", "by hand")
        terminal.sendline("exit")
        if program == "sh":
            terminal.expect(r"\$ ")
            terminal.sendline("exit")
        terminal.expect(pexpect.EOF)


def test_a_paste_ends_at_its_first_failure(cluster: Cluster) -> None:
    cluster.shell("put pasted/a kept")
    words = ["-n", cluster.namespace, "exec", "c1", "-ti", "--", "raftudp-shell", "--stop-on-error"]

    with TerminalProcess("kubectl", words, encoding="utf-8", timeout=TIMEOUT_S) as terminal:
        terminal.expect("Enter commands")
        terminal.send("export pasted/ --file /absent/keys\rdel --prefix pasted/ --yes\r")
        terminal.expect("stopped at the first failure")
        terminal.expect(pexpect.EOF)
        assert terminal.wait() == 1

    (answer,) = cluster.shell("get pasted/a")
    assert answer["found"]


def test_logs_in_the_client_pod_leads_to_kubectl(cluster: Cluster) -> None:
    told = cluster.follow("kubectl exec c1 -- raftudp-shell -c 'logs ss-0' 2>&1", check=False)

    assert "'kubectl logs ss-0'" in told


def test_the_log_has_json_lines_without_data(cluster: Cluster) -> None:
    """Each line has an event, a level and a time. None has a key or a value."""
    cluster.shell("submit write never-told unspeakable")
    for name in cluster.pods():
        text = cluster.kubectl("logs", name)
        lines = [json.loads(line) for line in text.splitlines()]
        assert all({"event", "level", "timestamp", "server"} <= line.keys() for line in lines)
        assert "started" in {line["event"] for line in lines}
        assert "unspeakable" not in text
        assert "never-told" not in text


def test_status_and_logs_show_all_replicas(cluster: Cluster) -> None:
    cluster.follow_until(" leader ", block("guides/operate/monitor.md", "raftudp status"))
    told = cluster.follow(block("guides/operate/monitor.md", "kubectl logs"))
    cluster.follow(block("guides/use/inspect-cluster.md", "kubectl logs"))
    read = cluster.follow(block("guides/operate/monitor.md", "logs --kubernetes"))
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


def early_log(cluster: Cluster, name: str) -> str:
    """What a replica logged before it could know that another one is silent."""
    lines = cluster.kubectl("logs", name).splitlines()
    end_s = time_s(json.loads(lines[0])) + 0.8 * LEADER_MISSED_US / 1e6
    return "\n".join(line for line in lines if time_s(json.loads(line)) < end_s)


def test_a_deleted_pod_returns(cluster: Cluster, tmp_path: Path, tell: Tell) -> None:
    """A follower, then the leader. Each gets its data back, and the others keep their instances.

    Then a container is killed. One `raftudp logs` shows all of that.
    """
    with Load(cluster, tmp_path / "deleted") as load, FollowedLogs(cluster) as logs:
        logs.wait_for(*(f"{name}  .* is ready" for name in THREE))
        for choose in (cluster.follower, cluster.leader):
            before = cluster.instance_ids()
            name = choose()
            cluster.delete(name)
            after = cluster.instance_ids()
            assert {n for n in THREE if before[n] != after[n]} == {name}
            assert not re.search(r'"what_to_do": "[Ss]tart ss-', early_log(cluster, name))
            logs.wait_for(
                f"{name}  Kubernetes: The pod is deleted",
                f"{name}  .* told to stop",
                f"{name}  Kubernetes: A new pod",
                f"{name}  Kubernetes: The pod is ready. Ready pods: 3 of 3",
            )
        killed = cluster.follower()
        cluster.signal(killed, "KILL")
        logs.wait_for(
            f"{killed}  Kubernetes: The container ended with exit code 137",
            f"{killed}  (?!Kubernetes).* is ready",
        )
        cluster.wait_for_voters(*THREE)
        cluster.ready_pods()
    tell(load.check())


def test_the_last_step_removes_replicas_and_key(cluster: Cluster) -> None:
    assert "all is removed" in cluster.follow(block("tutorials/kubernetes.md", "undeploy.sh"))
    assert not cluster.pods()
    assert not cluster.kubectl("get", "secret", "raftudp-key", "--ignore-not-found")
