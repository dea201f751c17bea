"""Produces the backup that a client downloads: the store at one moment, in memory, sent block by
block.

A backup is requested like a linearizable read, and the store is frozen when it has applied the
index of that read. So the backup contains everything that was done before the request. The download
then needs no leader.

A `MemberBackup` needs no read index. It contains this replica's current store and the log entries
that are not applied yet.

The store can be frozen for only one backup or snapshot at a time. If a follower needs a snapshot,
an unfinished backup is dropped. A client whose backup was dropped, for any reason, starts again.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from raftudp.core.consensus.vocabulary import Entry, SnapshotHead
from raftudp.core.store.keys.visibility import RESTORE_LOCK
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import work_of
from raftudp.feature_level import BACKUP_LEVEL
from raftudp.formats.encoding.log_tail import RECORD_ENTRIES, encode_tail
from raftudp.formats.wire.client_messages import Backup, BackupBlock, MemberBackup
from raftudp.limits import BACKUP_BLOCK_BYTES, BACKUP_BLOCKS_AHEAD, BACKUP_TIMEOUT_US
from raftudp.server.replica.snapshots.snapshot_steps import SnapshotSource

SILENCE_US: Final = 2_000_000
"""How long the client of a backup must have been silent before a new backup may replace that
backup. This applies only if a restore has taken `RESTORE_LOCK` in the meantime.
"""


def backup_source(state: ReplicatedState, head: SnapshotHead) -> SnapshotSource:
    """Freeze the store, to read it in the format of a backup."""
    readable = head._replace(level=min(head.level, BACKUP_LEVEL))
    return SnapshotSource(state, readable, only_data=readable != head)


class Backups:
    """Produces a backup of the store and serves its blocks, for one client at a time."""

    def __init__(
        self, state_machine: ReplicatedState, wake: Callable[[], None] = lambda: None
    ) -> None:
        """`wake` is called when a request may have made work for `freeze` or `produce`."""
        self._wake = wake
        self._state_machine = state_machine
        self.failed_token: bytes | None = None
        """The token of the latest backup that could not be encoded."""
        self.token: bytes | None = None
        """The ID of the current backup, chosen by its client. None if there is no backup."""
        self._asked_us = 0
        """When the client sent its latest request."""
        self._restore_lock: bytes | None = None
        """The record of the key `RESTORE_LOCK` when the backup began; None if no restore held that
        lock. A different record is taken to mean that another restore has begun since.
        """
        self._head: SnapshotHead | None = None
        """The head of the backup's snapshot. None until the store is frozen for this backup."""
        self._source: SnapshotSource | None = None
        """The reader of the frozen store. None before the freeze, and when everything is read."""
        self.with_log = False
        """Whether the backup is a `MemberBackup`, which also has the unapplied log entries."""
        self._tail: Iterator[bytes] | None = None
        """The encoded log entries of a `MemberBackup` that are not applied yet. In the backup, they
        precede the snapshot. None when all are read, and for other backups.
        """
        self._blocks: list[bytes] = []
        """The blocks that were produced so far. Blocks that the client has received are replaced by
        empty ones.
        """
        self._sent: set[int] = set()
        """The numbers of the blocks that were sent to the client."""
        self._rest = bytearray()
        """Bytes that do not fill a block yet."""
        self._size_bytes = 0
        """The total size of the backup's data that was produced so far."""

    # ---- requests of the client

    def is_known(self, request: Backup | MemberBackup) -> bool:
        """Whether the request belongs to the current backup."""
        return self.token == request.token

    def begin(self, token: bytes, now_us: int, *, with_log: bool = False) -> bool:
        """Start a backup, unless another client is downloading one. Returns whether it was
        started.
        """
        self.expire(now_us)

        # A restore that is run again must not wait long for the download of its killed predecessor.
        lock = self._state_machine.store.records.get(RESTORE_LOCK)
        gives_way = lock not in (None, self._restore_lock) and now_us >= self._asked_us + SILENCE_US
        if self.token is not None and not (self._is_fetched or gives_way):
            return False

        self.drop()
        self.token = token
        self._asked_us = now_us
        self._restore_lock = lock
        self.with_log = with_log
        if with_log:
            self._wake()
        return True

    def answer(self, request: Backup | MemberBackup, now_us: int) -> BackupBlock | None:
        """The requested block. It has no data if it is not ready yet, or if the client has asked
        ahead, beyond the end. None if there is no such block.
        """
        assert self.is_known(request)
        self._asked_us = now_us
        if self.with_log:
            self._wake()

        number = request.number
        index = 0 if self._head is None else self._head.index
        is_whole = self._head is not None and not self.is_producing
        blocks = len(self._blocks) if is_whole else 0
        if number >= len(self._blocks):
            is_too_far = is_whole and number >= blocks + BACKUP_BLOCKS_AHEAD
            if is_too_far:
                return None
            return BackupBlock(request.request, index, blocks=0, size_bytes=0, data=b"")

        received = max(0, number - BACKUP_BLOCKS_AHEAD)
        self._blocks[:received] = [b""] * received

        data = self._blocks[number]
        if not data:
            return None
        self._sent.add(number)
        total_bytes = self._size_bytes if blocks else 0
        return BackupBlock(request.request, index, blocks, total_bytes, data)

    @property
    def _is_fetched(self) -> bool:
        """Whether the client has asked for all blocks."""
        return (
            self._head is not None
            and not self.is_producing
            and len(self._sent) == len(self._blocks)
        )

    # ---- production

    @property
    def is_wanted(self) -> bool:
        """Whether the store must be frozen for a backup."""
        return self.token is not None and self._head is None

    @property
    def is_producing(self) -> bool:
        """Whether the backup is still being encoded. The store stays frozen until encoding ends."""
        return self._source is not None or self._tail is not None

    @property
    def has_work(self) -> bool:
        """Whether `produce` should be called now.

        A `MemberBackup` is produced only a few blocks ahead of its client. That client builds a
        copy of the store, possibly under the same memory limit as this replica, so there may be no
        room for the whole encoded backup as a third copy.
        """
        is_ahead = self.with_log and len(self._blocks) > len(self._sent) + BACKUP_BLOCKS_AHEAD
        return not is_ahead and (self._source is not None or self._tail is not None)

    def freeze(self, head: SnapshotHead, unapplied: Sequence[Entry] = ()) -> None:
        """Freeze the store in its current state, which `head` describes. `unapplied` has the log
        entries after that state, which only a `MemberBackup` includes.
        """
        assert self.is_wanted
        self._head = head
        if self.with_log:
            self._tail = encode_tail(unapplied, head.index)
            self._source = SnapshotSource(self._state_machine, head) if head.index else None
        else:
            self._source = backup_source(self._state_machine, head)

    def produce(self) -> int:
        """Encode the next part of the backup. Returns the units of work used."""
        data, work = self._read()
        self._rest += data
        self._size_bytes += len(data)

        while len(self._rest) >= BACKUP_BLOCK_BYTES:
            self._blocks.append(bytes(self._rest[:BACKUP_BLOCK_BYTES]))
            del self._rest[:BACKUP_BLOCK_BYTES]
        if self._rest and not self.is_producing:
            self._blocks.append(bytes(self._rest))
            self._rest = bytearray()
        return work

    def _read(self) -> tuple[bytes, int]:
        if self._tail is not None:
            data = next(self._tail, b"")
            if not data:
                self._tail = None
            return data, work_of(RECORD_ENTRIES, len(data))

        assert self._source is not None
        data = self._source.read()
        work = self._source.work
        if self._source.is_read:
            self._source = None
        return data, work

    def drop_unfinished(self) -> None:
        """Drop an unfinished backup, because the store is needed for something else."""
        if self.is_producing:
            self.drop()

    def fail(self) -> None:
        """Drop a backup that can't be encoded. Its client is told when it asks again."""
        self.failed_token = self.token
        self.drop()

    def drop(self) -> None:
        """Stop producing the backup, and free its memory. Its client must begin a new one."""
        if self._source is not None:
            self._source.abandon()
        self.token = self._head = self._source = self._tail = None
        self._blocks = []
        self._rest = bytearray()
        self._size_bytes = 0
        self._sent.clear()

    def expire(self, now_us: int) -> None:
        """Drop the backup if the client has stopped asking for it."""
        if self.token is not None and now_us - self._asked_us >= BACKUP_TIMEOUT_US:
            self.drop()
