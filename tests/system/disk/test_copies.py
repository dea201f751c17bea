"""A data directory is copied or moved: in two passes, while it is in use, or after a crash."""

import errno
import fcntl
import os
import shutil
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import combinations, count
from pathlib import Path
from random import Random
from unittest.mock import patch

import pytest

from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.vocabulary import HardState
from raftudp.errors import ConfigurationError, StorageError
from raftudp.simulation.environment.disk import NO_SPACE, PowerLost, SimulatedFiles
from raftudp.system.disk.data_directory import DataDirectory, DirectoryLost, DirectoryMoved
from raftudp.system.disk.disk_log import DiskLog
from raftudp.system.disk.files import RealFiles
from raftudp.system.disk.inspection import inspect
from raftudp.system.disk.log_file import segment_name, segment_numbers
from raftudp.system.disk.log_records import writing_of
from raftudp.system.disk.snapshot_file import snapshot_name
from raftudp.system.disk.writer import DiskWriter
from tests.system.disk.crash_points import after_crash, put_file
from tests.system.disk.written_instance import (
    ME,
    OTHER,
    adopt,
    begun,
    command,
    contents,
    creation,
    kept_of,
    reopen,
    write,
)

SECOND = 1_000_000_000
"""An arbitrary modification time."""


def entry(index: int) -> Outputs:
    return Outputs(first_index=index, entries=[command(1, b"x" * 700)])


def begin(directory: DataDirectory) -> DiskLog:
    log = reopen(directory.files).log
    log.begin(ME)
    write(log, creation())
    return log


def last_index_at_start(path: Path) -> int:
    with closing(DataDirectory(path)) as directory:
        recovery = reopen(directory.files)
        recovery.log.close()
    kept = kept_of(recovery)
    assert kept is not None
    return kept.base + len(kept.entries)


@pytest.fixture
def original(tmp_path: Path) -> Path:
    return tmp_path / "the original"


@pytest.fixture
def copy(tmp_path: Path) -> Path:
    return tmp_path / "copy"


@pytest.fixture
def directory(original: Path) -> Iterator[DataDirectory]:
    with closing(DataDirectory(original)) as opened:
        yield opened


@pytest.fixture
def log(directory: DataDirectory) -> Iterator[DiskLog]:
    with closing(begin(directory)) as opened:
        yield opened


# ---- modification times


def set_time(path: Path) -> None:
    os.utime(path, (SECOND, SECOND + 0.5))


@pytest.mark.parametrize("name", [segment_name(1), "manifest"])
def test_a_stop_moves_the_time_into_the_next_second(
    log: DiskLog, original: Path, name: str
) -> None:
    set_time(original / name)

    log.close()
    log.close()

    assert (original / name).stat().st_mtime == SECOND + 1


def test_a_segment_that_is_replaced_gets_the_next_second(log: DiskLog, original: Path) -> None:
    set_time(original / segment_name(1))

    log.write_again(0, creation().entries)

    assert (original / segment_name(1)).stat().st_mtime == SECOND + 1


@pytest.mark.usefixtures("log")
def test_a_start_marks_the_segment_of_a_killed_process(original: Path, copy: Path) -> None:
    shutil.copytree(original, copy)
    set_time(copy / segment_name(1))
    files = RealFiles(copy)

    with patch.object(files, "remove"):  # as if an older snapshot needed the segment
        reopen(files).log.close()

    assert (copy / segment_name(1)).stat().st_mtime == SECOND + 1


def test_a_time_that_cannot_be_set_is_no_failure(log: DiskLog) -> None:
    with patch("os.utime", side_effect=PermissionError()):
        log.close()


# ---- the original has later writes


@pytest.mark.parametrize(
    "later",
    [[entry(2)], [entry(index) for index in range(2, 12)], [Outputs(hard_state=HardState(2, ME))]],
    ids=["an entry", "further segments", "a vote"],
)
def test_a_live_copy_is_refused_and_unchanged(
    log: DiskLog, original: Path, copy: Path, later: list[Outputs]
) -> None:
    shutil.copytree(original, copy)
    before = contents(copy)
    for step in later:
        write(log, step)

    for _ in range(2):
        with pytest.raises(ConfigurationError, match=f"{original} has later writes"):
            DataDirectory(copy)

    assert contents(copy) == before


@pytest.mark.usefixtures("log")
def test_a_copy_is_refused_while_its_original_is_in_use(original: Path, copy: Path) -> None:
    """The original has no later writes yet, but it can get them."""
    shutil.copytree(original, copy)
    before = (copy / "lock").read_bytes()

    with pytest.raises(ConfigurationError, match=f"{original}, which is still in use"):
        DataDirectory(copy)

    assert (copy / "lock").read_bytes() == before


def test_each_copy_of_a_rewritten_directory_is_refused(
    log: DiskLog, original: Path, tmp_path: Path
) -> None:
    """`mv` to another file system copies and deletes. The new lock file has the path too."""
    for index in (2, 3):
        moved = tmp_path / f"moved-{index}"
        shutil.copytree(original, moved)
        shutil.rmtree(original)
        write(log, entry(index))

        with pytest.raises(ConfigurationError, match="has later writes"):
            DataDirectory(moved)


def test_the_recorded_path_is_resolved(tmp_path: Path, original: Path, copy: Path) -> None:
    """After a move, the link leads to the copy."""
    original.mkdir()
    link = tmp_path / "link"
    link.symlink_to(original)
    with closing(DataDirectory(link)) as directory, closing(begin(directory)) as log:
        shutil.copytree(original, copy)
        write(log, entry(2))

    link.unlink()
    link.symlink_to(copy)

    with pytest.raises(ConfigurationError, match=f"{original} has later writes"):
        DataDirectory(link)


def test_a_segment_that_the_copy_would_delete_does_not_count(
    log: DiskLog, original: Path, copy: Path
) -> None:
    shutil.copytree(original, copy)
    log.write_again(0, creation().entries)
    shutil.copy(original / segment_name(2), copy)

    with pytest.raises(ConfigurationError, match="has later writes"):
        DataDirectory(copy)


def test_damage_at_the_end_of_the_original_does_not_hide_its_writes(
    log: DiskLog, original: Path, copy: Path
) -> None:
    """A segment that is being written can look like this too."""
    shutil.copytree(original, copy)
    write(log, entry(2))
    with (original / segment_name(1)).open("r+b") as file:
        file.seek(-512, os.SEEK_END)
        file.write(b"x" * 512)
        file.seek(4 * 512)
        file.write(b"x" * 512)

    with pytest.raises(ConfigurationError, match="has later writes"):
        DataDirectory(copy)


@pytest.mark.parametrize("fate", ["unchanged", "deleted", "a file", "another instance", "a link"])
def test_a_directory_may_be_moved_after_a_crash(
    directory: DataDirectory, log: DiskLog, original: Path, copy: Path, fate: str
) -> None:
    write(log, entry(2))
    fcntl.flock(directory._lock, fcntl.LOCK_UN)  # as the end of its process does
    shutil.copytree(original, copy)
    if fate != "unchanged":
        shutil.rmtree(original)

    if fate == "a file":
        original.touch()
    elif fate == "a link":
        original.symlink_to(copy)
    elif fate == "another instance":
        original.mkdir()
        with closing(reopen(RealFiles(original)).log) as other:
            other.begin(ME._replace(instance_id=OTHER.instance_id))
            write(other, creation(), entry(2), entry(3), entry(4))

    assert last_index_at_start(copy) == 2


def test_a_copy_of_a_stopped_directory_is_independent(original: Path, copy: Path) -> None:
    """For example, the copy of a whole cluster of `raftudp up`."""
    with closing(DataDirectory(original)) as directory:
        begin(directory).close()
    shutil.copytree(original, copy)

    assert last_index_at_start(original) == 1
    assert last_index_at_start(copy) == 1


@pytest.mark.parametrize("content", [b"123\n", bytes(60), b" " * 20 + b"/a\0b", b"\xff" * 60])
@pytest.mark.usefixtures("log")
def test_a_lock_file_without_a_path_is_accepted(original: Path, copy: Path, content: bytes) -> None:
    shutil.copytree(original, copy)
    (copy / "lock").write_bytes(content)

    assert last_index_at_start(copy) == 1


@pytest.mark.usefixtures("directory")
def test_the_lock_file_still_names_its_process(original: Path) -> None:
    with pytest.raises(ConfigurationError, match=rf"\(process {os.getpid()}\)"):
        DataDirectory(original)


# ---- segments before a gap

LAST = 24
PREVIOUS = 12
LATEST = 20


def copied_twice() -> tuple[SimulatedFiles, list[int]]:
    """A directory that has its first segment again, and the segments that belong to it."""
    files, log = begun()
    first = bytes(files.files[segment_name(1)].data)
    for index in range(2, LAST + 1):
        write(log, entry(index))
    adopt(files, log, PREVIOUS)
    adopt(files, log, LATEST)

    numbers = segment_numbers(files)
    assert numbers[0] > 2
    put_file(files, segment_name(1), first)
    return after_crash(files), numbers


def base_at_start(files: SimulatedFiles) -> int | None:
    """The index of the snapshot in use, with a whole log; None if the replica starts empty."""
    kept = kept_of(reopen(files))
    if kept is None:
        return None
    assert kept.base + len(kept.entries) == LAST
    return kept.base


@pytest.mark.parametrize("is_readable", [True, False])
def test_a_segment_before_a_gap_is_ignored_and_deleted(is_readable: bool) -> None:
    files, numbers = copied_twice()
    if not is_readable:
        put_file(files, segment_name(1), b"")

    found = inspect(files)
    recovery = reopen(files)

    assert found.damage is None and not any(each.damage for each in found.segments)
    assert [each.name for each in found.segments if each.is_before_gap] == [segment_name(1)]
    assert recovery.damage is None and recovery.set_aside is None
    assert [note.split()[0] for note in recovery.notes] == [segment_name(1)]
    assert segment_numbers(files) == [*numbers, numbers[-1] + 1]


def test_the_previous_snapshot_is_still_usable_afterwards() -> None:
    files, _ = copied_twice()
    assert base_at_start(files) == LATEST

    put_file(files, snapshot_name(LATEST), b"damaged")

    assert base_at_start(files) == PREVIOUS


@pytest.mark.parametrize("is_latest_damaged", [False, True])
def test_no_segment_is_deleted_unless_the_data_is_complete(is_latest_damaged: bool) -> None:
    """With any one or two missing segments. `inspect` predicts each start."""
    whole, numbers = copied_twice()
    outcomes = set()
    for missing in [(), *combinations(numbers, 1), *combinations(numbers, 2)]:
        files = after_crash(whole)
        for number in missing:
            del files.files[segment_name(number)]
        if is_latest_damaged:
            put_file(files, snapshot_name(LATEST), b"damaged")
        before = set(map(segment_name, segment_numbers(files)))

        found = inspect(files)
        base = base_at_start(files)

        outcomes.add(base)
        assert (base is None) == (found.damage is not None)
        if base is None:
            assert "is missing" in str(found.damage)
            assert before <= {name for folder in files.aside.values() for name in folder}
    assert outcomes == {None, PREVIOUS if is_latest_damaged else LATEST}


def test_a_segment_of_another_instance_is_not_deleted() -> None:
    other = SimulatedFiles()
    log = reopen(other).log
    log.begin(OTHER)
    write(log, creation())
    files, _ = copied_twice()
    put_file(files, segment_name(1), other.files[segment_name(1)].data)

    assert reopen(files).damage == f"{segment_name(1)} belongs to another instance"


def test_the_power_may_fail_at_each_step_of_the_deletion() -> None:
    whole, _ = copied_twice()
    for operations in count():
        is_finished = False
        for seed in range(4):
            files = after_crash(whole)
            files.stop_after(operations)
            with suppress(PowerLost):
                reopen(files)
                is_finished = True
            files.mend()
            files.lose_power(Random(seed))

            assert not (is_finished and segment_name(1) in files.names())
            assert base_at_start(files) == LATEST
        if is_finished:
            break


# ---- deleted, or moved


def test_a_deleted_directory_is_created_again_behind_its_link(
    tmp_path: Path, original: Path
) -> None:
    original.mkdir()
    link = tmp_path / "link"
    link.symlink_to(original)
    with closing(DataDirectory(link)) as directory:
        shutil.rmtree(original)

        assert directory.find_lost() == ["lock"]

    assert (original / "lock").exists()


def test_a_link_count_does_not_make_a_directory_moved(
    directory: DataDirectory, original: Path, copy: Path
) -> None:
    """On overlayfs, a deleted directory keeps its link count, as this empty one does."""
    (original / "lock").unlink()
    original.rename(copy)

    assert directory.find_lost() == ["lock"]


def test_a_directory_that_cannot_be_created_again_is_lost(
    directory: DataDirectory, original: Path
) -> None:
    """Under the systemd unit, the directory above it is read-only."""
    shutil.rmtree(original)

    with (
        patch.object(Path, "mkdir", side_effect=OSError(errno.EROFS, "Read-only file system")),
        pytest.raises(DirectoryLost, match=r"deleted.*Read-only") as raised,
    ):
        directory.find_lost()

    assert not isinstance(raised.value, DirectoryMoved)


def test_a_failure_after_a_deletion_does_not_promise_the_data() -> None:
    """The write notices the deletion before the periodic check does."""
    files, log = begun()
    del files.files[segment_name(1)]
    files.fail_after(2, NO_SPACE)
    writer = DiskWriter(log, files, "data", lambda: None)

    writer.write(writing_of(entry(2), ME))
    writer.close()

    with pytest.raises(StorageError, match=r"No space left.*Files of the directory were lost"):
        writer.take_durable()
