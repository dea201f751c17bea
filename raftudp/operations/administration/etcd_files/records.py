"""Decodes the records in etcd's buckets. Most are protobuf messages with plain fields.

The package `protobuf` is not used: it is an optional dependency (`raftudp[etcd]`), and a restore
must work without it.
"""

import re
import struct
from functools import lru_cache
from typing import Any, Final

from raftudp.errors import DecodeError
from raftudp.limits import LEASE_TTL_MS_MAXIMUM

type Fields = list[Any]
_NUMBER = 0
"""Protobuf's wire type for the numbers in etcd's records."""
_BYTES = 2
"""Protobuf's wire type for their other fields."""
_REVISION: Final = struct.Struct(">Qc8x")
"""The layout of a key in etcd's bucket `key`, which has one record per change: the main revision,
`_`, and the number of the change in that revision (skipped here). The key of a deletion has a `t`
after that.
"""
_VARINT: Final = rb"([\x80-\xff]{0,8}[\x00-\x7f])"
_AFTER_KEY: Final = re.compile(rb"\x10%b\x18%b\x20%b\x2a%b" % ((_VARINT,) * 4))
"""Matches the protobuf fields between the key and the value in one of etcd's records: the create
revision, the modification revision, the version and the value's size.
"""
_AFTER_VALUE: Final = re.compile(rb"\x30" + _VARINT)
"""Matches the protobuf field after the value in one of etcd's records: the lease ID."""
_KEY_TAG: Final = 0x0A
_LEASE_S_MINIMUM: Final = 2
"""The shortest time to live that a lease from an etcd snapshot gets. Shorter ones are raised to
this value, as etcd does when it starts with its default settings.
"""
_ALARMS: Final = {1: "NOSPACE", 2: "CORRUPT"}


def revision_from(name: bytes) -> tuple[int, bool]:
    """The revision that a record is stored under, and whether the record is a deletion."""
    is_deletion = len(name) != _REVISION.size
    if not is_deletion or name[_REVISION.size :] == b"t":
        revision, separator = _REVISION.unpack_from(name)
        if separator == b"_":
            return revision, is_deletion
    raise DecodeError(f"{name[:32].hex()} is not a revision")


def change_from(record: bytes) -> Fields:
    """Decode a record of etcd's bucket `key` into a list: key, create revision, modification
    revision, version, value, lease, and the value's offset in the record. The record of a deletion
    has only the key.
    """
    if (fields := _usual_change(record)) is None:
        fields = _fields(record, [b"", 0, 0, 0, b"", 0])
        fields.append(record.rindex(fields[4]))  # any place with the same bytes will do
    if not fields[0]:
        raise DecodeError("it is not a key with a value")
    return fields


def _usual_change(record: bytes) -> Fields | None:
    """Decode a record with a short key and a value, as a fast path. Returns None for records that
    `_fields` must decode.
    """
    if len(record) < 2 or record[0] != _KEY_TAG or record[1] >= 0x80:
        return None
    key_end = 2 + record[1]
    if (numbers := _AFTER_KEY.match(record, key_end)) is None:
        return None

    created, modified, version, value_bytes = numbers.groups()
    value_at = numbers.end()
    lease = 0
    value_end = value_at + _number(value_bytes)
    if value_end != len(record):
        if (rest := _AFTER_VALUE.fullmatch(record[value_end:])) is None:
            return None
        lease = _number(rest[1])

    key = record[2:key_end]
    value = record[value_at:value_end]
    return [key, _number(created), _number(modified), _number(version), value, lease, value_at]


@lru_cache(maxsize=4_096)
def _number(varint: bytes) -> int:
    """Decode a protobuf varint, and cache the result."""
    # Sizes, versions and leases repeat often, and a new key has the same revision twice.
    number = 0
    for byte in varint[::-1]:
        number = number << 7 | byte & 0x7F
    return number


def lease_from(name: bytes, record: bytes) -> tuple[int, int]:
    """The ID of a lease, and its whole time to live in milliseconds."""
    lease, ttl_s, _remaining_s = _fields(record, [0, 0, 0])
    ttl_ms = 1_000 * max(ttl_s, _LEASE_S_MINIMUM)
    if not lease or name != lease.to_bytes(8, signed=True) or ttl_ms > LEASE_TTL_MS_MAXIMUM:
        raise DecodeError(f"the lease {name[:8].hex()} is invalid")
    return lease, ttl_ms


def alarm_from(name: bytes) -> str:
    """etcd's name for the type of an alarm. The whole record of an alarm is in its key, `name`."""
    _member, alarm = _fields(name, [0, 0])
    return _ALARMS.get(alarm, "unknown")


def _fields(record: bytes, absent: Fields) -> Fields:
    """Decode the fields 1, 2 and so on of a protobuf message. `absent` has their defaults, which
    tell their types.
    """
    fields = list(absent)
    at = 0
    last = 0
    size_bytes = len(record)

    try:
        while at < size_bytes:
            field = record[at] >> 3
            kind = record[at] & 7
            number = record[at + 1]
            at += 2
            if number >= 0x80:
                number, at = _varint(record, at - 1)

            expected_kind = _NUMBER if absent[field - 1] == 0 else _BYTES
            if field <= last or kind != expected_kind:
                raise DecodeError("a field is repeated, or has a wrong type")

            last = field
            if kind == _BYTES:
                fields[field - 1] = record[at : at + number]
                at += number
            else:
                signed_number = number - 2**64 if number >= 2**63 else number
                fields[field - 1] = signed_number
    except IndexError:
        raise DecodeError("a field is unknown or incomplete") from None

    if at > size_bytes:
        raise DecodeError("a field is longer than its record")
    return fields


def _varint(record: bytes, at: int) -> tuple[int, int]:
    """Decode the varint of up to 64 bits at offset `at`. Returns its value and its end offset."""
    number = shift = 0
    for byte in record[at : at + 10]:
        number |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80 and number < 2**64:
            return number, at + shift // 7
    raise DecodeError("a number is invalid")
