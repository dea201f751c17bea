"""Produces and loads snapshots (Raft paper, section 7), a limited amount of work at a time.

To send a snapshot, the replica freezes the store, and then reads and encodes it over many
event-loop iterations while it continues to apply commands. The bytes are kept until the snapshot is
released. The Raft core decides which of them are sent.

A received snapshot is decoded and loaded into a separate state machine as its pieces arrive, so
that little is left to do after the last piece.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable
from typing import Any, Final

from raftudp.core.congestion.ranges import Ranges
from raftudp.core.congestion.runs import Run, only, piece_of, run_of
from raftudp.core.consensus.inputs import Input, SnapshotArrived, SnapshotDamaged, SnapshotProduced
from raftudp.core.consensus.outputs import PieceReceived, PieceToSend
from raftudp.core.consensus.replication_messages import InstallSnapshot
from raftudp.core.consensus.vocabulary import Index, ServerId, SnapshotHead
from raftudp.core.store.keys.range_reads import SEEK_WORK
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.shared_slices import shared
from raftudp.core.store.slices import Slice, slice_work
from raftudp.core.store.state_machine import FrozenState, ReplicatedState
from raftudp.core.store.work import work_of
from raftudp.errors import DecodeError
from raftudp.formats.encoding.snapshots import (
    SnapshotDecoder,
    SnapshotEncoder,
    check_sizes,
    encode_slice,
)
from raftudp.limits import (
    DATAGRAMS_PER_WAKEUP,
    REORDER_BYTES_MAXIMUM,
    SNAPSHOT_BACKLOG_BYTES,
    SNAPSHOT_PIECE_BYTES_MAXIMUM,
    SNAPSHOT_PIECES_AHEAD_MAXIMUM,
)
from raftudp.server.replica.received import FormatFault
from raftudp.server.replica.snapshots.snapshot_saving import SnapshotFiles, SnapshotStream

ENCODED_SLICES_KEPT: Final = 8
"""The number of encoded slices of the store that are cached during a restore, when a snapshot is
encoded as it is sent. It allows for one slice for each follower, and one for retransmissions.
"""


class SnapshotSource:
    """The state machine at the moment when this object was created, as the bytes of a snapshot.
    They are read in small amounts. A state machine can have only one source at a time.
    """

    def __init__(
        self, state_machine: ReplicatedState, head: SnapshotHead, *, only_data: bool = False
    ) -> None:
        assert head.index == state_machine.last_applied
        self.head = head
        self.is_read = False
        """Whether all bytes were read."""
        self.work = 0
        """The units of work that the latest call of `read` used."""
        self.content: Slice | None = None
        """The slice of the store that the latest `read` encoded. None if that call returned the
        snapshot's head or its end.
        """
        self._frozen: FrozenState = state_machine.freeze(only_data=only_data)
        self._encoder = SnapshotEncoder()
        self._begun = False

    def read(self) -> bytes:
        """Returns the next bytes. After the last ones the state machine is released."""
        head = b"" if self._begun else self._encoder.head(self.head)
        self._begun = True

        taken = self._frozen.read()
        self.content = None if head else taken
        if isinstance(taken, RecordsSlice):
            check_sizes(taken)  # a snapshot that can't be loaded must not replace the log

        if taken is not None:
            data = head + self._encoder.slice(taken)
            self.work = work_of(SEEK_WORK + slice_work(taken), len(data))
            return data

        self.is_read = True
        self.work = 1
        self._frozen.release()
        return head + self._encoder.end()

    def abandon(self) -> None:
        """Release the state machine before everything is read."""
        if not self.is_read:
            self._frozen.release()


class OutgoingSnapshots:
    """Holds the snapshot that this replica sends to followers, as bytes in memory. There is at most
    one such snapshot.

    During a restore there is no room for these bytes. This class then keeps slices of the store,
    which share the store's objects, and encodes them again when they are sent.
    """

    def __init__(
        self,
        state_machine: ReplicatedState,
        number: int = 0,
        piece_bytes_maximum: int = SNAPSHOT_PIECE_BYTES_MAXIMUM,
    ) -> None:
        """Snapshots are numbered upwards from `number`, which must be above all numbers that
        earlier processes of this instance used.
        """
        self._state_machine = state_machine
        self._piece_bytes_maximum = piece_bytes_maximum
        self._snapshot = number
        """The number of the latest snapshot."""
        self._head: SnapshotHead | None = None
        self._source: SnapshotSource | None = None
        """The reader of the frozen store. None without a snapshot, and when everything is read."""
        self._blocks: list[bytes | Slice] = []
        """The snapshot so far, with one item for each call of `produce`. An item is encoded
        bytes or, during a restore, a slice of the store that is encoded again when it is sent."""
        self._encoded: dict[int, bytes] = {}
        """A cache of the encoded bytes of the store slices that were sent last, by their position
        in `_blocks`, least recently used first.
        """
        self._offsets = [0]
        """The byte offset in the snapshot of each item of `_blocks`, followed by the total size."""
        self.work = 0
        """The units of work that the latest call of `produce` used."""

    @property
    def index(self) -> Index | None:
        """The last index in the current snapshot; None if there is none."""
        return None if self._head is None else self._head.index

    @property
    def is_producing(self) -> bool:
        """Whether `produce` has something to do."""
        return self._source is not None

    @property
    def size_bytes(self) -> int:
        """The number of bytes of the snapshot that were produced so far."""
        return self._offsets[-1]

    def begin(self, head: SnapshotHead) -> None:
        """Freeze the current state, which `head` describes. The new snapshot replaces the previous
        one.
        """
        self.release()
        self._snapshot += 1
        self._head = head
        self._source = SnapshotSource(self._state_machine, head)

    def produce(self) -> SnapshotProduced | None:
        """Encode the next part of the snapshot, unless it is complete. Returns the progress
        report for the core, or None if there is no snapshot."""
        source = self._source
        self.work = 1
        if source is None:
            return None if self._head is None else self._produced()

        data = source.read()
        content = source.content
        if content is None or self._state_machine.restore is None:
            self._blocks.append(data)
        elif isinstance(content, RecordsSlice):  # each garbage collection would visit its lists
            self._blocks.append(RecordsSlice(tuple(content.keys), tuple(content.records)))
        else:
            self._blocks.append(content)

        self._offsets.append(self.size_bytes + len(data))
        self.work = source.work
        if source.is_read:
            self._source = None
        return self._produced()

    def fill(self, wanted: PieceToSend) -> Any:
        """Return the message for the wanted snapshot pieces, with their bytes filled in. Returns
        None if that snapshot was released or has no such bytes."""
        begin = wanted.message.number * wanted.piece_bytes
        end = min(begin + wanted.pieces * wanted.piece_bytes, self.size_bytes)
        if wanted.source != self._snapshot or begin >= end:
            return None

        offsets = self._offsets
        first_place = bisect_right(offsets, begin) - 1
        end_place = bisect_left(offsets, end)

        views = []
        for place in range(first_place, end_place):
            block = memoryview(self._bytes(place))
            offset = offsets[place]
            views.append(block[max(0, begin - offset) : end - offset])

        data = b"".join(views)
        return run_of(wanted.message._replace(data=data), wanted.piece_bytes)

    def _bytes(self, place: int) -> bytes:
        block = self._blocks[place]
        encoded = self._encoded
        if isinstance(block, bytes):
            return block
        encoded[place] = encoded.pop(place, b"") or encode_slice(block)
        if len(encoded) > ENCODED_SLICES_KEPT:
            oldest = next(iter(encoded))
            del encoded[oldest]
        return encoded[place]

    def release(self) -> None:
        """Drop the current snapshot, if there is one."""
        if self._source is not None:
            self._source.abandon()
            self._source = None
        self._head = None
        self._blocks = []
        self._offsets = [0]
        self._encoded = {}

    def _produced(self) -> SnapshotProduced:
        assert self._head is not None
        return SnapshotProduced(
            self._snapshot,
            self._head.index,
            self.size_bytes,
            self._piece_bytes_maximum,
            not self.is_producing,
        )


class _Transfer:
    """A snapshot that a leader is sending."""

    def __init__(
        self,
        leader: ServerId,
        message: InstallSnapshot,
        state_machine: ReplicatedState,
        stream: SnapshotStream | None,
        present: ReplicatedState | None,
    ) -> None:
        """`stream`: the file to which the bytes are also written, in order."""
        self.leader = leader
        self.snapshot = message.snapshot
        self.index = message.index
        self.count = 0
        """The total number of pieces in the snapshot; 0 until a received piece states it."""
        self.state_machine = state_machine
        self.stream = stream
        self._present = present
        self._decoder = SnapshotDecoder()
        self._kept = Ranges()
        self._waiting: dict[int, tuple[int, memoryview]] = {}
        """The runs of consecutive pieces that are not loaded yet, by the number of their first
        piece. Each value has the number after the last piece, and the bytes that remain to be
        loaded."""
        self._waiting_bytes = 0
        self._next = 0
        """The number of the first piece of the next run to load. All pieces before it are
        loaded."""
        self.work = 0
        """The units of work that the latest call of `load` used."""

    @property
    def arrived(self) -> SnapshotHead | None:
        """The head of the snapshot if everything is loaded; else None."""
        return self._decoder.head if self._decoder.is_complete else None

    @property
    def has_work(self) -> bool:
        """Whether the next piece to load has arrived."""
        return self._next in self._waiting

    @property
    def is_behind(self) -> bool:
        """Whether pieces arrive faster than they are loaded, so that there is no room for more."""
        is_full = (
            self._kept.count - self._next >= SNAPSHOT_PIECES_AHEAD_MAXIMUM - DATAGRAMS_PER_WAKEUP
        )
        return self.has_work and (is_full or self._waiting_bytes >= REORDER_BYTES_MAXIMUM)

    def keep(self, received: InstallSnapshot | Run) -> None:
        """Store pieces until they can be loaded. Raises DecodeError if they contradict others."""
        message, _, numbers = piece_of(received)
        if message.index != self.index or (message.count and self.count not in {0, message.count}):
            raise DecodeError("pieces of two snapshots with the same number")
        self.count = message.count or self.count

        # The sender stays within one window. But its pieces may have to wait here until another
        # window is loaded, so twice as many are allowed.
        if numbers.stop > self._next + 2 * SNAPSHOT_PIECES_AHEAD_MAXIMUM:
            raise DecodeError("a piece too far ahead of the others")
        if 0 < self.count == self._next:
            raise DecodeError("an incomplete snapshot")

        for new in self._kept.add(numbers):
            data = piece_of(only(received, new))[0].data
            self._waiting[new.start] = new.stop, memoryview(data)
            self._waiting_bytes += len(data)

    def load(self, allowance: int) -> None:
        """Load pieces in order, until `work` reaches `allowance`. Raises DecodeError if the content
        is invalid.
        """
        self.work = 0
        while self.work < allowance and self._next in self._waiting:
            end, rest = self._waiting.pop(self._next)
            # A run of small keys would be too much for one step.
            data = bytes(rest[:SNAPSHOT_PIECE_BYTES_MAXIMUM])
            if len(data) < len(rest):
                self._waiting[self._next] = end, rest[len(data) :]
            else:
                self._next = end
            self._waiting_bytes -= len(data)
            self.work += work_of(1, len(data))

            if self.stream is not None:
                self.stream.write(data)
            for each in self._decoder.feed(data):
                self.state_machine.load(self._shared(each))
                self.work += slice_work(each)

        head = self._decoder.head
        if head is not None and head.index != self.index:
            raise DecodeError("the index of the snapshot differs from that of its pieces")

        if self._decoder.is_complete:
            assert head is not None
            if self._waiting or self.count not in {0, self._next}:
                raise DecodeError("pieces after the end of a snapshot")
            self.state_machine.finish_loading(head.index, head.level)
        elif 0 < self.count == self._next:
            raise DecodeError("an incomplete snapshot")

    def _shared(self, arrived: Slice) -> Slice:
        """Return a received slice of the snapshot, with its data replaced by equal objects of the
        current store where possible. This saves memory.
        """
        # Done for each snapshot, because only its end shows whether it has a restore.
        present = self._present
        if present is None:
            return arrived
        return shared(arrived, present.store, present.restore)


class IncomingSnapshots:
    """Receives the snapshot that a leader sends, one at a time."""

    def __init__(
        self,
        make_state_machine: Callable[[], ReplicatedState],
        files: SnapshotFiles | None = None,
        present: ReplicatedState | None = None,
        report: Callable[[FormatFault], None] = lambda _: None,
    ) -> None:
        """`files` stores the snapshot, if there is a disk. `present` is the store that the snapshot
        will replace.
        """
        self._present = present
        self._make_state_machine = make_state_machine
        self._files = files
        self._report = report
        self._transfer: _Transfer | None = None
        self._retired: list[ReplicatedState] = []
        """State machines that are no longer used. They are freed in small steps."""

    @property
    def has_work(self) -> bool:
        """Whether `load` has something to do."""
        return self._transfer is not None and self._transfer.has_work

    @property
    def is_active(self) -> bool:
        """Whether a snapshot from the leader is being received, or is complete and not installed
        yet.
        """
        return self._transfer is not None

    @property
    def has_retired(self) -> bool:
        """Whether a state machine that is no longer used still has to be freed by `free_some`."""
        return bool(self._retired)

    def is_overtaken(self, last_applied: Index) -> bool:
        """Whether the incoming snapshot is obsolete, because it ends at or before
        `last_applied`."""
        return self._transfer is not None and self._transfer.index <= last_applied

    @property
    def is_congested(self) -> bool:
        """Whether too many bytes wait to be loaded, or for the disk."""
        transfer = self._transfer
        if transfer is None:
            return False
        if transfer.is_behind:
            return True
        stream = transfer.stream
        return stream is not None and stream.backlog_bytes >= SNAPSHOT_BACKLOG_BYTES

    def receive(self, piece: PieceReceived) -> SnapshotDamaged | None:
        """Store a piece of a snapshot, or a run of consecutive pieces, until it is loaded. Returns
        `SnapshotDamaged` if it contradicts earlier pieces, and otherwise None.

        A piece may arrive twice, and in any order. A piece of another leader or another snapshot
        starts a new transfer.
        """
        transfer = self._transfer
        message = piece_of(piece.message)[0]
        if (
            transfer is None
            or piece.leader != transfer.leader
            or message.snapshot != transfer.snapshot
        ):
            self.abandon()
            stream = None if self._files is None else self._files.begin_received()
            transfer = self._transfer = _Transfer(
                piece.leader, message, self._make_state_machine(), stream, self._present
            )

        if transfer.arrived is not None:
            return None

        try:
            transfer.keep(piece.message)
        except DecodeError as error:
            return self._reject(transfer, error)
        return None

    def load(self, allowance: int) -> tuple[list[Input], int]:
        """Load received snapshot pieces until the work reaches `allowance`. Megabytes may be
        waiting after a missing piece has arrived. Returns the inputs for the core (the snapshot is
        complete, or damaged), and the units of work used.
        """
        transfer = self._transfer
        if transfer is None or not transfer.has_work:
            return [], 0
        try:
            transfer.load(allowance)
        except DecodeError as error:
            return [self._reject(transfer, error)], transfer.work
        if (head := transfer.arrived) is None:
            return [], transfer.work
        return [SnapshotArrived(transfer.leader, transfer.snapshot, head)], transfer.work

    def free_some(self) -> int:
        """Free a part of a state machine that is no longer used. Returns the units of work used."""
        work = self._retired[-1].free_some()
        if not work:
            self._retired.pop()
        return work or 1

    def take_state_machine(self) -> ReplicatedState:
        """Returns the state machine of the complete snapshot."""
        assert self._transfer is not None
        assert self._transfer.arrived is not None
        state_machine = self._transfer.state_machine
        self._transfer = None
        return state_machine

    def abandon(self) -> None:
        """Drop an incomplete snapshot."""
        if self._transfer is not None:
            if self._transfer.stream is not None:
                self._transfer.stream.abandon()
            self.retire(self._transfer.state_machine)
            self._transfer = None

    def retire(self, state_machine: ReplicatedState) -> None:
        """Free a state machine over many calls of `free_some`."""
        self._retired.append(state_machine)

    def _reject(self, transfer: _Transfer, error: DecodeError) -> SnapshotDamaged:
        message = f"The snapshot from {transfer.leader.name} can't be decoded, and was dropped."
        self._report(FormatFault(message, error))
        self.abandon()
        return SnapshotDamaged(transfer.leader, transfer.snapshot)
