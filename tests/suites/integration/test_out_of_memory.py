"""MemoryError in a user's state machine ends no replica."""

import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pexpect
import pytest

from raftudp import Client, NotDone
from raftudp.diagnosis.figures import measurements_of
from raftudp.operations.local.local_cluster import processes_of
from raftudp.testing import LocalCluster
from tests.suites.terminal_process import TerminalProcess

pytestmark = pytest.mark.usefixtures("real_commands")

PAD = """
import os, sys

class Pad:
    version = 1
    def __init__(self): self.count = 0
    def apply(self, command):
        self.count += 1
        name = sys.argv[sys.argv.index("--name") + 1]
        if command.startswith(b"huge") or (command == b"big" and os.path.exists(f"small-{name}")):
            "".ljust(99999999999999999)
        return b"%d" % self.count
    def read(self, query): return (b"%d" % self.count).ljust(int(query))
    def save(self): return b"%d" % self.count
    def load(self, data): self.count = int(data)
"""


@pytest.fixture(autouse=True)
def pad(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The working directory has pad.py. A file `small-NAME` there takes memory from a replica."""
    (tmp_path / "pad.py").write_text(PAD)
    monkeypatch.chdir(tmp_path)


def wait_for(condition: Callable[[], object]) -> None:
    """Wait for at most a minute."""
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def stopped_at(cluster: LocalCluster, client: Client) -> int:
    """Wait until a replica reports that it has stopped, and return the index."""
    found: list[int] = []

    def ask() -> list[int]:
        answers = client.ask_diagnosis(cluster.addresses.values()).values()
        stopped = (measurements_of(answer).stopped_machine for answer in answers)
        found.extend(one.stopped_at for one in stopped if one)
        return found

    wait_for(ask)
    return found[0]


def run(cluster: LocalCluster, *words: object) -> subprocess.CompletedProcess[str]:
    """Run a command of `raftudp`."""
    where = ["--servers", ",".join(cluster.addresses.values()), "--key-file", str(cluster.key_file)]
    command = [sys.executable, "-m", "raftudp", *map(str, words), *where]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def test_the_leader_skips_the_command_and_executes_the_others_once() -> None:
    """Also a command of several entries, and after a restart. One replica, so that no election on
    a busy machine takes the decision from the leader.
    """
    with LocalCluster(1, machine="pad:Pad", has_disks=True) as cluster:
        client = cluster.client(timeout=30)
        with ThreadPoolExecutor(10) as pool:
            commands = ["a", "huge", "b", "huge" * 1_000, "c"] * 4
            calls = [pool.submit(client.call, command) for command in commands]
        errors = [str(call.exception()) for call in calls if call.exception()]
        assert len(errors) == 8 and all("failed with MemoryError" in text for text in errors)
        assert sorted(int(call.result()) for call in calls if not call.exception()) == list(
            range(1, 13)
        )
        with pytest.raises(NotDone, match="MemoryError"):
            client.ask("99999999999999999")
        assert processes_of(cluster).failures() == {}
        cluster.kill("ss-0")
        cluster.start("ss-0")
        assert client.ask("0") == b"12"
        log = (cluster.directory / "ss-0.log").read_text()
        assert "Pad raised MemoryError on ss-0, for the command at index" in log
        assert "command_skipped" in log and "pad.py" in log


def test_a_replica_that_alone_lacks_memory_waits() -> None:
    """It skips nothing, and continues when there is memory."""
    with LocalCluster(machine="pad:Pad") as cluster, cluster.client(timeout=30) as client:
        assert client.call("big") == b"1"
        cluster.kill("ss-2")
        Path("small-ss-2").touch()
        cluster.start("ss-2")
        refused = run(cluster, "skip", stopped_at(cluster, client))
        assert refused.returncode == 1 and "is already applied on" in refused.stderr
        assert client.call("a") == b"2"
        Path("small-ss-2").unlink()
        cluster.wait_until_ready(timeout=90)
        assert processes_of(cluster).failures() == {}


def confirm_at_terminal(command: list[str], cluster_id: str) -> None:
    """Run an advised command, which must ask for the cluster ID and succeed."""
    with TerminalProcess(
        sys.executable, ["-m", *command], encoding="utf-8", timeout=60
    ) as terminal:
        terminal.expect("type the cluster ID")
        terminal.sendline(cluster_id)
        terminal.expect(pexpect.EOF)
        assert terminal.wait() == 0, terminal.before


@pytest.mark.parametrize("at_terminal", [False, pytest.param(True, marks=pytest.mark.release)])
def test_an_administrator_skips_a_command_of_an_earlier_term(*, at_terminal: bool) -> None:
    """The keys stay. A replica that has executed the command gets the data again."""
    with LocalCluster(machine="pad:Pad", has_disks=True) as cluster:
        client = cluster.client(timeout=30)
        assert [client.call("a"), client.call("big")] == [b"1", b"2"]
        revision = client.put("key", "kept").revision
        wait_for(
            lambda: all(r.answer and r.answer.last_applied >= revision for r in client.status())
        )
        cluster.pause("ss-2")
        processes_of(cluster).kill(["ss-0", "ss-1"])
        for name in ("ss-0", "ss-1"):
            Path(f"small-{name}").touch()
            cluster.start(name)
        index = stopped_at(cluster, client)
        why = " ".join(run(cluster, "why").stdout.split())
        assert "Pad" in why and f"index {index}" in why and " skip " in why
        assert "recover" not in why
        assert "no replica has stopped at" in run(cluster, "skip", index + 1).stderr
        asked = run(cluster, "skip", index)
        assert asked.returncode == 2 and "all later calls are lost" in " ".join(
            asked.stderr.split()
        )
        advised = client.explain().command.split()
        if at_terminal:
            confirm_at_terminal(advised, client.cluster_id.hex())
        else:
            pasted = [*advised, *asked.stderr.split()[-2:]]
            done = subprocess.run([sys.executable, "-m", *pasted], capture_output=True, check=False)
            assert done.returncode == 0, done.stderr
        assert client.ask("0") == b"1"
        assert client.compare_and_set("key", "kept", "new")
        cluster.resume("ss-2")
        wait_for(lambda: "an administrator skipped" in (cluster.directory / "ss-2.log").read_text())
        cluster.wait_until_ready()
        assert client.call("a") == b"2"
