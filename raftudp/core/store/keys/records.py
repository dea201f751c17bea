"""The record of a key: its value, and the numbers that belong to it, in one bytes object.

    short   log index 8 | value
    long    log index 8, with `LONG_FLAG` | revision 8 | create revision 8 | version 8 | lease 8 |
            value

A short record means: both revisions are the log index, the version is 1, and there is no lease."""

import struct
import zlib
from collections.abc import Iterable, Iterator, Sequence
from itertools import repeat
from typing import Final, NamedTuple

from raftudp.common.tuples import make
from raftudp.limits import REVISION_BYTES, VALUE_BYTES_MAXIMUM

LONG_FLAG: Final = 0x40
"""The bit in a record's first byte that marks a *long* record: one whose header also has revisions,
version and lease. The history of changes uses the bit above it for deletions.
"""
_LONG_HEAD: Final = struct.Struct(">QQQQq")
_long_head_of: Final = _LONG_HEAD.unpack_from
_NUMBER: Final = struct.Struct(">Q")
_created_and_version: Final = struct.Struct(">16xQQ").unpack_from
LONG_HEAD_BYTES: Final = _LONG_HEAD.size
NUMBERS: Final = struct.Struct(">QQq")
"""The layout of the last three fields in the header of a long record: create revision, version and
lease ID.
"""
NUMBERS_AT: Final = LONG_HEAD_BYTES - NUMBERS.size
_CHECKED: Final = struct.Struct(">IIQQQq")
_LONG_BIT: Final = LONG_FLAG << 8 * (REVISION_BYTES - 1)
_INDEX_MASK: Final = _LONG_BIT - 1
_VERSION_AT: Final = NUMBERS_AT + REVISION_BYTES
_LEASE_AT: Final = _VERSION_AT + REVISION_BYTES
_NO_LEASE: Final = bytes(LONG_HEAD_BYTES - _LEASE_AT)
_SHORT_NUMBERS: Final = _NUMBER.pack(1) + _NO_LEASE
"""The encoded version (1) and lease ID (0) of a record whose header has only the log index."""


class KeyValue(NamedTuple):
    """A key as etcd describes it."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    """The revision of the latest change."""
    version: int
    """The number of writes since the key was created."""
    lease: int
    """The ID of the key's lease; 0 if it has none."""


type KeyValueFields = tuple[bytes, bytes, int, int, int, int]
"""The fields of a `KeyValue`. A plain tuple takes much less time to create and to unpack."""


def record_of(index: int, item: KeyValue) -> bytes:
    """The record of a key that was written at this log index."""
    _, value, create_revision, mod_revision, version, lease = item
    if index == create_revision == mod_revision and version == 1 and not lease:
        return index.to_bytes(REVISION_BYTES) + value
    return _LONG_HEAD.pack(index | _LONG_BIT, mod_revision, create_revision, version, lease) + value


def next_record(previous: bytes | None, value: bytes, index: int, offset: int, lease: int) -> bytes:
    """Build a key's new record for a write at the log index `index`. `previous` is its old record,
    if any. The new revision is `index + offset`.
    """
    if previous is None:
        if not offset and not lease:
            return index.to_bytes(REVISION_BYTES) + value
        created = index + offset
        version = 0
    elif previous[0] & LONG_FLAG:
        created, version = _created_and_version(previous)
    else:
        created = int.from_bytes(previous[:REVISION_BYTES])
        version = 1

    head = _LONG_HEAD.pack(index | _LONG_BIT, index + offset, created, version + 1, lease)
    return head + value


def key_value_of(key: bytes, record: bytes) -> KeyValue:
    """Decode a record into a `KeyValue`."""
    return make(KeyValue, fields_in(key, record))


def fields_in(key: bytes, record: bytes) -> KeyValueFields:
    """Decode a record into the fields of a `KeyValue`."""
    if record[0] & LONG_FLAG:
        _, modified, created, version, lease = _long_head_of(record)
        return key, record[LONG_HEAD_BYTES:], created, modified, version, lease
    index = int.from_bytes(record[:REVISION_BYTES])
    return key, record[REVISION_BYTES:], index, index, 1, 0


def checksum_with(checksum: int, item: KeyValue) -> int:
    """Add a key with its value and numbers to a running CRC-32, which starts at 0."""
    key, value, created, modified, version, lease = item
    numbers = _CHECKED.pack(len(key), len(value), created, modified, version, lease)
    checksum = zlib.crc32(numbers + key, checksum)
    return zlib.crc32(value, checksum)


def head_bytes(record: bytes) -> int:
    """The size in bytes of a record's header, which precedes the value."""
    return LONG_HEAD_BYTES if record[0] & LONG_FLAG else REVISION_BYTES


def page_bytes(keys: Sequence[bytes], records: Sequence[bytes]) -> int:
    """The size of the keys and values together."""
    long_count = sum([record[0] & LONG_FLAG for record in records]) // LONG_FLAG
    short_count = len(records) - long_count
    heads_bytes = REVISION_BYTES * short_count + LONG_HEAD_BYTES * long_count

    values_bytes = sum(map(len, records)) - heads_bytes
    return sum(map(len, keys)) + values_bytes


def long_start(index: int) -> bytes:
    """Encode the first field of a long record header: the log index, with `LONG_FLAG` set."""
    return _NUMBER.pack(index | _LONG_BIT)


def index_of(record: bytes) -> int:
    """The log index at which `record` was written."""
    return int.from_bytes(record[:REVISION_BYTES]) & _INDEX_MASK


def revision_of(record: bytes) -> int:
    """The revision at which the key with this record was last modified."""
    offset = REVISION_BYTES if record[0] & LONG_FLAG else 0
    revision: int = _NUMBER.unpack_from(record, offset)[0]
    return revision


def create_revision_of(record: bytes) -> int:
    """The revision at which the key was created."""
    offset = NUMBERS_AT if record[0] & LONG_FLAG else 0
    revision: int = _NUMBER.unpack_from(record, offset)[0]
    return revision


def version_of(record: bytes) -> int:
    """The number of writes since the key was created."""
    version: int = _created_and_version(record)[1] if record[0] & LONG_FLAG else 1
    return version


def lease_of(record: bytes) -> int:
    """The ID of the key's lease; 0 if it has none."""
    lease: int = _long_head_of(record)[4] if record[0] & LONG_FLAG else 0
    return lease


# ---- many records at once, without a call for each


def leased_keys(keys: Sequence[bytes], records: Sequence[bytes]) -> list[tuple[bytes, int]]:
    """Return (key, lease ID) for each of the keys that has a lease."""
    return [
        (key, lease_of(record))
        for key, record in zip(keys, records, strict=True)
        if record[0] & LONG_FLAG and record[_LEASE_AT:LONG_HEAD_BYTES] != _NO_LEASE
    ]


def long_heads(
    index: int,
    created: Iterable[int],
    modified: Iterable[int],
    versions: Iterable[int],
    leases: Iterable[int],
) -> Iterator[bytes]:
    """Encode the header of a long record for each key's revisions, version and lease. All headers
    get the log index `index`.
    """
    return map(_LONG_HEAD.pack, repeat(index | _LONG_BIT), modified, created, versions, leases)


def count_long(records: Sequence[bytes]) -> int:
    """Count the records in the long format, whose header has revisions, version and lease."""
    return sum([record[0] & LONG_FLAG for record in records]) // LONG_FLAG


def highest_revision(records: Sequence[bytes]) -> int:
    """The highest modification revision among `records`; 0 if there are no records."""
    revisions = [
        record[REVISION_BYTES:NUMBERS_AT] if record[0] & LONG_FLAG else record[:REVISION_BYTES]
        for record in records
    ]
    return int.from_bytes(max(revisions, default=b""))


def are_valid(records: Sequence[bytes]) -> bool:
    """Whether all of `records` are well-formed. The caller must pass no empty string. The highest
    byte of each log index, revision and version must be 0 (apart from `LONG_FLAG`), so that later
    increments can't overflow.
    """
    for record in records:
        if record[0] == LONG_FLAG:
            if not 0 <= len(record) - LONG_HEAD_BYTES <= VALUE_BYTES_MAXIMUM:
                return False
            if record[REVISION_BYTES] or record[NUMBERS_AT] or record[_VERSION_AT]:
                return False
        elif record[0] or not 0 <= len(record) - REVISION_BYTES <= VALUE_BYTES_MAXIMUM:
            return False
    return True


def restamped(records: Sequence[bytes], index: int, revision: int | None) -> list[bytes]:
    """Return the records in the long format, with the given log index and modification revision. If
    `revision` is None, each record keeps its revision. Values, create revisions, versions and
    leases are unchanged.
    """
    head = long_start(index)
    if revision is not None:
        head += _NUMBER.pack(revision)
    head_end = len(head)
    kept_revisions = 2 if revision is None else 1

    long_records = []
    for record in records:
        if record[0] & LONG_FLAG:
            long_records.append(head + record[head_end:])
        else:
            revisions = record[:REVISION_BYTES] * kept_revisions
            value = record[REVISION_BYTES:]
            long_records.append(head + revisions + _SHORT_NUMBERS + value)
    return long_records


def earlier_if_same(earlier: Iterable[bytes | None], long_records: Sequence[bytes]) -> list[bytes]:
    """Compare `earlier` and `long_records` pair by pair. For each pair, return the earlier record
    if both have the same lease and value, and otherwise the new record.
    """
    chosen = []
    for old, new in zip(earlier, long_records, strict=True):
        if old is None:
            chosen.append(new)
            continue

        if old[0] & LONG_FLAG:
            old_lease_and_value = old[_LEASE_AT:]
        else:
            old_lease_and_value = _NO_LEASE + old[REVISION_BYTES:]
        record = old if new[_LEASE_AT:] == old_lease_and_value else new
        chosen.append(record)
    return chosen
