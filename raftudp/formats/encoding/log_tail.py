"""The format of a member's unapplied log entries, which are the first part of a `MemberBackup`.

Each record is CBOR, preceded by its length in four bytes. Every record but the last is an array of
entries. The last record is the log index before the first entry. Unless that index is 0, a snapshot
of the state at that index follows.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from raftudp.core.consensus.log import entry_bytes
from raftudp.core.consensus.vocabulary import Entry, Index
from raftudp.errors import DecodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding.fields import integer
from raftudp.formats.encoding.records import entries_from
from raftudp.limits import DISK_RECORD_BYTES_MAXIMUM, SNAPSHOT_SLICE_BYTES

RECORD_ENTRIES: Final = 256
_LENGTH_BYTES: Final = 4


def encode_tail(entries: Sequence[Entry], base_index: Index) -> Iterator[bytes]:
    """Yield the records of the entries, and then the record of `base_index`."""
    first = 0
    size_bytes = 0
    for end, entry in enumerate(entries, 1):
        size_bytes += entry_bytes(entry)
        if size_bytes >= SNAPSHOT_SLICE_BYTES or end in (first + RECORD_ENTRIES, len(entries)):
            yield _record(tuple(entries[first:end]))
            first = end
            size_bytes = 0
    yield _record(base_index)


def _record(value: object) -> bytes:
    encoded = cbor.encode(value)
    return len(encoded).to_bytes(_LENGTH_BYTES) + encoded


class TailDecoder:
    """Decodes the output of `encode_tail`, a member's unapplied log entries, incrementally."""

    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self.base_index: Index | None = None
        """The log index before the first entry. None until the last record has arrived."""
        self._buffer = bytearray()

    def feed(self, data: bytes) -> bytes:
        """Decode the next bytes of the stream. Raises DecodeError.

        Returns the bytes that follow the last record, which belong to the snapshot. The result is
        empty until that record has arrived.
        """
        buffer = self._buffer
        buffer += data

        while self.base_index is None:
            end = _LENGTH_BYTES + int.from_bytes(buffer[:_LENGTH_BYTES])
            if end > DISK_RECORD_BYTES_MAXIMUM:
                raise DecodeError("a record of the log is too long")
            if len(buffer) < end:
                return b""

            value = cbor.decode(bytes(buffer[_LENGTH_BYTES:end]))
            del buffer[:end]
            if type(value) is tuple:
                self.entries += entries_from(value)
            else:
                self.base_index = integer(value)

        self._buffer = bytearray()
        return bytes(buffer)
