"""Builds the operations of a history."""

from raftudp.simulation.checks.history import KnownEffect, OperationKind, Recorded

READ, WRITE, DELETE, COMPARE = OperationKind
DONE, NOT_DONE, UNKNOWN = KnownEffect
KEY = b"k"
A = b"a"
B = b"b"
C = b"c"


def read(result: bytes | None, invoked: int, returned: int) -> Recorded:
    return Recorded(1, READ, KEY, None, result, invoked, returned, DONE)


def write(value: bytes, invoked: int, returned: int | None) -> Recorded:
    """A write. Its outcome is unknown if it has no return."""
    return ended(Recorded(2, WRITE, KEY, value, True, invoked, returned, DONE))


def delete(found: bool, invoked: int, returned: int | None) -> Recorded:
    return ended(Recorded(3, DELETE, KEY, None, found, invoked, returned, DONE))


def ended(recorded: Recorded) -> Recorded:
    if recorded.returned is None:
        return recorded._replace(result=None, outcome=UNKNOWN)
    return recorded
