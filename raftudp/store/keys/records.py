"""The record of a key: its value, and the numbers that belong to it, in one bytes object.

    short   log index 8 | value
    long    log index 8, with `LONG_FLAG` | revision 8 | create revision 8 | version 8 | lease 8 |
            value

A short record means: both revisions are the log index, the version is 1, and there is no lease."""

from __future__ import annotations

import struct
import zlib
from collections.abc import Sequence
from typing import Final, NamedTuple

from raftudp.limits import REVISION_BYTES

LONG_FLAG: Final = 0x40
"""In the first byte. The history of changes uses the bit above it."""
_LONG_HEAD: Final = struct.Struct(">QQQQq")
_NUMBER: Final = struct.Struct(">Q")
_created_and_version: Final = struct.Struct(">16xQQ").unpack_from
LONG_HEAD_BYTES: Final = _LONG_HEAD.size
NUMBERS: Final = struct.Struct(">QQq")
"""The end of a long head: create revision, version and lease."""
NUMBERS_AT: Final = LONG_HEAD_BYTES - NUMBERS.size
_CHECKED: Final = struct.Struct(">IIQQQq")
_LONG_BIT: Final = LONG_FLAG << 8 * (REVISION_BYTES - 1)
_INDEX_MASK: Final = _LONG_BIT - 1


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
    """The ID of its shared lease; 0 if it has none."""


def record_of(index: int, item: KeyValue) -> bytes:
    """The record of a key that was written at this log index."""
    _, value, create_revision, mod_revision, version, lease = item
    if index == create_revision == mod_revision and version == 1 and not lease:
        return index.to_bytes(REVISION_BYTES) + value
    return _LONG_HEAD.pack(index | _LONG_BIT, mod_revision, create_revision, version, lease) + value


def next_record(previous: bytes | None, value: bytes, index: int, offset: int, lease: int) -> bytes:
    """The record of a key after a write. `offset` makes a log index into a revision."""
    if previous is None:
        if not offset and not lease:
            return index.to_bytes(REVISION_BYTES) + value
        created, version = index + offset, 0
    elif previous[0] & LONG_FLAG:
        created, version = _created_and_version(previous)
    else:
        created, version = int.from_bytes(previous[:REVISION_BYTES]), 1
    return _LONG_HEAD.pack(index | _LONG_BIT, index + offset, created, version + 1, lease) + value


def key_value_of(key: bytes, record: bytes) -> KeyValue:
    """All that a record says about its key."""
    if record[0] & LONG_FLAG:
        _, modified, created, version, lease = _LONG_HEAD.unpack_from(record)
        value = record[LONG_HEAD_BYTES:]
        return KeyValue(key, value, created, modified, version, lease)
    index = int.from_bytes(record[:REVISION_BYTES])
    return KeyValue(key, record[REVISION_BYTES:], index, index, version=1, lease=0)


def checksum_with(checksum: int, item: KeyValue) -> int:
    """The CRC-32 of some keys with their values and numbers, after one more. That of none is 0."""
    key, value, created, modified, version, lease = item
    numbers = _CHECKED.pack(len(key), len(value), created, modified, version, lease)
    return zlib.crc32(value, zlib.crc32(numbers + key, checksum))


def head_bytes(record: bytes) -> int:
    """The size of what comes before the value."""
    return LONG_HEAD_BYTES if record[0] & LONG_FLAG else REVISION_BYTES


def page_bytes(keys: Sequence[bytes], records: Sequence[bytes]) -> int:
    """The size of the keys and values together."""
    long_count = sum([record[0] & LONG_FLAG for record in records]) // LONG_FLAG
    heads = REVISION_BYTES * (len(records) - long_count) + LONG_HEAD_BYTES * long_count
    return sum(map(len, keys)) + sum(map(len, records)) - heads


def index_of(record: bytes) -> int:
    """The log index of the change."""
    return int.from_bytes(record[:REVISION_BYTES]) & _INDEX_MASK


def revision_of(record: bytes) -> int:
    """The revision of the change."""
    revision: int = _NUMBER.unpack_from(record, REVISION_BYTES if record[0] & LONG_FLAG else 0)[0]
    return revision


def create_revision_of(record: bytes) -> int:
    """The revision at which the key was created."""
    revision: int = _NUMBER.unpack_from(record, NUMBERS_AT if record[0] & LONG_FLAG else 0)[0]
    return revision


def version_of(record: bytes) -> int:
    """The number of writes since the key was created."""
    version: int = _created_and_version(record)[1] if record[0] & LONG_FLAG else 1
    return version


def lease_of(record: bytes) -> int:
    """The ID of the key's shared lease; 0 if it has none."""
    lease: int = _LONG_HEAD.unpack_from(record)[4] if record[0] & LONG_FLAG else 0
    return lease
