"""Makes the writes of a replica durable: directly on a fast disk, otherwise in threads, while the
event loop continues.

One thread writes the log. All writes that wait when a sync returns are its next batch (group
commit). Only this thread renames and deletes segments and finished snapshots. Another thread writes
snapshots under temporary names, so that a large one does not delay votes and acknowledgements. It
also deletes the temporary file of an abandoned snapshot, and looks for lost files.

On a fast disk, a sync takes less time than passing the write to a thread and back. So the event
loop writes directly while the thread is idle, at the end of its iteration. If a write took long,
the thread does all writes for a time proportional to that write's duration. Only the event loop's
own writes count for this decision, because a thread of a busy process also waits for the
interpreter.

After the first failure, nothing more is written.
"""

import errno
import threading
from collections.abc import Callable, Sequence
from queue import Empty, SimpleQueue
from typing import Final

from raftudp.common.clock import monotonic_us
from raftudp.common.histogram import Durations, Histogram
from raftudp.core.consensus.lag import Lag
from raftudp.core.consensus.vocabulary import Entry, Index, ServerId
from raftudp.errors import StorageError
from raftudp.limits import (
    BATCH_BYTES_MAXIMUM,
    SYNC_DISTRUST_FACTOR,
    SYNC_QUICK_US,
    WRITTEN_AT_ONCE_BYTES_MAXIMUM,
)
from raftudp.system.disk.data_directory import DirectoryLost, DirectoryMoved
from raftudp.system.disk.disk_log import DiskLog
from raftudp.system.disk.files import ASIDE_PREFIX, Files
from raftudp.system.disk.log_records import Writing
from raftudp.system.disk.process_pauses import ProcessPauses
from raftudp.system.disk.snapshot_file import SnapshotWriter

type DiskJob = Callable[[], None]
RECENT_WRITE_US: Final = 30_000_000
"""How long a write counts as recent. An older write says nothing about the present speed of the
disk.
"""
SLOW_WRITE_US: Final = 250_000
SLOW_WRITES_US_MINIMUM: Final = 1_000_000
"""The minimum total duration of the recent slow log writes for them to be reported. Less is
ignored, because a good disk also has a slow write now and then.
"""


class Worker:
    """A thread that runs jobs in order, until one fails."""

    def __init__(self, name: str, tell: Callable[[], None]) -> None:
        """Start the thread. The callback `tell` is called in that thread when a job has failed."""
        self._tell = tell
        self._jobs: SimpleQueue[DiskJob | Writing | None] = SimpleQueue()
        self._given = 0
        """The number of jobs that were submitted since the start, finished or not."""
        self.failure: BaseException | None = None
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def put(self, job: DiskJob | Writing) -> None:
        self._given += 1
        self._jobs.put(job)

    def end(self) -> None:
        """Run the remaining jobs, and end the thread."""
        self._jobs.put(None)
        self._thread.join()

    def _run(self) -> None:
        try:
            while (job := self._jobs.get()) is not None and self.failure is None:
                self._do(job)
        except BaseException as failure:  # the event loop raises it
            self.failure = failure
            self._tell()

    def _do(self, job: DiskJob | Writing) -> None:
        assert not isinstance(job, Writing)
        job()


DATA_IS_SAFE: Final = (
    "Repair the disk and start again: everything that was acknowledged is still there"
)
DISK_IS_FULL: Final = (
    "Free space or enlarge the disk, but do not delete the replica's log or snapshots. Then start"
    " again: everything that was acknowledged is still there"
)
FILES_ARE_LOST: Final = (
    "Files of the directory were lost, and could not be written again. Remove the cause and start"
    " again: if the other files are not enough, the replica gets the data from the other servers"
)


class LogWorker(Worker):
    """The thread that writes the log. Writes that wait at the same time are written together."""

    def __init__(self, log: DiskLog, tell: Callable[[], None], *, writes_all: bool) -> None:
        """Start the thread.

        The callback `tell` is called when a job has failed. It is also called when a write has
        become durable, but only once between two calls of `DiskWriter.take_durable`.
        """
        self._log = log
        self._writes_all = writes_all
        self.durable = 0
        """The number of writes that were made durable, since the start."""
        self._direct: list[Writing] = []
        """The pending writes that the event loop will perform itself, because the disk is fast."""
        self._log_in_use = threading.Lock()
        self._done = 0
        """The number of finished jobs of all kinds, since the start."""
        self._slow_until_us = 0
        """The time until which this thread does all writes, because a write by the event loop was
        slow.
        """

        self.latest_write_us = 0
        """How long the latest write to the log took. For a slow one, pauses are left out."""
        self.written_us = 0
        """When the latest write to the log ended."""
        self.writing_since_us = 0
        """When the write in progress began; 0 if there is none."""
        self.slow_writes: tuple[tuple[int, int], ...] = ()
        """The end time and the duration of each recent slow write, in microseconds. This is an
        immutable tuple, because another thread reads it.
        """
        self.pauses = ProcessPauses()
        self._lag = Lag()
        self.durations = Durations()
        """A histogram of the durations of all writes to the log."""

        self.is_reported = False
        """Whether `tell` has announced durable writes since the last `DiskWriter.take_durable`.
        Only this thread sets it, after it has raised `durable`. Only the event loop resets it.
        """
        super().__init__("log-writer", tell)

    def put(self, job: DiskJob | Writing) -> None:
        """Queue a job after all earlier ones. If this thread is idle and the disk is fast, a log
        write is instead left for the event loop, which fetches it with `take_direct_write`.
        """
        if isinstance(job, Writing) and self._may_write_directly([*self._direct, job]):
            self._direct.append(job)
            return

        self._pass_on()  # the writes that were left for the event loop must come first
        super().put(job)

    def end(self) -> None:
        """Write what is left, and end the thread."""
        self._pass_on()
        super().end()
        self.pauses.close()

    def take_direct_write(self) -> DiskJob | None:
        """Return a function that writes and syncs the batch that `put` left for the event loop.

        Returns None if there is no such batch. The caller must call the function, because the log
        is locked until then. Other threads may add jobs while it runs.
        """
        if not self._direct:
            return None
        batch = self._direct
        self._direct = []
        self._given += len(batch)
        self._log_in_use.acquire()

        def write() -> None:
            try:
                self._write(batch)
                if (took_us := self.latest_write_us) > SYNC_QUICK_US:
                    self._slow_until_us = monotonic_us() + SYNC_DISTRUST_FACTOR * took_us
            except BaseException as failure:  # `take_durable` raises it
                self.failure = failure
            finally:
                self._log_in_use.release()

        return write

    def measure_wait_us(self, now_us: int) -> int:
        """The age of the oldest unfinished job, counted from the first call that saw the job.
        Pauses of the process are left out.
        """
        self._lag.update(self._done, self._given, now_us)
        return self.pauses.running_us(self._lag.since_us, now_us)

    def _may_write_directly(self, batch: list[Writing]) -> bool:
        return (
            self.failure is None
            and not self._writes_all
            and self._given == self._done
            and sum([writing.size_bytes for writing in batch]) <= WRITTEN_AT_ONCE_BYTES_MAXIMUM
            and self._log.fits(batch)
            and monotonic_us() >= self._slow_until_us
        )

    def _pass_on(self) -> None:
        for writing in self._direct:
            super().put(writing)
        self._direct.clear()

    def _write(self, batch: list[Writing]) -> None:
        began_us = monotonic_us()
        self.writing_since_us = began_us
        self._log.write(batch)
        self.written_us = monotonic_us()

        took_us = self.written_us - began_us
        self.durations.note(took_us)
        if took_us > SLOW_WRITE_US:
            took_us = self.pauses.running_us(began_us, self.written_us)

        # In this order, another thread that sees no write in progress also sees its duration.
        self.latest_write_us = took_us
        self.writing_since_us = 0
        if took_us > SLOW_WRITE_US:
            recent = (each for each in self.slow_writes if began_us - each[0] < RECENT_WRITE_US)
            self.slow_writes = (*recent, (self.written_us, took_us))

        self.durable += len(batch)
        self._done += len(batch)

    def _do(self, job: DiskJob | Writing) -> None:
        """Run a job. A log write is batched with the writes queued after it. If collecting the
        batch dequeues a job that does not belong to it, that job is run next.
        """
        following: DiskJob | Writing | None = job
        with self._log_in_use:
            while following is not None and self.failure is None:
                if isinstance(following, Writing):
                    batch, following = self._gather(following)
                    self._write(batch)
                    if not self.is_reported:
                        self.is_reported = True
                        self._tell()
                else:
                    following()
                    self._done += 1
                    following = None

    def _gather(self, first: Writing) -> tuple[list[Writing], DiskJob | Writing | None]:
        """Collect `first` and the queued writes after it into a batch. Returns the batch, and the
        job that was dequeued but does not belong to the batch, or None.
        """
        batch = [first]
        size_bytes = first.size_bytes
        while size_bytes < BATCH_BYTES_MAXIMUM:
            try:
                job = self._jobs.get_nowait()
            except Empty:
                break

            if job is None:
                self._jobs.put(None)
                break
            if not isinstance(job, Writing) or job.installed is not None:
                return batch, job

            batch.append(job)
            size_bytes += job.size_bytes
        return batch, None


class SnapshotFileStream:
    """A snapshot that is being written to a temporary file. Only `wait` blocks."""

    def __init__(self, worker: Worker, files: Files, aside: str) -> None:
        self.aside = aside
        self._worker = worker
        self._written = threading.Event()
        self._given_bytes = 0
        self._writer: SnapshotWriter | None = None
        worker.put(lambda: self._begin(files))

    @property
    def given_bytes(self) -> int:
        """The number of bytes that were passed to `write` so far."""
        return self._given_bytes

    @property
    def backlog_bytes(self) -> int:
        """Bytes that are not written yet."""
        writer = self._writer
        written_bytes = 0 if writer is None else writer.size_bytes
        return self._given_bytes - written_bytes

    def write(self, data: bytes) -> None:
        """Queue the next bytes of the snapshot for writing."""
        self._given_bytes += len(data)
        self._worker.put(lambda: self._open_writer().write(data))

    def finish(self) -> None:
        """Queue the final sync of the file. Call this after all bytes were passed to `write`."""
        self._worker.put(self._finish)

    def abandon(self) -> None:
        """Queue the deletion of the unfinished snapshot file."""
        self._worker.put(lambda: self._open_writer().abandon())

    def wait(self) -> None:
        """Wait until the snapshot is complete and durable. Not for the event loop's thread."""
        while not self._written.wait(1):
            if self._worker.failure is not None:
                raise self._worker.failure

    def _begin(self, files: Files) -> None:
        self._writer = SnapshotWriter(files, self.aside)

    def _finish(self) -> None:
        self._open_writer().finish()
        self._written.set()

    def _open_writer(self) -> SnapshotWriter:
        assert self._writer is not None
        return self._writer


class DiskWriter:
    """Controls the threads that write the log and the snapshots. All methods are called by the
    event loop, and only `close` blocks.
    """

    def __init__(
        self,
        log: DiskLog,
        files: Files,
        where: str,
        wake: Callable[[], None],
        *,
        may_block_loop: bool = True,
        find_lost_lock_file: Callable[[], list[str]] = list,
    ) -> None:
        """Start the threads that write the log and the snapshots.

        `where` names the data directory in messages. The threads call `wake` when `take_durable`
        has something to report. If `may_block_loop` is False, the event loop never writes the log
        itself. `find_lost_lock_file` is `DataDirectory.find_lost`, which returns the name of the
        directory's lock file if that was deleted or replaced.
        """
        self._log = log
        self._files = files
        self._where = where
        self._reported = 0
        self._streams = 0

        self._find_lost_lock_file = find_lost_lock_file
        self._is_checking = False
        self.lost_files: Sequence[str] = ()
        """The names of the files that a check has found deleted or replaced. Each loss has a new
        list. It is empty again when the rewrite is durable.

        The event loop only reads it. The snapshot thread assigns it in a check, which is queued
        only while it is empty. The log thread assigns it at the end of a rewrite.
        """

        self._snapshots = Worker("snapshot-writer", wake)
        self._writer = LogWorker(log, wake, writes_all=not may_block_loop)

        self.write: Callable[[Writing], None] = self._writer.put
        """A function that queues a `Writing`, to be made durable after all earlier ones.
        `take_durable` reports when it is durable.
        """
        self.measure_wait_us = self._writer.measure_wait_us
        """A function that returns the age of the log writer's oldest unfinished job, in
        microseconds. Call it several times a second.
        """
        self.take_direct_write = self._writer.take_direct_write
        """`LogWorker.take_direct_write`, which returns the write that the event loop itself must
        now make to a fast disk, or None.
        """

    def begin(self, identity: ServerId) -> None:
        """Queue the reset of the log's state for a new, empty instance."""
        self._writer.put(lambda: self._log.begin(identity))

    def stream(self) -> SnapshotFileStream:
        """Start a new snapshot file."""
        self._streams += 1
        aside = f"{ASIDE_PREFIX}snapshot-{self._streams}"
        return SnapshotFileStream(self._snapshots, self._files, aside)

    def adopt(self, stream: SnapshotFileStream, index: Index) -> None:
        """Queue a job that gives a snapshot file its final name, once the snapshot and all earlier
        log writes are durable. All bytes must have been passed to `stream` already.
        """

        def job() -> None:
            stream.wait()
            self._log.adopt_snapshot(stream.aside, index)

        self._writer.put(job)

    def check_files(self) -> None:
        """Queue a search for lost files, unless one is unfinished or has found some."""

        def job() -> None:
            self.lost_files = self._find_lost_lock_file() + self._log.expected.find_lost()
            self._is_checking = False

        if not self._is_checking and not self.lost_files:
            self._is_checking = True
            self._snapshots.put(job)

    def begin_rewrite(self, index: Index, entries: Sequence[Entry]) -> None:
        """Queue the writing of `entries`, the whole log after `index`, into a new segment."""
        self._writer.put(lambda: self._log.write_again(index, entries))

    def finish_rewrite(self, stream: SnapshotFileStream | None, index: Index) -> None:
        """Like `adopt`, for the snapshot of `begin_rewrite`, which replaces all earlier files.
        There is no snapshot if `index` is 0.
        """

        def job() -> None:
            if stream is not None:
                stream.wait()
                if not self._log.adopt_snapshot(stream.aside, index):
                    self.lost_files = [stream.aside]
                    return

            self._log.finish_rewrite(index)
            self.lost_files = ()

        self._writer.put(job)

    def set_aside(self) -> None:
        """Queue a job that moves the segments and snapshots into a separate folder, because the
        replica's instance that wrote them has ended.
        """
        self._writer.put(self._log.set_aside)

    def take_durable(self) -> int:
        """The number of writes that have become durable since the last call. After a failure, every
        call raises StorageError.
        """
        # Reset the flag before reading `durable`. In the other order, a write that ended between
        # the two steps would not be counted, and would not wake the event loop either.
        self._writer.is_reported = False
        failure = self._writer.failure or self._snapshots.failure
        if failure is not None:
            if isinstance(failure, OSError):
                raise self._error_of(failure) from failure
            raise failure

        durable = self._writer.durable
        news = durable - self._reported
        self._reported = durable
        return news

    @property
    def latest_write_us(self) -> int:
        """The duration of the latest log write, or of the write in progress if that is longer. 0 if
        there was no write within `RECENT_WRITE_US`.
        """
        writer = self._writer
        now_us = monotonic_us()
        if since_us := writer.writing_since_us:
            return max(writer.latest_write_us, writer.pauses.running_us(since_us, now_us))
        return writer.latest_write_us if now_us - writer.written_us < RECENT_WRITE_US else 0

    @property
    def slowest_write_us(self) -> int:
        """The duration of the slowest recent write to the log.

        It is 0 if all recent slow writes together took less than `SLOW_WRITES_US_MINIMUM`.
        """
        since_us = monotonic_us() - RECENT_WRITE_US
        slow_us = [took_us for end_us, took_us in self._writer.slow_writes if end_us > since_us]
        return max(slow_us) if sum(slow_us) >= SLOW_WRITES_US_MINIMUM else 0

    def write_durations(self) -> Histogram:
        """A histogram of the durations of all writes to the log."""
        return self._writer.durations.histogram()

    def _error_of(self, failure: OSError) -> StorageError:
        advice = DISK_IS_FULL if failure.errno in (errno.ENOSPC, errno.EDQUOT) else DATA_IS_SAFE
        has_lost_files = bool(self.lost_files) or self._log.has_lost_segment
        if isinstance(failure, DirectoryMoved):
            advice = "Start the replica with the moved directory, which has all data"
        elif has_lost_files or isinstance(failure, FileNotFoundError | DirectoryLost):
            advice = FILES_ARE_LOST
        return StorageError(
            f"{self._where}: {failure.strerror or failure}; nothing more is acknowledged. {advice}"
        )

    def close(self) -> None:
        """Write everything that is left, and end the threads."""
        self._snapshots.end()
        self._writer.end()
        self._log.close()
