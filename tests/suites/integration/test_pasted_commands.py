"""Commands that messages suggest are copied from a narrow terminal, and pasted into `sh`."""

import operator
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pexpect
import pytest

from raftudp import Client
from raftudp.client.coroutines import run_blocking
from raftudp.client.methods import survey
from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.places import Places
from raftudp.diagnosis.scaled_down import with_missing_pods
from raftudp.feature_level import FLOOR, LEVEL_SUPPORTED
from tests.suites.integration.backup_commands import on
from tests.suites.integration.bank_example import BANK
from tests.suites.integration.blocked_restores import LARGE, blocked
from tests.suites.integration.cluster_status import wait_for, wait_for_voters
from tests.suites.integration.commands import COMMAND_TIMEOUT_S, places, raftudp, shell
from tests.suites.integration.released_version import CREATORS, released_source
from tests.suites.integration.replicas import (
    EXPIRING_S,
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    id_of,
    until_timeout,
    wait_until,
)
from tests.suites.terminal_process import TerminalProcess

pytestmark = pytest.mark.timeout(300)
KUBECTL = 'kubectl() {{ while [ "$1" != -- ]; do shift; done; shift; env {settings} "$@"; }}'
"""Runs the command of `kubectl exec` on this machine, with the settings that a pod has."""
ASKS_FOR_ID = "type the cluster ID"
ASKS_FOR_YES = "type yes to continue"
READERS = ["why", pytest.param("pod", marks=pytest.mark.release)]


@pytest.fixture
def real(tmp_path: Path) -> Iterator[RealCluster]:
    with RealCluster(tmp_path, 1) as running:
        yield running


@pytest.fixture
def client(real: RealCluster) -> Iterator[Client]:
    with real.client(timeout=TIMEOUT_S) as connected:
        yield connected


def command_in(message: str, words: str) -> str:
    """The first line that is a command with these words."""
    return next(
        line for line in message.splitlines() if re.match(f"(raftudp|kubectl) .*{words}", line)
    )


def pasted(cluster: RealCluster, command: str) -> TerminalProcess:
    """The terminal at which the command runs."""
    settings = f"RAFTUDP_SERVERS={cluster.servers} RAFTUDP_KEY_FILE=key"
    settings += f" RAFTUDP_MARKER={cluster.marker_file}"
    script = f"{KUBECTL.format(settings=settings)}\n{command.replace('BACKUP', 'backup')}"
    environment = clean_environment()
    environment["PATH"] = f"{Path(sys.executable).parent}:{environment['PATH']}"
    options = {"cwd": cluster.directory, "env": environment, "timeout": COMMAND_TIMEOUT_S}
    return TerminalProcess("sh", ["-c", script], encoding="utf-8", **options)


def paste(cluster: RealCluster, command: str) -> tuple[int, str]:
    """Run it at a terminal, and answer its question. Returns its status and its output."""
    with pasted(cluster, command) as terminal:
        if terminal.expect([pexpect.EOF, ASKS_FOR_ID]):
            assert "--resume" not in command, "it was confirmed before"
            terminal.sendline(id_of(cluster))
            terminal.expect(pexpect.EOF)
        return terminal.wait(), re.sub(r"\x1b\[[\d;?]*\w", "", terminal.before)


def confirm(cluster: RealCluster, command: str, question: str, answer: str) -> None:
    """Run it at a terminal. It must ask this question, and succeed after the answer."""
    with pasted(cluster, command) as terminal:
        assert terminal.expect([question, pexpect.EOF]) == 0, terminal.before

        terminal.sendline(answer)
        terminal.expect(pexpect.EOF)
        assert terminal.wait() == 0, terminal.before


def in_pod(cluster: RealCluster, *without_pod: str) -> str:
    """What `why` would print in a pod, if the StatefulSet had no pods for these servers."""
    pod = Places(str(cluster.marker_file), known_in_pod=tuple(cluster.addresses.items()))
    with cluster.client() as asking:
        timeout_s = TIMEOUT_S if cluster.running() == cluster.names else EXPIRING_S
        asked = Evidence(asking.status(timeout=timeout_s), pod)
        evidence = run_blocking(survey, asking, asked, operator.call)
    return str(diagnose_cluster(with_missing_pods(evidence, without_pod)))


def advised(cluster: RealCluster, reader: str, words: str) -> str:
    """Wait until the advice has a command with these words, and return that command."""
    for _ in until_timeout():
        told = advice(cluster, reader)
        if re.search(f"(?m)^(raftudp|kubectl) .*{words}", told):
            break
    print(told)
    return command_in(told, words)


def advice(cluster: RealCluster, reader: str) -> str:
    """What `status` or `why` prints at a terminal, what the log has, or what a pod would print."""
    if reader == "log":
        wait_until(lambda: cluster.lines("ss-0", "restore_interrupted"))
        return re.sub("[:;] ", "\n", cluster.lines("ss-0", "restore_interrupted")[-1]["what_to_do"])
    if reader == "pod":
        return in_pod(cluster)
    return paste(cluster, f"raftudp {reader} {' '.join(places(cluster))}")[1]


@pytest.mark.parametrize("reader", ["status", "log", "pod"])
def test_a_restore_is_finished_with_its_options(
    real: RealCluster, client: Client, file: str, reader: str
) -> None:
    """Pasted a second time, the command changes nothing."""
    with client.lease(600) as lease:
        client.put("leased", "", lease=lease.id)
        assert on(real, "backup", file).returncode == 0
    kept = "it's " + "long" * 1_000
    client.put(kept, "")
    client.put("added", "")
    with blocked(real, file, "--leases=none", f"--keep={kept}"):
        command = command_in(advice(real, reader), "restore")
        status, output = paste(real, command)
    assert status == 0, output
    assert [item.key.decode() for item in client.list()] == ["a", kept, "large"]
    client.put("added", "")
    assert paste(real, command)[0] == 1 and client.get("added")


def test_the_state_machine_is_still_left_out(tmp_path: Path) -> None:
    """The interrupted command had --keys-only."""
    (tmp_path / "bank.py").write_text(BANK)
    bank = RealCluster(tmp_path, 1, options=["--machine=bank:Bank"])
    path = str(tmp_path / "backup")
    bank.environment["PYTHONPATH"] = str(tmp_path)
    with bank, bank.client(timeout=TIMEOUT_S) as user:
        user.call("cash alice 1")
        assert on(bank, "backup", path).returncode == 0
        user.call("cash alice 1")
        user.put("large", LARGE)
        with blocked(bank, path, "--keys-only"):
            assert paste(bank, command_in(advice(bank, "why"), "restore"))[0] == 0
        assert (user.get("large"), user.ask("alice")) == (None, b"2")


def test_a_restore_is_given_up(real: RealCluster, client: Client, file: str) -> None:
    """Before that, a command without the options of the interrupted one gets a warning."""
    with blocked(real, file, "--leases=none", "--keep=b"):
        assert "it had --keep 'b' --leases none" in raftudp(real, "restore", file).stderr
        assert paste(real, command_in(advice(real, "why"), "--cancel"))[0] == 0
        assert client.compare_and_set("a", "later", "accepted")


@pytest.mark.usefixtures("file")
@pytest.mark.parametrize("reader", ["why", "pod"])
def test_the_first_command_after_a_total_loss_restores(real: RealCluster, reader: str) -> None:
    """So clients never see an empty store."""
    real.restart("ss-0")
    wait_until(lambda: "Total loss" in advice(real, "pod"))
    status, output = paste(real, command_in(advice(real, reader), ""))
    assert status == 0, output
    with real.client(timeout=TIMEOUT_S) as new:
        assert new.get("a").value == b"saved"


def test_commands_reach_the_cluster_that_was_named(real: RealCluster) -> None:
    """Those of `access`, and those that the shell suggests for a terminal."""

    def follow(done: subprocess.CompletedProcess[str]) -> str:
        status, output = paste(real, command_in(done.stderr, ""))
        assert status == 0, output
        return output

    add = ("access", "add", "reports", "--read=a")
    assert on(real, *add).returncode == 0
    rotated = follow(on(real, *add))
    assert "removed the older token" in paste(real, command_in(rotated, "--old"))[1]
    assert "colour" in follow(shell(real, "put colour red", "ls | grep red"))
    assert "ran" in follow(shell(real, "lease run echo ran"))


@pytest.mark.parametrize("reader", READERS)
def test_a_lost_cluster_is_replaced_by_an_empty_one(real: RealCluster, reader: str) -> None:
    lost = id_of(real)
    real.restart("ss-0")

    confirm(real, advised(real, reader, "init .*--after-total-loss"), ASKS_FOR_ID, lost)

    with real.client(timeout=TIMEOUT_S) as new:
        new.put("a", "1")
        assert new.cluster_id.hex() != lost


@pytest.mark.parametrize(
    ("reader", "loss"),
    [
        ("recover", "one of each"),
        pytest.param("why", "empty", marks=pytest.mark.release),
        pytest.param("why", "silent", marks=pytest.mark.release),
        pytest.param("pod", "empty", marks=pytest.mark.release),
        pytest.param("pod", "silent", marks=pytest.mark.release),
    ],
)
def test_a_lost_quorum_is_recovered(tmp_path: Path, reader: str, loss: str) -> None:
    """For silent servers the command is the last resort, which `why` or a refusal shows."""
    empty = {"empty": ["ss-1", "ss-2"], "silent": [], "one of each": ["ss-1"]}[loss]
    with RealCluster(tmp_path, 3) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        revision = client.put("a", "kept").revision
        wait_for(
            client, "a copy", lambda seen: "ss-0" in seen and seen["ss-0"].last_applied >= revision
        )

        cluster.kill("ss-1", "ss-2")
        cluster.start(*empty)

        words = "--from ss-0 --accept-data-loss"
        gone = "".join(f" --gone {name}" for name in ("ss-1", "ss-2") if name not in empty)
        if reader == "recover":
            command = command_in(raftudp(cluster, "recover", *words.split()).stderr, "recover")
        else:
            command = advised(cluster, reader, f"{words}{gone}\\s*$")
        assert command.endswith(words + gone)

        confirm(cluster, command, ASKS_FOR_ID, id_of(cluster))

        with cluster.client(timeout=TIMEOUT_S) as new:
            assert (new.get("a").value, new.epoch) == (b"kept", 2)


def test_a_member_without_a_pod_is_removed(tmp_path: Path) -> None:
    """Two members remain, so the command asks. The next command frees the name."""
    with RealCluster(tmp_path, 3) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        cluster.kill("ss-2")
        client.put("a", "1")
        for _ in until_timeout():
            told = in_pod(cluster, "ss-2")
            if "member remove" in told:
                break

        confirm(cluster, command_in(told, "member remove ss-2"), ASKS_FOR_YES, "yes")
        wait_for(
            client,
            "two members",
            lambda seen: {len(one.membership.members) for one in seen.values()} == {2},
        )

        status, output = paste(cluster, command_in(told, "member add ss-2"))
        assert status == 0, output

        cluster.start("ss-2")
        wait_for_voters(client, *cluster.names)


@pytest.mark.release
@pytest.mark.skipif(LEVEL_SUPPORTED == FLOOR, reason="this version has no level above the floor")
def test_the_level_is_raised_after_an_upgrade(tmp_path: Path) -> None:
    """The advice names no servers, so the command runs where the settings have them."""
    cluster = RealCluster(tmp_path, 1, disks={"ss-0": tmp_path / "data"})
    cluster.sources["ss-0"] = released_source(CREATORS[FLOOR])
    with cluster, cluster.client(timeout=TIMEOUT_S) as client:
        cluster.kill("ss-0")
        cluster.sources.clear()
        cluster.start("ss-0")
        client.put("a", "1")

        wait_until(lambda: "`raftudp level raise`" in " ".join(advice(cluster, "why").split()))
        confirm(cluster, "kubectl exec -ti c1 -- raftudp level raise", ASKS_FOR_YES, "yes")

        assert client.feature_level().level == LEVEL_SUPPORTED
