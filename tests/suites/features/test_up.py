"""`raftudp up`, as in the README."""

import subprocess
from pathlib import Path

import pytest

from tests.child_programs import run_program
from tests.suites.integration.http_gateway.callers import Http
from tests.suites.integration.up_process import (
    DEADLINE_S,
    command,
    environment,
    files_left,
    run_up,
    started_up,
)

pytestmark = pytest.mark.usefixtures("real_commands")


@pytest.mark.every_python
def test_etcd_s_api_is_open_and_has_the_same_keys(tmp_path: Path) -> None:
    """`up` says so. A second one does not start on the same port."""
    with started_up(tmp_path, "--etcd-port", "0") as process:
        assert process.stderr is not None
        line = next(line for line in process.stderr if line.startswith("etcd's API"))
        assert "All users of this machine" in line
        port = int(line.split(":")[3].partition(",")[0])
        assert Http(port)("POST /v3/kv/put", {"key": "YQ==", "value": "MQ=="}).status == 200
        second = run_up(tmp_path, "--etcd-port", str(port))
        assert second.returncode == 2 and f"port {port} is not free" in second.stderr
        out, _ = process.communicate("get a --raw\n", timeout=DEADLINE_S)
    assert (out.strip(), process.returncode) == ("1", 0)


def test_a_pipeline(tmp_path: Path) -> None:
    """The example of the README: write, read, status, and exit status 0."""
    done = run_up(tmp_path, commands="submit write a 1\nsubmit read a\nstatus\nexit\n")
    lines = done.stdout.splitlines()
    assert done.returncode == 0, done.stderr
    assert lines[0].startswith("done: a = 1  (revision ")
    assert lines[1].startswith("a = 1  (revision ")
    assert lines[2].split() == [
        "NAME",
        "ROLE",
        "TERM",
        "COMMIT",
        "APPLIED",
        "LAG",
        "LEADER",
        "STATE",
        "UP",
    ]
    assert sorted(line.split()[1] for line in lines[3:]) == ["follower", "follower", "leader"]
    assert "was created" in done.stderr
    assert files_left(tmp_path) == []
    assert "--no-shell" not in done.stderr


@pytest.mark.parametrize(
    ("ending", "status"),
    [("& wait $!", 0), ("<&-", 0), ("0>/dev/null", 1)],
    ids=["script", "closed", "nohup"],
)
def test_without_input_it_says_why_it_ends(ending: str, status: int, tmp_path: Path) -> None:
    done = run_program(
        ["/bin/sh", "-c", f'"$@" {ending}', "sh", *command("--replicas=1", "--gateway-port=0")],
        env=environment(tmp_path),
        timeout=DEADLINE_S,
    )
    assert (done.returncode, done.stdout) == (status, "")
    assert "no input" in done.stderr and "--no-shell" in done.stderr.splitlines()[-1]
    assert "Bad file descriptor" not in done.stderr


def test_given_commands_need_no_input(tmp_path: Path) -> None:
    output = subprocess.check_output(
        command("--replicas=1", "-c", "put a 1"),
        env=environment(tmp_path),
        stdin=subprocess.DEVNULL,
        stderr=subprocess.STDOUT,
        text=True,
    )
    assert "done: a = 1" in output and "--no-shell" not in output


@pytest.mark.parametrize(
    ("has_disks", "options", "goes_on"),
    [(True, [], False), (True, ["--keep-going"], True), (False, [], True)],
)
def test_a_script_ends_at_an_error_if_the_data_stays(
    tmp_path: Path, has_disks: bool, options: list[str], goes_on: bool
) -> None:
    data = ["--data-directory", str(tmp_path / "data")] if has_disks else []
    script = f"put a 1\nexport --file '{tmp_path}/missing/keys'\ndel a\n"

    done = run_up(tmp_path, "--replicas=1", *data, *options, commands=script)

    assert done.returncode == 1, done.stderr
    assert ("deleted" in done.stdout) == goes_on, done.stdout
    assert ("add --keep-going" in done.stderr) != goes_on
