"""Builds the store of one member from its snapshot and its log, without a replica.

One member can't know which of its last entries were committed. So all are applied, as in a
recovery.
"""

from collections.abc import Sequence
from typing import Final

from raftudp.core.consensus.log import Log
from raftudp.core.consensus.vocabulary import Entry, EntryKind, Index, SnapshotHead
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.slices import RestoreSlice, Slice
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.user_machine.runner import MachineRunner
from raftudp.formats.encoding.records import decode_command
from raftudp.limits import MIB
from raftudp.system.disk.without_machine import KeysDecoder, for_keys_only


class Replay:
    """Replays a snapshot and its log. Call `load` with each slice of the snapshot, and then
    `finish`. Both raise MachineError.
    """

    def __init__(
        self, entries: Sequence[Entry], machine: MachineRunner | None, *, keys_only: bool
    ) -> None:
        """Prepare to replay `entries`, the log entries after the snapshot. `keys_only` leaves out a
        user's state machine.
        """
        self._entries = entries
        self._keys_only = keys_only
        decode = KeysDecoder(entries).decode if keys_only else decode_command
        self.state: Final = ReplicatedState(decode, HistoryLimits(size_bytes=MIB), machine)

    def load(self, taken: Slice) -> None:
        """Load the next slice of the snapshot into the state."""
        if self._keys_only and isinstance(taken, RestoreSlice):
            taken = taken._replace(begin=for_keys_only(taken.begin))
        if not (self._keys_only and isinstance(taken, MachineSlice)):
            self.state.load(taken)

    def finish(self, base: SnapshotHead) -> SnapshotHead:
        """Apply the entries, and return the `SnapshotHead` of the resulting state. `base` is the
        head of the loaded snapshot, or `NOTHING` without a snapshot.
        """
        if base.index:
            self.state.finish_loading(base.index, base.level)

        log = Log()
        log.restore(base, self._entries)
        for skipped, decided_at in sorted(log.skips.items()):
            if skipped > self.state.last_applied:
                self._apply(log, skipped - 1)
                with self.state.skipping_next():
                    self._apply(log, decided_at)

        self._apply(log, log.last_index)
        return log.head_at(log.last_index)

    def _apply(self, log: Log, last: Index) -> None:
        state = self.state
        for index in range(state.last_applied + 1, last + 1):
            apply_entry(state, index, log.entry_at(index))
            state.dropped.parts.clear()


def apply_entry(state: ReplicatedState, index: Index, entry: Entry) -> None:
    """Apply the log entry at `index` to the state, in one step."""
    term, kind, data = entry
    if kind is EntryKind.COMMAND and isinstance(data, bytes):
        state.apply_command(index, term, data)
    elif kind is EntryKind.COMMAND_PART and isinstance(data, bytes):
        state.apply_part(index, term, data)
    elif kind is EntryKind.LEVEL and isinstance(data, int):
        state.apply_level(index, data)
    else:
        state.apply_other(index, term)
