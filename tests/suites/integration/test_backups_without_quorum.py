"""`raftudp backup --from` and `--from-directory` on real replicas."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from raftudp import LocalCluster
from raftudp.cli.inspect import inspect_command
from raftudp.client.restore_requests import RestoreRequests
from raftudp.client.steps import AdminSteps
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.restores.commands import BeginRestore, CancelRestore, Source
from raftudp.limits import MIB
from raftudp.operations.administration import member_backup
from raftudp.operations.administration.backup_file import OwnBackup, items, verify
from raftudp.operations.local.local_cluster import wait_until_answering
from tests.suites.integration.backup_commands import backup, where
from tests.suites.integration.commands import call
from tests.suites.integration.replicas import TIMEOUT_S

pytestmark = pytest.mark.timeout(180)
BEGIN = BeginRestore(1, "monday", Source.SAME_CLUSTER, 1, 100, expects_empty=False)
NOTES = "tests.suites.integration.http_gateway.notes:Notes"


def directory_of(cluster: LocalCluster, name: str) -> Path:
    (found,) = cluster.directory.glob(f"**/*{name}/manifest")
    return found.parent


def both_ways(cluster: LocalCluster, name: str = "ss-0") -> list[list[object]]:
    return [["--from", name, *where(cluster)], ["--from-directory", directory_of(cluster, name)]]


def test_a_member_that_restarted_alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It has applied nothing, but the backup has every write. It can be restored."""
    monkeypatch.delattr(AdminSteps, "report_backup")  # that would silence the alert
    file = tmp_path / "rescued"
    with LocalCluster(2, has_disks=True) as cluster:
        client = cluster.client(timeout=TIMEOUT_S)
        client.put(b"\xff", bytes(MIB))
        revision = client.put("expiring", "1", ttl=3_600).revision
        written = client.list()
        for name in cluster.names:
            cluster.kill(name)
        cluster.start("ss-0")
        wait_until_answering(cluster, ["ss-0"])
        assert client.status(timeout=5)[0].answer.last_applied == 0
        for way in both_ways(cluster):
            done = backup(file, *way, "--json")
            told = json.loads(done.stdout)
            assert (told["revision"], told["from_member"]) == (revision, "ss-0")
            assert f"revision {revision}. Later writes may be missing" in done.stderr
            assert list(items(file)) == written
        assert "add --from MEMBER" in backup(file, "--timeout=0.1", *where(cluster)).stderr
        assert "--from ss-0 backup-of-ss-0" in call("why", *where(cluster)).stdout
        options = ("--from=ss-0", "--gone=ss-1", f"--marker={cluster.marker_file}")
        asked = call("recover", "--accept-data-loss", *options, *where(cluster))
        assert "--from ss-0 backup-of-ss-0" in asked.stderr
        silent = backup(file, "--from=ss-1", "--timeout=4", *where(cluster))
        assert "ss-1 does not answer" in silent.stderr
    assert "data of ss-0 alone" in CliRunner().invoke(inspect_command, [str(file)]).stdout
    with LocalCluster(1) as new:
        restored = call("restore", str(file), *where(new), f"--marker={new.marker_file}")
        assert restored.returncode == 0 and "may be missing" in restored.stderr
        client = new.client(timeout=TIMEOUT_S)
        assert [item[:2] for item in client.list()] == [item[:2] for item in written]
        assert client.lifetime("expiring")


def test_the_last_copy_in_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It is larger than what a replica produces ahead. An empty member replaces no backup."""
    file = tmp_path / "rescued"
    with LocalCluster(2) as cluster:
        client = cluster.client(timeout=TIMEOUT_S)
        for number in range(20):
            client.put(str(number), bytes(MIB))
        cluster.kill("ss-1")
        cluster.start("ss-1")
        wait_until_answering(cluster, ["ss-1"])
        file.write_bytes(backup("-", "--from", "ss-0", *where(cluster)).stdout_bytes)
        assert "ss-1 is empty" in backup(file, "--from", "ss-1", *where(cluster)).stderr
        monkeypatch.setattr(member_backup, "free_in_container", lambda: 24 * MIB)
        assert "too little memory" in backup(file, "--from", "ss-0", *where(cluster)).stderr
    assert verify(file).keys == 20


def test_a_state_machine_is_never_left_out_silently(tmp_path: Path) -> None:
    """It needs its class, or --keys-only."""
    file = tmp_path / "rescued"
    with LocalCluster(1, has_disks=True, machine=NOTES) as cluster:
        client = cluster.client(timeout=TIMEOUT_S)
        client.call("the note")
        client.put("key", "")
        for way in both_ways(cluster):
            assert "--machine MODULE:CLASS" in backup(file, *way).stderr and not file.exists()
            for option, states in ((f"--machine={NOTES}", [b"the note"]), ("--keys-only", [])):
                assert backup(file, *way, option).exit_code == 0
                saved = OwnBackup(file)
                assert [one.data for one in saved.slices() if type(one) is MachineSlice] == states
                assert saved.facts.keys == 1
            file.unlink()


def test_no_cluster_is_created_for_a_missing_state_machine(tmp_path: Path) -> None:
    file = tmp_path / "backup"
    with LocalCluster(1, machine=NOTES) as cluster:
        cluster.client(timeout=TIMEOUT_S).call("the note")
        assert backup(file, *where(cluster)).exit_code == 0
        with LocalCluster(1) as other:
            for new, is_refused in ((other, True), (cluster, False)):
                new.kill("ss-0")
                new.marker_file.unlink()
                new.start("ss-0")
                options = ("--in-memory", f"--marker={new.marker_file}")
                done = call("restore", str(file), *where(new), *options)
                assert ("ss-0 does not run it" in done.stderr) == is_refused == done.returncode
                assert new.marker_file.exists() != is_refused


def test_a_pending_restore(tmp_path: Path) -> None:
    """The backup has the earlier data. Without any, it is refused."""
    file = tmp_path / "rescued"
    with LocalCluster(1, has_disks=True) as cluster:
        client = cluster.client(timeout=TIMEOUT_S)
        requests = RestoreRequests(client)
        requests.execute(BEGIN._replace(expects_empty=True), timeout=TIMEOUT_S)
        for way in both_ways(cluster):
            assert "unfinished restore" in backup(file, *way).stderr and not file.exists()
        requests.execute(CancelRestore(0), timeout=TIMEOUT_S)
        client.put("earlier", "")
        requests.execute(BEGIN, timeout=TIMEOUT_S)
        for way in both_ways(cluster):
            assert backup(file, *way).exit_code == 0
            assert [item.key for item in items(file)] == [b"earlier"]
