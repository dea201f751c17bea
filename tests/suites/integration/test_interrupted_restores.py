"""A restore is all or nothing, also if its command or replicas are killed."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pexpect
import pytest

from raftudp import Client
from raftudp.core.consensus.vocabulary import SnapshotHead
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.slices import PartsSlice
from raftudp.errors import RestoreInProgress
from raftudp.formats.encoding.snapshots import SnapshotEncoder
from raftudp.operations.administration import backup_file
from raftudp.operations.administration.backup_places import NewFile
from tests.operations.administration.backup_source import CLUSTER
from tests.operations.administration.restore_target import CREATED
from tests.suites.integration.backup_commands import INTERRUPTED
from tests.suites.integration.commands import COMMAND_TIMEOUT_S, at_a_terminal, places, raftudp
from tests.suites.integration.released_version import NEW, cluster_of, python_of, start
from tests.suites.integration.replicas import ROOT, TIMEOUT_S, RealCluster, clean_environment, id_of
from tests.suites.released.sources import PREVIOUS, PREVIOUS_LEVEL

pytestmark = pytest.mark.timeout(300)
DATA = {b"key-%d" % number: b"%d" % number * 600_000 for number in range(6)}
"""Each key is a block."""
DIES_AFTER_CREATION = """
import os, runpy
from raftudp.operations.administration import restore
restore._Run.run = lambda _: os._exit(9)
runpy.run_module("raftudp", run_name="__main__")
"""


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """A backup of `DATA`, from another cluster."""
    encoder = SnapshotEncoder()
    writer = backup_file.BackupWriter(NewFile(tmp_path / "backup"))
    writer.write(encoder.head(SnapshotHead(9, 2, CREATED.membership, 1, 1, CLUSTER, 0)))
    for key, value in DATA.items():
        writer.write(encoder.slice(RecordsSlice([key], [(3).to_bytes(8) + value])))
    writer.write(encoder.slice(PartsSlice(0, 0, b"")) + encoder.end())
    writer.finish()
    return tmp_path / "backup"


def with_signal(
    cluster: RealCluster,
    file: Path,
    number: int,
    *words: str,
    process: int = 0,
    dies_early: bool = False,
) -> subprocess.CompletedProcess[bytes]:
    """Restore from a pipe. In the middle, the command or another process gets the signal."""
    program = [sys.executable, "-c", INTERRUPTED, str(process), str(number)]
    if dies_early:
        program[2:] = [DIES_AFTER_CREATION]
    return subprocess.run(
        [*program, "restore", "-", *places(cluster), *words],
        input=file.read_bytes(),
        capture_output=True,
        cwd=ROOT,
        env=clean_environment(),
        timeout=4 * COMMAND_TIMEOUT_S,
        check=False,
    )


def data_of(client: Client) -> dict[bytes, bytes]:
    return {item.key: item.value for item in client.list("key-")}


def test_nobody_reads_half_a_restore(tmp_path: Path, file: Path) -> None:
    """The command is killed, and then all replicas. During the second run the leader is killed."""
    disks = {f"ss-{number}": tmp_path / f"disk-{number}" for number in range(3)}
    with RealCluster(tmp_path, 3, disks=disks) as cluster:
        assert with_signal(cluster, file, signal.SIGKILL).returncode == -signal.SIGKILL
        cluster.restart(*cluster.names)
        with cluster.client(timeout=TIMEOUT_S) as client:
            with pytest.raises(RestoreInProgress):
                client.get("key-0")
            leader = cluster.process(cluster.leader(client)).pid
            done = with_signal(cluster, file, signal.SIGKILL, process=leader)
            assert done.returncode == 0 and b"was interrupted" in done.stderr, done.stderr
            assert data_of(client) == DATA


def test_the_first_restore_needs_only_a_majority(tmp_path: Path, file: Path) -> None:
    """The new leader has never heard the member that is down."""
    cluster = cluster_of(PREVIOUS, "disk", tmp_path)
    with cluster, cluster.client(timeout=TIMEOUT_S) as client:
        cluster.end()
        start(cluster, NEW, "ss-0", "ss-1")
        client.get("key-0")
        assert "No restore" in raftudp(cluster, "restore", "--cancel").stdout
        assert client.feature_level().level == PREVIOUS_LEVEL
        done = raftudp(cluster, "restore", str(file))
        assert done.returncode == 0, done.stderr
        assert data_of(client) == DATA


def test_a_restore_is_cancelled_or_finished(tmp_path: Path, file: Path) -> None:
    """In a cluster in use. The previous release's commands work during a restore, and after it."""
    old = tmp_path / "by-previous"
    saved = ("--save-current", str(tmp_path / "saved"))
    with RealCluster(tmp_path, 1) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        yes = ("--yes", id_of(cluster))
        client.put("key-0", "earlier")
        ended = with_signal(cluster, file, signal.SIGTERM, *yes, "--save-current", "-")
        assert ended.returncode == 1 and b"--cancel" in ended.stderr and b"earlier" in ended.stdout
        with pytest.raises(RestoreInProgress):
            client.put("key-1", "refused")
        python_of(PREVIOUS, cluster, "-m", "raftudp", "backup", old)
        assert json.loads(raftudp(cluster, "restore", "--cancel", "--json").stdout)["is_cancelled"]
        client.put("key-1", "later")

        assert with_signal(cluster, file, signal.SIGHUP, *yes, *saved).returncode == 1
        assert data_of(client) == {b"key-0": b"earlier", b"key-1": b"later"}
        with at_a_terminal(cluster, "restore", str(file), *saved) as terminal:
            terminal.expect("type the cluster ID")
            terminal.sendline(id_of(cluster))
            terminal.expect("Restored 6 keys")
            terminal.expect(pexpect.EOF)
        assert data_of(client) == DATA

        python_of(PREVIOUS, cluster, "-m", "raftudp", "restore", old, *places(cluster), *yes)
        assert data_of(client) == {b"key-0": b"earlier"}


def test_a_lost_standard_output_cancels_the_restore(tmp_path: Path, file: Path) -> None:
    """The present data can't be saved, so the cluster must not stay read-only."""
    with RealCluster(tmp_path, 1) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        client.put("key-0", "earlier")
        words = (*places(cluster), "--yes", id_of(cluster), "--save-current", "-")
        reader, writer = os.pipe()
        os.close(reader)
        with os.fdopen(writer, "wb") as broken:
            ended = subprocess.run(
                [sys.executable, "-m", "raftudp", "restore", str(file), *words],
                stdout=broken,
                stderr=subprocess.PIPE,
                cwd=ROOT,
                env=clean_environment(),
                timeout=4 * COMMAND_TIMEOUT_S,
                check=False,
            )
        client.put("key-1", "later")
        assert ended.returncode == 1 and b"can't be saved: standard output" in ended.stderr


def test_a_restore_replaces_a_lost_cluster(tmp_path: Path, file: Path) -> None:
    """The new cluster never serves an empty store. The same command finishes the restore, although
    the marker file names the new cluster by then.
    """
    with RealCluster(tmp_path, 1) as cluster:
        words = ("--after-total-loss", id_of(cluster), "--yes", id_of(cluster))
        cluster.restart("ss-0")
        assert with_signal(cluster, file, 0, *words, dies_early=True).returncode == 9
        with cluster.client(timeout=TIMEOUT_S) as client, pytest.raises(RestoreInProgress):
            client.get("key-0")
        ended = with_signal(cluster, file, signal.SIGTERM, *words)
        assert b"refuses reads and writes" in ended.stderr
        assert raftudp(cluster, "restore", str(file), *words).returncode == 0
        with cluster.client(timeout=TIMEOUT_S) as client:
            assert data_of(client) == DATA
