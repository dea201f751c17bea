"""The directory of `raftudp up`: for its user alone, and never left for long."""

import os
import stat
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest

from raftudp.operations.local.temporary_directory import TemporaryDirectory, remove_abandoned
from raftudp.server.runtime.key_files.key_creation import create_key_file


@pytest.fixture(autouse=True)
def temporary_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The place in which temporary directories are created."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    return tmp_path


def abandoned_directory() -> Path:
    """The directory of a process that was killed: the kernel gave its lock back."""
    read_end, write_end = os.pipe()
    child = os.fork()
    if child == 0:
        os.write(write_end, os.fsencode(TemporaryDirectory().path))
        os._exit(0)
    os.waitpid(child, 0)
    path = Path(os.fsdecode(os.read(read_end, 4_096)))
    os.close(read_end)
    os.close(write_end)
    (path / "key").write_text("secret")
    return path


def test_only_the_owner_can_read_the_directory_and_its_key() -> None:
    """There is a key in it."""
    directory = TemporaryDirectory()
    create_key_file(directory.path / "key")
    assert stat.S_IMODE(directory.path.stat().st_mode) == 0o700
    assert stat.S_IMODE((directory.path / "key").stat().st_mode) == 0o600
    directory.remove()
    assert not directory.path.exists()


def test_the_directory_of_a_killed_process_is_removed() -> None:
    """Its key too."""
    first, second = sorted([abandoned_directory(), abandoned_directory()])
    assert remove_abandoned() == [first, second]
    assert not first.exists()
    assert not second.exists()


def test_a_directory_in_use_is_never_removed() -> None:
    """Its owner is still running."""
    directory = TemporaryDirectory()
    assert remove_abandoned() == []
    assert directory.path.exists()
    directory.remove()


def test_a_directory_that_was_left_on_purpose_stays_without_its_key() -> None:
    """The logs may be needed, but the key is not."""
    directory = TemporaryDirectory()
    for name in ("key", "ss-0.log"):
        (directory.path / name).write_text(name)
    directory.leave(directory.path / "key", directory.path / "marker")
    assert remove_abandoned() == []
    assert [path.name for path in directory.path.iterdir()] == ["ss-0.log"]


@pytest.mark.parametrize(
    "create_entry",
    [
        lambda path: path.mkdir(),
        lambda path: path.write_text("a file"),
        lambda path: path.symlink_to(abandoned_directory().rename(path.with_name("elsewhere"))),
    ],
    ids=["being made", "a file", "a link"],
)
def test_other_entries_with_the_same_prefix_are_kept(
    temporary_root: Path, create_entry: Callable[[Path], object]
) -> None:
    """A directory without a lock may be in creation. Other files do not belong to raftudp."""
    create_entry(temporary_root / "raftudp-x")
    before = sorted(temporary_root.rglob("*"))
    assert remove_abandoned() == []
    assert sorted(temporary_root.rglob("*")) == before


def test_the_directory_of_another_user_is_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    """Even by a user who has the right to delete it."""
    path = abandoned_directory()
    monkeypatch.setattr(os, "geteuid", lambda: path.stat().st_uid + 1)
    assert remove_abandoned() == []
    assert path.exists()


def test_a_failed_write_of_a_key_leaves_no_file(
    temporary_root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A disk may be full; then there is nothing, and it can be tried again."""

    def fail() -> str:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr("raftudp.server.runtime.key_files.key_creation.new_key_text", fail)
    with pytest.raises(OSError, match="No space left"):
        create_key_file(temporary_root / "key")
    assert list(temporary_root.iterdir()) == []
