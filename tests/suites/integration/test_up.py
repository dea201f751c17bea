"""`raftudp up`: start, use and end of a local cluster."""

import json
import os
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from tests.child_programs import run_program
from tests.suites.integration.up_process import (
    DEADLINE_S,
    command,
    environment,
    files_left,
    replicas_of,
    run_up,
    started_up,
    wait_until_gone,
)


def wait_for_creation(process: subprocess.Popen[str]) -> list[int]:
    """Read the output until the cluster was created. Returns the processes of the replicas."""
    assert process.stderr is not None
    for line in process.stderr:
        if "until this ends" in line:
            break
    replicas = replicas_of(process.pid)
    assert len(replicas) == 3
    return replicas


def run_one_command(process: subprocess.Popen[str]) -> None:
    """Run one command. The shell then waits for the next one."""
    assert process.stdin is not None
    assert process.stdout is not None
    process.stdin.write("submit read a\n")
    process.stdin.flush()
    assert process.stdout.readline() == "a is absent\n"


def test_commands_of_the_command_line_as_json(tmp_path: Path) -> None:
    """-c and --json work as in raftudp-shell, and the exit status reports failures."""
    first = ("-c", "submit write a 1")
    second = ("-c", "submit compare a 2 3")
    done = run_up(tmp_path, "--json", *first, *second, "-c", "status")
    objects = [json.loads(line) for line in done.stdout.splitlines()]
    assert done.returncode == 1
    assert [found["outcome"] for found in objects[:2]] == ["done", "not done"]
    assert [found["name"] for found in objects[2:]] == ["ss-0", "ss-1", "ss-2"]


def test_a_stopped_replica_is_started_empty(tmp_path: Path) -> None:
    """`stop` ends a real process, and the others continue. `start` restarts it without data."""
    commands = "submit write a 1\nstop ss-0\nstatus ss-0\nstart ss-0\nsubmit read a\nstop ss-0\n"
    done = run_up(tmp_path, "--json", commands=commands)
    written, stopped, status, started, read, stopped_again = map(
        json.loads, done.stdout.splitlines()
    )
    assert stopped == stopped_again == {"operation": "stop", "name": "ss-0", "outcome": "done"}
    assert list(status) == ["name", "error"]
    assert started["outcome"] == "done"
    assert (read["value"], read["revision"]) == ("1", written["revision"])
    assert done.returncode == 1


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
@pytest.mark.parametrize("options", [(), ("--no-shell",)])
def test_a_signal_ends_everything(
    tmp_path: Path, number: signal.Signals, options: tuple[str, ...]
) -> None:
    """Ctrl-C, SIGTERM and SIGHUP leave no process and no file. The exit status is 0."""
    with started_up(tmp_path, *options) as process:
        replicas = wait_for_creation(process)
        if not options:
            run_one_command(process)
        process.send_signal(number)
        assert process.wait(DEADLINE_S) == 0
    assert wait_until_gone(replicas) == []
    assert files_left(tmp_path) == []


@pytest.mark.parametrize(("options", "status"), [((), 1), (("--no-shell",), 0)])
def test_a_signal_at_the_start_ends_everything(
    tmp_path: Path, options: tuple[str, ...], status: int
) -> None:
    """If commands were given but did not run, this is reported."""
    with started_up(tmp_path, *options) as process:
        while not (replicas := replicas_of(process.pid)):
            assert process.poll() is None
        process.terminate()
        _, err = process.communicate(timeout=DEADLINE_S)
    assert process.returncode == status
    assert ("interrupted before the shell was ready" in err) == bool(status)
    assert wait_until_gone(replicas) == []
    assert files_left(tmp_path) == []


def test_end_of_input_ends_everything(tmp_path: Path) -> None:
    """The same applies to a closed pipe."""
    with started_up(tmp_path) as process:
        replicas = wait_for_creation(process)
        assert process.stdin is not None
        process.stdin.close()
        assert process.wait(DEADLINE_S) == 0
    assert wait_until_gone(replicas) == []
    assert files_left(tmp_path) == []


def test_kill_9_leaves_no_replica_and_its_files_not_for_long(tmp_path: Path) -> None:
    """No replica may outlive `raftudp up`, not even a suspended one.

    The next run removes the files of a killed one, but not those of a running one.
    """
    with started_up(tmp_path, "--no-shell") as process:
        replicas = wait_for_creation(process)
        os.kill(replicas[0], signal.SIGSTOP)
        process.kill()
        process.wait(DEADLINE_S)
    assert wait_until_gone(replicas) == []
    (left,) = files_left(tmp_path)
    with started_up(tmp_path, "--no-shell") as other:
        wait_for_creation(other)
        (in_use,) = files_left(tmp_path)
        done = run_up(tmp_path)
        assert (done.returncode, done.stdout) == (0, "")
        assert files_left(tmp_path) == [in_use] != [left]
        other.terminate()
        assert other.wait(DEADLINE_S) == 0
    assert files_left(tmp_path) == []


def test_a_replica_that_died_is_told_and_its_log_kept(tmp_path: Path) -> None:
    """The log of a crashed replica is kept, so that it can be read."""
    with started_up(tmp_path) as process:
        replicas = wait_for_creation(process)
        os.kill(replicas[0], signal.SIGKILL)
        assert wait_until_gone(replicas[:1]) == []
        out, err = process.communicate("submit write a 1\n", timeout=DEADLINE_S)
    assert process.returncode == 0, err
    assert out.startswith("done: ")
    assert "was killed (signal 9)" in err
    (left,) = files_left(tmp_path)
    assert {path.suffix for path in (tmp_path / left).iterdir()} == {".log", ".jsonl", ".lock"}


def test_a_port_in_use_is_named(tmp_path: Path) -> None:
    """The error names the port and the option. No process or file is left behind."""
    with socket.socket(type=socket.SOCK_DGRAM) as taken:
        taken.bind(("127.0.0.1", 0))
        port = taken.getsockname()[1]
        done = run_up(tmp_path, "--base-port", str(port), "--replicas", "1")
    assert done.returncode == 2
    assert f"UDP port {port} of 127.0.0.1" in done.stderr
    assert "--base-port" in done.stderr
    assert files_left(tmp_path) == []


def test_settings_of_the_environment_do_not_reach_the_replicas(tmp_path: Path) -> None:
    """With RAFTUDP_HTTP, for example, all replicas would have the same port."""
    done = run_program(
        command("--json"),
        input="submit read a\n",
        env={**environment(tmp_path), "RAFTUDP_HTTP": "127.0.0.1:1", "RAFTUDP_NAME": "nobody"},
        timeout=DEADLINE_S,
    )
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout)["found"] is False


def test_a_lost_quorum_is_recovered_in_the_shell(tmp_path: Path) -> None:
    """Stopped replicas without disks count as gone. `init` keeps a cluster that has data."""
    with started_up(tmp_path, "--gateway-port", "0", "--json") as process:
        assert process.stdin is not None and process.stdout is not None
        process.stdin.write("init\n")
        process.stdin.flush()
        created = json.loads(process.stdout.readline())
        assert not created["is_new"]
        lines = ["put a 1", "compare", "stop ss-1 ss-2 --yes"]
        lines += [f"recover ss-0 --yes {created['cluster_id']}", "get a"]
        out, err = process.communicate("\n".join(lines), timeout=DEADLINE_S)
    assert process.returncode == 0, err
    assert json.loads(out.splitlines()[-1])["value"] == "1"


def test_without_a_shell_a_dead_replica_is_reported_at_once(tmp_path: Path) -> None:
    """With its log."""
    with started_up(tmp_path, "--gateway-port", "0", "--no-shell") as process:
        os.kill(wait_for_creation(process)[0], signal.SIGKILL)
        assert process.stderr is not None
        line = next(line for line in process.stderr if "was killed (signal 9)" in line)
        assert Path(line.partition("its log is ")[2].strip()).exists()
