"""`raftudp up --data-directory`: each run continues the same cluster."""

import json
import shutil
import signal
import socket
import stat
from pathlib import Path
from typing import Any

import pytest

from raftudp.client.blocking_client import Client
from raftudp.errors import RaftudpError
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.local.kept_directory import KeptDirectory
from raftudp.operations.local.local_cluster import (
    LocalCluster,
    initialize,
    processes_of,
    wait_until_answering,
)
from tests.suites.integration.up_process import DEADLINE_S, free_base_port, run_up, started_up

pytestmark = pytest.mark.timeout(180)


def run(directory: Path, *commands: str, options: tuple[str, ...] = ()) -> list[dict[str, Any]]:
    """One run with the data directory, on new ports. Returns the answers to its commands."""
    words = [word for each in commands for word in ("-c", each)]
    data = ("--data-directory", str(directory / "data"))
    done = run_up(directory, "--json", *data, *options, *words)
    assert done.returncode == 0, done.stderr
    assert "Traceback" not in done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


@pytest.fixture(scope="module")
def first_run(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("first")
    run(directory, "submit write a 1")
    return directory / "data"


@pytest.fixture
def data(first_run: Path, tmp_path: Path) -> Path:
    """The data directory after one run, which has written the key `a`."""
    return shutil.copytree(first_run, tmp_path / "data")


def instance_ids(answers: list[dict[str, Any]]) -> dict[str, str]:
    """The instance IDs that `status` shows."""
    return {answer["name"]: answer["incarnation"] for answer in answers if "incarnation" in answer}


def test_the_same_cluster_comes_back_at_other_ports(tmp_path: Path) -> None:
    """The instance IDs and the data are the same, and no cluster is created."""
    written, *first = run(tmp_path, "submit write a 1", "status")
    assert stat.S_IMODE((tmp_path / "data" / "key").stat().st_mode) == 0o600
    found, _, *second = run(tmp_path, "submit read a", "submit write b 2", "status")
    assert (found["value"], found["revision"]) == ("1", written["revision"])
    assert len(instance_ids(first)) == 3
    assert instance_ids(first) == instance_ids(second)
    assert {answer["cluster_id"] for answer in second} == {first[0]["cluster_id"]}
    assert {answer["durability"] for answer in second} == {"disk"}


def test_clients_are_led_to_where_the_leader_is_now(tmp_path: Path) -> None:
    """Clients must find the leader at its current address.

    At the address of an earlier run, a copy of the directory may be running. Each server alone must
    lead to the current value, and the membership must have the current addresses.
    """
    old_port = str(free_base_port())
    run(tmp_path, "submit write a old", options=("--base-port", old_port))
    shutil.copytree(tmp_path / "data", tmp_path / "copy")
    copy = ("--data-directory", str(tmp_path / "copy"), "--base-port", old_port, "--no-shell")
    port = free_base_port()
    now = ("--data-directory", str(tmp_path / "data"), "--base-port", str(port), "--json")
    addresses = [f"127.0.0.1:{port + number}" for number in range(3)]
    with started_up(tmp_path, *copy) as copied, started_up(tmp_path, *now) as process:
        assert copied.stderr is not None and "is running" in copied.stderr.readline()
        assert process.stdin is not None and process.stdout is not None
        process.stdin.write("submit write a new\n")
        process.stdin.flush()
        assert json.loads(process.stdout.readline())["outcome"] == "done"
        for address in addresses:
            with Client([address], key_file=tmp_path / "data" / "key", timeout=DEADLINE_S) as one:
                found = one.get("a")
                assert found is not None and found.value == b"new"
        told: list[str] = []
        with Client(addresses, key_file=tmp_path / "data" / "key") as client:
            while told != addresses:
                (answer,) = [r.answer for r in client.status() if r.server == addresses[0]]
                assert answer is not None
                told = [member.address for member in answer.membership.members]


def test_stop_keeps_and_forget_forgets(tmp_path: Path) -> None:
    """A stopped replica restarts as the same instance. After `forget` it is a new one."""
    before = run(tmp_path, "submit write a 1", "stop ss-1", "start ss-1", "status ss-0")
    stopped = run(tmp_path, "status", "forget ss-1", "submit write b 2")
    forgotten = run(tmp_path, "submit read a", "status")
    members = {each["name"]: each["incarnation"] for each in before[-1]["membership"]}
    assert instance_ids(stopped) == members
    after = instance_ids(forgotten)
    assert [name for name in members if after[name] != members[name]] == ["ss-1"]


def test_an_empty_name_is_no_directory(tmp_path: Path) -> None:
    """An empty name must not mean the current directory."""
    refused = run_up(tmp_path, "--data-directory", "")
    assert refused.returncode == 2
    (line,) = refused.stderr.splitlines()
    assert "--data-directory has no value" in line


def test_more_replicas_join(tmp_path: Path) -> None:
    """A directory with one replica can be continued with three."""
    run(tmp_path, "submit write a 1", options=("--replicas", "1"))
    run(tmp_path, "submit write b 2", options=("--replicas", "3"))
    found, *states = run(tmp_path, "submit read a", "status")
    assert found["value"] == "1"
    assert [state["name"] for state in states] == ["ss-0", "ss-1", "ss-2"]


def test_a_run_that_was_killed_is_gone_on_with(tmp_path: Path) -> None:
    """All processes are killed directly after a write was acknowledged."""
    options = ("--json", "--data-directory", str(tmp_path / "data"))
    with started_up(tmp_path, *options) as process:
        assert process.stdin is not None and process.stdout is not None
        process.stdin.write("submit write a 1\n")
        process.stdin.flush()
        assert json.loads(process.stdout.readline())["outcome"] == "done"
        refused = run_up(tmp_path, *options)
        assert refused.returncode == 2
        line, command = refused.stderr.splitlines()
        assert command.startswith("raftudp-shell --servers 127.0.0.1:")
        assert f"in use by another `raftudp up` (process {process.pid})" in line
        process.send_signal(signal.SIGKILL)
        process.wait(DEADLINE_S)
    (found,) = run(tmp_path, "submit read a")
    assert found["value"] == "1"


def test_a_founding_that_was_broken_off_begins_anew(tmp_path: Path, data: Path) -> None:
    """No client was served before the cluster was complete, so no data is lost."""
    marker = data / "marker"
    before = json.loads(marker.read_text())
    marker.write_text(json.dumps({**before, "state": "founding"}))
    aside = data / "ss-1" / "set-aside-000001"
    aside.mkdir()
    (aside / "log-000001").write_text("old")
    done = run_up(tmp_path, "--data-directory", str(data), "-c", "submit write b 2")
    assert done.returncode == 0 and "creating it again" in done.stderr
    assert (aside / "log-000001").read_text() == "old"
    assert str(aside) in done.stderr
    after = json.loads(marker.read_text())
    assert after["state"] == "founded" and after["cluster_id"] != before["cluster_id"]


def test_what_can_not_serve_still_has_a_shell(tmp_path: Path, data: Path) -> None:
    """All disks were wiped. The next run says so, and the command that it suggests works."""
    for name in ("ss-0", "ss-1", "ss-2"):
        (data / name).rename(tmp_path / name)
    aside = data / "ss-1" / "set-aside-000001"
    aside.mkdir(parents=True)
    commands = "status\ninit\ninit --yes\nsubmit write b 2\nsubmit read a\n"
    done = run_up(tmp_path, "--data-directory", str(data), "--keep-going", commands=commands)
    assert str(aside) in done.stderr and str(aside) in done.stdout
    assert "Total loss: " in done.stderr and "total-loss" in done.stdout
    assert "\ninit\n" in done.stderr and "\ninit\n" in done.stdout
    assert "\ninit --yes\n" in done.stderr, "it asks before it creates a cluster"
    assert " was created\ndone: b = 2" in done.stdout, done.stderr
    assert "a is absent" in done.stdout


def test_a_lost_marker_file_loses_no_data(tmp_path: Path, data: Path) -> None:
    """No cluster is created. All members agree, so the file is written again."""
    (data / "marker").unlink()
    done = run_up(tmp_path, "--data-directory", str(data), "-c", "submit read a")
    assert done.returncode == 0 and done.stdout.startswith("a = 1 "), done.stderr
    assert "exists already" in done.stderr
    assert (data / "marker").exists()


def test_what_does_not_serve_is_not_back(tmp_path: Path, data: Path) -> None:
    """A majority of the disks is missing."""
    for name in ("ss-0", "ss-1"):
        (data / name).rename(tmp_path / name)
    done = run_up(tmp_path, "--data-directory", str(data), commands="status\n")
    assert "is running" not in done.stderr and "does not serve clients yet" in done.stderr


def test_a_bad_directory_is_one_line(tmp_path: Path) -> None:
    """The exit status is 2, and no replica is started."""
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "manifest").touch()
    done = run_up(tmp_path, "--data-directory", str(tmp_path / "data"))
    assert done.returncode == 2
    (line,) = done.stderr.splitlines()
    assert "it has other files (manifest)" in line


def test_a_remembered_state_machine_that_is_missing_is_named(tmp_path: Path) -> None:
    """The next run needs its module too. The exit status is 2, and no replica is started."""
    data = tmp_path / "data"
    directory = KeptDirectory(data, replicas=None, base_port=None, machine="absent:Absent")
    directory.settle()
    directory.remove()
    done = run_up(tmp_path, "--data-directory", str(data))
    assert done.returncode == 2
    (line,) = done.stderr.splitlines()
    assert f"--machine, as in the last run with {data}: there is no module absent" in line


def test_a_run_that_is_refused_changes_nothing(tmp_path: Path, data: Path) -> None:
    """There are more replicas than ports, or than free ports.

    The next run needs neither of these options.
    """
    kept = data / "cluster"
    layout = json.loads(kept.read_text())
    options = ("--data-directory", str(data), "--replicas", "7")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.bind(("127.0.0.1", 0))
        busy = other.getsockname()[1]
        for base_port in (busy, 65_535):
            refused = run_up(tmp_path, *options, "--base-port", str(base_port))
            assert refused.returncode == 2, refused.stderr
            assert json.loads(kept.read_text()) == layout


def test_a_founding_does_not_wait_for_replicas_that_ended(tmp_path: Path) -> None:
    """The replicas answered, and then their disks became full.

    The error names all of them, with their last log lines.
    """
    cluster = LocalCluster(directory=tmp_path, has_disks=True)
    processes = processes_of(cluster)
    processes.prepare()
    processes.start_all()
    try:
        with cluster.client() as client:
            wait_until_answering(cluster, cluster.names)
            for name in ("ss-1", "ss-2"):
                client.stop(cluster.addresses[name])
                assert processes.wait_until_ended(name, DEADLINE_S)
                with (tmp_path / f"{name}.log").open("a") as log:
                    log.write(f"{name}: the disk is full\n")
            with pytest.raises(RaftudpError) as failed:
                initialize(cluster, client, CommandSettings())
    finally:
        processes.end()
    for name in ("ss-1", "ss-2"):
        assert f"{name} ended before the cluster was created" in str(failed.value)
        assert f"{name}: the disk is full" in str(failed.value)
    assert "30 s" not in str(failed.value)
