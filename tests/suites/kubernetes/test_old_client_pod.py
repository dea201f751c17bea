"""The pod `c1` keeps its five names after a scale to three. Its advice must work as printed."""

import re
from collections.abc import Iterator

import pexpect
import pytest

from tests.suites.kubernetes.cluster import REGISTRY, SILENCE, TAG, THREE, TIMEOUT_S, Cluster
from tests.suites.kubernetes.conftest import namespace
from tests.suites.terminal_process import TerminalProcess

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]
LEFT = ("ss-3", "ss-4")


@pytest.fixture(scope="module")
def shrunk(images: None) -> Iterator[Cluster]:
    """Five replicas without volumes, of which two have left."""
    with namespace(made=True) as cluster:
        options = ("--no-build", "--registry", REGISTRY, "--tag", TAG, "--replicas", "5")
        cluster.script("deployCluster.sh", *options)
        cluster.wait_for_voters(*THREE, *LEFT)

        cluster.scale(3)
        cluster.wait_for_voters(*THREE)

        assert "ss-4=" in cluster.in_client("printenv", "RAFTUDP_SERVERS")
        yield cluster


def told_by(cluster: Cluster, command: str, text: str) -> str:
    """The output of `raftudp COMMAND` in the client's pod, once it has this text."""
    told = cluster.wait_for_output(text, "exec", "c1", "--", "raftudp", command)
    print(told)
    return told


def command_in(told: str, words: str) -> str:
    (line,) = re.findall(rf"(?m)^kubectl .*{words}.*$", told)
    return str(line)


def paste(cluster: Cluster, command: str, answer: str | None = None) -> str:
    """Run a command at a terminal. It must succeed, and ask exactly if there is an answer.

    Returns all its output.
    """

    def attempt() -> tuple[int, bool, str]:
        with TerminalProcess("sh", ["-c", command], encoding="utf-8", timeout=TIMEOUT_S) as process:
            has_asked = process.expect([pexpect.EOF, " to continue: "]) == 1
            told = str(process.before)
            if has_asked:
                process.sendline(answer or "")
                process.expect(pexpect.EOF)
                told += str(process.before)
            return process.wait(), has_asked, told

    status, has_asked, told = cluster.wait_for(
        "an answer of all servers", attempt, lambda end: end[0] != 1 or not SILENCE.search(end[2])
    )
    print(told)

    assert (status, has_asked) == (0, answer is not None), told
    return told


def names_that_left(told: str) -> list[str]:
    return [name for name in LEFT if name in told]


def test_servers_that_left_are_not_missed(shrunk: Cluster) -> None:
    assert not names_that_left(told_by(shrunk, "why", "all members answer"))
    assert not names_that_left(told_by(shrunk, "status", "leader"))


def test_a_removal_by_mistake_is_named_and_undone(shrunk: Cluster) -> None:
    remove = f"kubectl exec -n {shrunk.namespace} -ti c1 -- raftudp member remove ss-1"
    paste(shrunk, remove, "yes")

    told = told_by(shrunk, "why", "ss-1 was removed")
    assert not names_that_left(told)

    paste(shrunk, command_in(told, "member add ss-1"))
    shrunk.wait_for_voters(*THREE)


def test_a_recovery_needs_no_further_options(shrunk: Cluster) -> None:
    """Nobody must be declared gone, or be kept switched off."""
    cluster_id = shrunk.wait_for_voters(*THREE)["ss-0"]["cluster_id"]
    shrunk.shell("put kept yes")
    shrunk.wait_until_kept_by("ss-0")
    shrunk.ready_pods()

    shrunk.kill("ss-1", "ss-2")
    told = told_by(shrunk, "why", "has the newest copy")
    command = command_in(told, "raftudp recover")
    in_client = f"kubectl exec -n {shrunk.namespace} -ti c1 --"
    assert command == f"{in_client} raftudp recover --from ss-0 --accept-data-loss"

    done = paste(shrunk, command, cluster_id)
    assert "epoch 2" in done
    assert "switched off" not in done
    assert not names_that_left(done)

    shrunk.wait_for_voters(*THREE)
    assert shrunk.shell("get kept")[0]["value"] == "yes"

    assert not names_that_left(told)
