"""Decodes the records in etcd's buckets. Most are messages of protobuf with plain fields.

The package `protobuf` belongs to the extra `etcd`, and a restore must work without it.
"""

from __future__ import annotations

import struct
from typing import Final, TypeAlias

from raftudp.errors import DecodeError
from raftudp.limits import SHARED_LEASE_MS_MAXIMUM
from raftudp.store.keys.records import KeyValue

Fields: TypeAlias = dict[int, int | bytes]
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
    fields = _fields(record)
    key, value = fields.pop(1, b""), fields.pop(5, b"")
    numbers = [_number(fields.pop(field, 0)) for field in (2, 3, 4, 6)]
    if fields or not key or not isinstance(key, bytes) or not isinstance(value, bytes):
        raise DecodeError("it is not a key with a value")
    return KeyValue(key, value, *numbers)


def lease_from(name: bytes, record: bytes) -> tuple[int, int]:
    """The ID of a lease, and its whole time to live in milliseconds."""
    fields = _fields(record)
    lease, ttl_s = _number(fields.get(1, 0)), _number(fields.get(2, 0))
    ttl_ms = 1_000 * max(ttl_s, _LEASE_S_MINIMUM)
    if not lease or name != lease.to_bytes(8, signed=True) or ttl_ms > SHARED_LEASE_MS_MAXIMUM:
        raise DecodeError(f"the lease {name[:8].hex()} is invalid")
    return lease, ttl_ms


def alarm_from(name: bytes) -> str:
    """What etcd calls an alarm. The whole record is in its name."""
    return _ALARMS.get(_number(_fields(name).get(2, 0)), "unknown")


def _number(value: int | bytes) -> int:
    if isinstance(value, bytes):
        raise DecodeError("a field is not a number")
    return value - 2**64 if value >= 2**63 else value


def _fields(record: bytes) -> Fields:
    fields: Fields = {}
    at = 0
    while at < len(record):
        field, kind = divmod(record[at], 8)
        number, at = _varint(record, at + 1)
        if kind not in (_NUMBER, _BYTES) or field in fields or not 1 <= field <= 15:
            raise DecodeError("a field is unknown or repeated")
        if kind == _NUMBER:
            fields[field] = number
        elif (end := at + number) <= len(record):
            fields[field], at = record[at:end], end
        else:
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
