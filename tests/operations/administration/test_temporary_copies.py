"""A backup from a pipe is kept in a file, and its progress takes few lines."""

import io
import os
import shutil
import tracemalloc
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest

from raftudp.cli.work_display import WorkDisplay
from raftudp.errors import BackupError
from raftudp.limits import KIB, MIB
from raftudp.operations.administration import backup_places
from raftudp.operations.administration.backup_places import ReadOnce
from raftudp_shell.printing.output import Output
from tests.operations.administration.backup_source import Pipe

DATA = os.urandom(8 * MIB)


@pytest.fixture
def in_a_pod(monkeypatch: pytest.MonkeyPatch) -> None:
    """No directory of the system is writable."""
    monkeypatch.delenv("TMPDIR", raising=False)
    monkeypatch.setattr(backup_places, "_SYSTEM_DIRECTORIES", ())
    monkeypatch.setattr(backup_places, "BACKUP_COPY_MEMORY_BYTES", 300 * KIB)


def read_twice() -> None:
    source = ReadOnce("input", Pipe(DATA))
    with source.open() as first, source.open() as second:
        for at in range(0, len(DATA), 100_000):
            assert first.read(100_000) == second.read(100_000) == DATA[at : at + 100_000]


@pytest.mark.usefixtures("in_a_pod")
@pytest.mark.parametrize("variable", ["TMPDIR", "RAFTUDP_DATA_DIRECTORY"])
def test_a_pipe_needs_little_memory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, variable: str
) -> None:
    """Its copy has no name."""
    monkeypatch.setenv(variable, str(tmp_path))
    tracemalloc.start()
    try:
        read_twice()
        assert tracemalloc.get_traced_memory()[1] < len(DATA) / 2
    finally:
        tracemalloc.stop()
    assert not any(tmp_path.iterdir())


@pytest.mark.usefixtures("in_a_pod")
def test_a_copy_does_not_fill_a_volume(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The replica needs it. Without any directory, the copy is in memory."""
    read_twice()
    monkeypatch.setenv("RAFTUDP_DATA_DIRECTORY", str(tmp_path))
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=len(DATA)))
    with pytest.raises(BackupError, match=r"the replica needs the remaining room.*shell's pod"):
        read_twice()


def test_a_pipe_gets_few_lines_of_progress(capsys: pytest.CaptureFixture[str]) -> None:
    """However long the work takes."""
    display = WorkDisplay(Output(), count(step=60).__next__)
    for done in range(1_000):
        display.show("restoring", done / 1_000)
    assert capsys.readouterr().err.splitlines() == [f"restoring: {n}%" for n in (20, 40, 60, 80)]


@pytest.mark.usefixtures("in_a_pod")
def test_a_copy_in_memory_leaves_room_for_the_replica(monkeypatch: pytest.MonkeyPatch) -> None:
    """They share a container. The present data counts together with the backup."""
    monkeypatch.setattr(os, "sysconf", lambda _: 8 * KIB)  # 64 MiB, of which data may have 4
    with pytest.raises(BackupError, match=r"no directory is writable.*shell's pod"):
        read_twice()
    copy = backup_places.TemporaryCopy(None, other_bytes=3 * MIB)
    copy.write(bytes(MIB))
    with pytest.raises(OSError, match="too little memory"):
        copy.write(b"1")


@pytest.mark.parametrize("can_be_unnamed", [True, False])
def test_an_incomplete_file_has_no_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, can_be_unnamed: bool
) -> None:
    """So a killed command leaves nothing. On other file systems it has a hidden name."""
    if can_be_unnamed:
        try:
            os.close(os.open(tmp_path, os.O_TMPFILE | os.O_WRONLY))
        except AttributeError, OSError:
            pytest.skip("this file system has no files without a name")
    else:
        monkeypatch.setattr(os, "O_TMPFILE", os.O_DIRECTORY, raising=False)  # as in old kernels
    path = tmp_path / "monday"
    path.write_text("earlier")
    file = backup_places.NewFile(path, lambda _: None)
    file.write(b"later")
    assert len(list(tmp_path.iterdir())) == (1 if can_be_unnamed else 2)
    file.finish()
    assert list(tmp_path.iterdir()) == [path]
    assert (path.read_text(), path.stat().st_mode & 0o777) == ("later", 0o600)


def test_a_slow_pipe_does_not_count_as_standing_still(monkeypatch: pytest.MonkeyPatch) -> None:
    """The timeout is for one pause, however long a whole block takes."""
    data = io.BytesIO(DATA[:MIB])

    class OneKibPerSecond(io.RawIOBase):
        def readable(self) -> bool:
            return True

        def readinto(self, buffer: memoryview) -> int:
            return data.readinto(buffer[:KIB])

    monkeypatch.setattr(backup_places, "monotonic_s", lambda: data.tell() / KIB)
    with ReadOnce("input", io.BufferedReader(OneKibPerSecond()), timeout_s=60).open() as read:
        assert read.read() == DATA[:MIB]
