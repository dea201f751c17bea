"""Does the work for snapshots and for log compaction, in steps.

The core decides which snapshot is needed and who gets it. The module `snapshot_steps` produces and
loads the bytes. This module connects the two, and reports the results to the core.
"""

from collections.abc import Callable, Sequence
from typing import Final

from raftudp.core.congestion.runs import message_of
from raftudp.core.consensus.inputs import Input, LogCompacted
from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.consensus.outputs import Outputs, PieceToSend
from raftudp.core.consensus.replication_messages import InstallSnapshot
from raftudp.core.consensus.server import Server
from raftudp.core.consensus.state import NEVER
from raftudp.core.consensus.vocabulary import Cluster, ServerId, SnapshotHead
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import PASSED_PER_KEY, STEP_WORK
from raftudp.errors import EncodeError
from raftudp.limits import SNAPSHOT_BACKLOG_BYTES, SNAPSHOTS_PER_PROCESS_BITS
from raftudp.server.replica.received import FormatFault
from raftudp.server.replica.scheduling.alarms import NOW, Alarm
from raftudp.server.replica.snapshots.backup_requests import Backups
from raftudp.server.replica.snapshots.compaction import Compaction
from raftudp.server.replica.snapshots.digest_requests import Digests
from raftudp.server.replica.snapshots.save_retries import SaveRetries
from raftudp.server.replica.snapshots.snapshot_saving import SnapshotFiles, SnapshotStream
from raftudp.server.replica.snapshots.snapshot_steps import (
    IncomingSnapshots,
    OutgoingSnapshots,
    SnapshotSource,
)

DISK_WAIT_US: Final = 2_000
"""How long the saving of a snapshot pauses when `SNAPSHOT_BACKLOG_BYTES` or more wait for the disk.
"""
RETRY_US: Final = 60_000_000
"""How long no snapshot is saved or sent after one could not be encoded."""


def without_pieces(addressed_messages: Sequence[AddressedMessage]) -> list[AddressedMessage]:
    """Return the messages that are not pieces of a snapshot."""
    return [
        addressed
        for addressed in addressed_messages
        if not isinstance(message_of(addressed.message), InstallSnapshot)
    ]


class SnapshotWork:
    """Coordinates a replica's snapshots, backups, digests and log compaction."""

    def __init__(
        self,
        server: Server,
        state_machine: ReplicatedState,
        core_inputs: list[Input],
        *,
        make_state_machine: Callable[[], ReplicatedState],
        compaction: Compaction,
        files: SnapshotFiles | None,
        report: Callable[[FormatFault], None],
    ) -> None:
        """`make_state_machine` creates an empty store. `files` stores snapshots, if there is a
        disk. `core_inputs` is the queue for the core's next step.
        """
        self._server = server
        self._core_inputs = core_inputs
        self._state_machine = state_machine

        # The term is in the high bits. A server that restarts and leads again has a higher term, so
        # the numbers of snapshots never repeat.
        number = server.status(0).term << SNAPSHOTS_PER_PROCESS_BITS
        self._outgoing = OutgoingSnapshots(state_machine, number)
        self._incoming = IncomingSnapshots(make_state_machine, files, state_machine, report)
        self._report = report
        self._retry_us = 0
        """The time until which no snapshot is saved or sent, because one could not be encoded; 0 if
        there is no such pause.
        """
        self._save_retries = SaveRetries()

        self.backups = Backups(state_machine, self._wake)
        """The backup that a client downloads."""
        self.digests = Digests(state_machine)
        """The digests of the store, with which a client compares the replicas."""
        self._compaction = compaction
        self._files = files
        self._restore = state_machine.restore
        """The restore that was pending at the latest check, if any. When it ends, this replica's
        own snapshots are dropped, because they may keep its data in memory."""
        self._source: SnapshotSource | None = None
        """The reader of the snapshot that is being saved to disk; None if none is being saved."""
        self._stream: SnapshotStream | None = None
        """The file of the snapshot that is being saved."""
        self._save_us = NOW
        """When the next part of the snapshot may be written to its file."""

        self.is_log_long = True
        """Whether the log was long enough for compaction at the latest call of `compact`; True
        before the first call. If so, `compact` must be called even if the log has not grown.
        """
        self._is_wanted = False
        """Whether a follower needs a snapshot, but none can begin now, as in the middle of a
        command.
        """
        self.is_transferring = False
        """Whether a snapshot is being sent or received, or a follower waits for one to begin."""

        self.alarm: Final = Alarm(self._deadline_us)
        """The alarm that says when `step` must be called."""
        self.load_alarm: Final = Alarm(lambda: NOW if self._incoming.has_work else NEVER)
        """The alarm that says when `load` must be called."""

    def _wake(self) -> None:
        self.alarm.set()

    def _deadline_us(self) -> int:
        is_reading = (
            self._outgoing.is_producing or self.backups.has_work or self.digests.is_computing
        )
        if is_reading or self._incoming.has_retired:
            return NOW

        save_us = NEVER if self._stream is None else self._save_us
        return min(save_us, self._save_retries.deadline_us)

    def without_excess_pieces(
        self, addressed_messages: Sequence[AddressedMessage]
    ) -> Sequence[AddressedMessage]:
        """Return the messages for the core, without snapshot pieces if this replica can't load or
        save them fast enough. The leader sees the loss, as in a slow network, and sends more
        slowly.
        """
        if not self._incoming.is_congested:
            return addressed_messages
        return without_pieces(addressed_messages)

    def drop_incoming(self) -> None:
        """Drop the snapshot that is being received, if there is one."""
        self._incoming.abandon()
        self._announce()

    def step(self, now_us: int) -> int:
        """Do the next step of a snapshot, backup or digest, or free a part of an unused store.
        Returns the units of work used.
        """
        self._save_retries.note_time(now_us)
        if self.backups.with_log and self.backups.is_wanted:
            self._back_up(now_us)  # without a quorum, the core may take no step for long

        if self._may_save:
            work = self._encode(self._save, now_us)
        elif self._outgoing.is_producing:
            work = self._encode(self._produce, now_us)
        elif self.backups.has_work:
            work = self._encode(self.backups.produce, now_us)
        elif self.digests.is_computing:
            work = self.digests.compute()
        else:
            work = self._incoming.free_some() if self._incoming.has_retired else 1

        self._save_us = NOW if self._stream is None or self._may_save else now_us + DISK_WAIT_US
        return work

    def _produce(self) -> int:
        produced = self._outgoing.produce()
        if produced is not None:
            self._core_inputs.append(produced)
        return self._outgoing.work

    def _encode(self, produce: Callable[[], int], now_us: int) -> int:
        """Call `produce` to encode the next part of a snapshot or backup. Returns the units of work
        used.

        On an EncodeError, the error is reported and the snapshot or backup is dropped. All replicas
        have the same state, so an uncaught error would crash all of them, again after each restart.
        """
        try:
            return produce()
        except EncodeError as error:
            message = "A snapshot can't be encoded. Backups fail, empty replicas can't catch up,"
            self._report(FormatFault(f"{message} and the log on disk keeps growing.", error))
        if self.backups.is_producing:
            self.backups.fail()
        else:
            self._retry_us = now_us + RETRY_US
            self._drop_own()
        return STEP_WORK

    def load(self, allowance: int) -> int:
        """Load pieces of a leader's snapshot. Returns the units of work used."""
        news, work = self._incoming.load(allowance)
        self._core_inputs += news
        self._announce()
        return work

    def handle_outputs(self, outputs: Outputs, allowance: int, now_us: int) -> int:
        """Process the snapshot outputs of a step, before its commands are applied. Returns the
        units of work used. While `is_transferring`, call it after each step."""
        if outputs.installed is not None:
            self._install(outputs.installed)
        for piece in outputs.pieces_received:
            damaged = self._incoming.receive(piece)
            if damaged is not None:
                self._core_inputs.append(damaged)

        was_wanted = self._is_wanted
        self._is_wanted = False
        work = 0
        if outputs.wants_snapshot or (was_wanted and outputs.serves_snapshot):
            self._begin(now_us)
            # A compaction can outdate the snapshot at once, and again in each further step. So an
            # iteration that is far beyond its allowance leaves the first slice to `step`.
            if not self._is_wanted and allowance > -STEP_WORK:
                work = self._encode(self._produce, now_us)
        elif not outputs.serves_snapshot:
            self._outgoing.release()

        self._announce()
        return work

    def _announce(self) -> None:
        is_sending = self._is_wanted or self._outgoing.index is not None
        self.is_transferring = is_sending or self._incoming.is_active
        self.alarm.reset()
        self.load_alarm.reset()

    def fill(
        self, pieces: Sequence[PieceToSend], identity: ServerId, cluster: Cluster | None
    ) -> list[AddressedMessage]:
        """Build the messages for the snapshot pieces that the Raft core wants to send, with the
        snapshot's bytes filled in.
        """
        filled = [(piece.receiver, self._outgoing.fill(piece)) for piece in pieces]
        return [
            AddressedMessage(identity, receiver, cluster, message)
            for receiver, message in filled
            if message is not None
        ]

    def note_work(self, work: int) -> None:
        """Count the work of a command other than a put, so that the next snapshot on disk is due
        sooner. A restart would have to repeat that work. Nothing is counted during a restore.
        """
        # The blocks of a restore count by their size. More snapshots would only slow it down.
        if self._files is not None and self._state_machine.restore is None:
            self._files.note_work(work)

    def begin_due(self, now_us: int) -> bool:
        """Begin a snapshot, backup or digest that is due, and drop outdated snapshots and backups.
        Call this after the commands of a step are applied. Returns whether the store may have been
        unfrozen.
        """
        applied = self._state_machine.last_applied
        has_backup = self.backups.token is not None
        if self.is_transferring and self._incoming.is_overtaken(applied):
            # Another leader has sent the entries. The core never installs this snapshot now.
            self.drop_incoming()

        restore = self._state_machine.restore
        if restore is not None and restore.new_store is not None:
            restore = None  # its switch has begun
        has_ended = self._restore is not None and self._restore is not restore
        self._restore = restore
        if has_ended:  # the snapshots of a restore would keep a third copy of the data in memory
            self._drop_own()

        if 0 < self._retry_us <= now_us:
            self._retry_us = 0
        if self._files is not None and not self._retry_us:
            if self._files.needs_rewrite:
                self._begin_rewrite(self._files, now_us)
            elif self._files.is_due and self._prepare_freeze():
                self._begin_saving(self._files)

        if has_backup:
            self._back_up(now_us)
        if self.digests.next_index == applied:
            self.begin_digest()
        return has_backup or has_ended

    def _drop_own(self) -> None:
        """Drop the snapshots that are being saved or sent."""
        self._abandon_saving()
        # The core may know a part of this snapshot. Then it does not ask for another one.
        self._is_wanted = self._is_wanted or self._outgoing.index is not None
        self._outgoing.release()
        self._announce()

    def compact(self, allowance: int, now_us: int) -> int:
        """Tell the core which part of a long log to drop. Returns the units of work used."""
        server = self._server
        entries = server.log_entries
        size_bytes = server.log_bytes
        self.is_log_long = self._compaction.is_due(entries, size_bytes)
        if not self.is_log_long:
            return 0

        first = server.first_log_index
        applied = self._state_machine.last_applied
        first_needed_index = server.first_needed_index(now_us)
        last = self._compaction.drop_up_to(
            first,
            applied,
            first_needed_index,
            entries,
            size_bytes,
            bytes_after=server.log_bytes_after,
            count_maximum=allowance * PASSED_PER_KEY,
        )
        if last < first:
            return 0

        self._core_inputs.append(LogCompacted(last))
        return (last + 1 - first) // PASSED_PER_KEY

    def _begin_rewrite(self, files: SnapshotFiles, now_us: int) -> None:
        """Write the unapplied entries and a snapshot, because files on disk were lost. The entries
        are taken at once, because a compaction may drop them while the snapshot is saved.
        """
        if self._is_busy:
            return
        if not self._save_retries.try_to_save(self._state_machine.own_machine, now_us):
            self.alarm.reset()
            return

        applied = self._state_machine.last_applied
        last = self._server.last_log_index
        _, unapplied = self._server.latest_entries(last, last - applied)
        files.begin_rewrite(applied, unapplied)
        if applied:
            self._begin_saving(files)

    def _begin_saving(self, files: SnapshotFiles) -> None:
        """Begin to save a snapshot, which replaces a part of the log on disk."""
        head = self._server.snapshot_head(self._state_machine.last_applied)
        self._source = SnapshotSource(self._state_machine, head)
        self._stream = files.begin_own()
        self.alarm.reset()

    def _back_up(self, now_us: int) -> None:
        """Freeze the store for a client's backup as soon as it is not frozen for something else."""
        self.backups.expire(now_us)
        if (
            self.backups.is_wanted
            and not self._is_busy
            and self._save_retries.try_to_save(self._state_machine.own_machine, now_us)
        ):
            server = self._server
            applied = self._state_machine.last_applied
            count = server.last_log_index - applied if self.backups.with_log else 0
            _, unapplied = server.latest_entries(server.last_log_index, count)
            self.backups.freeze(server.snapshot_head(applied), unapplied)
        self.alarm.reset()

    def begin_digest(self) -> None:
        """Begin the digest that a client has requested for the index that was just applied. The
        request is dropped if the store can't be frozen now.
        """
        self.digests.begin(is_frozen=not self._prepare_freeze())
        self.alarm.reset()

    def _prepare_freeze(self) -> bool:
        """Have the user's state machine saved, and return whether the store can be frozen now."""
        return not self._is_busy and self._state_machine.own_machine.try_save()

    @property
    def _is_busy(self) -> bool:
        """Whether the store is frozen already, or in the middle of a command."""
        return self._is_frozen or self._state_machine.is_applying

    @property
    def _is_frozen(self) -> bool:
        """Whether the store is frozen for a snapshot, backup or digest."""
        others = self._outgoing.is_producing or self.backups.is_producing
        return others or self.digests.is_computing or self._source is not None

    @property
    def awaits_pause(self) -> bool:
        """Whether a snapshot or backup is waiting to freeze the store, so that applying must pause
        before the next command.
        """
        files = self._files
        is_file_due = files is not None and (files.is_due or files.needs_rewrite)
        is_due = is_file_due or self.backups.is_wanted
        return self._is_wanted or (is_due and not self._is_frozen)

    def abandon(self) -> None:
        """Drop the backup, the unfinished digest, and any snapshot that is being saved or received,
        because the instance has ended.
        """
        self.backups.drop()
        self.digests.abandon()
        self._abandon_saving()
        self._incoming.abandon()

    @property
    def _may_save(self) -> bool:
        """Whether the disk can take more of the snapshot that is being saved."""
        stream = self._stream
        return stream is not None and stream.backlog_bytes < SNAPSHOT_BACKLOG_BYTES

    def _save(self) -> int:
        assert self._source is not None and self._stream is not None and self._files is not None
        self._stream.write(self._source.read())
        work = self._source.work
        if self._source.is_read:
            self._files.finish_own(self._source.head.index)
            self._source = self._stream = None
        return work

    def _abandon_saving(self) -> None:
        if self._source is not None and self._stream is not None:
            self._source.abandon()
            self._stream.abandon()
        self._source = self._stream = None

    def _install(self, head: SnapshotHead) -> None:
        """Replace the content of the store by that of the snapshot."""
        self._abandon_saving()
        self.backups.drop_unfinished()
        self.digests.abandon()
        self._outgoing.release()

        arrived = self._incoming.take_state_machine()
        self._state_machine.swap(arrived)
        assert self._state_machine.last_applied == head.index
        self.digests.skip_to(head.index)
        self._incoming.retire(arrived)

    def _begin(self, now_us: int) -> None:
        """Freeze the store for a follower that needs entries which the log no longer has. An
        existing snapshot is used if the log continues from it.
        """
        if self._retry_us:
            self._is_wanted = True
            return

        index = self._outgoing.index
        if index is None or index < self._server.first_log_index - 1:
            if self._state_machine.is_applying:
                self._is_wanted = True
                return

            self._abandon_saving()  # a follower that needs a snapshot has priority
            self.backups.drop_unfinished()
            self.digests.abandon()

            if not self._save_retries.try_to_save(self._state_machine.own_machine, now_us):
                self._outgoing.release()
                return
            self._outgoing.begin(self._server.snapshot_head(self._state_machine.last_applied))
