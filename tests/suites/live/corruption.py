"""Adds errors to histories, to test that the checker finds them."""

from collections.abc import Iterator, Sequence

from raftudp.simulation.checks.history import KnownEffect, OperationKind, Recorded


def with_stale_read(operations: Sequence[Recorded]) -> list[Recorded]:
    """Let one read return a value that was overwritten before the read began.

    Values are unique, so no other write can have written it. The overwriting write began after the
    value was written, and ended before the read began.
    """
    for number, read in enumerate(operations):
        if read.operation is not OperationKind.READ or read.returned is None:
            continue
        before = [w for w in _writes(operations, read.key) if (w.returned or 0) < read.invoked]
        if len(before) < 2:
            continue
        latest = max(before, key=lambda write: write.invoked)
        for write in before:
            if (write.returned or 0) < latest.invoked:
                stale = read._replace(result=write.argument, revision=None)
                return [*operations[:number], stale, *operations[number + 1 :]]
    raise AssertionError("this history has no write that was overwritten before a read")


def with_lost_write(operations: Sequence[Recorded]) -> list[Recorded]:
    """Add an acknowledged write at the end, and a read that does not see it.

    The read returns a value that was seen before the write began, so no write of unknown outcome
    can explain it.
    """
    end = max(operation.returned or operation.invoked for operation in operations)
    last = max(
        (o for o in operations if o.operation is OperationKind.READ and o.result is not None),
        key=lambda read: read.invoked,
    )
    lost = last._replace(
        operation=OperationKind.WRITE,
        argument=b"lost",
        result=True,
        invoked=end + 1,
        returned=end + 2,
        revision=None,
    )
    after = last._replace(invoked=end + 3, returned=end + 4, revision=None)
    return [*operations, lost, after]


def _writes(operations: Sequence[Recorded], key: bytes) -> Iterator[Recorded]:
    """The writes of one key that are known to be done."""
    for operation in operations:
        if operation.operation is OperationKind.WRITE and operation.key == key:
            if operation.outcome is KnownEffect.DONE:
                yield operation
