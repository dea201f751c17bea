"""Buffers AppendEntries that arrived too early, until the gap before them is closed.

Datagrams can arrive in a different order, and a lost one leaves a gap. Without this buffer a
follower would reject everything after the gap, and the leader would send all of it again. Once the
gap is closed, each buffered message passes the usual consistency check. This is safe, because the
network could also have delayed it for that time.
"""

from raftudp.core.consensus.log import entry_bytes
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.vocabulary import Index, Term
from raftudp.limits import REORDER_BYTES_MAXIMUM


class ReorderBuffer:
    """Holds AppendEntries that arrived out of order, keyed by `previous_log_index`. All are of the
    same term.

    A leader sends no more than the buffer can hold (`Progress.is_buffer_full`).
    """

    __slots__ = ("_messages", "_term", "size_bytes")

    def __init__(self) -> None:
        self._messages: dict[Index, tuple[AppendEntries, int]] = {}
        """Each message with the size of its entries, in bytes."""
        self._term: Term = 0
        self.size_bytes = 0
        """The total size of the buffered entries. At most REORDER_BYTES_MAXIMUM."""

    def __len__(self) -> int:
        return len(self._messages)

    def keep(self, message: AppendEntries) -> None:
        """Store a message with entries, unless there is one with the same position or the buffer is
        full.
        """
        if message.term != self._term:
            self.clear()
            self._term = message.term
        place = message.previous_log_index
        size_bytes = sum(entry_bytes(entry) for entry in message.entries)
        if (
            message.entries
            and place not in self._messages
            and self.size_bytes + size_bytes <= REORDER_BYTES_MAXIMUM
        ):
            self._messages[place] = (message, size_bytes)
            self.size_bytes += size_bytes

    def get(self, term: Term, last_index: Index) -> AppendEntries | None:
        """The message of `term` that follows `last_index`, or None."""
        found = self._messages.get(last_index) if term == self._term else None
        return None if found is None else found[0]

    def pop(self, term: Term, last_index: Index) -> AppendEntries | None:
        """Remove and return the message of `term` that follows `last_index`, or None."""
        if not self._messages or term != self._term:
            return None
        found = self._messages.pop(last_index, None)
        if found is None:
            return None
        message, size_bytes = found
        self.size_bytes -= size_bytes
        return message

    def drop_before(self, last_index: Index) -> None:
        """Drop messages that begin before `last_index`: another message brought the same
        entries.
        """
        passed = [place for place in self._messages if place < last_index]
        for place in passed:
            self.size_bytes -= self._messages.pop(place)[1]

    def clear(self) -> None:
        """Drop all messages."""
        self._messages.clear()
        self.size_bytes = 0
