"""The directory of `raftudp up`: for its user alone, and never left for long."""

from __future__ import annotations

import os
import stat
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest

from raftudp.operations.local.temporary_directory import TemporaryDirectory, remove_abandoned
from raftudp.server.runtime.key_files.key_creation import create_key_file


@pytest.fixture(autouse=True)
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The place in which temporary directories are created."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    return tmp_path


def abandoned() -> Path:
    """The directory of a process that was killed: the kernel gave its lock back."""
    child_reads, parent_writes = os.pipe()
    child = os.fork()
    if child == 0:
        os.write(parent_writes, os.fsencode(TemporaryDirectory().path))
        os._exit(0)
    os.waitpid(child, 0)
    path = Path(os.fsdecode(os.read(child_reads, 4_096)))
    os.close(child_reads)
    os.close(parent_writes)
    (path / "key").write_text("secret")
    return path


def test_nobody_else_can_look_into_it() -> None:
    """There is a key in it."""
    directory = TemporaryDirectory()
    create_key_file(directory.path / "key")
    assert stat.S_IMODE(directory.path.stat().st_mode) == 0o700
    assert stat.S_IMODE((directory.path / "key").stat().st_mode) == 0o600
    directory.remove()
    assert not directory.path.exists()


def test_what_a_killed_process_left_is_removed() -> None:
    """Its key too."""
    left, also_left = sorted([abandoned(), abandoned()])
    assert remove_abandoned() == [left, also_left]
    assert not left.exists()
    assert not also_left.exists()


def test_one_in_use_is_never_removed() -> None:
    """Its owner is still running."""
    directory = TemporaryDirectory()
    assert remove_abandoned() == []
    assert directory.path.exists()
    directory.remove()


def test_one_that_was_left_on_purpose_stays_without_its_key() -> None:
    """The logs may be needed, but the key is not."""
    directory = TemporaryDirectory()
    for name in ("key", "ss-0.log"):
        (directory.path / name).write_text(name)
    directory.leave(directory.path / "key", directory.path / "marker")
    assert remove_abandoned() == []
    assert [path.name for path in directory.path.iterdir()] == ["ss-0.log"]


@pytest.mark.parametrize(
    "make",
    [
        lambda path: path.mkdir(),
        lambda path: path.write_text("a file"),
        lambda path: path.symlink_to(abandoned().rename(path.with_name("elsewhere"))),
    ],
    ids=["being made", "a file", "a link"],
)
def test_what_is_no_abandoned_directory_is_let_be(
    place: Path, make: Callable[[Path], object]
) -> None:
    """A directory without a lock may be in creation. Other files do not belong to raftudp."""
    make(place / "raftudp-x")
    before = sorted(place.rglob("*"))
    assert remove_abandoned() == []
    assert sorted(place.rglob("*")) == before


def test_another_users_directory_is_let_be(monkeypatch: pytest.MonkeyPatch) -> None:
    """Even by a user who has the right to delete it."""
    path = abandoned()
    monkeypatch.setattr(os, "geteuid", lambda: path.stat().st_uid + 1)
    assert remove_abandoned() == []
    assert path.exists()


def test_a_key_that_was_not_written_whole_is_no_file(
    place: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A disk may be full; then there is nothing, and it can be tried again."""

    def fail() -> str:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr("raftudp.server.runtime.key_files.key_creation.new_key_text", fail)
    with pytest.raises(OSError, match="No space left"):
        create_key_file(place / "key")
    assert list(place.iterdir()) == []
