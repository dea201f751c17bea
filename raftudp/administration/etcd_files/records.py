"""Decodes the records in etcd's buckets. Most are messages of protobuf with plain fields.

The package `protobuf` belongs to the extra `etcd`, and a restore must work without it.
"""

from __future__ import annotations

import struct
from typing import Any, Final, TypeAlias

from raftudp.errors import DecodeError
from raftudp.limits import SHARED_LEASE_MS_MAXIMUM
from raftudp.store.keys.records import KeyValue

Fields: TypeAlias = list[Any]
_NUMBER, _BYTES = 0, 2
"""The wire types of protobuf that etcd's records have."""
_REVISION: Final = struct.Struct(">Q9x")
"""The main revision, an underscore, and the number of the change in that revision."""
_DELETION_MARK: Final = b"t"
_LEASE_S_MINIMUM: Final = 2
"""etcd raises a shorter time to live to this when it starts with its default settings."""
_ALARMS: Final = {1: "NOSPACE", 2: "CORRUPT"}


def revision_from(name: bytes) -> tuple[int, bool]:
    """The revision that a record is stored under, and whether the record is a deletion."""
    mark = name[_REVISION.size :]
    if len(name) < _REVISION.size or name[8:9] != b"_" or mark not in (b"", _DELETION_MARK):
        raise DecodeError(f"{name[:32].hex()} is not a revision")
    return _REVISION.unpack_from(name)[0], bool(mark)


def key_value_from(record: bytes) -> KeyValue:
    """A record of the bucket `key`. That of a deletion has only the key."""
    key, created, modified, version, value, lease = _fields(record, [b"", 0, 0, 0, b"", 0])
    if not key:
        raise DecodeError("it is not a key with a value")
    return KeyValue(key, value, created, modified, version, lease)


def lease_from(name: bytes, record: bytes) -> tuple[int, int]:
    """The ID of a lease, and its whole time to live in milliseconds."""
    lease, ttl_s, _remaining_s = _fields(record, [0, 0, 0])
    ttl_ms = 1_000 * max(ttl_s, _LEASE_S_MINIMUM)
    if not lease or name != lease.to_bytes(8, signed=True) or ttl_ms > SHARED_LEASE_MS_MAXIMUM:
        raise DecodeError(f"the lease {name[:8].hex()} is invalid")
    return lease, ttl_ms


def alarm_from(name: bytes) -> str:
    """What etcd calls an alarm. The whole record is in its name."""
    return _ALARMS.get(_fields(name, [0, 0])[1], "unknown")


def _fields(record: bytes, absent: Fields) -> Fields:
    """The fields 1, 2 and so on. `absent` has their defaults, which tell their types."""
    fields, at, last, size_bytes = [*absent], 0, 0, len(record)
    try:
        while at < size_bytes:
            field, kind, number = record[at] >> 3, record[at] & 7, record[at + 1]
            at += 2
            if number >= 0x80:
                number, at = _varint(record, at - 1)
            if field <= last or kind != (_NUMBER if absent[field - 1] == 0 else _BYTES):
                raise DecodeError("a field is repeated, or has a wrong type")
            last = field
            if kind == _BYTES:
                fields[field - 1] = record[at : (at := at + number)]
            else:
                fields[field - 1] = number - 2**64 if number >= 2**63 else number
    except IndexError:
        raise DecodeError("a field is unknown or incomplete") from None
    if at > size_bytes:
        raise DecodeError("a field is longer than its record")
    return fields


def _varint(record: bytes, at: int) -> tuple[int, int]:
    """A number of up to 64 bits, and the position after it."""
    number = shift = 0
    for byte in record[at : at + 10]:
        number |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80 and number < 2**64:
            return number, at + shift // 7
    raise DecodeError("a number is invalid")
