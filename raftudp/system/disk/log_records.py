"""The records of the log on disk: their meaning and their encoding.

    HEADER     the first record of a segment: the state at its start
    BINDING    the cluster and recovery epoch to which the instance belongs from here on
    HARD_STATE the term and the vote
    INSTALLED  a snapshot replaced all entries; it is in a file of its own
    CUT        all entries after an index are deleted
    ENTRIES    entries, starting at an index

A record has 13 bytes with length, type and sequence number, two checksums of 4 bytes, and the
payload, a CBOR array. The first checksum covers the 13 bytes, so that a wrong length is detected.
The second covers the payload. Each continues from the checksum of the previous record, so a record
from another place or an older log is detected too.

CRC-32 is enough, because it must only detect accidental changes; an attacker who can write the file
could write a valid one. It detects every change within 32 bits, and all but one in 4 billion of the
others.
"""

import struct
import zlib
from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import accumulate
from typing import Final, NamedTuple

from raftudp.common.tuples import make
from raftudp.core.consensus.log import entry_sizes
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.vocabulary import Cluster, Entry, HardState, Index, Membership, ServerId
from raftudp.errors import DecodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding.fields import array, boolean, identifier, instance_id, integer, name
from raftudp.formats.encoding.records import cluster_from, entries_from, server_id_from
from raftudp.limits import (
    DISK_ENTRIES_PER_RECORD,
    DISK_RECORD_BYTES_MAXIMUM,
    KIB,
    SEGMENT_NUMBER_MAXIMUM,
)

FORMAT: Final = 1
_FIELDS: Final = struct.Struct(">IBQ")
_CHECKS: Final = struct.Struct(">II")
HEAD_BYTES: Final = _FIELDS.size + _CHECKS.size
_ENTRIES_BYTES_MAXIMUM: Final = DISK_RECORD_BYTES_MAXIMUM - KIB // 2
"""The largest total size of the entries in one record. The rest of a record is for its other
fields.
"""


class RecordType(IntEnum):
    """The type of a record."""

    HEADER = 1
    BINDING = 2
    HARD_STATE = 3
    INSTALLED = 4
    CUT = 5
    ENTRIES = 6


class Record(NamedTuple):
    """A record with its encoded payload."""

    type: RecordType
    payload: bytes


class RecordBoundary(NamedTuple):
    """A position between two records."""

    sequence: int
    """The sequence number of the next record. It counts all records of an instance."""
    checksum: int
    """The CRC-32 of the previous record, which is the initial value for that of the next record."""


class Header(NamedTuple):
    """The first record of a segment."""

    number: int
    """The number of the segment."""
    size_bytes: int
    identity: ServerId
    cluster: Cluster | None
    hard_state: HardState
    covered: Index
    """The log index up to which a snapshot must reach so that a reader can skip all earlier
    segments. It is usually the last index before this segment.
    """
    was_member: bool
    has_first_batch: bool
    """Whether the segment file got its final name only after its first batch of records was
    durable. Three kinds of batches are written this way: the log that a replica rewrites when it
    starts, an installed snapshot with the entries after it, and a new recovery epoch with its
    membership.
    """
    before: RecordBoundary
    """The sequence number and checksum at the end of the previous segment, from which this
    segment's records continue.
    """


@dataclass(slots=True)
class Writing:
    """The log records that one step of the consensus core needs written, and their effect on the
    next segment's header.
    """

    records: list[Record]
    cluster: Cluster | None = None
    hard_state: HardState | None = None
    last_index: Index | None = None
    installed: Index | None = None
    names: bool = False
    """Whether this replica's instance is listed as a member by a membership in the written entries
    or in the installed snapshot.
    """
    level: int = 0
    """The highest feature level that the entries or the installed snapshot raise the log to; 0 if
    they set none.
    """
    size_bytes: int = field(init=False)
    """The size of all records."""

    def __post_init__(self) -> None:
        self.size_bytes = sum([HEAD_BYTES + len(payload) for _, payload in self.records])


# ---- bytes


def frame(records: Sequence[Record], place: RecordBoundary) -> tuple[bytes, RecordBoundary]:
    """Encode records that start at `place`. Returns the bytes and the position after them."""
    sequence, checksum = place
    pieces: list[bytes] = []

    for kind, payload in records:
        assert len(payload) <= DISK_RECORD_BYTES_MAXIMUM
        fields = _FIELDS.pack(len(payload), kind, sequence)
        head_check = zlib.crc32(fields, checksum)
        checksum = zlib.crc32(payload, head_check)

        pieces += (fields, _CHECKS.pack(head_check, checksum), payload)
        sequence += 1
    return b"".join(pieces), make(RecordBoundary, (sequence, checksum))


class BadRecord(Exception):
    """Raised if no valid record starts at an offset. `needed` is the number of bytes that the
    record would occupy, as far as is known.
    """

    def __init__(self, needed: int) -> None:
        super().__init__(needed)
        self.needed = needed


class Unframed(NamedTuple):
    """A record that was read from a batch, and where the next record begins."""

    record: Record
    end: int
    """The offset of the record's end in the batch."""
    following: RecordBoundary
    """The position in the log after the record."""


def unframe(batch: bytes, begin: int, place: RecordBoundary) -> Unframed:
    """Decode the record at offset `begin` and position `place`. Raises BadRecord."""
    fields_end = begin + _FIELDS.size
    head_end = begin + HEAD_BYTES
    if head_end > len(batch):
        raise BadRecord(HEAD_BYTES)

    length, kind, sequence = _FIELDS.unpack_from(batch, begin)
    head_check, payload_check = _CHECKS.unpack_from(batch, fields_end)
    if (
        sequence != place.sequence
        or head_check != zlib.crc32(batch[begin:fields_end], place.checksum)
        or length > DISK_RECORD_BYTES_MAXIMUM
    ):
        raise BadRecord(HEAD_BYTES)

    payload = batch[head_end : head_end + length]
    if len(payload) < length or payload_check != zlib.crc32(payload, head_check):
        raise BadRecord(HEAD_BYTES + length)

    try:
        record = Record(RecordType(kind), payload)
    except ValueError:
        raise BadRecord(HEAD_BYTES) from None
    return Unframed(record, head_end + length, RecordBoundary(sequence + 1, payload_check))


# ---- payloads


def writing_of(outputs: Outputs, identity: ServerId) -> Writing:
    """Encode the outputs of one step of the consensus core as log records, in the order in which
    they must be written.
    """
    records = []
    last_index = None
    if outputs.joined_cluster is not None:
        records.append(Record(RecordType.BINDING, cbor.encode(outputs.joined_cluster)))
    if outputs.hard_state is not None:
        records.append(Record(RecordType.HARD_STATE, cbor.encode(outputs.hard_state)))

    installed = outputs.installed
    if installed is not None:
        last_index = installed.index
        records.append(Record(RecordType.INSTALLED, cbor.encode((last_index,))))
    if outputs.truncate_after is not None:
        last_index = outputs.truncate_after
        records.append(Record(RecordType.CUT, cbor.encode((last_index,))))

    names = installed is not None and installed.membership.is_filled_by(identity)
    level = 0 if installed is None else installed.level

    if outputs.entries:
        last_index = outputs.first_index + len(outputs.entries) - 1
        records += entry_records(outputs.first_index, outputs.entries)
        others = [data for _, _, data in outputs.entries if not isinstance(data, bytes)]
        if others:
            names = names or any_names(outputs.entries, identity)
            levels = [data for data in others if isinstance(data, int)]
            level = max([level, *levels])

    installed_index = None if installed is None else installed.index
    return Writing(
        records,
        outputs.joined_cluster,
        outputs.hard_state,
        last_index,
        installed_index,
        names,
        level,
    )


def entry_records(first: Index, entries: Sequence[Entry]) -> list[Record]:
    """Encode entries that start at an index, in as many records as necessary."""
    ends = [0, *accumulate(entry_sizes(entries))]

    records = []
    begin = 0
    while begin < len(entries):
        fitting = bisect_right(ends, ends[begin] + _ENTRIES_BYTES_MAXIMUM) - 1
        end = min(fitting, begin + DISK_ENTRIES_PER_RECORD)
        assert end > begin, "every entry fits a record"

        plain = list(map(tuple, entries[begin:end]))  # cbor2 needs longer for named tuples
        payload = cbor.encode([first + begin, plain])
        records.append(make(Record, (RecordType.ENTRIES, payload)))
        begin = end
    return records


def any_names(entries: Sequence[Entry], identity: ServerId) -> bool:
    """Whether any membership entry among `entries` lists the replica instance `identity`."""
    memberships = [data for _, _, data in entries if isinstance(data, Membership)]
    return any(membership.is_filled_by(identity) for membership in memberships)


def cut_record(index: Index) -> Record:
    """A record that deletes all entries after an index."""
    return Record(RecordType.CUT, cbor.encode((index,)))


def header_record(header: Header) -> Record:
    """The first record of a segment."""
    return Record(RecordType.HEADER, cbor.encode((FORMAT, *header)))


def header_from(payload: bytes) -> Header:
    """Decode the payload of a `HEADER` record. Raises DecodeError if it is invalid."""
    fields = array(cbor.decode(payload), 1 + len(Header._fields))
    if fields[0] != FORMAT:
        raise DecodeError("a segment in an unknown format")

    number, size_bytes, identity, cluster, hard_state, covered, filled, has_first_batch, before = (
        fields[1:]
    )
    sequence, checksum = array(before, 2)
    return Header(
        number=integer(number, SEGMENT_NUMBER_MAXIMUM, minimum=1),
        size_bytes=integer(size_bytes, minimum=1),
        identity=_identity_from(identity),
        cluster=None if cluster is None else cluster_from(cluster),
        hard_state=_hard_state_from(hard_state),
        covered=integer(covered),
        was_member=boolean(filled),
        has_first_batch=boolean(has_first_batch),
        before=RecordBoundary(integer(sequence), integer(checksum)),
    )


def binding_from(payload: bytes) -> Cluster:
    """Decode the payload of a `BINDING` record. Raises DecodeError if it is invalid."""
    return cluster_from(cbor.decode(payload))


def hard_state_from(payload: bytes) -> HardState:
    """Decode the payload of a `HARD_STATE` record. Raises DecodeError if it is invalid."""
    return _hard_state_from(cbor.decode(payload))


def index_from(payload: bytes) -> Index:
    """Decode the log index in an `INSTALLED` or `CUT` record. Raises DecodeError if it is
    invalid.
    """
    (index,) = array(cbor.decode(payload), 1)
    return integer(index)


def entries_record_from(payload: bytes) -> tuple[Index, tuple[Entry, ...]]:
    """Decode the payload of an `ENTRIES` record. Returns the log index of its first entry, and its
    entries. Raises DecodeError if the payload is invalid.
    """
    first, entries = array(cbor.decode(payload), 2)
    return integer(first, minimum=1), entries_from(entries)


def _hard_state_from(value: object) -> HardState:
    term, voted_for = array(value, 2)
    current_term = integer(term)
    candidate = None if voted_for is None else server_id_from(voted_for)
    return HardState(current_term, candidate)


def _identity_from(value: object) -> ServerId:
    server_name, life = array(value, 2)
    return ServerId(name(server_name), instance_id(identifier(life)))
