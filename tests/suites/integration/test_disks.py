"""Replica processes with data directories: what survives, and what is refused."""

import json
import os
import shutil
import socket
import subprocess
import sys
import zlib
from pathlib import Path

import pytest

from raftudp import Client, ClientError, __version__
from raftudp.core.store.commands import Put
from raftudp.core.store.keys.commands import Compare, PutKey, Relation, Target, Txn
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.limits import SECTOR_BYTES, SNAPSHOT_LOG_WORK
from raftudp.system.disk.sectors import to_sectors
from tests.child_programs import run_program
from tests.suites.integration.commands import call, shell
from tests.suites.integration.failing_disk import (
    FailingCalls,
    remount,
    small_file_system,
    why_no_library,
    why_no_small_file_system,
)
from tests.suites.integration.replicas import (
    ROOT,
    STABLE_LEADER,
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    execute,
    free_ports,
    replica_environment,
    until_timeout,
    wait_until,
)

pytestmark = pytest.mark.timeout(180)
NAMES = ["ss-0", "ss-1", "ss-2"]


def disks(directory: Path, names: list[str] = NAMES) -> dict[str, Path]:
    return {name: directory / f"data-{name}" for name in names}


def cluster(directory: Path, names: list[str] = NAMES) -> RealCluster:
    return RealCluster(directory, 3, disks=disks(directory, names))


def write(client: Client, first: int, count: int) -> None:
    for number in range(first, first + count):
        client.put(f"key-{number}", f"value-{number}")


def has(client: Client, count: int) -> bool:
    return all(client.get(f"key-{n}").value == b"value-%d" % n for n in range(count))


def instance_ids(run: RealCluster) -> dict[str, str]:
    """The instance ID that each replica logged last."""
    return {name: run.lines(name, "incarnation")[-1]["incarnation_whole"] for name in NAMES}


def wait_until_ready(client: Client, names: list[str] = NAMES) -> None:
    states: dict[str, str] = {}
    for _ in until_timeout():
        answers = [report.answer for report in client.status()]
        states = {answer.name: answer.state for answer in answers if answer is not None}
        if all(states.get(name) == "ready" for name in names):
            return
    raise AssertionError(f"not ready: {states}")


def wait_for_line(run: RealCluster, name: str, event: str) -> dict[str, object]:
    for _ in until_timeout():
        told = run.lines(name, event)
        if told:
            return told[-1]
    raise AssertionError(f"{name} does not tell {event}")


def wait_until_stored(directory: Path, number: int) -> None:
    """A write needs only a majority, so one replica may store it later."""
    value = b"value-%d" % number
    wait_until(lambda: any(value in file.read_bytes() for file in directory.glob("log-*[0-9]")))


def serve(directory: Path, *options: str, name: str = "ss-0") -> subprocess.CompletedProcess[str]:
    """Start one replica that should refuse to run."""
    (port,) = free_ports(1)
    address = f"127.0.0.1:{port}"
    return run_program(
        [
            *(sys.executable, "-m", "raftudp", "serve", "--name", name, "--listen", address),
            *("--servers", f"{name}={address}", "--data-directory", str(directory), *options),
        ],
        timeout=TIMEOUT_S,
        cwd=ROOT,
        env=clean_environment(),
    )


def refusal(done: subprocess.CompletedProcess[str], status: int) -> str:
    """The only error in the log."""
    assert done.returncode == status, done
    assert not done.stderr
    lines = [json.loads(line) for line in done.stdout.splitlines()]
    (line,) = [one["why"] for one in lines if one["level"] == "error"]
    return line


# ---- data that survives


def test_the_first_log_line_has_the_version_and_the_settings(tmp_path: Path) -> None:
    """Reading the disk comes after it."""
    with RealCluster(tmp_path, 1, disks=disks(tmp_path, ["ss-0"])) as run:
        run.kill("ss-0")
        before = run.log("ss-0").count("\n")
        run.start("ss-0")
        for _ in until_timeout():
            if run.lines("ss-0", "resume"):
                break
        lines = [json.loads(line) for line in run.log("ss-0").splitlines()]
    for first in (lines[0], lines[before]):
        assert (first["event"], first["durability"]) == ("started", "disk")
        assert first["version"] == __version__
    assert (lines[0]["feature_level"], lines[before]["feature_level"]) == (None, LEVEL_SUPPORTED)


def test_a_whole_cluster_comes_back_by_itself_as_it_was(tmp_path: Path) -> None:
    """All three replicas are killed at once, twice.

    They restart with the same instance IDs and all data.
    """
    with cluster(tmp_path) as run, run.client(timeout=TIMEOUT_S) as client:
        write(client, 0, 20)
        before = instance_ids(run)
        for rounds in range(1, 3):
            run.restart(*NAMES)
            assert has(client, 20 * rounds)
            write(client, 20 * rounds, 20)
        assert instance_ids(run) == before
        reports = [report.answer for report in client.status()]
        assert {answer.durability for answer in reports if answer is not None} == {"disk"}


def test_some_have_disks_and_some_have_not(tmp_path: Path) -> None:
    """All replicas are killed. Those with disks restart, and the one without a disk joins again."""
    with cluster(tmp_path, ["ss-0", "ss-1"]) as run, run.client(timeout=TIMEOUT_S) as client:
        write(client, 0, 20)
        before = instance_ids(run)
        run.restart(*NAMES)
        assert has(client, 20)
        wait_until_ready(client)
        after = instance_ids(run)
        assert [name for name in NAMES if after[name] != before[name]] == ["ss-2"]


def test_damage_becomes_an_empty_return(tmp_path: Path) -> None:
    """One byte in the middle of the log is changed.

    The data is set aside, this is logged, and the replica gets all data from the cluster.
    """
    with cluster(tmp_path) as run, run.client(timeout=TIMEOUT_S) as client:
        write(client, 0, 20)
        leader = run.leader(client)
        victim = next(name for name in NAMES if name != leader)
        before = instance_ids(run)
        directory = disks(tmp_path)[victim]
        wait_until_stored(directory, 19)
        write(client, 20, 1)  # damage in the last write would count as an interrupted write
        wait_until_stored(directory, 20)
        run.kill(victim)
        segment = max(directory.glob("log-*"))
        data = bytearray(segment.read_bytes())
        data[data.index(b"value-5")] ^= 1
        segment.write_bytes(data)
        assert call("inspect", directory).returncode == 1
        run.start(victim)
        told = wait_for_line(run, victim, "data_damaged")
        aside = directory / str(told["set_aside"])
        assert bytes(data) == (aside / segment.name).read_bytes()
        wait_until_ready(client)
        assert instance_ids(run)[victim] != before[victim]
        assert has(client, 20)
        run.restart(victim)
        wait_until_ready(client)
        assert call("inspect", directory).returncode == 0


def test_an_incomplete_write_is_logged(tmp_path: Path) -> None:
    """Only a later sector of it has reached the disk. A damaged marker file does not prevent the
    start either.
    """
    with (
        RealCluster(tmp_path, 1, disks=disks(tmp_path)) as run,
        run.client(timeout=TIMEOUT_S) as client,
    ):
        write(client, 0, 3)
        run.kill("ss-0")
        with max(disks(tmp_path)["ss-0"].glob("log-*")).open("r+b") as segment:
            segment.seek(-SECTOR_BYTES, os.SEEK_END)
            segment.write(to_sectors(b"x" * SECTOR_BYTES)[SECTOR_BYTES:])
        run.marker_file.write_text("damaged")
        run.start("ss-0")
        assert "had not been acknowledged" in str(wait_for_line(run, "ss-0", "data_mended")["what"])
        assert has(client, 3)


def test_a_port_for_metrics_that_is_in_use(tmp_path: Path) -> None:
    """The replica ends before it has created its directory."""
    with socket.create_server(("127.0.0.1", 0)) as other:
        address = f"127.0.0.1:{other.getsockname()[1]}"
        why = refusal(serve(tmp_path / "data", "--http", address), 2)
    assert why.startswith(f"--http: can't listen on {address}") and "another port" in why
    assert not (tmp_path / "data").exists()


def test_a_directory_that_was_put_back_is_found_out(tmp_path: Path) -> None:
    """An older copy of a data directory is restored.

    The others know newer messages of that server, so it restarts empty.
    """
    with cluster(tmp_path) as run, run.client(timeout=TIMEOUT_S) as client:
        write(client, 0, 5)
        leader = run.leader(client)
        victim = next(name for name in NAMES if name != leader)
        directory = disks(tmp_path)[victim]
        copy = tmp_path / "copy"
        run.kill(victim)
        shutil.copytree(directory, copy)
        run.start(victim)
        wait_until_ready(client)
        for number in range(5, 20):
            write(client, number, 1)
            wait_until_stored(directory, number)
        before = instance_ids(run)
        run.kill(victim)
        shutil.rmtree(directory)
        copy.rename(directory)
        run.start(victim)
        over = wait_for_line(run, victim, "over")
        assert over["detail"] in {
            "its disk is an old copy",
            "it lost entries that it had acknowledged",
        }
        wait_until_ready(client)
        assert instance_ids(run)[victim] != before[victim]
        assert has(client, 20)


def test_writes_that_an_old_copy_loses_are_set_aside(tmp_path: Path) -> None:
    """An old copy and a replica that missed writes elect a leader while the third is away."""
    with cluster(tmp_path) as run, run.client(timeout=TIMEOUT_S) as client:
        away = run.leader(client)
        copied, behind = (name for name in NAMES if name != away)
        directory = disks(tmp_path)[copied]
        run.kill(copied)
        shutil.copytree(directory, tmp_path / "copy")
        run.start(copied)
        wait_until_ready(client)
        run.kill(behind)
        write(client, 0, 20)
        wait_until_stored(disks(tmp_path)[away], 19)
        client.put("last", "so that each replica knows the others as committed")

        run.pause(away)
        run.kill(copied)
        shutil.rmtree(directory)
        (tmp_path / "copy").rename(directory)
        run.start(copied, behind)
        with run.client(timeout=TIMEOUT_S) as later:
            later.put("later", "write")
            run.resume(away)
            line = wait_for_line(run, away, "writes_lost")
            wait_until(lambda: len(run.lines(away, "incarnation")) == 2)
            wait_until_ready(later)
            wait_until(lambda: later.explain().cause == "writes-lost")

        folder = disks(tmp_path)[away] / "set-aside-000001"
        assert line["set_aside"] == str(folder)
        told = shell(run, "why").stdout
        assert f"{away} has moved its data to the folder {folder.name}" in told

        run.restart(away)
        saved = call("inspect", folder, "--keys").stdout
        assert all(f"value-{number}" in saved for number in range(20))


def test_two_copies_in_use_are_told_and_lose_nothing(tmp_path: Path) -> None:
    """Two replicas use copies of the same data directory.

    Either one acknowledges entries that the other one lacks, and the other one restarts empty; or
    both continue. In both cases a log line says that two replicas have the same name.
    """
    alarms = ("duplicate_identity", "two_processes_under_one_identity")
    with cluster(tmp_path) as run, run.client(timeout=TIMEOUT_S) as client:
        write(client, 0, 5)
        leader = run.leader(client)
        victim = next(name for name in NAMES if name != leader)
        run.kill(victim)
        shutil.copytree(disks(tmp_path)[victim], tmp_path / "copy")
        (tmp_path / "copy/lock").unlink()  # as on another host, where the original is not found
        run.start(victim)
        address = f"127.0.0.1:{free_ports(1)[0]}"
        others = [f"{name}={place}" for name, place in run.addresses.items() if name != victim]
        options = ("--key-file", str(run.key_file), "--data-directory", str(tmp_path / "copy"))
        servers = ",".join([f"{victim}={address}", *others])
        twin = subprocess.Popen(
            [
                *(sys.executable, "-m", "raftudp", "serve", "--name", victim),
                *("--listen", address, "--servers", servers, *options),
            ],
            stdout=subprocess.DEVNULL,
            env=replica_environment(),
        )
        try:
            count = 5
            while not any(run.lines(name, alarm) for name in NAMES for alarm in alarms):
                write(client, count, 1)
                count += 1
        finally:
            twin.kill()
            twin.wait()
        wait_until_ready(client)
        assert has(client, count)


def test_snapshots_are_saved_and_installed_and_survive(tmp_path: Path) -> None:
    """Snapshots are saved, installed, and read after a restart.

    There are so many writes that all replicas save snapshots and remove old log entries. A replica
    that was down gets a snapshot. All data is there after a restart of the whole cluster.
    """
    directories = disks(tmp_path)
    run = RealCluster(tmp_path, 3, options=STABLE_LEADER, disks=directories)
    with run, run.client(timeout=TIMEOUT_S) as client:
        before = instance_ids(run)
        leader = run.leader(client)
        away = next(name for name in NAMES if name != leader)
        run.kill(away)
        for number in range(180):
            client.put(f"large-{number % 9}", b"%d " % number * 200_000)
        assert run.leader(client) == leader, "no replica may have been blocked for long"
        wait_until(lambda: not (directories[leader] / "log-000000000001").exists())
        wait_until(lambda: len(list(directories[leader].glob("snapshot-*"))) == 2)
        # The leader keeps its log for a follower that it has heard within an election timeout.
        wait_for_line(run, leader, "member_silent")
        run.start(away)
        wait_for_line(run, away, "snapshot_installed")
        wait_until_ready(client)
        write(client, 0, 5)
        run.kill(*NAMES)
        for name in NAMES:
            assert call("inspect", directories[name]).returncode == 0
            run.start(name)
        assert has(client, 5)
        for number in range(171, 180):
            assert client.get(f"large-{number % 9}").value == b"%d " % number * 200_000
        assert instance_ids(run) == before


# ---- failing disks


@pytest.mark.skipif(why_no_library() is not None, reason=str(why_no_library()))
@pytest.mark.parametrize(
    ("function", "why"),
    [("fdatasync", "Input/output error"), ("pwrite", "No space left on device")],
)
def test_a_replica_whose_disk_fails_ends_and_loses_nothing(
    function: str, why: str, tmp_path: Path
) -> None:
    """The replica ends at the first failing call, and the others continue.

    When the disk works again, the replica restarts with its data.
    """
    run = cluster(tmp_path)
    failing = FailingCalls(tmp_path)
    run.environment = failing.environment
    with run, run.client(timeout=TIMEOUT_S) as client:
        write(client, 0, 10)
        before = instance_ids(run)
        leader = run.leader(client)
        for name in NAMES:
            if name != leader:
                run.kill(name)
        run.environment = {}
        for name in NAMES:
            if name != leader:
                run.start(name)
        failing.fail(function)
        write(client, 10, 10)
        assert run.wait_until_ended(leader) == 1
        (line,) = [one["why"] for one in run.lines(leader, "storage_failed")]
        assert why in line and "Traceback" not in run.log(leader)
        run.environment = failing.environment
        run.start(leader)
        assert run.wait_until_ended(leader) == 1
        assert "Traceback" not in run.log(leader)
        failing.mend()
        run.start(leader)
        wait_until_ready(client)
        assert has(client, 20)
        assert instance_ids(run) == before


@pytest.mark.skipif(why_no_small_file_system() is not None, reason=str(why_no_small_file_system()))
def test_a_disk_that_fills_ends_its_replica_alone(tmp_path: Path) -> None:
    """The replica ends with a clear error, and cannot start until there is space.

    Then it has all its data.
    """
    directories = disks(tmp_path)
    small = tmp_path / "small"
    with small_file_system(small, 40):
        directories["ss-1"] = small / "data"
        run = RealCluster(tmp_path, 3, disks=directories)
        with run, run.client(timeout=TIMEOUT_S) as client:
            before = instance_ids(run)
            for number in range(400):
                client.put(f"large-{number % 7}", bytes(150_000))
                if run.process("ss-1").poll() is not None:
                    break
            assert run.wait_until_ended("ss-1") == 1
            assert "No space left on device" in run.log("ss-1").splitlines()[-1]
            run.start("ss-1")
            assert run.wait_until_ended("ss-1") == 1
            assert "No space left on device" in run.log("ss-1").splitlines()[-1]
            remount(small, 400)
            run.start("ss-1")
            wait_until_ready(client)
            assert "Traceback" not in run.log("ss-1")
            assert instance_ids(run) == before


# ---- refused directories


def test_a_directory_is_for_one_process_and_one_server(tmp_path: Path) -> None:
    """The error names the process that uses it. Another server is refused also after that ends."""
    directory = tmp_path / "data"
    with RealCluster(tmp_path, 1, disks={"ss-0": directory}) as run:
        holder = run.process("ss-0").pid
        assert f"in use by another replica (process {holder})" in refusal(serve(directory), 2)
    assert "belongs to the server ss-0, not to ss-1" in refusal(serve(directory, name="ss-1"), 2)


def test_what_is_no_directory_is_refused(tmp_path: Path) -> None:
    """A file instead of a directory, and a read-only file system, are refused."""
    (tmp_path / "file").touch()
    assert "--data-directory" in refusal(serve(tmp_path / "file"), 2)
    assert "can't be used" in refusal(serve(Path("/proc/raftudp")), 2)


@pytest.mark.skipif(why_no_small_file_system() is not None, reason=str(why_no_small_file_system()))
def test_a_disk_that_can_only_be_read_is_refused(tmp_path: Path) -> None:
    """The replica must refuse before it changes anything.

    A file system can become read-only after errors. When it is writable again, all data is there.
    """
    small = tmp_path / "small"
    with small_file_system(small, 64):
        directory = small / "data"
        run = RealCluster(tmp_path, 1, disks={"ss-0": directory})
        with run, run.client(timeout=TIMEOUT_S) as client:
            write(client, 0, 5)
            run.terminate("ss-0")
            assert run.wait_until_ended("ss-0") == 0
            remount(small, 64, "mount", "-o", "remount,ro", str(small))
            line = refusal(serve(directory), 2)
            assert "can't be used (Read-only file system)" in line
            remount(small, 64, "mount", "-o", "remount,rw", str(small))
            run.start("ss-0")
            assert has(client, 5)


def test_a_later_format_is_refused_and_left_alone(tmp_path: Path) -> None:
    """The replica and `inspect` both refuse it.

    An older program must not treat an unknown format as damage.
    """
    directory = tmp_path / "data"
    directory.mkdir()
    facts = {"format": 99, "server": "ss-0", "newest_segment": 7}
    check = zlib.crc32(json.dumps(facts, sort_keys=True).encode())
    (directory / "manifest").write_text(json.dumps({**facts, "check": check}))
    assert "it has format 99, and this version of raftudp reads formats up to" in refusal(
        serve(directory), 2
    )
    assert call("inspect", directory).returncode == 2
    assert json.loads((directory / "manifest").read_text())["format"] == 99


def test_a_stop_leaves_nothing_unwritten(tmp_path: Path) -> None:
    """After SIGTERM, everything that the others know from this replica is on its disk."""
    with cluster(tmp_path) as run, run.client(timeout=TIMEOUT_S) as client:
        write(client, 0, 10)
        leader = run.leader(client)
        run.terminate(leader)
        assert run.wait_until_ended(leader) == 0
        done = call("inspect", disks(tmp_path)[leader])
        assert done.returncode == 0 and "continues with this data" in done.stdout


def test_nobody_answers_when_nothing_can_be_kept(tmp_path: Path) -> None:
    """If all disks fail, the cluster acknowledges nothing."""
    if why_no_library() is not None:
        pytest.skip(str(why_no_library()))
    run = cluster(tmp_path)
    failing = FailingCalls(tmp_path)
    run.environment = failing.environment
    with run, run.client(timeout=TIMEOUT_S) as client:
        write(client, 0, 3)
        failing.fail("fdatasync")
        with run.client(timeout=3.0) as short, pytest.raises(ClientError):
            short.put("lost", "lost")


# ---- epochs and clusters


def test_an_older_epoch_on_a_disk_is_set_aside(tmp_path: Path) -> None:
    """A cluster was recovered while one replica was down.

    That replica restarts empty, and gets all data. While the marker file still says *recovering*,
    it keeps its data. With the marker file of another cluster it refuses to start.
    """
    with cluster(tmp_path) as run, run.client(timeout=TIMEOUT_S) as client:
        write(client, 0, 5)
        before = instance_ids(run)
        run.kill(*NAMES)
        marker = json.loads(run.marker_file.read_text())
        recovering = {
            **marker,
            "state": "recovering",
            "epoch": 2,
            "epoch_id": "ab" * 16,
            "members": [one for one in marker["members"] if one["name"] == "ss-0"],
        }
        run.marker_file.write_text(json.dumps(recovering))
        run.start("ss-1")
        wait_for_line(run, "ss-1", "recovered")
        assert run.lines("ss-1", "incarnation")[-1]["incarnation_whole"] == before["ss-1"]
        run.kill("ss-1")
        run.marker_file.write_text(json.dumps({**recovering, "state": "recovered"}))
        run.start("ss-1")
        told = wait_for_line(run, "ss-1", "data_of_an_older_epoch")
        assert (told["epoch"], told["recovered_epoch"]) == (1, 2)
        for _ in until_timeout():
            if run.lines("ss-1", "incarnation")[-1]["incarnation_whole"] != before["ss-1"]:
                break
        for _ in until_timeout():  # another thread does this
            if any(disks(tmp_path)["ss-1"].glob("set-aside-*/log-*")):
                break
        else:
            pytest.fail("nothing was set aside")
        run.kill("ss-1")
        run.marker_file.write_text(json.dumps({**marker, "cluster_id": "cd" * 16}))
        run.start("ss-2")
        assert run.wait_until_ended("ss-2") == 2
        (line,) = [one["why"] for one in run.lines("ss-2", "wrong_setting")]
        assert "the marker file to cdcdcd" in line and "Traceback" not in run.log("ss-2")


TABLE = """
import sqlite3

class Table:
    version = 1

    def __init__(self):
        self.rows = sqlite3.connect(":memory:")  # only this thread may use it
        self.rows.execute("create table t (x)")

    def apply(self, command):
        self.rows.execute("insert into t values (1)")
        return self.read(b"")

    def read(self, query):
        return b"%d" % self.rows.execute("select count(*) from t").fetchone()

    def save(self):
        return self.read(b"")

    def load(self, data):
        self.rows.execute("delete from t")
        self.rows.executemany("insert into t values (?)", [(1,)] * int(data))
"""


@pytest.mark.skipif(why_no_library() is not None, reason=str(why_no_library()))
def test_a_state_machine_stays_in_its_thread_when_a_sync_hangs(tmp_path: Path) -> None:
    """In another thread, the command would fail on this replica alone."""
    (tmp_path / "table.py").write_text(TABLE)
    run = RealCluster(tmp_path, 3, options=["--machine", "table:Table"], disks=disks(tmp_path))
    run.environment = {"PYTHONPATH": f"{tmp_path}:{ROOT}"}
    failing = FailingCalls(tmp_path)
    with run, run.client(timeout=TIMEOUT_S) as client:
        name = next(name for name in NAMES if name != run.leader(client))
        run.kill(name)
        run.environment |= failing.environment
        run.start(name)
        assert client.call("") == b"1"
        with run.client_of(name, timeout=TIMEOUT_S) as direct:
            wait_until(lambda: direct.ask("", stale=True) == b"1")
            failing.fail("slow")
            assert client.call("") == b"2"
            wait_until(lambda: direct.ask("", stale=True) == b"2")
        assert not run.lines(name, "machine_failed")


def test_a_short_log_of_slow_commands_is_replaced_by_a_snapshot(tmp_path: Path) -> None:
    """A restart would repeat all these comparisons, although the log has only a few kilobytes."""
    directories = disks(tmp_path, ["ss-0"])
    keys = 1000
    all_exist = Compare(b"k", b"l", Target.VERSION, Relation.GREATER, 0)
    run = RealCluster(tmp_path, 1, disks=directories)
    with run, run.client(timeout=TIMEOUT_S) as client:
        execute(client, (Put(b"k%d" % number, b"") for number in range(keys)))
        count = SNAPSHOT_LOG_WORK // keys + 10
        execute(client, [Txn((all_exist,), (PutKey(b"last"),))] * count)
        wait_until(lambda: any(directories["ss-0"].glob("snapshot-*")))
        run.kill("ss-0")
        assert len(list(directories["ss-0"].glob("snapshot-*"))) == 1
        run.start("ss-0")
        item = client.get("last")
        assert item is not None and item.version == count
