"""Executes the commands of `keyspace_commands`.

A command depends only on the replicated state. Its reads are not executed here: the receipt says at
which place in the history each one belongs, and only the replica that answers the client reads.
"""

from __future__ import annotations

import operator
from collections.abc import Iterator
from typing import Any, Final, assert_never

from raftudp.limits import (
    COMPARED_KEY_BYTES,
    COMPARED_KEYS_MAXIMUM,
    KEPT_VALUES_BYTES_MAXIMUM,
    KEY_MEMORY_BYTES,
    RECEIPT_NUMBERS_KEPT,
    RESERVED_PREFIX,
)
from raftudp.store.key_intervals import Interval, deletable_intervals, visible_intervals
from raftudp.store.key_records import KeyValue, key_value_of
from raftudp.store.key_value_store import KeyValueStore
from raftudp.store.keyspace_commands import (
    FIELDS,
    AdvanceEpoch,
    AdvanceRevision,
    Assign,
    Branches,
    Compact,
    Compare,
    DeletePrefix,
    Erase,
    ExpireSharedLease,
    Failure,
    GrantLease,
    KeepLease,
    KeyspaceOperation,
    PlainAssign,
    Receipt,
    Refuse,
    RestoreKey,
    RevokeLease,
    Step,
    Target,
)
from raftudp.store.shared_leases import lease_name

_RELATIONS: Final[tuple[Any, ...]] = (operator.eq, operator.gt, operator.lt, operator.ne)
"""In the order of `Relation`."""


class KeyspaceExecutor:
    """Executes commands on one store, and keeps the latest receipts.

    The receipts are not part of the replicated state. A replica has those of the commands that it
    has executed itself, so that it can answer a client that repeats one.
    """

    def __init__(self, store: KeyValueStore) -> None:
        self.store: Final = store
        self._receipts: dict[int, Receipt] = {}
        """By log index."""
        self._older_receipts: dict[int, Receipt] = {}
        self._numbers_kept = 0

    def execute(self, operation: KeyspaceOperation, index: int) -> None:
        """Execute the command at this log index."""
        if isinstance(operation, PlainAssign):
            self.store.put(operation.key, operation.value, index)
            return
        if isinstance(operation, Branches):
            receipt = self.transact(operation, index)
        else:
            before = self.store.revision
            failure, number = self._execute_other(operation, index)
            receipt = Receipt(failure, before, self.store.revision, numbers=(number,))
        if self._numbers_kept > RECEIPT_NUMBERS_KEPT:
            self._older_receipts, self._receipts, self._numbers_kept = self._receipts, {}, 0
        self._receipts[index] = receipt
        self._numbers_kept += 1 + len(receipt.succeeded) + len(receipt.numbers)

    def receipt_at(self, index: int) -> Receipt:
        """What the command at this log index did."""
        receipt = self._receipts.get(index) or self._older_receipts.get(index)
        return receipt or Receipt(Failure.FORGOTTEN, 0, 0)

    def growth_of(self, operation: KeyspaceOperation) -> int:
        """At most how much memory the operation would add if it was executed now."""
        match operation:
            case PlainAssign(key, value) | RestoreKey(key=key, value=value):
                return self.store.growth_of_put(key, value)
            case Branches():
                steps, _ = self._choose_steps(operation)
                writes = [s for s in steps if isinstance(s, Assign) and not s.keeps_value]
                return sum(self.store.growth_of_put(step.key, step.value) for step in writes)
            case GrantLease():
                return KEY_MEMORY_BYTES
            case _:
                return 0

    # ---- transactions

    def transact(self, branches: Branches, index: int) -> Receipt:
        """Execute a transaction completely, or not at all."""
        store, before = self.store, self.store.revision
        steps, succeeded = self._choose_steps(branches)
        failure = next(self._failures(steps), Failure.NONE)
        if failure:
            return Receipt(failure, before, before)
        changes, numbers = [], []
        for step in steps:
            if isinstance(step, Assign):
                self._assign(step, index)
            is_erase = isinstance(step, Erase)
            numbers.append(self._erase(visible_intervals(*step), index) if is_erase else 0)
            changes.append(store.history.count_at(index))
        return Receipt(failure, before, store.revision, succeeded, tuple(changes), tuple(numbers))

    def _choose_steps(self, branches: Branches) -> tuple[list[Step], tuple[bool, ...]]:
        """The only step is a refusal if the comparisons must look at too many keys."""
        succeeded: list[bool] = []
        compared = 0

        def holds(compare: Compare) -> bool:
            nonlocal compared
            key, end, target, relation, operand = compare
            relates, field = _RELATIONS[relation], FIELDS[target]
            is_empty = True
            for item in self._items(key, end):
                compared += 1 + len(item.value) // COMPARED_KEY_BYTES
                if compared > COMPARED_KEYS_MAXIMUM or not relates(item[field], operand):
                    return False
                is_empty = False
            return not is_empty or (target is not Target.VALUE and relates(0, operand))

        def succeeds(nested: Branches) -> bool:
            succeeded.append(all(map(holds, nested.compares)))
            return succeeded[-1]

        steps = list(branches.steps(succeeds))
        if compared > COMPARED_KEYS_MAXIMUM:
            return [Refuse(Failure.TOO_LARGE)], ()
        return steps, tuple(succeeded)

    def _items(self, key: bytes, end: bytes) -> Iterator[KeyValue]:
        records = self.store.records
        for interval in visible_intervals(key, end):
            for found in records.keys_between(*interval):
                yield key_value_of(found, records[found])

    def _failures(self, steps: list[Step]) -> Iterator[Failure]:
        """In the order in which etcd checks: first all writes, then all reads."""
        for step in steps:
            if isinstance(step, Assign):
                if step.key.startswith(RESERVED_PREFIX):
                    yield Failure.RESERVED_KEY
                if (step.keeps_value or step.keeps_lease) and not self.store.records.get(step.key):
                    yield Failure.KEY_NOT_FOUND
                if step.lease and self.store.shared_leases.get(step.lease) is None:
                    yield Failure.LEASE_NOT_FOUND
        yield from (step.failure for step in steps if isinstance(step, Refuse))
        if self._kept_bytes(steps) > KEPT_VALUES_BYTES_MAXIMUM:
            yield Failure.TOO_LARGE

    def _kept_bytes(self, steps: list[Step]) -> int:
        """The size of the values that the writes keep, or of their records."""
        written: dict[bytes, bytes] = {}
        size_bytes = 0
        for step in steps:
            if isinstance(step, Assign) and step.keeps_value:
                size_bytes += len(written.get(step.key, self.store.records.get(step.key) or b""))
            elif isinstance(step, Assign):
                written[step.key] = step.value
        return size_bytes

    def _assign(self, step: Assign, index: int) -> None:
        store = self.store
        key, value, lease, keeps_value, keeps_lease = step
        own_lease = store.leases.get(key) if keeps_lease else None
        # An earlier step may have deleted the key.
        if (keeps_value or keeps_lease) and (record := store.records.get(key)):
            present = key_value_of(key, record)
            value = present.value if keeps_value else value
            lease = present.lease if keeps_lease else lease
        store.put(key, value, index, lease)
        if own_lease is not None:
            store.leases.begin(key, index, own_lease.ttl_ms)

    def _erase(self, intervals: list[Interval], index: int) -> int:
        return sum(self.store.delete_interval(*interval, index) for interval in intervals)

    # ---- all other commands

    def _execute_other(self, operation: KeyspaceOperation, index: int) -> tuple[Failure, int]:
        """Returns the failure and the number for the receipt."""
        store = self.store
        match operation:
            case DeletePrefix(prefix):
                return Failure.NONE, self._erase(deletable_intervals(prefix), index)
            case GrantLease(lease, ttl_ms):
                if store.shared_leases.get(lease) is not None:
                    return Failure.LEASE_EXISTS, 0
                store.shared_leases.times.begin(lease_name(lease), index, ttl_ms)
            case KeepLease() | RevokeLease() | ExpireSharedLease():
                return self._change_lease(operation, index)
            case Compact(revision):
                return self._compact(revision), 0
            case AdvanceRevision(minimum):
                store.advance_revision(index, minimum, store.revisions.epoch)
            case AdvanceEpoch(minimum, epoch):
                if epoch > store.revisions.epoch:  # a leader may propose it twice
                    store.advance_revision(index, minimum, epoch)
            case RestoreKey():
                return self._restore(operation, index), 0
            case Branches() | PlainAssign():
                raise AssertionError("`execute` handles these")
            case _:
                assert_never(operation)
        return Failure.NONE, 0

    def _change_lease(
        self, operation: KeepLease | RevokeLease | ExpireSharedLease, index: int
    ) -> tuple[Failure, int]:
        leases, name = self.store.shared_leases, lease_name(operation.lease)
        lease = leases.get(operation.lease)
        if lease is None:
            return Failure.LEASE_NOT_FOUND, 0
        if isinstance(operation, KeepLease):
            leases.times.begin(name, index, lease.ttl_ms)
        elif isinstance(operation, RevokeLease) or operation.renewed_at == lease.renewed_at:
            for key in list(leases.keys_of(operation.lease)):
                self.store.delete(key, index)
            leases.times.end(name)
        return Failure.NONE, lease.ttl_ms

    def _compact(self, revision: int) -> Failure:
        store = self.store
        if store.revisions.compacted and revision <= store.revisions.compacted:
            return Failure.COMPACTED
        if revision > store.revision:
            return Failure.FUTURE_REVISION
        store.revisions = store.revisions._replace(compacted=revision)
        return Failure.NONE

    def _restore(self, operation: RestoreKey, index: int) -> Failure:
        store = self.store
        key, expected, value, create_revision, version, lease = operation
        present = store.get(key)
        if (None if present is None else present.value) != expected:
            return Failure.DIFFERENT
        if lease and store.shared_leases.get(lease) is None:
            store.delete(key, index)  # the lease has expired during the restore
            return Failure.NONE
        revision = index + store.revisions.offset
        item = KeyValue(key, value, min(create_revision, revision), revision, version, lease)
        store.write(item, index)
        return Failure.NONE
