"""A number for a state machine and its version, which members tell the leader."""

from __future__ import annotations

from zlib import crc32

from raftudp.limits import INTEGER_MAXIMUM, MACHINE_VERSION_MAXIMUM

_VERSION_BITS = 31
assert (
    MACHINE_VERSION_MAXIMUM < 2**_VERSION_BITS and 2 ** (32 + _VERSION_BITS) - 1 <= INTEGER_MAXIMUM
)


def machine_number(name: str, version: int) -> int:
    """The number of a class with this latest version. It is never 0."""
    return crc32(name.encode()) << _VERSION_BITS | version


def can_replace(number: int, other: int) -> bool:
    """Whether `number` is the same class as `other`, in the same version or a later one."""
    return number >> _VERSION_BITS == other >> _VERSION_BITS and number >= other
