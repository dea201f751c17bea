"""After each upload, the guide's commands must fetch the newest data. With real restic."""

import re
import shutil
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from raftudp import LocalCluster
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.errors import BackupError
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.offsite_backup import UploadSettings, back_up_offsite
from tests.operations.administration.backup_source import CLUSTER, Source, stream
from tests.suites.integration.commands import call
from tests.suites.integration.rest_store import RestStore
from tests.suites.integration.s3_store import guide

pytestmark = [
    pytest.mark.timeout(600),
    pytest.mark.skipif(not shutil.which("restic"), reason="restic is not installed"),
]
OWN = CLUSTER.cluster_id.hex()
OTHER = "0" * 32


@pytest.fixture(scope="module")
def server() -> Iterator[RestStore]:
    with RestStore() as found:
        threading.Thread(target=found.serve_forever, daemon=True).start()
        found.create_repository()
        yield found
        found.shutdown()


@pytest.fixture
def store(server: RestStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> RestStore:
    """An empty repository, with its settings in the environment."""
    monkeypatch.setattr(server, "files", dict(server.files))
    monkeypatch.setattr(server, "refused", "")
    monkeypatch.chdir(tmp_path)
    Path("restic.env").touch()
    for name, value in {**server.settings, "RESTIC_CACHE_DIR": str(tmp_path / "cache")}.items():
        monkeypatch.setenv(name, value)
    return server


def add(store: RestStore, host: str, day: str, file: str = "raftudp.backup") -> None:
    options = f"--stdin --stdin-filename={file} --tag=raftudp,keys=5 --host={host}"
    store.restic("backup", *options.split(), f"--time={day} 00:00:00")


def upload(keep: int = 0, tell: Callable[[str], None] = print) -> bytes:
    settings = UploadSettings(keep, None, 300), CommandSettings(60, tell)
    return back_up_offsite(Source(), Path(), *settings)[0].read_bytes()


def fetch() -> bytes:
    subprocess.run(["bash", "-ec", *guide("Fetch the backup")], check=True)
    return Path("raftudp.backup").read_bytes()


def run(cluster: LocalCluster, line: str, status: int = 0) -> str:
    options = f"--servers={','.join(map('='.join, cluster.addresses.items()))}"
    done = call(*line.split(), options, "--timeout=60", f"--key-file={cluster.key_file}")
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_restic_host_hides_no_backup(store: RestStore, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RESTIC_HOST", "machine")
    add(store, OTHER, "2020-01-01")
    with pytest.raises(BackupError, match=f"belongs to the cluster {OTHER}"):
        upload()
    assert fetch() == b"x"


def test_the_newest_backup_decides_the_owner(store: RestStore) -> None:
    """So a replaced cluster that starts again can't upload its old data."""
    add(store, OTHER, "2020-01-02")
    add(store, OWN, "2020-01-01")
    with pytest.raises(BackupError, match=f"belongs to the cluster {OTHER}"):
        upload()


def test_other_files_with_the_tag_are_no_backups(store: RestStore) -> None:
    add(store, "machine", "2200-01-01", "settings.tar")
    assert upload() == fetch()


def test_a_future_date_fails_the_job_and_nothing_is_deleted(store: RestStore) -> None:
    add(store, OWN, "2200-01-01")
    with pytest.raises(BackupError, match="2200-01-01") as error:
        upload(keep=1)
    assert len(store.names("/snapshots/")) == 2
    store.restic(*str(error.value).rpartition("\nrestic ")[2].split())
    assert fetch() == max(Path().glob("raftudp-*")).read_bytes()


def test_an_upload_that_cannot_be_fetched_fails(store: RestStore) -> None:
    store.refused = "GET /data/.+"
    with pytest.raises(BackupError, match="`restic dump` failed"):
        upload()


@pytest.mark.parametrize("refused", ["GET /snapshots/", "GET /snapshots/.+"])
def test_unreadable_snapshots_are_not_an_empty_repository(store: RestStore, refused: str) -> None:
    """restic only warns of them."""
    add(store, OTHER, "2020-01-01")
    store.refused = refused
    with pytest.raises(BackupError, match="`restic snapshots`"):
        upload()
    assert len(store.names("/snapshots/")) == 1


def test_credentials_that_cannot_delete_are_enough(store: RestStore) -> None:
    store.refused = "DELETE .*"
    told = list[str]()
    upload(keep=1, tell=told.append)
    assert upload() == fetch() and len(store.names("/snapshots/")) == 2
    assert "old backups were not deleted" in told[-1]


def test_a_snapshot_that_cannot_be_deleted_keeps_its_data(store: RestStore) -> None:
    add(store, OWN, "2020-01-01")
    told = list[str]()
    data = store.names("/data/")
    store.refused = "DELETE /snapshots/.*"
    upload(keep=1, tell=told.append)
    assert data < store.names("/data/") and "old backups were not deleted" in told[-1]
    store.refused = ""
    upload(keep=1)
    assert not data & store.names("/data/")


def test_an_upload_waits_for_a_prune_and_does_not_hide_newer_data(store: RestStore) -> None:
    store.refused = "DELETE /locks/.*"
    newer = []
    store.restic("prune")

    def end_the_prune(text: str) -> None:
        if "locked" in text:
            store.refused = ""
            newer.append(store.restic("unlock"))
            options = f"--stdin --stdin-filename=raftudp.backup --tag=raftudp --host={OWN}"
            store.restic("backup", *options.split())

    upload(tell=end_the_prune)
    assert newer and len(store.names("/snapshots/")) == 2 and fetch() == b"x"


def test_an_error_has_its_cause_and_no_stack_trace(
    store: RestStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("RESTIC_CACERT", "missing.crt")
    with pytest.raises(BackupError, match="unable to read root certificate") as error:
        upload()
    assert not re.search(r"\.go:\d|runtime\.", str(error.value))


@pytest.mark.parametrize(
    ("machine", "status"),
    [([], 0), ([MachineSlice("Bank", 1, b"balances")], 1)],
    ids=["empty", "state machine"],
)
def test_only_an_empty_backup_is_replaced_without_a_restore(
    store: RestStore, machine: list[MachineSlice], status: int
) -> None:
    """Neither backup has a key."""
    source = Source(data=stream(held=[], machine=machine))
    path, _ = back_up_offsite(source, Path(), UploadSettings(0, None, 300), CommandSettings(60))
    lost = path.read_bytes()

    with LocalCluster(1) as cluster:
        run(cluster, f"offsite-backup --replaces={OWN} .", status)

    assert (fetch() == lost) == bool(machine)


def test_a_new_cluster_takes_over_only_after_the_restore(store: RestStore) -> None:
    """Also if a program has written to it. Until then, `why` reports the failure."""
    lost = upload()
    job = f"offsite-backup --replaces={OWN} ."
    with LocalCluster(1) as cluster, cluster.client(timeout=60) as client:
        for number in range(10):
            client.put(f"early/{number}", "")
        assert "is not restored" in run(cluster, job, 1)
        assert "No off-site backup has succeeded" in run(cluster, "why --check", 1)
        assert fetch() == lost and client.cluster_id
        options = f"--marker={cluster.marker_file} --yes={client.cluster_id.hex()}"
        run(cluster, f"restore raftudp.backup {options}")
        run(cluster, job)
        assert fetch() != lost
        assert "The last off-site backup is" in client.explain().text
