"""Lost data on real replicas: `forget`, `recover`, and the creation of a new cluster."""

import json
import re
import subprocess
from pathlib import Path

from tests.suites.integration.replicas import until_timeout
from tests.suites.integration.up_process import run_command, run_up, started_up


def told_by_log(directory: Path, words: str) -> str:
    """The latest command with these words that the log of ss-0 advises."""
    (log,) = directory.glob("raftudp-*/ss-0.log")
    return next(
        found[-1]
        for _ in until_timeout()
        if (found := re.findall(rf"(raftudp {words} .*?)\"", log.read_text()))
    )


class Session:
    """A running `raftudp up` that reads commands one at a time."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process

    def run(self, line: str, last: str) -> str:
        """Run a command, and return the line of its answer that matches `last`."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        self.process.stdin.write(f"{line}\n")
        self.process.stdin.flush()
        for answer in self.process.stdout:
            if re.search(last, answer):
                return answer
        raise AssertionError(f"{line!r} was never answered by {last!r}")


def test_a_lost_quorum_is_recovered_by_the_command_that_is_told(tmp_path: Path) -> None:
    """Two of three replicas lose their data.

    The suggested command can be pasted, and restores the service.
    """
    with started_up(tmp_path) as process:
        session = Session(process)
        session.run("submit write a 1", "done")
        session.run("forget ss-1 ss-2 --yes", "^recover ss-0$")
        command = told_by_log(tmp_path, "recover")
        refused = run_command(tmp_path, command)
        assert refused.returncode == 2
        (cluster_id,) = re.findall("--yes ([0-9a-f]{32})", refused.stderr)
        assert run_command(tmp_path, command, "--yes", "0" * 32).returncode == 2
        recovered = run_command(tmp_path, command, "--yes", cluster_id, "--json")
        assert recovered.returncode == 0, recovered.stderr
        assert json.loads(recovered.stdout)["epoch"] == 2
        assert json.loads(run_command(tmp_path, command, "--json").stdout)["is_new"] is False
        assert "a = 1" in session.run("submit read a", "^a ")


def test_a_lost_quorum_is_told_and_recovered_in_the_shell(tmp_path: Path) -> None:
    """Writes are refused with the reason. `recover` takes the cluster ID as its argument."""
    with started_up(tmp_path) as process:
        session = Session(process)
        session.run("submit write a 1", "done")
        survivor = session.run("forget ss-0 ss-2 --yes", "^recover ")
        assert survivor == "recover ss-1\n"
        assert process.stderr is not None
        process.stdin.write("submit write b 2\nrecover ss-1\n")
        process.stdin.flush()
        refused = wanted = ""
        for line in process.stderr:
            refused = line if "Quorum lost" in line else refused
            if line.startswith("recover ss-1 --yes "):
                wanted = line.strip()
                break
        assert "not done" in refused
        session.run(wanted, "was recovered from ss-1, in recovery epoch 2")
        assert "a = 1" in session.run("submit read a", "^a ")


def test_a_total_loss_is_told_and_founded_anew(tmp_path: Path) -> None:
    """No cluster is created by itself. The suggested command creates one."""
    with started_up(tmp_path) as process:
        session = Session(process)
        session.run("submit write a 1", "done")
        session.run("forget ss-0 ss-1 ss-2 --yes", "^init$")
        session.run("init --yes", "^cluster .* was created$")
        session.run("submit read a", "^a is absent$")
        session.run("submit write a 2", "^done: a = 2 ")


def test_a_shell_continues_with_a_cluster_that_another_command_created(tmp_path: Path) -> None:
    """It says that the old one was replaced. The command is that of a replica's log."""
    with started_up(tmp_path) as process:
        session = Session(process)
        session.run("submit write a 1", "done")
        session.run("forget ss-0 ss-1 ss-2 --yes", "^init$")
        command = told_by_log(tmp_path, "init .* --after-total-loss")
        plain, _, cluster_id = command.rpartition(" --after-total-loss ")
        lost = run_command(tmp_path, plain)
        assert lost.returncode == 1
        assert "Total loss: " in lost.stderr
        founded = run_command(tmp_path, command, "--yes", cluster_id, "--json")
        assert founded.returncode == 0, founded.stderr
        assert json.loads(founded.stdout)["cluster_id"] != cluster_id
        assert process.stdin is not None
        assert process.stderr is not None
        process.stdin.write("submit read a\n")
        process.stdin.flush()
        replaced = next(line for line in process.stderr if "the cluster was replaced" in line)
        assert cluster_id in replaced
        session.run("submit read a", "^a is absent$")


def test_a_member_is_removed_and_comes_back(tmp_path: Path) -> None:
    """`members` shows both changes."""
    lines = ["member remove ss-2 --yes", "members", "member add ss-2", "members"]
    done = run_up(tmp_path, "--json", commands="\n".join(lines) + "\n")
    assert done.returncode == 0, done.stderr
    objects = [json.loads(line) for line in done.stdout.splitlines()]
    assert objects[0] == {"operation": "member remove", "name": "ss-2", "outcome": "done"}
    voters = [each["name"] for each in objects[1:] if each.get("voter")]
    assert voters[:2] == ["ss-0", "ss-1"]
    assert {"operation": "member add", "name": "ss-2", "outcome": "done"} in objects
