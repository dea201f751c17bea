"""Files of a log that is in use are deleted or replaced: the check, and the rewrite."""

import shutil
from collections.abc import Callable
from contextlib import closing, suppress
from itertools import combinations, count
from pathlib import Path
from random import Random
from unittest.mock import Mock

import pytest

from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.vocabulary import HardState
from raftudp.errors import ConfigurationError
from raftudp.server.runtime.disk_storage import DiskStorage
from raftudp.simulation.environment.disk import PowerLost, SimulatedFile, SimulatedFiles
from raftudp.system.disk.data_directory import DataDirectory, DirectoryLost, DirectoryMoved
from raftudp.system.disk.disk_log import DiskLog
from raftudp.system.disk.log_file import segment_name
from raftudp.system.disk.snapshot_file import snapshot_name
from raftudp.system.disk.writer import DiskWriter
from tests.system.disk.crash_points import after_crash, before_operation, put_file
from tests.system.disk.written_instance import (
    ASIDE,
    CLUSTER,
    OTHER,
    Kept,
    adopt,
    begun,
    command,
    head_at,
    kept_of,
    reopen,
    save_snapshot,
    write,
)

VOTE = HardState(2, OTHER)
APPLIED = 13
LAST = 15
ENTRIES = {index: command(1, b"%d" % index) for index in range(2, 30)}


def append(log: DiskLog, first: int, last: int) -> None:
    for index in range(first, last + 1):
        write(log, Outputs(first_index=index, entries=[ENTRIES[index]]))


def used() -> tuple[SimulatedFiles, DiskLog]:
    """A log with a vote, two snapshots and three segments."""
    files, log = begun()
    write(log, Outputs(hard_state=VOTE))
    append(log, 2, LAST)
    adopt(files, log, 3)
    adopt(files, log, 8)
    assert len(files.names()) == 6
    return files, log


def rewrite(files: SimulatedFiles, log: DiskLog) -> None:
    log.write_again(APPLIED, [ENTRIES[index] for index in range(APPLIED + 1, LAST + 1)])
    adopt(files, log, APPLIED)
    log.finish_rewrite(APPLIED)


def is_whole(files: SimulatedFiles, last: int = LAST) -> bool:
    """Whether a restart finds the instance. If it does, nothing may be missing."""
    kept = kept_of(reopen(after_crash(files)))
    if kept is None:
        return False

    entries = tuple(ENTRIES[index] for index in range(max(kept.base, 1) + 1, last + 1))
    assert (kept.cluster, kept.hard_state) == (CLUSTER, VOTE)
    assert kept.entries[0 if kept.base else 1 :] == entries
    return True


NAMES = used()[0].names()
LOSSES = [*combinations(NAMES, 1), *combinations(NAMES, 2), tuple(NAMES)]


@pytest.mark.parametrize("lost", LOSSES, ids="+".join)
def test_a_crash_during_a_rewrite_loses_nothing_more(lost: tuple[str, ...]) -> None:
    """The directory is whole or counts as damaged. Once it is whole, it stays so."""
    for operations in count():
        files, log = used()
        for name in lost:
            files.remove(name)
        files.sync_names()
        was_whole = is_whole(files)
        assert log.expected.find_lost() == list(lost)

        files.stop_after(operations)
        with suppress(PowerLost):
            rewrite(files, log)
            break
        files.mend()
        files.lose_power(Random(operations))

        assert is_whole(files) or not was_whole

    files.mend()
    files.lose_power(Random(0))
    assert is_whole(files)
    assert files.names() == [segment_name(4), "manifest", snapshot_name(APPLIED)]


@pytest.mark.parametrize("name", NAMES)
def test_a_replaced_file_is_found_and_written_again(name: str) -> None:
    files, log = used()
    put_file(files, name, bytes(files.files[name].size()))
    assert log.expected.find_lost() == [name]

    rewrite(files, log)

    assert log.expected.find_lost() == []
    assert is_whole(files)


def test_the_files_of_an_earlier_process_are_expected() -> None:
    files, _ = used()
    log = reopen(files).log
    names = files.names()
    assert log.expected.find_lost() == []

    files.files.clear()

    assert log.expected.find_lost() == names


@pytest.mark.parametrize(("copied_at", "is_older"), [(LAST - 1, True), (LAST, False)])
def test_a_write_after_the_segment_was_replaced_by_a_copy(copied_at: int, is_older: bool) -> None:
    """The write is kept. An older copy counts as damage until the rewrite."""
    files, log = begun()
    write(log, Outputs(hard_state=VOTE))
    append(log, 2, copied_at)
    copy = bytes(files.files[segment_name(3)].data)
    append(log, copied_at + 1, LAST)
    put_file(files, segment_name(3), copy)

    append(log, LAST + 1, LAST + 1)

    assert log.expected.find_lost() == [segment_name(3)] * is_older
    assert is_whole(files, LAST + 1) != is_older


def test_files_of_another_log_are_set_aside() -> None:
    files, log = used()
    put_file(files, segment_name(9), b"foreign")

    rewrite(files, log)

    assert list(files.aside["set-aside-000001"]) == [segment_name(9)]
    assert is_whole(files)


def test_a_log_without_applied_entries_needs_no_snapshot() -> None:
    files, log = begun()
    before = kept_of(reopen(after_crash(files)))
    assert before is not None
    files.files.clear()

    log.write_again(0, before.entries)
    log.finish_rewrite(0)

    assert kept_of(reopen(after_crash(files))) == before


def test_a_snapshot_that_is_deleted_before_it_has_its_name_replaces_nothing() -> None:
    files, log = used()
    save_snapshot(files, APPLIED, 1)
    files.remove(ASIDE)

    assert not log.adopt_snapshot(ASIDE, APPLIED)

    assert files.names() == NAMES
    assert log.expected.find_lost() == [snapshot_name(APPLIED)]


@pytest.mark.parametrize("unfinished", ["aside-log", "aside-manifest"])
def test_a_file_that_is_deleted_while_it_is_written_is_written_again(unfinished: str) -> None:
    files, log = used()
    deletions = [unfinished]

    def delete(operation: str, name: str) -> None:
        if operation == "rename" and name in deletions:
            del files.files[deletions.pop()]

    before_operation(files, delete)
    rewrite(files, log)

    assert not deletions and is_whole(files)


# ---- no false alarm


def change_everything(files: SimulatedFiles, log: DiskLog) -> None:
    """All ways in which the log itself creates, replaces and deletes files."""
    rewrite(files, log)
    append(log, LAST + 1, 29)
    for index in (20, 20, 25, 28):
        adopt(files, log, index)

    adopt(files, log, 40)
    write(log, Outputs(installed=head_at(40, 1)._replace(level=1)))
    assert kept_of(reopen(after_crash(files))) == Kept(CLUSTER, VOTE, 40, ())
    log.set_aside()


def test_a_check_between_any_two_operations_finds_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    files, log = used()
    found = []
    monkeypatch.setattr(files, "operate", lambda: found.append(log.expected.find_lost()))

    change_everything(files, log)

    assert len(found) > 100 and not any(found)


def test_a_check_that_the_log_overtakes_finds_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    files, log = used()
    open_file = files.open

    def open_late(name: str) -> SimulatedFile:
        monkeypatch.undo()
        change_everything(files, log)
        return open_file(name)

    monkeypatch.setattr(files, "open", open_late)

    assert log.expected.find_lost() == []
    assert files.names() == ["manifest"]


def test_a_rewrite_whose_snapshot_is_deleted_keeps_the_earlier_files() -> None:
    files, log = used()
    with closing(DiskWriter(log, files, "data", lambda: None)) as writer:
        writer.begin_rewrite(APPLIED, [ENTRIES[14], ENTRIES[15]])
        stream = writer.stream()
        stream.write(b"snapshot")
        stream.finish()
        stream.wait()
        files.remove(stream.aside)
        writer.finish_rewrite(stream, APPLIED)

    assert writer.lost_files == [stream.aside]
    assert is_whole(files)


def test_a_snapshot_from_before_a_loss_is_not_taken_for_the_rewrite() -> None:
    writer = Mock(lost_files=["manifest"])
    writer.stream.return_value.given_bytes = 0
    storage = DiskStorage(writer, None, 0)

    storage.begin_own()
    storage.check_files(0)
    storage.finish_own(APPLIED)

    assert storage.needs_rewrite and not writer.finish_rewrite.called


# ---- the lock


@pytest.mark.parametrize("delete", [shutil.rmtree, lambda path: (path / "lock").unlink()])
def test_a_lost_lock_is_taken_again(tmp_path: Path, delete: Callable[[Path], None]) -> None:
    path = tmp_path / "data"
    with closing(DataDirectory(path)) as directory:
        assert directory.find_lost() == []
        delete(path)

        assert (directory.find_lost(), directory.find_lost()) == (["lock"], [])
        with pytest.raises(ConfigurationError, match="in use by another replica"):
            DataDirectory(path)


def test_a_directory_that_another_process_has_taken_is_not_changed(tmp_path: Path) -> None:
    with closing(DataDirectory(tmp_path)) as directory:
        (tmp_path / "lock").unlink()
        with closing(DataDirectory(tmp_path)), pytest.raises(DirectoryLost, match="in use by"):
            directory.files.create("manifest")

    assert [path.name for path in tmp_path.iterdir()] == ["lock"]


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_moved_directory_is_not_left_behind_as_an_old_copy(
    tmp_path: Path, is_replaced: bool
) -> None:
    path = tmp_path / "data"
    with closing(DataDirectory(path)) as directory:
        path.rename(tmp_path / "moved")
        if is_replaced:
            path.mkdir()

        with pytest.raises(DirectoryMoved):
            directory.find_lost()

    assert path.exists() == is_replaced


def test_a_deleted_parent_is_not_created_again(tmp_path: Path) -> None:
    """It may have had the key and the marker file of `raftudp up`."""
    with closing(DataDirectory(tmp_path / "cluster/ss-0")) as directory:
        shutil.rmtree(tmp_path / "cluster")

        with pytest.raises(DirectoryLost, match="above it was deleted"):
            directory.find_lost()

    assert not list(tmp_path.iterdir())
