"""Neither a new backup nor the rotation destroys a file that no later backup supersedes."""

import errno
import fcntl
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Barrier

import pytest
from click.testing import CliRunner

from raftudp.cli.rotate_backups import rotate_backups
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.errors import BackupError, BackupGone
from raftudp.operations.administration.backup_file import verify
from raftudp.operations.administration.backup_places import NewFile
from raftudp.operations.administration.offsite_backup import delete_earlier_attempts
from tests.operations.administration.backup_source import CLUSTER, ITEMS, Source, backed_up, stream

LOST = CLUSTER._replace(cluster_id=b"l" * 16)
BEFORE_RECOVERY = CLUSTER._replace(epoch=1)
LATER_FORMAT = b'{"raftudp_backup": 99}\nanything'


def save(path: Path, cluster: Cluster = CLUSTER, index: int = 9, term: int = 2) -> bytes:
    backed_up(Source(data=stream(cluster, index=index, term=term)), path)
    return path.read_bytes()


def contents(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.iterdir()}


@pytest.mark.parametrize("earlier", ["empty", "older", "as old", "older and cut"])
def test_an_empty_file_or_a_superseded_backup_is_replaced(tmp_path: Path, earlier: str) -> None:
    path = tmp_path / "latest"
    whole = save(path, index=9 if earlier == "as old" else 8)
    path.write_bytes({"empty": b"", "older and cut": whole[:-1]}.get(earlier, whole))
    told: list[str] = []

    backed_up(Source(data=stream(held=ITEMS[:1])), path, told.append)

    assert (list(tmp_path.iterdir()), verify(path).keys, told) == ([path], 1, [])


@pytest.mark.parametrize(
    ("cluster", "index", "term", "reason"),
    [
        (LOST, 8, 2, "another cluster"),
        (BEFORE_RECOVERY, 8, 2, "recovery epoch"),
        (CLUSTER._replace(epoch_id=b"o" * 16), 8, 2, "recovery epoch"),
        (CLUSTER, 10, 2, "newer data"),
        (CLUSTER, 8, 3, "newer data"),
    ],
)
def test_another_backup_is_moved(
    tmp_path: Path, cluster: Cluster, index: int, term: int, reason: str
) -> None:
    path = tmp_path / "latest"
    earlier = save(path, cluster, index, term)
    (tmp_path / "latest.kept-1").write_text("taken")
    told: list[str] = []

    facts = backed_up(Source(), path, told.append)

    assert verify(path) == facts
    assert (tmp_path / "latest.kept-1").read_text() == "taken"
    assert (tmp_path / "latest.kept-2").read_bytes() == earlier
    (line,) = told
    assert reason in line and f"moved to {path}.kept-2" in line


@pytest.mark.parametrize("earlier", [LATER_FORMAT, b'{"raftudp_backup": 1, "made'])
def test_a_backup_of_an_unknown_cluster_is_moved(tmp_path: Path, earlier: bytes) -> None:
    (tmp_path / "latest").write_bytes(earlier)

    save(tmp_path / "latest")

    assert (tmp_path / "latest.kept-1").read_bytes() == earlier


@pytest.mark.parametrize("name", ["key", "link to the key", "link to nothing"])
def test_another_file_is_refused_before_the_download(tmp_path: Path, name: str) -> None:
    (tmp_path / "key").write_text("secret")
    (tmp_path / "link to the key").symlink_to("key")
    (tmp_path / "link to nothing").symlink_to("unmounted/latest")
    source = Source()

    with pytest.raises(BackupError, match=f"{name} exists, and is not a"):
        backed_up(source, tmp_path / name)

    assert not source.asked
    assert (tmp_path / "key").read_text() == "secret"
    assert [path.is_symlink() for path in sorted(tmp_path.iterdir())] == [False, True, True]


@pytest.mark.parametrize("kind", ["text", "pipe"])
def test_a_file_that_appears_during_the_download_is_refused(tmp_path: Path, kind: str) -> None:
    path = tmp_path / "latest"
    create = os.mkfifo if kind == "pipe" else lambda file: file.write_text("secret")

    with pytest.raises(BackupError, match="exists, and is not a"):
        backed_up(Source(BackupGone("gone")), path, lambda _: create(path))

    assert list(tmp_path.iterdir()) == [path]
    assert path.is_fifo() or path.read_text() == "secret"


def test_backups_at_the_same_time_all_survive(tmp_path: Path) -> None:
    clusters = {CLUSTER._replace(epoch=epoch) for epoch in range(1, 17)}
    all_have_begun = Barrier(len(clusters))

    def wait_for_the_others(line: str) -> None:
        if "tried again" in line:
            all_have_begun.wait(60)

    def back_up(cluster: Cluster) -> None:
        source = Source(BackupGone("gone"), data=stream(cluster))
        backed_up(source, tmp_path / "latest", wait_for_the_others)

    with ThreadPoolExecutor(len(clusters)) as threads:
        list(threads.map(back_up, clusters))

    assert {verify(path).cluster for path in tmp_path.iterdir()} == clusters


def test_the_name_is_locked_while_the_earlier_file_is_checked(tmp_path: Path) -> None:
    """Otherwise a second backup could take the name after the check, and be replaced."""
    path = tmp_path / "latest"
    path.touch()

    def try_the_lock(new: Path) -> None:
        (lock,) = set(tmp_path.iterdir()) - {path, new}
        with lock.open("ab") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)

    with pytest.raises(BackupError, match=os.strerror(errno.EWOULDBLOCK)):
        backed_up(Source(), NewFile(path, try_the_lock))


def night(directory: Path, day: int, suffix: str = "") -> Path:
    return directory / f"raftudp-202001{day:02}T021500Z{suffix}"


def rotated(directory: Path, keep: int) -> str:
    result = CliRunner().invoke(rotate_backups, [f"--keep={keep}", str(directory)])
    assert result.exit_code == 0, result.output
    return result.output


def test_the_rotation_keeps_the_latest_backup_of_each_cluster_and_epoch(tmp_path: Path) -> None:
    for day, cluster in enumerate([LOST] * 2 + [BEFORE_RECOVERY] * 2 + [CLUSTER] * 3, 1):
        save(night(tmp_path, day), cluster)

    output = rotated(tmp_path, 2)

    assert sorted(tmp_path.iterdir()) == [night(tmp_path, day) for day in (2, 4, 6, 7)]
    assert f"{night(tmp_path, 2)} is kept" in output


def test_a_cut_backup_supersedes_none(tmp_path: Path) -> None:
    save(night(tmp_path, 1), LOST)
    whole = save(night(tmp_path, 2), LOST)
    night(tmp_path, 3).write_bytes(whole[:-1])
    save(night(tmp_path, 4))

    assert "its end is missing" in rotated(tmp_path, 1)
    assert sorted(tmp_path.iterdir()) == [night(tmp_path, day) for day in (2, 3, 4)]


def test_the_rotation_leaves_other_files(tmp_path: Path) -> None:
    """A file with a future date does not displace the new one."""
    night(tmp_path, 1).write_bytes(LATER_FORMAT)
    for name in ("monday", "raftudp-1-mine", "raftudp-29990101T021500Z"):
        save(tmp_path / name)
    save(night(tmp_path, 2, ".kept-1"))
    save(night(tmp_path, 4))
    before = contents(tmp_path)
    save(night(tmp_path, 3, ".not-uploaded-63636363"))

    rotated(tmp_path, 1)

    assert contents(tmp_path) == before


def test_failed_uploads_keep_the_latest_backup_before_a_recovery(tmp_path: Path) -> None:
    files = [night(tmp_path, day, ".not-uploaded-63636363") for day in range(1, 7)]
    for path, cluster in zip(files, [BEFORE_RECOVERY] * 2 + [CLUSTER] * 4, strict=True):
        save(path, cluster)

    delete_earlier_attempts(files[-1], print)

    assert sorted(tmp_path.iterdir()) == [files[1], *files[3:]]


def test_the_rotation_explains_a_missing_directory(tmp_path: Path) -> None:
    result = CliRunner().invoke(rotate_backups, ["--keep=1", str(tmp_path / "missing")])

    assert result.exit_code == 1
    assert "Old backups were not deleted" in result.output
