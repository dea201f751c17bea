"""Turns the entries of a log below level 6 into today's commands.

There, a large command is several consecutive entries of one term, of which the last is an ordinary
command entry. If the leader changes in between, the command stays incomplete: its parts are dropped
at the first entry of another term or kind.
"""

from collections.abc import Callable

from raftudp.common.old_data.formats import format_at
from raftudp.common.old_data.levels import KEYSPACE, ONE_REVISION
from raftudp.core.store.commands import Command
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.old_data.commands import is_valid_at
from raftudp.core.store.slices import PartsSlice
from raftudp.errors import DecodeError


class CommandParts:
    """The parts of an incomplete command. They belong to the replicated state."""

    def __init__(self, term: int = 0, size_bytes: int = 0, joined: bytes = b"") -> None:
        self.term = term
        """The term of the collected parts; 0 if there are none."""
        self._size_bytes = size_bytes
        """The total size of the parts, including those dropped because the command is too large."""
        self._parts = [joined]

    def frozen(self) -> PartsSlice:
        """Return a copy of the collected parts for a snapshot. `CommandParts(*copy)` rebuilds this
        object.
        """
        return PartsSlice(self.term, self._size_bytes, b"".join(self._parts))

    def add(self, term: int, data: bytes, level: int) -> None:
        """Add the data of the next entry. A new term drops the earlier parts."""
        if term != self.term:
            self.term = term
            self._size_bytes = 0
            self._parts = []

        self._size_bytes += len(data)
        if self._size_bytes <= format_at(level).command_bytes_maximum:
            self._parts.append(data)
        else:
            self._parts.clear()

    def command(
        self, term: int, data: bytes, level: int, decode: Callable[[bytes], Command]
    ) -> tuple[Command, int]:
        """Decode the command that consists of the collected parts followed by `data`, and return it
        with its size. The collected parts are not changed. Raises DecodeError if the command is
        invalid at the feature level `level`.
        """
        if self.term:
            whole = CommandParts(*self.frozen())
            whole.add(term, data, level)
            if not whole._parts:
                raise DecodeError("the command is too large")
            data = b"".join(whole._parts)

        command = decode(data)
        if not is_valid_at(level, command.operation, len(data)):
            raise DecodeError("not a command of this feature level")
        return command, len(data)


def raise_level(store: KeyValueStore, index: int, before: int, level: int) -> None:
    """Update the store's revision and version counting for the LEVEL entry at `index`, which raises
    the feature level from `before` to `level`. No key is converted.
    """
    if before < KEYSPACE <= level:
        store.begin_counting_versions()
        # Earlier snapshots don't say when the latest change was.
        store.raise_revision(index)
    if before < ONE_REVISION <= level:
        # Clients hold log indexes up to here. None of them may become a future revision.
        store.unify_revisions(index)
