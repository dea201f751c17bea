"""Reads and writes snapshot files. A file has the stream of `formats.encoding.snapshots` without
changes. Its last record is a digest of everything before.

The file is written under a temporary name, with a sync from time to time. It gets its final name
when all of it is durable.
"""

from collections.abc import Callable
from typing import Final

from raftudp.core.consensus.vocabulary import Index, SnapshotHead
from raftudp.core.store.slices import Slice
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import DamageError, DecodeError
from raftudp.formats.encoding.snapshots import SnapshotDecoder
from raftudp.limits import INTEGER_MAXIMUM, SNAPSHOT_BLOCK_BYTES, SNAPSHOT_SYNC_BYTES
from raftudp.system.disk.files import File, Files, number_in_name

PREFIX: Final = "snapshot-"
_DIGITS: Final = len(str(INTEGER_MAXIMUM))


def snapshot_name(index: Index) -> str:
    """The name of the file of a snapshot of everything up to `index`."""
    return f"{PREFIX}{index:0{_DIGITS}}"


def snapshot_index(name: str) -> Index | None:
    """The index in the name of a snapshot's file; None for any other file."""
    return number_in_name(name, PREFIX, _DIGITS)


class SnapshotWriter:
    """Writes one snapshot under a temporary name. After an OSError the snapshot must be dropped."""

    def __init__(self, files: Files, name: str) -> None:
        self._files = files
        self._name = name
        self._file: File | None = files.create(name)
        self._unsynced_bytes = 0
        self.size_bytes = 0

    def write(self, data: bytes) -> None:
        assert self._file is not None
        self._file.write(self.size_bytes, data)
        self.size_bytes += len(data)
        self._unsynced_bytes += len(data)
        if self._unsynced_bytes >= SNAPSHOT_SYNC_BYTES:
            self._file.sync()
            self._file.release_cache(self.size_bytes)
            self._unsynced_bytes = 0

    def finish(self) -> None:
        """Make the complete snapshot durable. It keeps its temporary name."""
        assert self._file is not None
        self._file.sync()
        self._file.close()
        self._file = None

    def abandon(self) -> None:
        """Delete the unfinished snapshot."""
        if self._file is not None:
            self._file.close()
            self._file = None
        if self._name in self._files.names():
            self._files.remove(self._name)


def load_snapshot(
    files: Files, index: Index, make_state_machine: Callable[[], ReplicatedState]
) -> tuple[SnapshotHead, ReplicatedState]:
    """Load a snapshot into a new state machine. Raises DamageError if it is incomplete or
    damaged.
    """
    state_machine = make_state_machine()
    head = read_snapshot(files, index, state_machine.load)
    state_machine.finish_loading(index, head.level)
    return head, state_machine


def read_snapshot(files: Files, index: Index, take: Callable[[Slice], None]) -> SnapshotHead:
    """Read a snapshot slice by slice. Raises DamageError if it is incomplete or damaged."""
    name = snapshot_name(index)
    decoder = SnapshotDecoder()

    file = files.open(name)
    offset = 0
    try:
        while data := file.read(offset, SNAPSHOT_BLOCK_BYTES):
            offset += len(data)
            for each in decoder.feed(data):
                take(each)
    except DecodeError as error:
        raise DamageError(f"{name} is damaged: {error}") from None
    finally:
        file.close()

    if decoder.head is None or not decoder.is_complete:
        raise DamageError(f"{name} is incomplete")
    if decoder.head.index != index:
        raise DamageError(f"{name} is a snapshot up to {decoder.head.index}")
    return decoder.head
