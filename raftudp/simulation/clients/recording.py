"""Converts the operations of a run to a history for the linearizability search and for other
checkers.
"""

from collections.abc import Iterable, Iterator

from raftudp.client.requests import AskMachine, Get
from raftudp.client.results import Deleted, Found, Swapped, Transacted, Written
from raftudp.core.store.commands import (
    Call,
    CompareAndSet,
    Delete,
    Put,
    PutWithTtl,
    RenewTtl,
    RestoreMachine,
    Transaction,
)
from raftudp.simulation.checks.history import (
    CallArgument,
    CallResult,
    CompareArgument,
    KnownEffect,
    OperationKind,
    Recorded,
)
from raftudp.simulation.clients.clients import LEASED_PREFIX, CallOutcome, Done


def recorded(done: Iterable[Done]) -> list[Recorded]:
    """Convert finished operations to a history for the linearizability search. Reads without an
    answer, keys that may expire, and calls of the user's state machine are left out.
    """
    clients: dict[str, int] = {}
    history: list[Recorded] = []
    for one in done:
        if one.outcome is CallOutcome.FAILED:
            continue

        process = clients.setdefault(one.client, len(clients))
        operations = _recorded(one, process)
        history += [each for each in operations if not each.key.startswith(LEASED_PREFIX)]
    return history


def _recorded(done: Done, process: int) -> Iterator[Recorded]:
    result, revision = _answered(done)
    outcome = KnownEffect(done.outcome.value)
    returned = None if outcome is KnownEffect.UNKNOWN else done.returned_us
    for key, kind, argument in _asked(done):
        is_told = kind is not OperationKind.DELETE or isinstance(done.operation, Delete)
        yield Recorded(
            process=process,
            operation=kind,
            key=key,
            argument=argument,
            result=result if is_told else None,
            invoked=done.invoked_us,
            returned=returned,
            outcome=outcome,
            revision=revision,
        )


def _asked(done: Done) -> list[tuple[bytes, OperationKind, CallArgument]]:
    match done.operation:
        case Get(key):
            return [(key, OperationKind.READ, None)]
        case Put(key, value):
            return [(key, OperationKind.WRITE, value)]
        case Delete(key):
            return [(key, OperationKind.DELETE, None)]
        case CompareAndSet(key, expected, value):
            return [(key, OperationKind.COMPARE, CompareArgument(expected, value))]
        case Transaction():
            is_refused = isinstance(done.value, Transacted) and not done.value.done
            return list(_parts(done.operation, is_refused=is_refused))
        case Call() | RestoreMachine() | AskMachine() | PutWithTtl() | RenewTtl():
            return []  # the search knows only keys without a time to live
        case _:
            raise AssertionError("only commands send restores")


def _parts(
    transaction: Transaction, *, is_refused: bool
) -> Iterator[tuple[bytes, OperationKind, CallArgument]]:
    """Split a transaction into operations on single keys. Yields the key, kind and argument of
    each.

    The linearizability search checks one key at a time. A refused transaction yields an operation
    only if it has a single condition, because otherwise the failed condition is unknown.
    `models.witness` checks all keys together, and the conditions on revisions.
    """
    values: dict[bytes, bytes | None] = {}
    for key, content in transaction.expected:
        if isinstance(content, bytes):
            values[key] = content
        elif not content:  # the revision 0 means that the key is absent
            values[key] = None

    if is_refused and not len(transaction.expected) == len(values) == 1:
        return

    changes: dict[bytes, bytes | None] = dict(transaction.puts)
    changes |= dict.fromkeys(transaction.deletes)
    for key, expected in values.items():
        new = changes.pop(key, expected)
        yield key, OperationKind.COMPARE, CompareArgument(expected, new)

    if is_refused:
        return
    for key, value in changes.items():
        kind = OperationKind.DELETE if value is None else OperationKind.WRITE
        yield key, kind, value


def _answered(done: Done) -> tuple[CallResult, int | None]:
    match done.value:
        case Found(item):
            return (None, 0) if item is None else (item.value, item.revision)
        case Written(revision):
            return True, revision
        case Deleted(found, revision):
            return found, revision
        case Swapped(swapped, revision) | Transacted(swapped, revision):
            return swapped, revision
        case _:
            return None, None
