"""Does the work for snapshots and for log compaction, in steps.

The core decides which snapshot is needed and who gets it. The module `snapshots` produces and loads
the bytes. This module connects the two, and reports the results to the core.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from raftudp.congestion.runs import message_of
from raftudp.consensus.inputs import Input, LogCompacted
from raftudp.consensus.messages import AddressedMessage, InstallSnapshot
from raftudp.consensus.outputs import Outputs, PieceToSend
from raftudp.consensus.server import Server
from raftudp.consensus.vocabulary import Cluster, ServerId, SnapshotHead
from raftudp.limits import (
    SNAPSHOT_BACKLOG_BYTES,
    SNAPSHOT_NUMBER_FIRST,
    SNAPSHOTS_PER_PROCESS_BITS,
)
from raftudp.replica.backup_requests import Backups
from raftudp.replica.budget import WorkBudget
from raftudp.replica.compaction import Compaction
from raftudp.replica.digest_requests import Digests
from raftudp.replica.snapshot_saving import SnapshotFiles, SnapshotStream
from raftudp.replica.snapshot_steps import IncomingSnapshots, OutgoingSnapshots, SnapshotSource
from raftudp.store.state_machine import ReplicatedState
from raftudp.store.work import PASSED_PER_KEY


class SnapshotWork:
    """The snapshot work of one instance."""

    def __init__(
        self,
        server: Server,
        state_machine: ReplicatedState,
        *,
        make_state_machine: Callable[[], ReplicatedState],
        budget: WorkBudget,
        compaction: Compaction,
        files: SnapshotFiles | None,
    ) -> None:
        """`make_state_machine` creates an empty store. `files` stores snapshots, if there is a
        disk.
        """
        self._server = server
        self._state_machine = state_machine
        # The term is in the high bits. A server that restarts and leads again has a higher term, so
        # the numbers of snapshots never repeat.
        number = server.status(0).term << SNAPSHOTS_PER_PROCESS_BITS | SNAPSHOT_NUMBER_FIRST
        self._outgoing = OutgoingSnapshots(state_machine, number)
        self._incoming = IncomingSnapshots(make_state_machine, budget, files)
        self._budget = budget
        self.backups = Backups(state_machine)
        """The backup that a client downloads."""
        self.digests = Digests(state_machine)
        """With which a client compares the replicas."""
        self._compaction = compaction
        self._files = files
        self._source: SnapshotSource | None = None
        """The snapshot that is being saved."""
        self._stream: SnapshotStream | None = None
        """The file of that snapshot."""
        self._has_work = False
        """Cached, because it is checked in each iteration."""
        self._has_grown = True
        """Entries were added to the log since its length was checked last."""
        self._is_wanted = False
        """A follower needs a snapshot, but the store is in the middle of a command."""

    @property
    def is_pending(self) -> bool:
        """Whether `step` has something to do."""
        return self._has_work or (self._stream is not None and self._may_save)

    @property
    def is_loading(self) -> bool:
        """Whether `load` has something to do."""
        return self._incoming.has_work

    def without_excess_pieces(
        self, addressed_messages: Sequence[AddressedMessage]
    ) -> Sequence[AddressedMessage]:
        """The messages that the core gets. If this replica is too slow for the snapshot that a
        leader sends, its pieces are dropped, as in a slow network. Then the leader sends more
        slowly.
        """
        if not self._incoming.is_congested:
            return addressed_messages
        return [
            addressed
            for addressed in addressed_messages
            if not isinstance(message_of(addressed.message), InstallSnapshot)
        ]

    def step(self, inputs: list[Input]) -> int:
        """Produce or free a part of a snapshot. Adds what the core must know to `inputs`, and
        returns the work.
        """
        if self._may_save:
            work = self._save()
        elif self._outgoing.is_producing:
            inputs += filter(None, [self._outgoing.produce()])
            work = self._outgoing.work
        elif self.backups.is_producing:
            work = self.backups.produce()
        elif self.digests.is_computing:
            work = self.digests.compute()
        else:
            work = self._incoming.free_some() if self._incoming.has_retired else 1
        self._update_has_work()
        return work

    def load(self) -> list[Input]:
        """Load pieces of a leader's snapshot that wait. Returns inputs for the core."""
        arrived = self._incoming.load()
        self._update_has_work()
        return [] if arrived is None else [arrived]

    def handle_outputs(self, outputs: Outputs) -> list[Input]:
        """Process the snapshot outputs of a step, before its commands are applied. Returns inputs
        for the core.
        """
        inputs: list[Input | None] = []
        if outputs.entries:
            self._has_grown = True
        is_needed = outputs.serves_snapshot or self._outgoing.index is None
        is_wanted = outputs.wants_snapshot or self._is_wanted
        if is_needed and not (outputs.installed or outputs.pieces_received or is_wanted):
            return []
        if outputs.installed is not None:
            self._install(outputs.installed)
        if outputs.pieces_received:
            inputs += [self._incoming.receive(piece) for piece in outputs.pieces_received]
        self._is_wanted = False
        if outputs.wants_snapshot or (is_wanted and outputs.serves_snapshot):
            self._begin()
            if not self._is_wanted:
                inputs.append(self._outgoing.produce())
                self._budget.upkeep -= self._outgoing.work
        elif not outputs.serves_snapshot and self._outgoing.index is not None:
            self._outgoing.release()
        self._update_has_work()
        return [each for each in inputs if each is not None]

    def _update_has_work(self) -> None:
        is_reading = (
            self._outgoing.is_producing or self.backups.is_producing or self.digests.is_computing
        )
        self._has_work = is_reading or self._incoming.has_retired

    def fill(
        self, pieces: Sequence[PieceToSend], identity: ServerId, cluster: Cluster | None
    ) -> list[AddressedMessage]:
        """The messages for these pieces, with their data."""
        filled = [(piece.receiver, self._outgoing.fill(piece)) for piece in pieces]
        return [
            AddressedMessage(identity, receiver, cluster, message)
            for receiver, message in filled
            if message is not None
        ]

    def compact(self, now_us: int) -> LogCompacted | None:
        """The part of a long log that the core should drop. The log on disk is shortened by saving
        a snapshot.
        """
        if self._incoming.is_overtaken(self._state_machine.last_applied):
            # Another leader has sent the entries. The core never installs this snapshot now.
            self._incoming.abandon()
            self._update_has_work()
        self._save_if_due()
        if self.backups.is_active:
            self._back_up(now_us)
        if self.digests.next_index == self._state_machine.last_applied:
            self.begin_digest()
        if not self._has_grown:
            return None
        server = self._server
        entries, size_bytes = server.log_entries, server.log_bytes
        if not self._compaction.is_due(entries, size_bytes):
            self._has_grown = False
            return None
        first, applied = server.first_log_index, self._state_machine.last_applied
        first_needed_index = server.first_needed_index(now_us)
        most = self._budget.share * PASSED_PER_KEY // 4
        last = self._compaction.drop_up_to(
            first,
            applied,
            first_needed_index,
            entries,
            size_bytes,
            bytes_after=server.log_bytes_after,
            count_maximum=most,
        )
        self._budget.upkeep -= max(0, last + 1 - first) // PASSED_PER_KEY
        return LogCompacted(last) if last >= first else None

    def _save_if_due(self) -> None:
        """Start to save a snapshot if the log on disk is long and the store is not frozen for
        something else.
        """
        if self._files is not None and self._files.is_due and self._can_freeze:
            head = self._server.snapshot_head(self._state_machine.last_applied)
            self._source = SnapshotSource(self._state_machine, head)
            self._stream = self._files.begin_own()

    def _back_up(self, now_us: int) -> None:
        """Freeze the store for a client's backup as soon as it is not frozen for something else."""
        self.backups.expire(now_us)
        if self.backups.is_wanted and self._can_freeze:
            self.backups.freeze(self._server.snapshot_head(self._state_machine.last_applied))
        self._update_has_work()

    def begin_digest(self) -> None:
        """The store has applied an index at which a client wants a digest."""
        self.digests.begin(is_frozen=not self._can_freeze)
        self._update_has_work()

    @property
    def _can_freeze(self) -> bool:
        """Whether the store can be frozen now."""
        state = self._state_machine
        return not (self._is_frozen or state.is_applying) and state.own_machine.is_savable()

    @property
    def _is_frozen(self) -> bool:
        """Whether the store is frozen for something."""
        others = self._outgoing.is_producing or self.backups.is_producing
        return others or self.digests.is_computing or self._source is not None

    @property
    def awaits_pause(self) -> bool:
        """Whether the store must be frozen before the next command begins."""
        is_due = self.backups.is_wanted or (self._files is not None and self._files.is_due)
        return self._is_wanted or (is_due and not self._is_frozen)

    def abandon(self) -> None:
        """The instance has ended: drop everything."""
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

    def _begin(self) -> None:
        """Freeze the store for a follower that needs entries which the log no longer has. An
        existing snapshot is used if the log continues from it.
        """
        index = self._outgoing.index
        if index is None or index < self._server.first_log_index - 1:
            if self._state_machine.is_applying:
                self._is_wanted = True
                return
            self._abandon_saving()  # a follower that needs a snapshot has priority
            self.backups.drop_unfinished()
            self.digests.abandon()
            if not self._state_machine.own_machine.is_savable():
                self._outgoing.release()
                return
            self._outgoing.begin(self._server.snapshot_head(self._state_machine.last_applied))
