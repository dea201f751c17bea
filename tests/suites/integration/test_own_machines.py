"""The bank of the manual, exactly as it stands there, on real replicas."""

import subprocess
import sys
import time
from pathlib import Path
from unittest.mock import patch

import pytest

from raftudp import LocalCluster, NotDone, RaftudpError
from raftudp.client.session.request_transport import RequestTransport
from raftudp.formats.wire.admin_messages import ChallengeRequest
from raftudp.formats.wire.client_messages import Write
from raftudp.operations.local.local_cluster import processes_of
from tests.child_programs import run_program
from tests.suites.integration.bank_example import BANK, USAGE
from tests.suites.integration.commands import call
from tests.suites.integration.replicas import wait_until
from tests.suites.integration.up_process import run_up


@pytest.fixture(autouse=True)
def bank(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The working directory has bank.py."""
    (tmp_path / "bank.py").write_text(BANK)
    monkeypatch.chdir(tmp_path)


def test_the_example_prints_what_its_comments_say() -> None:
    """The program of the manual, except for the port."""
    with LocalCluster(machine="bank:Bank", directory="data") as cluster:
        program = USAGE.replace("127.0.0.1:6000", cluster.addresses["ss-0"])
        ended = run_program([sys.executable, "-c", program])
    assert (ended.stderr, ended.stdout) == ("", "b'30'\nb'70'\nalice has only 70\n")


def test_each_transfer_runs_once_while_the_leader_is_killed() -> None:
    """Also after all replicas were killed, because they have disks."""
    with (
        LocalCluster(machine="bank:Bank", has_disks=True) as cluster,
        cluster.client(timeout=30) as client,
    ):
        client.call("cash alice 1000")
        killed = cluster.leader()
        for number in range(1, 101):
            if number == 50:
                cluster.kill(killed)
            assert client.call("alice bob 1") == b"%d" % number
        for name in cluster.names:
            cluster.kill(name)
        for name in cluster.names:
            cluster.start(name)
        assert client.ask("alice") == b"900"
        assert client.call("alice bob 1") == b"101"


def requests_of_a_first_call(cluster: LocalCluster) -> set[type]:
    """The kinds of messages that a new client sends for a call."""
    spy = patch.object(RequestTransport, "send", autospec=True, side_effect=RequestTransport.send)
    with spy as send, cluster.client(timeout=30) as client:
        client.call("cash alice 1")
    return {type(sent.args[2]) for sent in send.call_args_list} & {ChallengeRequest, Write}


def test_a_client_asks_for_the_machine_only_if_the_log_does_not_use_it(tmp_path: Path) -> None:
    """That is so in a new cluster, and after an update of the class."""
    with LocalCluster(1, machine="bank:Bank", has_disks=True) as cluster:
        assert requests_of_a_first_call(cluster) == {ChallengeRequest, Write}
        assert requests_of_a_first_call(cluster) == {Write}
        cluster.kill("ss-0")
        update = "version = 2\n    def use_version(self, version): pass"
        (tmp_path / "bank.py").write_text(BANK.replace("version = 1", update))
        cluster.start("ss-0")
        assert requests_of_a_first_call(cluster) == {ChallengeRequest, Write}


def test_a_replica_without_the_class_ends_and_says_why() -> None:
    """It gets the data of the others, and does not apply what it can't execute."""
    with LocalCluster(machine="bank:Bank") as cluster, cluster.client(timeout=30) as client:
        client.call("cash alice 100")
        cluster.kill("ss-2")
        processes_of(cluster).machine = None
        processes_of(cluster).start("ss-2")
        assert processes_of(cluster).wait_until_ended("ss-2", 30)
        assert processes_of(cluster).failures()["ss-2"] == 2
        log = (cluster.directory / "ss-2.log").read_text()
        assert "this replica has none. Start it with --machine" in log
        assert "Traceback" not in log
        assert client.call("cash alice 100") == b"200"


def test_up_without_the_class_says_why(tmp_path: Path) -> None:
    """The directory is of an older version, which did not store the name of the class. Nothing
    advises to start the replicas again.
    """
    data = tmp_path / "data"
    with (
        LocalCluster(directory=data, has_disks=True, machine="bank:Bank") as cluster,
        cluster.client(timeout=30) as client,
    ):
        client.call("cash alice 100")
    (data / "cluster").write_text('{"format": 1, "replicas": 3, "base_port": 6000}')
    done = run_up(tmp_path, "--data-directory", str(data), "--keep-going", commands="status\nwhy\n")
    assert "this replica has none. Start it with --machine" in " ".join(done.stderr.split())
    assert "Next, run:\nstart " not in done.stdout


def test_without_a_class_there_are_no_calls() -> None:
    """The error names the option."""
    with LocalCluster(replicas=1) as cluster, cluster.client() as client:
        with pytest.raises(NotDone, match="ss-0 runs no state machine: start all replicas with"):
            client.call("cash alice 100")
        with pytest.raises(NotDone, match="ss-0 runs no state machine"):
            client.ask("alice")


def test_a_wrong_name_is_reported() -> None:
    """By the replica, whose last lines are in the error."""
    with pytest.raises(RaftudpError, match=r"--machine: bank:Banc: .*bank\.py has no class Banc"):
        LocalCluster(machine="bank:Banc", replicas=1).__enter__()


DICE = """
from random import random
from bank import Bank

class Dice(Bank):
    def read(self, query): return repr(self.balances).encode()
    def apply(self, command):
        self.balances["dice"] = random()
        return b""
"""


def test_a_machine_that_is_not_deterministic_is_reported(tmp_path: Path) -> None:
    """The results are the same, and the states differ."""
    (tmp_path / "dice.py").write_text(DICE)
    with LocalCluster(machine="dice:Dice") as cluster, cluster.client(timeout=30) as client:
        deadline = time.monotonic() + 60
        logs = [cluster.directory / f"{name}.log" for name in cluster.names]
        while not any("machine_differs" in log.read_text() for log in logs):
            assert time.monotonic() < deadline
            client.call("")
            time.sleep(0.1)
        assert client.compare().equal is False


BROKEN = """
from bank import Bank

class Broken(Bank):
    def read(self, query): return 1 / 0
"""


def test_an_exception_of_a_machine_is_logged(tmp_path: Path) -> None:
    """With its traceback. The replica continues."""
    (tmp_path / "broken.py").write_text(BROKEN)
    with LocalCluster(1, machine="broken:Broken") as cluster, cluster.client(timeout=30) as client:
        client.call("cash alice 1")
        with pytest.raises(NotDone, match="ZeroDivisionError"):
            client.ask("alice")
        assert client.call("cash alice 1") == b"2"
        log = cluster.directory / "ss-0.log"
        wait_until(lambda: "machine_failed" in log.read_text())
        assert "broken.py" in log.read_text()


def test_a_backup_has_the_state_of_the_machine(tmp_path: Path) -> None:
    """It is restored into a new cluster, and into one with other data after a confirmation."""

    def run(cluster: LocalCluster, *words: str) -> subprocess.CompletedProcess[str]:
        servers = ",".join(map("=".join, cluster.addresses.items()))
        return call(*words, "--servers", servers, "--key-file", cluster.key_file)

    def restore(cluster: LocalCluster, *more: str) -> subprocess.CompletedProcess[str]:
        return run(cluster, "restore", "saved", f"--marker={cluster.marker_file}", *more)

    with LocalCluster(1, machine="bank:Bank") as old, old.client(timeout=30) as client:
        client.put("a", "1")
        client.call("cash alice 100")
        made = run(old, "backup", "saved")
        assert made.returncode == 0, made.stderr
    with LocalCluster(machine="bank:Bank") as new, new.client(timeout=30) as client:
        assert restore(new).returncode == 0
        assert client.ask("alice") == b"100"
        client.call("alice bob 30")
        refused = restore(new)
        assert "replace the state of the state machine Bank" in refused.stderr
        assert client.ask("alice") == b"70"
        command = refused.stderr.split()[-2:]
        assert restore(new, *command).returncode == 0, command
        assert client.ask("alice") == b"100"
