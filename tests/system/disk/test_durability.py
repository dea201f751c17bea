"""What must survive a power failure is synced, and so is the directory that has its name."""

import errno
import fcntl
import os
from collections.abc import Callable
from contextlib import closing, nullcontext, suppress
from pathlib import Path

import pytest

from raftudp.operations.local.kept_directory import KeptDirectory, delete_data
from raftudp.server.runtime.key_files.key_creation import create_key_file
from raftudp.system.disk.data_directory import DataDirectory
from raftudp.system.disk.disk_log import set_aside
from raftudp.system.disk.durability import sync_descriptor, whole_file
from raftudp.system.disk.files import RealFiles
from raftudp.system.marker.file_marker import FileMarker
from raftudp_shell.running.commands import export
from tests.operations.administration.backup_source import Source, backed_up
from tests.system.marker.example_markers import CREATED, CREATING


@pytest.fixture
def synced(monkeypatch: pytest.MonkeyPatch) -> list[Path]:
    """The names of the files and directories that are synced from now on."""
    paths: list[Path] = []
    sync = os.fsync

    def record(descriptor: int) -> None:
        paths.append(Path(f"/proc/self/fd/{descriptor}").readlink())
        sync(descriptor)

    monkeypatch.setattr(os, "fsync", record)
    return paths


def test_a_key_file(tmp_path: Path, synced: list[Path]) -> None:
    """Without the key, no client can reach the cluster."""
    create_key_file(tmp_path / "key")
    assert synced == [tmp_path / "key", tmp_path]


@pytest.mark.parametrize(
    "make", [DataDirectory, lambda path: KeptDirectory(path, replicas=1, base_port=1)]
)
def test_a_data_directory_and_its_parents(
    make: Callable[[Path], object], tmp_path: Path, synced: list[Path]
) -> None:
    """Each new directory is an entry of the one above it."""
    make(tmp_path / "a" / "b")
    assert synced[:2] == [tmp_path, tmp_path / "a"]


def test_a_data_directory_that_exists_already(tmp_path: Path, synced: list[Path]) -> None:
    """The process that created it may have been killed before it synced the directory."""
    (tmp_path / "data").mkdir()
    DataDirectory(tmp_path / "data").close()
    assert synced == [tmp_path]


def test_a_marker_file(tmp_path: Path, synced: list[Path]) -> None:
    """When it is created, and when it changes."""
    marker = FileMarker(tmp_path / "marker")
    marker.create(CREATING)
    assert synced[-1] == tmp_path and len(synced) == 2
    marker.replace(CREATING, CREATED)
    assert synced[-1] == tmp_path and len(synced) == 4


def test_a_backup(tmp_path: Path, synced: list[Path]) -> None:
    """The content is synced before the name."""
    backed_up(Source(), tmp_path / "backup")
    assert len(synced) == 2 and synced[-1] == tmp_path


def test_an_export(tmp_path: Path, synced: list[Path]) -> None:
    """The content is synced under its temporary name, and then the directory."""
    path = tmp_path / "keys"
    export._save(path, ["a", "b"])

    content, directory = synced
    assert (content.parent, directory) == (tmp_path, tmp_path) and content != path
    assert (path.read_text(), path.stat().st_mode & 0o777) == ("ab", 0o600)


@pytest.mark.parametrize("number", [errno.EACCES, errno.EINVAL, errno.EIO])
def test_only_an_export_accepts_a_directory_that_allows_no_sync(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    """An I/O error is never hidden."""

    def refuse(_path: Path) -> None:
        raise OSError(number, "refused")

    monkeypatch.setattr("raftudp.system.disk.durability.sync", refuse)
    with pytest.raises(OSError, match="refused"), whole_file(tmp_path / "other"):
        pass

    with pytest.raises(OSError, match="refused") if number == errno.EIO else nullcontext():
        export._save(tmp_path / "keys", ["a"])
    assert (tmp_path / "keys").read_text() == "a"


def test_an_interrupted_write_leaves_only_the_earlier_file(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_text("earlier")

    with suppress(KeyboardInterrupt), whole_file(path) as file:
        file.write(b"later")
        raise KeyboardInterrupt

    assert list(tmp_path.iterdir()) == [path]
    assert path.read_text() == "earlier"


def test_the_files_of_up_after_a_killed_first_run(tmp_path: Path, synced: list[Path]) -> None:
    """Its temporary files are replaced."""
    for name in ("key.new", "cluster.new"):
        (tmp_path / name).write_text("a part")

    directory = KeptDirectory(tmp_path, replicas=1, base_port=1, machine=None)
    directory.settle()
    directory.remove()

    assert synced[1:] == [tmp_path / "key.new", tmp_path, tmp_path / "cluster.new", tmp_path]
    assert not list(tmp_path.glob("*.new"))


def test_files_that_are_set_aside(tmp_path: Path, synced: list[Path]) -> None:
    """The new folder is synced before the old one."""
    (tmp_path / "log-1").touch()
    folder = set_aside(RealFiles(tmp_path), ["log-1"])
    assert folder is not None
    assert synced == [tmp_path / folder, tmp_path]


def test_what_was_set_aside_in_a_directory_that_is_wiped(
    tmp_path: Path, synced: list[Path]
) -> None:
    """It has its new place before the old directory is removed."""
    (tmp_path / "ss-0" / "set-aside-000001").mkdir(parents=True)
    delete_data(tmp_path / "ss-0")
    assert synced == [tmp_path, tmp_path / "ss-0"]


def test_a_file_that_takes_each_write_and_read_in_pieces(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The kernel may do that on a network file system, or after a signal."""
    pwrite = os.pwrite
    pread = os.pread
    monkeypatch.setattr(os, "pwrite", lambda file, data, at: pwrite(file, data[:2], at))
    monkeypatch.setattr(os, "pread", lambda file, size, at: pread(file, min(size, 2), at))

    with closing(RealFiles(tmp_path).create("log")) as file:
        file.write(0, b"abcdefg")
        assert file.read(1, 3) == b"bcd"
    assert (tmp_path / "log").read_bytes() == b"abcdefg"


def test_the_cache_of_the_drive_is_flushed_on_macos(monkeypatch: pytest.MonkeyPatch) -> None:
    """`fsync` is enough only where nothing better is supported. An I/O error is never hidden."""
    errors = [0, errno.ENOTSUP, errno.EIO]
    plain: list[int] = []

    def full_sync(descriptor: int, _command: int) -> None:
        if errors[descriptor]:
            raise OSError(errors[descriptor], "failed")

    with monkeypatch.context() as patch:
        patch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
        patch.setattr(fcntl, "fcntl", full_sync)
        patch.setattr(os, "fsync", plain.append)
        sync_descriptor(0)
        sync_descriptor(1)
        with pytest.raises(OSError, match="failed"):
            sync_descriptor(2)
    assert plain == [1]
