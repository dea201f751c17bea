"""The interface through which a replica saves snapshots: streams of bytes into files."""

from collections.abc import Sequence
from typing import Protocol

from raftudp.core.consensus.vocabulary import Entry, Index


class SnapshotStream(Protocol):
    """A snapshot that is being written to a file. No method blocks."""

    @property
    def backlog_bytes(self) -> int:
        """The number of bytes that were passed to `write` and are not in the file yet."""

    def write(self, data: bytes) -> None:
        """Append bytes."""

    def abandon(self) -> None:
        """Drop the snapshot."""


class SnapshotFiles(Protocol):
    """Stores snapshots. When a snapshot is durable, the part of the log that it replaces is
    deleted.
    """

    @property
    def is_due(self) -> bool:
        """Whether the log is so long that this replica should save a snapshot."""

    @property
    def needs_rewrite(self) -> bool:
        """Whether files were lost, so that the log and a snapshot must be written from memory."""

    def begin_rewrite(self, index: Index, entries: Sequence[Entry]) -> None:
        """Write `entries`, the whole log after `index`, again. Unless `index` is 0, call
        `begin_own` at once, for a snapshot up to `index`.
        """

    def note_work(self, work: int) -> None:
        """Count the work of applying a command, so that the next snapshot is due sooner. A restart
        would have to repeat this work, and the size of the log alone does not reflect it.
        """

    def begin_own(self) -> SnapshotStream:
        """Start to save a snapshot of this replica."""

    def finish_own(self, index: Index) -> None:
        """Complete the snapshot from `begin_own`, after all its bytes were passed to the stream.
        The snapshot covers the log up to `index`.
        """

    def begin_received(self) -> SnapshotStream:
        """Start to save a snapshot that a leader sends. It is kept when the core installs it."""
