"""The storage of a replica with a data directory. It writes the outputs of each step as records of
the log, and snapshots as files. The event loop syncs the log itself if the disk is fast, and leaves
that to another thread otherwise.
"""

from collections.abc import Callable, Sequence
from functools import cached_property
from pathlib import Path
from typing import Final, NamedTuple

from raftudp.common.histogram import Histogram
from raftudp.core.consensus.log import entry_sizes
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.vocabulary import Entry, Index, ServerId
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import ConfigurationError, DamageError, StorageError, setting_error
from raftudp.formats.wire.replica_states import DISK, Durability
from raftudp.limits import (
    DISK_ENTRY_COST_BYTES,
    SNAPSHOT_BYTES_PER_LOG_WORK,
    SNAPSHOT_LOG_BYTES,
    SNAPSHOT_LOG_WORK,
)
from raftudp.system.disk.data_directory import DataDirectory
from raftudp.system.disk.files import ReadOnlyFiles
from raftudp.system.disk.log_records import writing_of
from raftudp.system.disk.manifest import read_manifest
from raftudp.system.disk.recovery import Recovery, StoredInstance, recover
from raftudp.system.disk.snapshot_file import snapshot_name
from raftudp.system.disk.writer import DiskWriter, SnapshotFileStream

FILE_CHECK_INTERVAL_US: Final = 2_000_000
"""How often the data directory is searched for deleted and replaced files."""


class DiskStorage:
    """Stores a replica's log and snapshots in its data directory. Implements `Storage` and
    `SnapshotFiles`.
    """

    durability: Durability = DISK

    def __init__(
        self, writer: DiskWriter, instance: StoredInstance | None, snapshot_bytes: int
    ) -> None:
        """`instance`: the instance that was recovered, if any. `snapshot_bytes`: the size of its
        snapshot.
        """
        self._writer = writer
        self._identity = None if instance is None else instance.identity
        self._own: SnapshotFileStream | None = None
        self._arriving: SnapshotFileStream | None = None

        self._log_cost_bytes = 0 if instance is None else _cost_bytes(instance.state.entries)
        """The estimated cost of replaying the log entries that this process has recovered or
        written, in bytes: their sizes, plus `DISK_ENTRY_COST_BYTES` for each. A snapshot does not
        reset it.
        """
        self._cost_at_own_bytes = 0
        """The value of `_log_cost_bytes` when the snapshot that is being saved was begun."""
        self._due_cost_bytes = 0
        """The value of `_log_cost_bytes` at which the next snapshot is due. Slow commands lower it.
        """
        self._bytes_per_work = 0
        self.is_due = False
        """Whether a snapshot should be saved, because a restart would take too long to replay the
        log since the latest one.
        """
        self._note_snapshot(snapshot_bytes, at_cost_bytes=0)

        self.needs_rewrite = False
        """Whether files were lost, and their replacement is not completely queued yet."""
        self._is_own_rewrite = False
        """Whether the snapshot that is being saved is part of a rewrite."""
        self._lost_files: Sequence[str] = ()
        self._check_due_us = 0

    def take_identity(self, identity: ServerId) -> None:
        """Begin to store the data of a new, empty instance with this identity."""
        self._identity = identity
        self._writer.begin(identity)

    # ---- Storage

    def write(self, outputs: Outputs) -> bool:
        """Queue the outputs of a step for writing. Always returns False, because the write is not
        durable yet.
        """
        assert self._identity is not None
        installed = outputs.installed
        if installed is not None:
            # The leader's snapshot was streamed to a file while it arrived.
            stream = self._arriving
            self._arriving = None
            assert stream is not None
            stream.finish()
            self._writer.adopt(stream, installed.index)
            self._note_snapshot(stream.given_bytes, self._log_cost_bytes)

        writing = writing_of(outputs, self._identity)
        self._log_cost_bytes += writing.size_bytes + DISK_ENTRY_COST_BYTES * len(outputs.entries)
        self.is_due = self._log_cost_bytes >= self._due_cost_bytes
        self._writer.write(writing)
        return False

    def set_aside(self) -> None:
        """The instance has ended: set its files aside, after all earlier writes."""
        self._note_snapshot(0, self._log_cost_bytes)
        self._writer.set_aside()

    # ---- SnapshotFiles

    def note_work(self, work: int) -> None:
        """Count the work of applying a command, so that the next snapshot is due sooner. A restart
        would have to repeat this work, and the size of the log alone does not reflect it.
        """
        self._due_cost_bytes -= work * self._bytes_per_work
        self.is_due = self._log_cost_bytes >= self._due_cost_bytes

    def _note_snapshot(self, size_bytes: int, at_cost_bytes: int) -> None:
        # The work during a snapshot is not kept. Otherwise one snapshot of a large store could make
        # the next one due.
        log_bytes = self._log_bytes_after(size_bytes)
        log_work = max(SNAPSHOT_LOG_WORK, size_bytes // SNAPSHOT_BYTES_PER_LOG_WORK)
        self._bytes_per_work = log_bytes // log_work
        self._due_cost_bytes = at_cost_bytes + log_bytes
        self.is_due = self._log_cost_bytes >= self._due_cost_bytes

    def _log_bytes_after(self, snapshot_bytes: int, /) -> int:
        """The number of bytes by which the log may grow after a snapshot of `snapshot_bytes`,
        before the next snapshot is due."""
        return max(SNAPSHOT_LOG_BYTES, snapshot_bytes // 4)

    def begin_rewrite(self, index: Index, entries: Sequence[Entry]) -> None:
        """Write `entries`, the whole log after `index`, again. Unless `index` is 0, the snapshot of
        the next `begin_own` completes the rewrite.
        """
        self._writer.begin_rewrite(index, entries)
        if not index:
            self._finish_rewrite(None, index)

    def _finish_rewrite(self, stream: SnapshotFileStream | None, index: Index) -> None:
        self.needs_rewrite = False
        self._writer.finish_rewrite(stream, index)

    def begin_own(self) -> SnapshotFileStream:
        """Start to save a snapshot of this replica's own store."""
        self._cost_at_own_bytes = self._log_cost_bytes
        self._is_own_rewrite = self.needs_rewrite
        self._own = self._writer.stream()
        return self._own

    def finish_own(self, index: Index) -> None:
        """Finish the file of the snapshot from `begin_own`, which covers the log up to `index`. The
        snapshot replaces that part of the log only after all log writes queued so far are durable.
        """
        stream = self._own
        self._own = None
        assert stream is not None
        stream.finish()
        if self._is_own_rewrite:
            self._finish_rewrite(stream, index)
        else:
            self._writer.adopt(stream, index)
        self._note_snapshot(stream.given_bytes, self._cost_at_own_bytes)

    def begin_received(self) -> SnapshotFileStream:
        """Start to save a snapshot that a leader sends."""
        self._arriving = self._writer.stream()
        return self._arriving

    # ---- for the event loop

    def check_files(self, now_us: int) -> Sequence[str] | None:
        """Look for lost files in the background. Call this several times a second.

        Returns the names of files that were just found lost, no names if their rewrite has just
        become durable, and None otherwise.
        """
        lost = self._writer.lost_files
        if lost is not self._lost_files and (lost or self._lost_files):
            self._lost_files = lost
            self.needs_rewrite = bool(lost)
            return lost

        if not lost and now_us >= self._check_due_us:
            self._check_due_us = now_us + FILE_CHECK_INTERVAL_US
            self._writer.check_files()
        return None

    @cached_property
    def take_direct_write(self) -> Callable[[], Callable[[], None] | None]:
        """A function that returns the disk write that the event loop must make itself, or None. The
        event loop writes directly only to a fast disk.
        """
        return self._writer.take_direct_write

    @cached_property
    def take_durable(self) -> Callable[[], int]:
        """A function that returns the number of writes that have become durable since its last
        call. It raises StorageError if a write has failed.
        """
        return self._writer.take_durable

    @property
    def latest_write_us(self) -> int:
        """How long the latest write took to become durable."""
        return self._writer.latest_write_us

    @property
    def slowest_write_us(self) -> int:
        """The duration of the slowest recent write. 0 if all recent slow writes together took less
        than `SLOW_WRITES_US_MINIMUM`.
        """
        return self._writer.slowest_write_us

    def measure_wait_us(self, now_us: int) -> int:
        """Return the age of the oldest unfinished write, in microseconds. Call this several times a
        second.
        """
        return self._writer.measure_wait_us(now_us)

    def write_durations(self) -> Histogram:
        """A histogram of the times that writes took to become durable."""
        return self._writer.write_durations()

    def close(self) -> None:
        """Write everything that is left and close the files. Raises StorageError if that fails."""
        self._writer.close()
        self._writer.take_durable()


class OpenedDisk(NamedTuple):
    """An open data directory."""

    directory: DataDirectory
    recovery: Recovery
    storage: DiskStorage


def level_on_disk(path: Path) -> int | None:
    """Return the feature level that a data directory records, without reading its log. None if it
    records none, or can't be read.
    """
    try:
        manifest = read_manifest(ReadOnlyFiles(path))
    except ConfigurationError, DamageError, OSError:
        return None  # `open_disk` creates the directory, or reports the problem

    if manifest is None:
        return None
    return manifest.level or None


def open_disk(
    path: Path,
    server: str,
    make_state_machine: Callable[[], ReplicatedState],
    wake: Callable[[], None],
    *,
    may_block_loop: bool,
) -> OpenedDisk:
    """Lock a data directory and read its content.

    Raises ConfigurationError if it can't be this server's directory, and StorageError if it can't
    be read or written.
    """
    try:
        directory = DataDirectory(path)
        recovery = recover(directory.files, server, make_state_machine)
        snapshot_bytes = _snapshot_bytes(path, recovery.instance)
    except ConfigurationError as error:
        raise setting_error(ConfigurationError, "data_directory", f"{path}: {error}") from error
    except OSError as error:
        raise setting_error(
            StorageError,
            "data_directory",
            f"{path} can't be used ({error.strerror}); its content was not"
            " changed. Repair the disk or the access rights, and start again",
        ) from error

    writer = DiskWriter(
        recovery.log,
        directory.files,
        str(path),
        wake,
        may_block_loop=may_block_loop,
        find_lost_lock_file=directory.find_lost,
    )
    return OpenedDisk(directory, recovery, DiskStorage(writer, recovery.instance, snapshot_bytes))


def _snapshot_bytes(path: Path, instance: StoredInstance | None) -> int:
    """The size of the recovered instance's snapshot in the directory `path`; 0 without one."""
    index = 0 if instance is None else instance.state.base.index
    if not index:
        return 0
    return (path / snapshot_name(index)).stat().st_size


def _cost_bytes(entries: Sequence[Entry]) -> int:
    return sum(entry_sizes(entries)) + DISK_ENTRY_COST_BYTES * len(entries)
