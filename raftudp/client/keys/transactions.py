"""Translates a transaction into a command, and its receipt into results. It has no I/O."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TypeAlias, assert_never

from raftudp.client.keys import ranges
from raftudp.client.keys.types import (
    DeleteRange,
    DeleteResult,
    PartResult,
    PutKey,
    PutResult,
    Range,
    RangeResult,
    Txn,
    TxnPart,
    TxnResult,
)
from raftudp.errors import InvalidRequest
from raftudp.store.keys import commands
from raftudp.store.keys.commands import (
    Compare,
    Failure,
    Receipt,
    Refuse,
    Step,
    Target,
)
from raftudp.store.keys.records import KeyValue

Earlier: TypeAlias = Mapping[Range, RangeResult | Failure]
"""The outcomes of the reads at earlier revisions, which are made before the command."""
Fetched: TypeAlias = tuple[Sequence[KeyValue], int]
"""The keys of a read, and the number of all keys in its range."""


def earlier_reads(txn: Txn) -> Iterator[Range]:
    """The reads at earlier revisions, of all branches."""
    for part in (*txn.success, *txn.failure):
        if isinstance(part, Txn):
            yield from earlier_reads(part)
        elif isinstance(part, Range) and part.revision > 0:
            yield part


def command_of(txn: Txn, earlier: Earlier) -> commands.Txn:
    """The command for the replicas."""
    return commands.Txn(
        tuple(map(_checked, txn.compares)),
        tuple([step for part in txn.success for step in _steps_of(part, earlier)]),
        tuple([step for part in txn.failure for step in _steps_of(part, earlier)]),
    )


def _checked(compare: Compare) -> Compare:
    key, end, target, relation, operand = compare
    if target == Target.KEY or (target == Target.VALUE) != isinstance(operand, bytes):
        raise InvalidRequest(f"{operand!r} can't be compared with the field {Target(target).name}")
    return Compare(*ranges.bounds(key, end), target, relation, operand)


def _steps_of(part: TxnPart, earlier: Earlier) -> Iterator[Step | commands.Txn]:
    """Previous values are read by a step before the change."""
    match part:
        case Txn():
            yield command_of(part, earlier)
        case Range() if part.revision > 0:
            if isinstance(failure := earlier[part], Failure):
                yield Refuse(failure)
        case Range():
            yield ranges.fetch_of(part)
        case PutKey(key, value, lease, with_previous, ignore_value, ignore_lease):
            if with_previous:
                yield commands.Range(*ranges.bounds(key, b""), None, False)
            yield commands.PutKey(key, value, lease, ignore_value, ignore_lease)
        case DeleteRange(key, end, with_previous):
            if with_previous:
                yield commands.Range(*ranges.bounds(key, end), None, False)
            yield commands.DeleteRange(*ranges.bounds(key, end))
        case _:
            assert_never(part)


def fetches_of(command: commands.Txn, receipt: Receipt) -> list[tuple[commands.Range, int]]:
    """Each read that was executed, with the number of the command's changes before it."""
    outcomes = iter(receipt.succeeded)
    steps = zip(command.steps(lambda _: next(outcomes)), receipt.changes, strict=True)
    return [(step, entries) for step, entries in steps if isinstance(step, commands.Range)]


class Results:
    """Follows the steps that were executed, once."""

    def __init__(self, receipt: Receipt, fetched: Sequence[Fetched], earlier: Earlier) -> None:
        self._receipt = receipt
        self._outcomes = iter(receipt.succeeded)
        self._steps = zip(receipt.changes, receipt.numbers, strict=True)
        self._fetched = iter(fetched)
        self._earlier = earlier
        self._revision = receipt.before
        """As in etcd, results have the new revision from the first change on."""

    def of(self, txn: Txn) -> TxnResult:
        """The result of the transaction."""
        succeeded = next(self._outcomes)
        results = tuple(map(self._of_part, txn.success if succeeded else txn.failure))
        return TxnResult(self._revision, succeeded, results)

    def _of_part(self, part: TxnPart) -> PartResult:
        if isinstance(part, Txn):
            return self.of(part)
        if isinstance(part, Range) and part.revision > 0:
            result = self._earlier[part]
            assert isinstance(result, RangeResult), "otherwise the command has failed"
            return result._replace(revision=self._revision)
        if isinstance(part, Range):
            return ranges.result_of(part, self._revision, *self._next_fetched())
        previous = self._next_fetched()[0] if part.with_previous else ()
        changes, deleted = next(self._steps)
        if changes:
            self._revision = self._receipt.revision
        if isinstance(part, PutKey):
            return PutResult(self._revision, previous[0] if previous else None)
        return DeleteResult(self._revision, deleted, tuple(previous))

    def _next_fetched(self) -> Fetched:
        next(self._steps)
        return next(self._fetched)
