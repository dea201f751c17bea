"""Encodes the class name and version of a user's state machine as one number, which members report
to the leader.
"""

from zlib import crc32

from raftudp.limits import INTEGER_MAXIMUM, MACHINE_VERSION_MAXIMUM

_VERSION_BITS = 31
assert (
    MACHINE_VERSION_MAXIMUM < 2**_VERSION_BITS and 2 ** (32 + _VERSION_BITS) - 1 <= INTEGER_MAXIMUM
)


def machine_number(name: str, version: int) -> int:
    """Return the number that identifies a state machine's class `name` and its latest `version`.
    The number is never 0.
    """
    return crc32(name.encode()) << _VERSION_BITS | version


def can_replace(number: int, other: int) -> bool:
    """Whether the `machine_number` `number` identifies the same class as `other`, in the same or a
    later version.
    """
    return number >> _VERSION_BITS == other >> _VERSION_BITS and number >= other
