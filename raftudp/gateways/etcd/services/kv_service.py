"""The service KV: ranges, puts, deletes, transactions and compaction."""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final, NamedTuple

from raftudp.client.keys import ranges, transactions
from raftudp.client.keys.failures import error_of
from raftudp.client.keys.types import Range, RangeResult
from raftudp.client.requests import ReadRange, is_long
from raftudp.client.results import Value, Written
from raftudp.core.store.keys import commands
from raftudp.core.store.keys.commands import (
    Compare,
    DeleteRange,
    Failure,
    PlainPut,
    Prefixes,
    PutKey,
    Refuse,
    Relation,
    Step,
    Txn,
)
from raftudp.core.store.keys.intervals import NO_END
from raftudp.core.store.keys.visibility import USER_KEYS
from raftudp.errors import Compacted, FutureRevision
from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.protocol import failures
from raftudp.gateways.etcd.protocol.answer_formats import fill_item
from raftudp.gateways.etcd.protocol.failures import Code, EtcdError
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.services import kubernetes_compactor
from raftudp.gateways.etcd.services.audit import change_of, note_outcomes
from raftudp.gateways.etcd.services.plans import AuditedChange, Later, Plan
from raftudp.gateways.etcd.services.range_service import (
    PART_WORK,
    SMALL_TRANSACTION_PARTS,
    TARGETS,
    execute,
    key_of,
    one_large_key,
    range_of,
    read_many,
)
from raftudp.gateways.etcd.services.small_answers import small_response
from raftudp.gateways.shared.audit_words import Operation
from raftudp.gateways.shared.turns import CALL_WORK, SMALL_CALL_WORK
from raftudp.limits import (
    ETCD_UNCOUNTED_BYTES,
    TRANSACTION_KEYS_MAXIMUM,
)

type _Earlier = dict[Range, Failure | None]
"""The result of a trial read of each range that a transaction reads at an earlier revision. The
value is None before the trial, and `Failure.NONE` if the revision can be read.
"""
_NO_KEYS: Final = commands.GetRange(b"", b"", 0)
_OPERANDS: Final = ("version", "create_revision", "mod_revision", "value", "lease")
"""The name of the field that holds a comparison's operand, indexed by etcd's target number."""
_RELATIONS: Final = tuple(Relation)


def read_range(caller: EtcdCaller, request: Proto) -> Plan | Later:
    """KV.Range: check the caller's rights, and plan the read of a key or a range of keys."""
    wanted = range_of(request)
    stale = request.serializable
    caller.require_read_right(wanted.key, wanted.end)
    if wanted.end and (wanted.limit != 1 or ranges.needs_all(wanted)):
        return Later(read_many, caller, wanted, stale=stale)
    read = caller.space.range_request(wanted, stale=stale)
    return Plan(read, partial(_key_found, caller, wanted, stale))


def _key_found(caller: EtcdCaller, wanted: Range, stale: bool, outcome: Value) -> Proto | Later:
    result = caller.space.range_result(wanted, outcome)
    response = _key_response(caller, result)
    if isinstance(response, int):
        return Later(_read_key, caller, wanted, stale, response)
    return response


async def _read_key(caller: EtcdCaller, wanted: Range, stale: bool, needed_bytes: int) -> Proto:
    """Wait for `needed_bytes` of answer memory, read the key again, and return the response.
    Repeats if the value has grown and no longer fits.
    """
    while True:
        await caller.wait_for_memory(needed_bytes)
        response = _key_response(caller, await caller.shared.reads.read((wanted, stale)))
        if not isinstance(response, int):
            return response
        needed_bytes = response


def _key_response(caller: EtcdCaller, result: RangeResult) -> Proto | int:
    """Build the response to a read of one key. If the memory for a large value can't be reserved
    now, return the number of bytes to wait for instead.
    """
    if result.items and len(result.items[0].value) > ETCD_UNCOUNTED_BYTES:
        return one_large_key(caller, result)
    response = caller.response(pb.RangeResponse, result.revision)
    response.more = result.more
    response.count = result.total
    for item in result.items:
        fill_item(response.kvs.add(), item)
    return response


def put(caller: EtcdCaller, request: Proto) -> Plan:
    """KV.Put: check the caller's rights, and plan the write of one key."""
    key = key_of(request)
    value = request.value
    lease = request.lease
    change = Operation.PUT, (key,), len(key) + len(value), (lease,)

    has_options = lease or request.prev_kv or request.ignore_value or request.ignore_lease
    if has_options or not USER_KEYS.shows(key):
        steps = _put(request)
        return _plan(caller, Txn((), steps), request, _permit(caller, steps), change)

    caller.require_write_right(key, b"")
    return Plan(PlainPut(key, value), partial(_written, caller), change)


def _written(caller: EtcdCaller, outcome: Value) -> Proto:
    if not isinstance(outcome, Written):
        raise error_of(Failure.FORGOTTEN)
    return caller.response(pb.PutResponse, outcome.revision)


def delete_range(caller: EtcdCaller, request: Proto) -> Plan:
    """KV.DeleteRange: check the caller's rights, and plan the deletion of a key or a
    range of keys.
    """
    steps = _delete(request)
    operation = Operation.DELETE_RANGE if request.range_end else Operation.DELETE
    change = change_of(operation, steps)
    return _plan(caller, Txn((), steps), request, _permit(caller, steps), change)


def work_of(request: Proto) -> int:
    """Estimate the units of work for a TxnRequest from its number of comparisons and operations."""
    parts = len(request.compare) + len(request.success) + len(request.failure)
    return min(SMALL_CALL_WORK + PART_WORK * parts, CALL_WORK)


def transact(caller: EtcdCaller, request: Proto) -> Plan | Later:
    """KV.Txn: validate a transaction, and return the plan for executing it. If the transaction
    needs several steps, return a coroutine function (`Later`) that performs them instead.
    """
    count = _count_parts(request, caller.shared.settings.operations_maximum)
    if count > SMALL_TRANSACTION_PARTS:
        return Later(_transact_large, caller, request, PART_WORK * count)

    earlier: _Earlier = {}
    txn, within, change = _checked(caller, request, earlier)
    if earlier:
        needs_steps = True
    elif change is None:
        needs_steps = is_long(txn)
    else:
        _, written_keys, _, _ = change
        needs_steps = kubernetes_compactor.KEY in written_keys

    if needs_steps:
        return Later(_transact_in_steps, caller, request, step_work=0)
    return _plan(caller, txn, request, within, change)


class _CheckedTxn(NamedTuple):
    """A transaction that is valid, and that its caller may execute."""

    txn: Txn
    within: Prefixes | None
    """The key prefixes that restrict its use of leases. None if there is no restriction."""
    change: AuditedChange | None
    """What its audit line will record. None if it only reads."""


def _checked(caller: EtcdCaller, request: Proto, earlier: _Earlier) -> _CheckedTxn:
    """Convert a TxnRequest to a `Txn`. Raises EtcdError if it is invalid or not allowed."""
    txn = _transaction(request, earlier)
    parts = list(txn.parts())
    change = change_of(Operation.TRANSACTION, parts)
    if change is not None and len(change[1]) > 1:
        _refuse_duplicates([txn])
    return _CheckedTxn(txn, _permit(caller, parts), change)


def _plan(
    caller: EtcdCaller,
    txn: Txn,
    request: Proto,
    within: Prefixes | None,
    change: AuditedChange | None,
) -> Plan:
    operation = transactions.request_of(txn, within)
    return Plan(operation, partial(_executed, caller, txn, request), change)


def _executed(caller: EtcdCaller, txn: Txn, request: Proto, outcome: Value) -> Proto | Later:
    receipt, pages = transactions.receipt_of(outcome)
    note_outcomes(caller, txn, receipt.succeeded)
    response = small_response(caller, request, receipt, pages)
    if response is None:
        return Later(execute, caller, txn, request, executed=(receipt, pages))
    return response


async def _transact_large(caller: EtcdCaller, request: Proto, step_work: int) -> Proto:
    async with caller.large_call():
        return await _transact_in_steps(caller, request, step_work)


async def _transact_in_steps(caller: EtcdCaller, request: Proto, step_work: int) -> Proto:
    """Prepare and execute a transaction that needs several steps, such as a large one. Other calls
    can run between the steps, but the transaction itself is atomic.
    """
    if step_work:
        await caller.share.take(step_work)
    earlier: _Earlier = {}
    txn, within, change = _checked(caller, request, earlier)
    if earlier:
        earlier = {wanted: await _failure_of(caller, wanted) for wanted in earlier}
        txn = _transaction(request, earlier)

    if step_work:
        await caller.share.take(step_work)
    if change is None:
        return await execute(caller, txn, request)

    if kubernetes_compactor.needs_key(txn):
        await kubernetes_compactor.create_key_if_absent(caller)
    operation, keys, size_bytes, leases = change
    async with caller.known.audited(operation, *keys, size_bytes=size_bytes, leases=leases):
        return await execute(caller, txn, request, within)


async def _failure_of(caller: EtcdCaller, wanted: Range) -> Failure:
    """Test whether a range can be read at its earlier revision, and return the failure or
    `Failure.NONE`. The keys are read after the transaction has run, if its response needs them.
    """
    try:
        await caller.space.first_page(ReadRange(ranges.fetch_of(wanted), wanted.revision))
    except Compacted:
        return Failure.COMPACTED
    except FutureRevision:
        return Failure.FUTURE_REVISION
    return Failure.NONE


async def compact(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.Compact: compact the history up to a revision. That can end other callers' watches, so the
    token must be able to write all keys.
    """
    caller.require_write_right(b"", NO_END)
    async with caller.known.audited(Operation.COMPACT):
        revision = await caller.space.compact(max(request.revision, 0))
    return caller.response(pb.CompactionResponse, revision)


# -- requests -------------------------------------------------------------------------------------


def _put(request: Proto) -> tuple[Step, ...]:
    """Convert a PutRequest to the steps of a transaction."""
    # The previous value is read by a step before the change.
    key = key_of(request)
    step = PutKey(key, request.value, request.lease, request.ignore_value, request.ignore_lease)
    if step.keeps_value and step.value:
        raise EtcdError(*failures.VALUE_PROVIDED)
    if step.keeps_lease and step.lease:
        raise EtcdError(*failures.LEASE_PROVIDED)
    return (commands.GetRange(key), step) if request.prev_kv else (step,)


def _delete(request: Proto) -> tuple[Step, ...]:
    key, end = ranges.bounds(key_of(request), request.range_end)
    step = DeleteRange(key, end)
    return (commands.GetRange(*step), step) if request.prev_kv else (step,)


def _read(request: Proto, earlier: _Earlier) -> Step:
    """Convert a RangeRequest to a step of a transaction. A read at an earlier revision is also
    registered in `earlier`.
    """
    # A command can't read at an earlier revision. It only learns whether that read has failed.
    wanted = range_of(request)
    outcome = earlier.setdefault(wanted, None) if wanted.revision else None
    if outcome is None:
        return ranges.fetch_of(wanted)
    return Refuse(outcome) if outcome else _NO_KEYS


def _comparison(request: Proto) -> Compare:
    key = key_of(request)
    target = request.target
    relation = request.result
    if not (0 <= target < len(_OPERANDS) and 0 <= relation < len(_RELATIONS)):
        raise EtcdError(Code.INVALID_ARGUMENT, "raftudp: a comparison has an unknown kind")
    key, end = ranges.bounds(key, request.range_end)
    operand = getattr(request, _OPERANDS[target])
    return Compare(key, end, TARGETS[target + 1], _RELATIONS[relation], operand)


def _count_parts(request: Proto, room: int) -> int:
    """Count the comparisons and operations of a transaction, including nested ones. Raises
    EtcdError if there are too many.

    `room` is the maximum length of each list. As in etcd, the limit of a nested transaction is that
    of its parent minus the length of the parent's longest list.
    """
    success = request.success
    failure = request.failure
    lengths = len(request.compare), len(success), len(failure)
    room -= max(lengths)
    count = sum(lengths)

    if room < 0:
        raise EtcdError(*failures.TOO_MANY_OPERATIONS)
    if count > TRANSACTION_KEYS_MAXIMUM:
        raise EtcdError(*failures.TOO_LARGE)

    for each in success[:] + failure[:]:
        if each.HasField("request_txn"):
            count += _count_parts(each.request_txn, room)
            if count > TRANSACTION_KEYS_MAXIMUM:
                raise EtcdError(*failures.TOO_LARGE)
    return count


def _transaction(request: Proto, earlier: _Earlier) -> Txn:
    """Convert a TxnRequest, with its nested transactions, to a `Txn`."""
    # A slice of a repeated field is a list. Iterating over the field itself takes longer.
    comparisons = tuple(map(_comparison, request.compare[:]))
    success = [step for each in request.success[:] for step in _steps(each, earlier)]
    failure = [step for each in request.failure[:] for step in _steps(each, earlier)]
    return Txn(comparisons, tuple(success), tuple(failure))


def _steps(request: Proto, earlier: _Earlier) -> tuple[Step | Txn, ...]:
    match request.WhichOneof("choice"):
        case "request_range":
            return (_read(request.request_range, earlier),)
        case "request_put":
            return _put(request.request_put)
        case "request_delete_range":
            return _delete(request.request_delete_range)
        case "request_txn":
            return (_transaction(request.request_txn, earlier),)
        case _:
            raise EtcdError(*failures.KEY_NOT_FOUND)


def _refuse_duplicates(parts: Sequence[Step | Txn]) -> tuple[set[bytes], list[DeleteRange]]:
    """Raise EtcdError if a transaction's branch puts a key twice, or both puts and deletes it.
    Returns the keys that are put, and the deletes.

    As in etcd, two conflicts go undetected: a put with the delete of an open-ended range, and a
    nested put with a delete in a later nested transaction.
    """
    puts: set[bytes] = set()
    deletes = [part for part in parts if isinstance(part, DeleteRange)]

    def add(keys: set[bytes]) -> None:
        if keys & puts:
            raise EtcdError(*failures.DUPLICATE_KEY)
        if keys and deletes and _deletes_any(deletes, sorted(keys)):
            raise EtcdError(*failures.DUPLICATE_KEY)
        puts.update(keys)

    for part in parts:
        if isinstance(part, Txn):
            success_puts, success_deletes = _refuse_duplicates(part.success)
            failure_puts, failure_deletes = _refuse_duplicates(part.failure)
            add(success_puts | failure_puts)  # only one branch runs, so both may put the same key
            deletes += success_deletes + failure_deletes

    own = [part.key for part in parts if isinstance(part, PutKey)]
    if len(set(own)) < len(own):
        raise EtcdError(*failures.DUPLICATE_KEY)
    add(set(own))
    return puts, deletes


def _deletes_any(deletes: Sequence[DeleteRange], sorted_keys: Sequence[bytes]) -> bool:
    for start, end in deletes:
        at = bisect_left(sorted_keys, start)
        if at == len(sorted_keys):
            continue

        nearest = sorted_keys[at]
        is_deleted = nearest < end if end else nearest == start
        if is_deleted:
            return True
    return False


# -- rights ---------------------------------------------------------------------------------------


def _permit(caller: EtcdCaller, parts: Iterable[Compare | Step]) -> Prefixes | None:
    """Raise EtcdError unless the token may execute all `parts` of a transaction. Returns
    `caller.lease_prefixes()` if a put names a lease, and otherwise None.
    """
    has_lease = False
    for part in parts:
        if isinstance(part, PutKey):
            caller.require_write_right(part.key, b"")
            has_lease = has_lease or bool(part.lease)
        elif isinstance(part, DeleteRange):
            caller.require_write_right(*part)
        elif not isinstance(part, Refuse):
            caller.require_read_right(part.key, part.end)
    return caller.lease_prefixes() if has_lease else None
