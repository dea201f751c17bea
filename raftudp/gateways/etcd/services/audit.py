"""What the audit log says of a transaction."""

from collections.abc import Iterable

from raftudp.core.store.keys.commands import Compare, DeleteRange, PutKey, Step, Txn
from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.services.plans import AuditedChange
from raftudp.gateways.shared.audit_words import Operation
from raftudp.limits import KEY_BYTES_MAXIMUM


def change_of(operation: Operation, parts: Iterable[Compare | Step]) -> AuditedChange | None:
    """Describe the writes among `parts` for the audit log; None if there are none. A range is named
    by its start and its end.
    """
    keys = []
    leases = []
    size_bytes = 0
    for part in parts:
        if isinstance(part, PutKey):
            keys.append(part.key)
            leases.append(part.lease)
            size_bytes += len(part.key) + len(part.value)
        elif isinstance(part, DeleteRange):
            keys.append(part.key)
            leases.append(0)
            if part.end:
                keys.append(part.end[:KEY_BYTES_MAXIMUM])
                leases.append(0)

    if not keys:
        return None
    return operation, tuple(keys), size_bytes, tuple(leases)


def note_outcomes(caller: EtcdCaller, txn: Txn, outcomes: Iterable[bool]) -> None:
    """Update the call's pending audit log entry, so that it lists only the writes in the branches
    of `txn` that were executed.
    """
    remaining = iter(outcomes)
    steps = txn.steps(lambda _: next(remaining))
    executed = change_of(Operation.TRANSACTION, steps)
    if executed is None:
        caller.known.note_executed((), 0, ())
        return

    _, keys, size_bytes, leases = executed
    caller.known.note_executed(keys, size_bytes, leases)
