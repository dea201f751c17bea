"""A majority loses its data at the same time: what the replicas report, and the commands from
the manual that help.
"""

import re
import shlex
import subprocess
from pathlib import Path

import pexpect
import pytest

from tests.suites.kubernetes.cluster import SILENCE, THREE, TIMEOUT_S, Cluster, run
from tests.suites.kubernetes.gateway import forwarded
from tests.suites.kubernetes.user import changed
from tests.suites.manual import CodeBlock, block
from tests.suites.terminal_process import TerminalProcess

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]
FIVE = (*THREE, "ss-3", "ss-4")


def lose(cluster: Cluster, names: tuple[str, ...], state: str) -> None:
    """Kill pods, and wait until all report this state and none is Ready."""
    cluster.kill(*names)
    cluster.wait_for_state(state)
    cluster.wait_for_ready_count(0)


def refusal(cluster: Cluster, text: str, *words: str) -> str:
    """The output of a raftudp command that changes nothing, once it has this text.

    It gives another reason while a server is silent.
    """
    return cluster.wait_for_output(text, "exec", "c1", "--", "raftudp", *words)


def command_told(cluster: Cluster, program: str, *servers: str) -> list[str]:
    """The words of the command that `status` in the client's pod advises if all answer."""
    options = ("--servers", ",".join(f"{name}.ss-service:6000" for name in servers))
    told = cluster.wait_for(
        f"the advice to run {program}",
        lambda: cluster.in_client("raftudp-shell", *(options if servers else ()), "-c", "status"),
        lambda told: program in told and not re.search(r"(?m)^\S+ +no answer", told),
    )
    (line,) = (line for line in told.splitlines() if program in line)
    return line[line.index(program) :].split()


def in_pod(cluster: Cluster, commands: CodeBlock | str) -> list[str]:
    """The words that a `kubectl exec` of the manual runs in the pod."""
    return shlex.split(cluster.adapted(commands).partition(" -- ")[2])


def give(cluster: Cluster, words: list[str], cluster_id: str, pod: str = "c1") -> str:
    """Run the command at a terminal in a pod, where it asks for the cluster ID.

    Returns its output.
    """
    at_terminal = ["-n", cluster.namespace, "exec", pod, "-ti", "--", *words]

    def attempt() -> tuple[int | None, bool, str]:
        with TerminalProcess(
            "kubectl", at_terminal, encoding="utf-8", timeout=TIMEOUT_S
        ) as terminal:
            has_asked = terminal.expect(["type the cluster ID to continue: ", pexpect.EOF]) == 0
            if has_asked:
                terminal.sendline(cluster_id)
                terminal.expect(pexpect.EOF)
        return terminal.exitstatus, has_asked, str(terminal.before)

    status, has_asked, told = cluster.wait_for(
        "an answer of all servers", attempt, lambda end: end[0] != 1 or not SILENCE.search(end[2])
    )
    assert (status, has_asked) == (0, True), told
    return told


def test_a_lost_quorum_is_reported_and_recovered(cluster: Cluster) -> None:
    """Two of three lose their data.

    The third one reports it with the command that helps, and no deployment replaces it. When its
    pod is deleted, it waits. The command, run in a replica's pod, continues with its data. The pod
    ends when the others have the data.
    """
    seen = cluster.wait_for_voters(*THREE)
    cluster_id = seen["ss-0"]["cluster_id"]
    cluster.shell("submit write before-the-recovery yes")
    cluster.wait_until_kept_by("ss-0")
    lose(cluster, ("ss-1", "ss-2"), "quorum-lost")
    in_first = f"kubectl exec -n {cluster.namespace} -ti ss-0 --"
    advice = f"{in_first} raftudp recover --from ss-0 --accept-data-loss"
    assert "quorum-lost" in cluster.wait_for_output(advice, "logs", "ss-0")
    (refused,) = cluster.attempt("submit read before-the-recovery")
    assert "a majority of the members lost their data" in refused["error"]
    assert refused["error"].endswith("raftudp-shell -c status")
    refusal(cluster, "is empty", "recover", "--from", "ss-1", "--accept-data-loss")
    status = f"kubectl exec -n {cluster.namespace} -ti c1 -- raftudp-shell -c status"
    assert "total loss" not in refusal(cluster, status, "init")
    with pytest.raises(AssertionError, match="only 0 of 3 replicas are Ready"):
        cluster.script("deployCluster.sh", "--no-build")
    words = command_told(cluster, "raftudp recover")
    assert words == in_pod(cluster, block("guides/operate/recover.md", "recover --from raftudp-0"))
    before = cluster.pods()
    cluster.kubectl("delete", "pod", "ss-0", "--wait=false")
    cluster.wait_for_output("last_copy_is_to_stop", "logs", "ss-0")
    assert "epoch 2" in give(cluster, words, cluster_id, pod="ss-1")
    cluster.wait_until_replaced(before, "ss-0")
    after = cluster.wait_for_voters(*THREE)
    assert {line["cluster_id"] for line in after.values()} == {cluster_id}
    (read,) = cluster.shell("submit read before-the-recovery")
    assert read["value"] == "yes"
    cluster.kubectl("rollout", "status", "statefulset/ss", f"--timeout={TIMEOUT_S:.0f}s")


def test_a_pod_with_the_only_copy_says_why_it_stays(cluster: Cluster) -> None:
    """`kubectl describe` shows the reason, the command that helps, and the one that ends the
    pod. A backup from that pod brings the data back after the total loss.
    """
    lost = cluster.wait_for_voters(*THREE)["ss-0"]["cluster_id"]
    cluster.shell("put rescued yes")
    cluster.wait_until_kept_by("ss-0")
    before = cluster.ready_pods()
    cluster.kill("ss-1", "ss-2")
    cluster.wait_for_state("quorum-lost")
    cluster.kubectl("delete", "pod", "ss-0", "--wait=false")
    cluster.follow_until("raftudp recover", block("guides/kubernetes/repair.md", "shell -c status"))
    cluster.follow(block("guides/operate/recover.md", "> rescued"))
    told = cluster.follow_until("MayHoldOnlyCopy", block("guides/kubernetes/repair.md", "describe"))
    assert "raftudp recover --from ss-0" in told
    assert f"kubectl exec -n {cluster.namespace} ss-0 -- sh -c 'kill -9 -1'" in told
    # It kills its own container, so it may end with an error, or wait for an answer.
    kill = cluster.adapted(block("guides/kubernetes/repair.md", "kill -9"))
    killing = subprocess.Popen(shlex.split(kill))
    try:
        cluster.wait_until_recreated(before, "ss-0")
    finally:
        killing.kill()
        killing.wait()
    cluster.wait_for_state("total-loss")
    restore = block("guides/operate/recover.md", "restore - --after-total-loss")
    script = changed(restore, {"$id": lost, "monday": str(cluster.home / "rescued")})
    done = cluster.run_when_answered("sh", "-c", cluster.adapted(script))
    assert done.returncode == 0, done.stderr
    assert cluster.shell("get rescued")[0]["value"] == "yes"


def test_a_total_loss_is_reported_and_a_new_cluster_created(
    cluster: Cluster, tmp_path: Path
) -> None:
    """All replicas lose their data.

    They report it, are not Ready, and name the command, which works in the client's pod. The Job of
    the deployment would not do this by itself.
    """
    lost = cluster.wait_for_voters(*THREE)["ss-0"]["cluster_id"]
    cluster.shell("submit write before-the-loss yes")
    backup = tmp_path / "backup"
    run("sh", "-c", f"kubectl exec -n {cluster.namespace} c1 -- raftudp backup - > {backup}")
    lose(cluster, THREE, "total-loss")
    cluster.wait_for_output("init --after-total-loss", "logs", "ss-0")
    (refused,) = cluster.attempt("submit read before-the-loss")
    assert refused["error"]
    refusal(cluster, "Total loss", "init")
    words = command_told(cluster, "raftudp init")
    init = block("guides/operate/recover.md", "-- raftudp init")
    assert words == in_pod(cluster, changed(init, {"$id": lost}))
    told = give(cluster, words, lost)
    seen = cluster.wait_for_voters(*THREE)
    assert seen["ss-0"]["cluster_id"] != lost
    (read,) = cluster.shell("submit read before-the-loss")
    assert (read["outcome"], read["found"]) == ("done", False)
    (restore,) = re.findall(r"kubectl exec .* raftudp restore .*BACKUP", told)
    run("sh", "-c", restore.replace("BACKUP", str(backup)))
    with forwarded(cluster) as gateway:  # a client that has run since before the loss
        cluster.wait_for("the value", lambda: gateway.curl("keys/before-the-loss"), "yes".__eq__)
    cluster.kubectl("rollout", "status", "statefulset/ss", f"--timeout={TIMEOUT_S:.0f}s")


def test_the_first_members_are_lost(cluster: Cluster) -> None:
    """The cluster was scaled to five, and the three replicas from the settings lose their data.

    This is not reported as a total loss. With all names, the client's pod recovers the cluster from
    a server that joined later.
    """
    cluster.scale(5)
    seen = cluster.wait_for_voters(*FIVE)
    cluster_id = seen["ss-0"]["cluster_id"]
    cluster.shell("submit write held-by-the-later yes")
    for name in ("ss-3", "ss-4"):
        cluster.wait_until_kept_by(name)
    cluster.wait_for_output("ss-4", "get", "configmap", "raftudp-marker", "-o", "yaml")
    cluster.wait_for_output("ss-3", "get", "configmap", "raftudp-marker", "-o", "yaml")
    lose(cluster, THREE, "quorum-lost")
    # The marker has the later members, so both commands ask them too.
    assert "--servers lacks" in refusal(cluster, "This is no total loss: ss-", "init")
    after_loss = ("init", "--after-total-loss", cluster_id, "--yes", cluster_id)
    refusal(cluster, "This is no total loss: ss-", *after_loss)
    cluster.follow_until("\nss-3 ", block("guides/operate/recover.md", "raftudp-shell --servers"))
    words = command_told(cluster, "raftudp recover", *FIVE)
    survivor = words[words.index("--from") + 1]
    assert survivor in ("ss-3", "ss-4")
    command = rf"-- raftudp recover --servers (\S+) --from {survivor} --accept-data-loss"
    logged = cluster.wait_for(
        "the advice", lambda: re.findall(command, cluster.kubectl("logs", survivor)), bool
    )
    place = f"ss-service.{cluster.namespace}.svc:6000"
    assert all(f"{name}={name}.{place}" in logged[-1] for name in FIVE)
    give(cluster, words, cluster_id)
    cluster.wait_for_voters(*FIVE)
    (read,) = cluster.shell("submit read held-by-the-later")
    assert read["value"] == "yes"
    cluster.scale(3)
    cluster.wait_for_voters(*THREE)
