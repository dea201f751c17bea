"""Frees what a restore has dropped, in steps: a replaced store, or blocks that were given up."""

from typing import Final

from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.restores.pending import PendingRestore


class DroppedData:
    """Data that a restore has left, and that is freed in steps. It is not part of the replicated
    state.
    """

    def __init__(self) -> None:
        self.parts: Final[list[KeyValueStore | PendingRestore]] = []

    def add(self, part: KeyValueStore | PendingRestore) -> None:
        """Queue a replaced store or an abandoned restore to be freed."""
        self.parts.append(part)

    @property
    def has_work(self) -> bool:
        """Whether `free_some` has something to do now."""
        return self._next() is not None

    def free_some(self) -> int:
        """Free a part of the dropped data. Returns the units of work used, or 0 if there is nothing
        to do now.
        """
        part = self._next()
        if part is None:
            return 0
        work = part.free_some()
        if not work:
            self.parts.remove(part)
        return work or 1

    def _next(self) -> KeyValueStore | PendingRestore | None:
        for part in self.parts:
            if isinstance(part, PendingRestore) or not part.is_frozen:  # a snapshot may read it
                return part
        return None
