"""Commands that messages suggest are copied from a narrow terminal, and pasted into `sh`."""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pexpect
import pytest

from raftudp import Client
from raftudp.client.inspection.explanation import gather
from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.places import Places
from tests.suites.integration.backup_commands import on
from tests.suites.integration.bank_example import BANK
from tests.suites.integration.blocked_restores import LARGE, blocked
from tests.suites.integration.commands import COMMAND_TIMEOUT_S, places, raftudp, shell
from tests.suites.integration.replicas import (
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    id_of,
    wait_until,
)
from tests.suites.terminal_process import TerminalProcess

pytestmark = pytest.mark.timeout(300)
KUBECTL = 'kubectl() {{ while [ "$1" != -- ]; do shift; done; shift; env {settings} "$@"; }}'
"""Runs the command of `kubectl exec` on this machine, with the settings that a pod has."""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[RealCluster]:
    with RealCluster(tmp_path, 1) as running:
        yield running


@pytest.fixture
def client(cluster: RealCluster) -> Iterator[Client]:
    with cluster.client(timeout=TIMEOUT_S) as connected:
        yield connected


def command_in(message: str, words: str) -> str:
    """The first line that is a command with these words."""
    return next(
        line for line in message.splitlines() if re.match(f"(raftudp|kubectl) .*{words}", line)
    )


def paste(cluster: RealCluster, command: str) -> tuple[int, str]:
    """Run it at a terminal, and answer its question. Returns its status and its output."""
    settings = f"RAFTUDP_SERVERS={cluster.servers} RAFTUDP_KEY_FILE=key"
    settings += f" RAFTUDP_MARKER={cluster.marker_file}"
    script = f"{KUBECTL.format(settings=settings)}\n{command.replace('BACKUP', 'backup')}"
    environment = clean_environment()
    environment["PATH"] = f"{Path(sys.executable).parent}:{environment['PATH']}"
    options = {"cwd": cluster.directory, "env": environment, "timeout": COMMAND_TIMEOUT_S}
    with TerminalProcess("sh", ["-c", script], encoding="utf-8", **options) as terminal:
        if terminal.expect([pexpect.EOF, "type the cluster ID"]):
            assert "--resume" not in command, "it was confirmed before"
            terminal.sendline(id_of(cluster))
            terminal.expect(pexpect.EOF)
        return terminal.wait(), re.sub(r"\x1b\[[\d;?]*\w", "", terminal.before)


def advice(cluster: RealCluster, reader: str) -> str:
    """What `status` or `why` prints at a terminal, what the log has, or what a pod would print."""
    if reader == "log":
        wait_until(lambda: cluster.lines("ss-0", "restore_interrupted"))
        return re.sub("[:;] ", "\n", cluster.lines("ss-0", "restore_interrupted")[-1]["what_to_do"])
    if reader == "pod":
        pod = Places(str(cluster.marker_file), known_in_pod=tuple(cluster.addresses.items()))
        with cluster.client() as asking:
            return str(diagnose_cluster(gather(asking, asking.status(timeout=TIMEOUT_S), pod)))
    return paste(cluster, f"raftudp {reader} {' '.join(places(cluster))}")[1]


@pytest.mark.parametrize("reader", ["status", "log", "pod"])
def test_a_restore_is_finished_with_its_options(
    cluster: RealCluster, client: Client, file: str, reader: str
) -> None:
    """Pasted a second time, the command changes nothing."""
    with client.lease(600) as lease:
        client.put("leased", "", lease=lease.id)
        assert on(cluster, "backup", file).returncode == 0
    kept = "it's " + "long" * 1_000
    client.put(kept, "")
    client.put("added", "")
    with blocked(cluster, file, "--leases=none", f"--keep={kept}"):
        command = command_in(advice(cluster, reader), "restore")
        status, output = paste(cluster, command)
    assert status == 0, output
    assert [item.key.decode() for item in client.list()] == ["a", kept, "large"]
    client.put("added", "")
    assert paste(cluster, command)[0] == 1 and client.get("added")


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


def test_a_restore_is_given_up(cluster: RealCluster, client: Client, file: str) -> None:
    """Before that, a command without the options of the interrupted one gets a warning."""
    with blocked(cluster, file, "--leases=none", "--keep=b"):
        assert "it had --keep 'b' --leases none" in raftudp(cluster, "restore", file).stderr
        assert paste(cluster, command_in(advice(cluster, "why"), "--cancel"))[0] == 0
        assert client.compare_and_set("a", "later", "accepted")


@pytest.mark.usefixtures("file")
@pytest.mark.parametrize("reader", ["why", "pod"])
def test_the_first_command_after_a_total_loss_restores(cluster: RealCluster, reader: str) -> None:
    """So clients never see an empty store."""
    cluster.kill("ss-0")
    cluster.start("ss-0")
    wait_until(lambda: "Total loss" in advice(cluster, "pod"))
    status, output = paste(cluster, command_in(advice(cluster, reader), ""))
    assert status == 0, output
    with cluster.client(timeout=TIMEOUT_S) as new:
        assert new.get("a").value == b"saved"


def test_commands_reach_the_cluster_that_was_named(cluster: RealCluster) -> None:
    """Those of `access`, and those that the shell suggests for a terminal."""

    def follow(done: subprocess.CompletedProcess[str]) -> str:
        status, output = paste(cluster, command_in(done.stderr, ""))
        assert status == 0, output
        return output

    add = ("access", "add", "reports", "--read=a")
    assert on(cluster, *add).returncode == 0
    rotated = follow(on(cluster, *add))
    assert "removed the older token" in paste(cluster, command_in(rotated, "--old"))[1]
    assert "colour" in follow(shell(cluster, "put colour red", "ls | grep red"))
    assert "ran" in follow(shell(cluster, "lease run echo ran"))
