"""The storage of a simulated replica: the real log and the real recovery on a simulated disk.

In the product, `system.disk.writer` does the work in threads. Here events do it after a delay, one
batch at a time, and writes that wait together are written together. The process can end during any
of these operations, with or without a power failure.
"""

from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from random import Random
from typing import Final, Protocol, cast

from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.vocabulary import Index, ServerId
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.limits import SECTOR_BYTES
from raftudp.server.replica.replica import Replica
from raftudp.server.runtime.disk_storage import DiskStorage
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.checks.violations import Crash, Violation
from raftudp.simulation.environment.disk import PowerLost, SimulatedFiles
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.system.disk.disk_log import DiskLog
from raftudp.system.disk.files import ASIDE_PREFIX
from raftudp.system.disk.log_records import Writing
from raftudp.system.disk.recovery import Recovery, StoredInstance, recover
from raftudp.system.disk.snapshot_file import SnapshotWriter
from raftudp.system.disk.writer import DiskJob, DiskWriter

SEGMENT_BYTES: Final = 24 * SECTOR_BYTES
"""The size of a log segment. It is small, so that each log has many segments."""
SNAPSHOT_LOG_BYTES: Final = 12_000
"""A replica saves a snapshot after this many bytes of log since the last one."""
SLOW_US_MAXIMUM: Final = 30_000
QUICK_US_MAXIMUM: Final = 1_000
BATCH_MAXIMUM: Final = 8
OPERATIONS_MAXIMUM: Final = 14
"""The exclusive upper limit for the random number of disk operations that succeed before a planned
power failure or error.

Writing a log segment takes about this number of operations.
"""


@dataclass(frozen=True, slots=True)
class DiskEnvironment:
    """The parts of a run's shared environment that disks use."""

    schedule: EventQueue
    random: Random
    checks: Checks
    is_storage_slow: bool
    extra_sync_us: dict[str, int]
    """The time that faults currently add to each disk sync, by server name."""
    is_superseded: Callable[[StoredInstance], bool]
    """Whether the data on a disk belongs to an earlier epoch, according to the marker file."""


class DiskUser(Protocol):
    """The process that uses the disk."""

    name: str
    identity: ServerId
    is_alive: bool
    is_paused: bool
    replica: Replica

    @property
    def environment(self) -> DiskEnvironment:
        """The environment that all processes share."""

    def pass_crash_point(self) -> None:
        """Raise `Crash` if a planned crash of the process is due at this point."""

    def crash(self) -> None:
        """End the process."""

    def report_durable(self, count: int) -> None:
        """Tell the process that `count` more writes are durable."""


class Disk:
    """The disk of one server name. It outlives the processes that use it."""

    def __init__(self) -> None:
        self.files = SimulatedFiles()
        self.holds: ServerId | None = None
        """The instance whose durable data is on the disk. None if there is no such data, or if the
        instance has ended for good.
        """
        self.is_damaged = False
        """Whether a fault has damaged the disk since it was last opened. The next process is then
        allowed to start empty.
        """
        self.pending: tuple[tuple[ServerId, Outputs], ...] = ()
        """The writes that were unfinished when the last process ended, as `(instance, outputs to
        write)`. Any prefix of them may be on the disk.
        """
        self.damages = 0
        """How often damaged data was set aside."""
        self.resumptions = 0

    def empty(self) -> None:
        """Remove all data."""
        self.files = SimulatedFiles()
        self.holds = None
        self.is_damaged = False
        self.pending = ()

    def rot(self, random: Random) -> None:
        """Damage the stored data, so that the next process may start empty."""
        self.files.rot(random)
        self.is_damaged = True


class SimulatedWriter:
    """Takes the place of `system.disk.writer.DiskWriter`."""

    def __init__(self, process: DiskUser, disk: Disk, log: DiskLog) -> None:
        self._process = process
        self._disk = disk
        self._log = log
        self._jobs: deque[DiskJob | tuple[Writing, ServerId, Outputs]] = deque()
        self._is_busy = False
        self._batch_maximum = BATCH_MAXIMUM
        self._streams = 0
        self.announced: tuple[ServerId, Outputs] | None = None
        """The instance and the Raft outputs to which the next call of `write` belongs. The storage
        sets them before each call, and the checks get them when the write is durable.
        """

    # ---- what the storage calls

    def begin(self, identity: ServerId) -> None:
        """Start the log of an empty instance."""
        self._put(lambda: self._log.begin(identity))

    def write(self, writing: Writing) -> None:
        """Queue a write, which becomes durable later."""
        assert self.announced is not None
        self._put((writing, *self.announced))

    def stream(self) -> SimulatedStream:
        """Open a file for a new snapshot."""
        self._streams += 1
        return SimulatedStream(self._disk.files, f"{ASIDE_PREFIX}snapshot-{self._streams}")

    def adopt(self, stream: SimulatedStream, index: Index) -> None:
        """Queue a job that makes the file of `stream` the log's snapshot up to `index`."""

        def job() -> None:
            assert self._log.adopt_snapshot(stream.aside, index)

        self._put(job)

    def set_aside(self) -> None:
        """Queue a job that sets the data of an ended instance aside, so that it is never used
        again.
        """
        self._disk.holds = None
        self._put(self._log.set_aside)

    # ---- implementation

    def _put(self, job: DiskJob | tuple[Writing, ServerId, Outputs]) -> None:
        self._jobs.append(job)
        if not self._is_busy:
            self._is_busy = True
            self._wait()

    def _wait(self) -> None:
        environment = self._process.environment
        longest_us = SLOW_US_MAXIMUM if environment.is_storage_slow else QUICK_US_MAXIMUM
        takes_us = environment.random.randrange(longest_us)
        extra_us = environment.extra_sync_us.get(self._process.name, 0)
        # A long sync has all writes that waited when it began, and no later ones.
        self._batch_maximum = len(self._jobs) if extra_us else BATCH_MAXIMUM
        environment.schedule.after(takes_us + extra_us, self._work)

    def _work(self) -> None:
        process = self._process
        if not process.is_alive:
            return
        if process.is_paused:
            self._wait()
            return

        try:
            durable = self._do_next()
        except OSError, PowerLost:
            self._is_busy = False
            process.crash()
            return

        self._is_busy = bool(self._jobs)
        if self._jobs:
            self._wait()
        if durable:
            process.report_durable(durable)

    def _do_next(self) -> int:
        """Run one job, or write one batch. Returns how many writes became durable."""
        first = self._jobs[0]
        if not isinstance(first, tuple):
            first()
            self._jobs.popleft()
            return 0

        batch = [first]
        for following in list(self._jobs)[1 : self._batch_maximum]:
            if not isinstance(following, tuple) or following[0].installed is not None:
                break
            batch.append(following)

        self._log.write([writing for writing, _, _ in batch])
        for _, identity, outputs in batch:
            self._jobs.popleft()
            self._process.environment.checks.after_write(identity, outputs)
            if identity == self._process.identity:
                self._disk.holds = identity
        return len(batch)

    def stop(self, *, with_power: bool) -> None:
        """Simulate the end of the process: interrupt the current disk job at a random point, and
        record the unfinished writes. With `with_power`, the power fails too.
        """
        disk = self._disk
        random = self._process.environment.random
        disk.pending = tuple(job[1:] for job in self._jobs if isinstance(job, tuple))

        if self._is_busy and self._jobs:
            disk.files.stop_after(random.randrange(OPERATIONS_MAXIMUM))
            with suppress(OSError, PowerLost):
                self._begin_next()

        disk.files.mend()
        if with_power:
            disk.files.lose_power(random)

    def _begin_next(self) -> None:
        """Run the first queued disk job, without reporting its result. A planned disk failure may
        interrupt the job.
        """
        first = self._jobs[0]
        if isinstance(first, tuple):
            self._log.write([first[0]])
        else:
            first()


def _guarded[T](job: Callable[[], T]) -> T:
    """Run a job on the disk. The process ends if the job fails."""
    try:
        return job()
    except OSError, PowerLost:
        raise Crash from None


class SimulatedStream:
    """A snapshot that is being written to a temporary file."""

    def __init__(self, files: SimulatedFiles, aside: str) -> None:
        self.aside = aside
        self.given_bytes = 0
        self.backlog_bytes = 0
        self._file = _guarded(lambda: SnapshotWriter(files, aside))

    def write(self, data: bytes) -> None:
        self.given_bytes += len(data)
        _guarded(lambda: self._file.write(data))

    def finish(self) -> None:
        """The snapshot is complete: make it durable."""
        _guarded(self._file.finish)

    def abandon(self) -> None:
        """Delete the unfinished snapshot."""
        _guarded(self._file.abandon)


class SimulatedDiskStorage(DiskStorage):
    """The real storage class with a simulated writer. It saves snapshots often."""

    def __init__(
        self, process: DiskUser, writer: SimulatedWriter, life: StoredInstance | None
    ) -> None:
        super().__init__(cast("DiskWriter", writer), life, 0)
        self._process = process
        self.simulated_writer = writer

    def write(self, outputs: Outputs) -> bool:
        """Write `outputs` like the real storage. The simulated writer is first told which instance
        and outputs the write belongs to.
        """
        self._process.pass_crash_point()
        self.simulated_writer.announced = (self._process.identity, outputs)
        is_durable = super().write(outputs)
        if self._process.environment.extra_sync_us.get(self._process.name):
            self.is_due = False  # each snapshot ends a batch, so a slow disk would never catch up
        return is_durable

    def note_work(self, work: int) -> None:
        """Do nothing: in a simulation, the size of the log triggers a snapshot before the amount of
        work would.
        """

    def _log_bytes_after(self, _snapshot_bytes: int) -> int:
        return SNAPSHOT_LOG_BYTES


def open_disk(
    process: DiskUser, disk: Disk, make_state_machine: Callable[[], ReplicatedState]
) -> tuple[SimulatedDiskStorage, StoredInstance | None]:
    """Open the disk of a starting process, as the product does. Some starts are interrupted and
    repeated.

    The server must come back with its durable data. It may start empty only if the disk was
    damaged.
    """
    random = process.environment.random
    disk.files.mend()
    while True:
        if random.random() < 0.2:
            disk.files.stop_after(random.randrange(OPERATIONS_MAXIMUM))
        try:
            recovery = recover(disk.files, process.name, make_state_machine, SEGMENT_BYTES)
            break
        except PowerLost:
            disk.files.mend()
            disk.files.lose_power(random)
    disk.files.mend()

    life = recovery.instance
    _judge(process, disk, recovery)

    if recovery.damage is not None:
        disk.damages += 1
    if life is not None:
        disk.resumptions += 1
    disk.holds = None if life is None else life.identity
    disk.is_damaged = False
    disk.pending = ()

    storage = SimulatedDiskStorage(process, SimulatedWriter(process, disk, recovery.log), life)
    if life is not None and process.environment.is_superseded(life):
        storage.set_aside()
        life = None
    return storage, life


def _judge(process: DiskUser, disk: Disk, recovery: Recovery) -> None:
    checks = process.environment.checks
    life = recovery.instance
    if life is None:
        if disk.holds is not None and not disk.is_damaged:
            raise Violation(
                "durability",
                f"{disk.holds} starts empty, although its disk is undamaged: {recovery.damage}",
            )
        return
    checks.check_recovered(life.identity, life.state, _parts(life.identity, disk.pending))


def _parts(identity: ServerId, pending: Iterable[tuple[ServerId, Outputs]]) -> list[Outputs]:
    """Split the unfinished writes of one instance into their atomic parts, in order. A crash keeps
    a prefix of this list.
    """
    parts: list[Outputs] = []
    for outputs in (outputs for owner, outputs in pending if owner == identity):
        if outputs.hard_state is not None:
            parts.append(Outputs(hard_state=outputs.hard_state))
        if outputs.installed is not None:
            # What the snapshot replaces was acknowledged, so it must never be missing in between.
            parts.append(Outputs(installed=outputs.installed, entries=outputs.entries))
            continue
        if outputs.truncate_after is not None:
            parts.append(Outputs(truncate_after=outputs.truncate_after))
        if outputs.entries:
            parts.append(Outputs(entries=outputs.entries))
    return parts
