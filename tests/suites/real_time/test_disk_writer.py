"""The threads that write: group commit, order, and the end of all writes after the first
failure.
"""

import errno
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.vocabulary import HardState
from raftudp.errors import ConfigurationError, StorageError
from raftudp.limits import WRITTEN_AT_ONCE_BYTES_MAXIMUM
from raftudp.simulation.environment.disk import SimulatedFiles
from raftudp.system.disk import writer
from raftudp.system.disk.data_directory import DataDirectory
from raftudp.system.disk.log_records import Writing, writing_of
from raftudp.system.disk.snapshot_file import snapshot_name
from raftudp.system.disk.writer import DiskWriter
from tests.system.disk.crash_points import after_crash, before_operation, before_sync
from tests.system.disk.written_instance import (
    CLUSTER,
    ME,
    Kept,
    command,
    creation,
    head_at,
    kept_of,
    reopen,
    snapshot_stream,
    started,
)

TIMEOUT_S = 60.0


NOTHING = -1
"""What the loop writes by itself, so that the threads are seen at work."""
# What a disk may take to count as quick, so that none or any does.
SLOW = -1
QUICK = 10**12


class Bench:
    """A writer that has joined a cluster, on a disk in memory whose syncs can be delayed."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        patch.setattr(writer, "WRITTEN_AT_ONCE_BYTES_MAXIMUM", NOTHING)
        self.files = SimulatedFiles()
        self.syncs = 0
        self.may_sync = threading.Event()
        self.may_sync.set()
        self.is_syncing = threading.Event()
        self.failure: Exception | None = None
        self._woken = threading.Condition()

        def observed() -> None:
            self.is_syncing.set()
            assert self.may_sync.wait(TIMEOUT_S)
            if self.failure is not None:
                raise self.failure
            self.syncs += 1

        log = reopen(self.files).log
        before_sync(patch, observed)
        self.writer = DiskWriter(log, self.files, "the-directory", self.wake)
        self.writer.begin(ME)
        self.writer.write(writing_of(creation(), ME))
        self.wait_for(1)
        self.wait_until_idle()
        self.is_syncing.clear()

    def wake(self) -> None:
        with self._woken:
            self._woken.notify_all()

    def wait_for(self, durable: int) -> None:
        """Wait until this number of further writes is durable."""
        with self._woken:
            while durable > 0:
                durable -= self.writer.take_durable()
                if durable > 0:
                    self._woken.wait(0.05)
        assert durable == 0

    def wait_until_idle(self) -> None:
        """The log's thread counts a write as durable shortly before it counts it as done."""
        worker = self.writer._writer
        while worker._done < worker._given:
            threading.Event().wait(0.001)

    def wait_for_failure(self) -> StorageError:
        with self._woken:
            for _ in range(int(TIMEOUT_S / 0.05)):
                try:
                    assert self.writer.take_durable() == 0, "nothing is durable after a failure"
                except StorageError as error:
                    return error
                self._woken.wait(0.05)
        raise AssertionError("no failure")


@pytest.fixture
def bench(monkeypatch: pytest.MonkeyPatch) -> Iterator[Bench]:
    bench = Bench(monkeypatch)
    yield bench
    bench.may_sync.set()
    bench.writer.close()


def entry(index: int) -> Writing:
    return writing_of(Outputs(first_index=index, entries=[command(1, b"%d" % index)]), ME)


def test_waiting_writes_are_synced_together(bench: Bench) -> None:
    """Each write is reported when it is durable, and not earlier."""
    bench.may_sync.clear()
    before = bench.syncs
    bench.writer.write(entry(2))
    assert bench.is_syncing.wait(TIMEOUT_S)
    for index in range(3, 9):
        bench.writer.write(entry(index))
    assert bench.writer.take_durable() == 0
    bench.may_sync.set()
    bench.wait_for(7)
    assert bench.syncs == before + 2, "the first alone, then all that came meanwhile"
    assert len((kept_of(reopen(after_crash(bench.files))) or Kept()).entries) == 8


def test_a_job_between_waiting_writes_keeps_its_place(bench: Bench) -> None:
    """The write before it is set aside with the old instance, and not lost in the new one."""
    bench.may_sync.clear()
    bench.writer.write(entry(2))
    assert bench.is_syncing.wait(TIMEOUT_S)
    bench.writer.write(entry(3))
    bench.writer.set_aside()
    bench.writer.begin(ME)
    bench.writer.write(writing_of(creation(), ME))
    bench.may_sync.set()
    bench.wait_for(3)
    assert len((kept_of(reopen(after_crash(bench.files))) or Kept()).entries) == 1
    (old,) = bench.files.aside["set-aside-000001"].values()
    assert entry(3).records[0].payload in old.data


def test_writes_that_wait_at_the_end_are_written(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The disk is slow, and answers only when `close` waits for the log's thread."""
    join = threading.Thread.join

    def let_sync(thread: threading.Thread) -> None:
        if thread.name == "log-writer":
            bench.may_sync.set()
        join(thread, TIMEOUT_S)
        assert not thread.is_alive()

    bench.may_sync.clear()
    bench.writer.write(entry(2))
    assert bench.is_syncing.wait(TIMEOUT_S)
    bench.writer.write(entry(3))
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "join", let_sync)
        bench.writer.close()
    assert len((kept_of(reopen(after_crash(bench.files))) or Kept()).entries) == 3


def test_a_snapshot_counts_after_what_was_handed_over_before_it(bench: Bench) -> None:
    """An installed snapshot is durable before the log records it."""
    bench.may_sync.clear()
    bench.writer.write(entry(2))
    assert bench.is_syncing.wait(TIMEOUT_S)
    stream = bench.writer.stream()
    stream.write(snapshot_stream(9, 1))
    stream.finish()
    bench.writer.adopt(stream, 9)
    installed = Outputs(hard_state=HardState(2, None), installed=head_at(9, 1))
    bench.writer.write(writing_of(installed, ME))
    bench.writer.write(entry(10))
    assert snapshot_name(9) not in bench.files.names()
    bench.may_sync.set()
    bench.wait_for(3)
    assert stream.backlog_bytes == 0
    assert kept_of(reopen(after_crash(bench.files))) == Kept(
        CLUSTER, HardState(2, None), 9, (command(1, b"10"),)
    )


def test_a_snapshot_gets_its_name_only_when_it_is_complete(bench: Bench) -> None:
    """The log's thread waits for the snapshot's thread, also if that one has not got all data
    yet.
    """
    renamed = threading.Event()

    def observe(operation: str, name: str) -> None:
        if operation == "rename" and name.startswith("aside-snapshot"):
            assert not bench.files.files[name].dirty
            renamed.set()

    before_operation(bench.files, observe)
    stream = bench.writer.stream()
    stream.write(b"x" * 1_000)
    bench.writer.adopt(stream, 1)
    assert not renamed.wait(0.1)
    stream.finish()
    assert renamed.wait(TIMEOUT_S)


def test_two_snapshots_at_once_have_a_file_each(bench: Bench) -> None:
    """The leader's snapshot can arrive while the replica's own one waits for its name."""
    streams = {index: bench.writer.stream() for index in (1, 9)}
    for index, stream in streams.items():
        stream.write(snapshot_stream(index, 1))
        stream.finish()
    for index, stream in streams.items():
        bench.writer.adopt(stream, index)
    bench.writer.close()

    for index in streams:
        assert bench.files.files[snapshot_name(index)].data == snapshot_stream(index, 1)


def test_an_abandoned_snapshot_leaves_nothing(bench: Bench) -> None:
    """No matter how much of it was written."""
    stream = bench.writer.stream()
    stream.write(b"x" * 100)
    stream.abandon()
    bench.writer.write(entry(2))
    bench.wait_for(1)
    bench.writer.close()
    assert not [name for name in bench.files.names() if name.startswith("aside-")]


def test_nothing_is_acknowledged_after_a_failure(bench: Bench) -> None:
    """Neither the failed write nor any later one, although a second sync would succeed."""
    bench.failure = OSError(5, "Input/output error")
    bench.writer.write(entry(2))
    error = bench.wait_for_failure()
    assert str(error).startswith("the-directory: Input/output error; nothing more is acknowledged")
    bench.failure = None
    syncs = bench.syncs
    bench.writer.write(entry(3))
    assert "Input/output error" in str(bench.wait_for_failure())
    assert bench.syncs == syncs


def test_a_bug_in_a_thread_reaches_the_loop(bench: Bench) -> None:
    """It is not reported as a problem of the disk, and the write is not acknowledged."""
    bench.failure = ValueError("a bug")
    bench.writer.write(entry(2))
    with pytest.raises(ValueError, match="a bug"):
        bench.wait_for_failure()


def test_a_failing_snapshot_ends_everything_too(bench: Bench) -> None:
    """Also while the log waits for it."""
    bench.failure = OSError(28, "No space left on device")
    stream = bench.writer.stream()
    stream.write(b"x")
    stream.finish()
    bench.writer.adopt(stream, 1)
    assert "No space left on device" in str(bench.wait_for_failure())


# ---- a quick disk


@pytest.fixture
def quick(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> Bench:
    """A writer on a disk that is known to be fast, with room in the segment."""
    monkeypatch.setattr(writer, "SYNC_QUICK_US", QUICK)
    monkeypatch.setattr(writer, "WRITTEN_AT_ONCE_BYTES_MAXIMUM", WRITTEN_AT_ONCE_BYTES_MAXIMUM)
    return bench


def write_directly(bench: Bench) -> bool:
    """Do what the loop does after an iteration. Returns whether there was something to write."""
    write = bench.writer.take_direct_write()
    if write is not None:
        write()
    return write is not None


def test_on_a_fast_disk_the_loop_writes_by_itself(quick: Bench) -> None:
    """The writes of one iteration are one batch."""
    syncs = quick.syncs
    quick.writer.write(entry(2))
    quick.writer.write(entry(3))
    assert quick.writer.take_durable() == 0
    assert write_directly(quick)
    assert (quick.writer.take_durable(), quick.syncs) == (2, syncs + 1)
    assert len((kept_of(reopen(after_crash(quick.files))) or Kept()).entries) == 3


def test_writes_stay_in_order(quick: Bench) -> None:
    """A job for the thread takes the writes before it and after it along."""
    quick.may_sync.clear()
    quick.writer.write(entry(2))
    stream = quick.writer.stream()
    stream.finish()
    quick.writer.adopt(stream, 1)
    quick.writer.write(entry(3))
    assert not write_directly(quick)
    quick.may_sync.set()
    quick.wait_for(2)


def test_a_write_that_the_loop_has_not_made_is_made_at_the_end(quick: Bench) -> None:
    """By the thread."""
    quick.writer.write(entry(2))
    quick.writer.close()
    assert quick.writer.take_durable() == 1


@pytest.mark.parametrize("failure", [None, OSError(5, "Input/output error")])
def test_the_thread_waits_for_a_write_of_the_loop(quick: Bench, failure: OSError | None) -> None:
    """Another thread runs the loop meanwhile, and adds writes. After a failure none is made."""
    quick.writer.write(entry(2))
    write = quick.writer.take_direct_write()
    assert write is not None
    quick.writer.write(entry(3))
    assert not write_directly(quick)
    assert not quick.is_syncing.wait(0.1)
    quick.failure = failure
    write()
    quick.failure = None
    quick.writer.close()
    if failure is None:
        assert len((kept_of(reopen(after_crash(quick.files))) or Kept()).entries) == 3
    else:
        assert quick.writer._writer.durable == 1, "only the creation"


def test_on_a_slow_disk_the_thread_writes(quick: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    """From the first slow write on, for a while."""
    monkeypatch.setattr(writer, "SYNC_QUICK_US", SLOW)
    monkeypatch.setattr(writer, "SYNC_DISTRUST_FACTOR", 10**9)
    quick.writer.write(entry(2))
    assert write_directly(quick)
    monkeypatch.setattr(writer, "SYNC_QUICK_US", QUICK)
    quick.writer.write(entry(3))
    assert not write_directly(quick)
    quick.wait_for(2)


def test_nothing_is_written_after_an_error_of_a_fast_disk(quick: Bench) -> None:
    """The error is reported by each later call."""
    quick.failure = OSError(28, "No space left on device")
    quick.writer.write(entry(2))
    assert write_directly(quick)
    with pytest.raises(StorageError, match="No space left on device; nothing more is acknow"):
        quick.writer.take_durable()
    quick.failure = None
    syncs = quick.syncs
    quick.writer.write(entry(3))
    assert not write_directly(quick)
    assert "Free space or enlarge the disk" in str(quick.wait_for_failure())
    quick.writer.close()
    assert quick.syncs == syncs


# ---- the real thing


def test_a_real_directory(tmp_path: Path) -> None:
    """With files of the operating system and a lock."""
    path = tmp_path / "a" / "b"
    with started(path) as recovery:
        with pytest.raises(ConfigurationError, match="in use by another replica"):
            DataDirectory(path)
        recovery.log.begin(ME)
        recovery.log.write([writing_of(creation(), ME), entry(2)])
    for _ in range(2):
        with started(path) as recovery:
            kept = kept_of(recovery)
        assert kept is not None and kept.entries[1] == command(1, b"2")
    assert {file.stat().st_mode & 0o777 for file in path.iterdir()} == {0o600}


def failing(number: int) -> Callable[..., None]:
    def fail(*_: object) -> None:
        raise OSError(number, os.strerror(number))

    return fail


def test_a_file_system_without_locks_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two processes could write the same log."""
    monkeypatch.setattr("fcntl.flock", failing(errno.ENOLCK))
    with pytest.raises(ConfigurationError, match=r"can't be locked .* a file system that has"):
        DataDirectory(tmp_path)


def test_a_directory_on_a_full_disk_is_locked_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only the ID of the process can't be written."""
    monkeypatch.setattr(os, "pwrite", failing(errno.ENOSPC))
    with (
        closing(DataDirectory(tmp_path)),
        pytest.raises(ConfigurationError, match="process unknown"),
    ):
        DataDirectory(tmp_path)


def test_a_parent_that_cannot_be_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A directory that the administrator made there is used. A new one can't be made durable."""
    monkeypatch.setattr("raftudp.system.disk.durability.sync", failing(errno.EACCES))
    DataDirectory(tmp_path).close()
    with pytest.raises(ConfigurationError, match="Permission denied"):
        DataDirectory(tmp_path / "new")


def test_the_root_of_a_new_volume_can_be_used(tmp_path: Path) -> None:
    """Its file system has created a directory there, which is neither damage nor data."""
    (tmp_path / "lost+found").mkdir(mode=0)
    with started(tmp_path) as recovery:
        assert recovery.damage is None and recovery.instance is None
    assert (tmp_path / "lost+found").is_dir()


def test_slow_writes_are_remembered_for_a_while(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A quick write does not hide slow ones, and a single mild delay is not reported."""
    now_us = 10**15
    monkeypatch.setattr(writer, "monotonic_us", lambda: now_us)
    reported = []
    for index, took_us in enumerate([400_000, 10, 700_000, 10], start=2):
        bench.may_sync.clear()
        bench.is_syncing.clear()
        bench.writer.write(entry(index))
        assert bench.is_syncing.wait(TIMEOUT_S)
        assert bench.writer.measure_wait_us(now_us) == 0
        now_us += took_us
        assert bench.writer.measure_wait_us(now_us) == took_us
        bench.may_sync.set()
        bench.wait_until_idle()
        reported.append(bench.writer.slowest_write_us)
    assert reported == [0, 0, 700_000, 700_000]
    now_us += writer.RECENT_WRITE_US
    assert bench.writer.slowest_write_us == bench.writer.measure_wait_us(now_us) == 0
