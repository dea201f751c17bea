"""The service KV: ranges, puts, deletes, transactions and compaction."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, TypeAlias

from raftudp.client.keys import (
    Compacted,
    FutureRevision,
    Range,
    ranges,
)
from raftudp.client.requests import ReadRange
from raftudp.etcd import failures
from raftudp.etcd.answer_formats import fill_item
from raftudp.etcd.etcd_caller import EtcdCaller
from raftudp.etcd.failures import Code, EtcdError
from raftudp.etcd.key_ranges import NO_END
from raftudp.etcd.messages import Proto, pb
from raftudp.etcd.range_service import (
    PART_WORK,
    SMALL_TRANSACTION_PARTS,
    execute,
    key_of,
    one_large_key,
    range_of,
    read_many,
)
from raftudp.limits import (
    ETCD_OPERATIONS_MAXIMUM,
    ETCD_UNCOUNTED_BYTES,
    KEY_BYTES_MAXIMUM,
    TRANSACTION_KEYS_MAXIMUM,
)
from raftudp.store.keys import commands
from raftudp.store.keys.commands import (
    Compare,
    DeleteRange,
    Failure,
    Prefixes,
    PutKey,
    Refuse,
    Relation,
    Step,
    Target,
    Txn,
)

_Earlier: TypeAlias = dict[Range, Failure | None]
"""The reads of a transaction at earlier revisions, and how each fails. None until that is known."""
_NO_KEYS: Final = commands.Range(b"", b"", 0)
_OPERANDS: Final = ("version", "create_revision", "mod_revision", "value", "lease")
"""The field of a comparison for each of etcd's targets."""


async def read_range(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.Range."""
    part = range_of(request)
    caller.may_read(part.key, part.end)
    if part.end and (part.limit != 1 or ranges.needs_all(part)):
        return await read_many(caller, part, stale=request.serializable)
    result = await caller.shared.reads.read_short((part, request.serializable))
    while result.items and len(result.items[0].value) > ETCD_UNCOUNTED_BYTES:
        if not isinstance(large := one_large_key(caller, result), int):
            return large
        del result  # many callers may wait
        await caller.wait_for_memory(large)
        result = await caller.shared.reads.read_short((part, request.serializable))
    response = caller.response(pb.RangeResponse, result.revision)
    response.more, response.count = result.more, result.total
    for item in result.items:  # one at most
        fill_item(response.kvs.add(), item)
    return response


async def put(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.Put."""
    steps = _put(request)
    step = steps[-1]
    assert isinstance(step, PutKey), "a read can only come before it"
    within = _permit(caller, steps)
    with caller.audited("put", step.key, size_bytes=len(step.key) + len(step.value)):
        if len(steps) == 1:
            written = await caller.space.put(step, within=within)
            return caller.response(pb.PutResponse, written.revision)
        return await execute(caller, Txn((), steps), request, within)


async def delete_range(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.DeleteRange."""
    steps = _delete(request)
    _permit(caller, steps)
    with caller.audited("delete-range" if request.range_end else "delete", *_named(steps)):
        return await execute(caller, Txn((), steps), request)


async def transact(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.Txn."""
    if len(success := request.success) == 1 and len(request.ListFields()) == 1:
        if (only := success[0]).HasField("request_put") and is_plain_put(only.request_put):
            return await _transact_one_put(caller, only.request_put)
    count = _count_parts(request, ETCD_OPERATIONS_MAXIMUM)
    if count <= SMALL_TRANSACTION_PARTS:
        return await _transact(caller, request, 0)
    async with caller.large_call():
        return await _transact(caller, request, PART_WORK * count)


async def _transact_one_put(caller: EtcdCaller, request: Proto) -> Proto:
    """Without comparisons it is an ordinary put, which is much less work for the replicas."""
    key, value = key_of(request), request.value
    caller.may_write(key, b"")
    with caller.audited("transaction", key, size_bytes=len(key) + len(value)):
        revision = (await caller.space.put(PutKey(key, value))).revision
    response = caller.response(pb.TxnResponse, revision)
    response.succeeded = True
    response.responses.add().response_put.header.revision = revision
    return response


async def _transact(caller: EtcdCaller, request: Proto, step_work: int) -> Proto:
    """A large transaction waits for a turn before each of its steps."""
    if step_work:
        await caller.share.take(step_work)
    earlier: _Earlier = {}
    txn = _transaction(request, earlier)
    parts = [*txn.parts()]
    keys = [*_named(parts)]
    if len(keys) > 1:
        _refuse_duplicates([txn])
    within = _permit(caller, parts)
    if earlier:
        earlier = {wanted: await _failure_of(caller, wanted) for wanted in earlier}
        txn = _transaction(request, earlier)
    if step_work:
        await caller.share.take(step_work)
    if keys:
        with caller.audited("transaction", *keys, size_bytes=_size(parts)):
            return await execute(caller, txn, request, within)
    return await execute(caller, txn, request)


async def _failure_of(caller: EtcdCaller, wanted: Range) -> Failure:
    """Try a read at an earlier revision. Its keys are read after the command, if it needs them."""
    try:
        await caller.space.first_page(ReadRange(ranges.fetch_of(wanted), wanted.revision))
    except Compacted:
        return Failure.COMPACTED
    except FutureRevision:
        return Failure.FUTURE_REVISION
    return Failure.NONE


async def compact(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.Compact. It ends the watches of others, so the token must be able to write all keys."""
    caller.may_write(b"", NO_END)
    with caller.audited("compact"):
        revision = await caller.space.compact(max(request.revision, 0))
    return caller.response(pb.CompactionResponse, revision)


# -- requests -------------------------------------------------------------------------------------


def is_plain_range(request: Proto) -> bool:
    """Whether it has nothing but its key."""
    return len(request.ListFields()) == 1


def is_plain_put(request: Proto) -> bool:
    """Whether it has nothing but its key and value."""
    return not (request.lease or request.prev_kv or request.ignore_value or request.ignore_lease)


def _put(request: Proto) -> tuple[Step, ...]:
    """The previous value is read by a step before the change."""
    key = key_of(request)
    step = PutKey(key, request.value, request.lease, request.ignore_value, request.ignore_lease)
    if step.keeps_value and step.value:
        raise EtcdError(*failures.VALUE_PROVIDED)
    if step.keeps_lease and step.lease:
        raise EtcdError(*failures.LEASE_PROVIDED)
    return (commands.Range(key), step) if request.prev_kv else (step,)


def _delete(request: Proto) -> tuple[Step, ...]:
    step = DeleteRange(*ranges.bounds(key_of(request), request.range_end))
    return (commands.Range(*step), step) if request.prev_kv else (step,)


def _read(request: Proto, earlier: _Earlier) -> Step:
    """A command can't read at an earlier revision. It only learns whether that read has failed."""
    wanted = range_of(request)
    outcome = earlier.setdefault(wanted, None) if wanted.revision else None
    if outcome is None:
        return ranges.fetch_of(wanted)
    return Refuse(outcome) if outcome else _NO_KEYS


def _comparison(request: Proto) -> Compare:
    key = key_of(request)
    if not (0 <= request.target < len(_OPERANDS) and 0 <= request.result < len(Relation)):
        raise EtcdError(Code.INVALID_ARGUMENT, "raftudp: a comparison has an unknown kind")
    target, operand = Target(request.target + 1), getattr(request, _OPERANDS[request.target])
    return Compare(
        *ranges.bounds(key, request.range_end), target, Relation(request.result), operand
    )


def _count_parts(request: Proto, room: int) -> int:
    """Refuse a transaction with too many parts, before it is translated. As in etcd, a nested one
    has the room that its parent's longest list leaves.
    """
    success, failure = request.success, request.failure
    lengths = len(request.compare), len(success), len(failure)
    room, count = room - max(lengths), sum(lengths)
    if room < 0:
        raise EtcdError(*failures.TOO_MANY_OPERATIONS)
    for each in success[:] + failure[:]:
        if each.HasField("request_txn"):
            count += _count_parts(each.request_txn, room)
            if count > TRANSACTION_KEYS_MAXIMUM:
                raise EtcdError(*failures.TOO_LARGE)
    return count


def _transaction(request: Proto, earlier: _Earlier) -> Txn:
    """A slice of a repeated field is a list. Iterating over the field itself takes longer."""
    return Txn(
        tuple(map(_comparison, request.compare[:])),
        tuple([step for each in request.success[:] for step in _steps(each, earlier)]),
        tuple([step for each in request.failure[:] for step in _steps(each, earlier)]),
    )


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
    """Refuse a key that is put twice, or put and deleted. Returns the puts and the deletes.

    This accepts what etcd accepts: it does not look at a delete without an end, or at one in a
    later nested transaction.
    """
    puts: set[bytes] = set()
    deletes = [part for part in parts if isinstance(part, DeleteRange)]

    def add(keys: set[bytes]) -> None:
        if keys & puts or (keys and deletes and _deletes_any(deletes, sorted(keys))):
            raise EtcdError(*failures.DUPLICATE_KEY)
        puts.update(keys)

    for part in parts:
        if isinstance(part, Txn):
            one, other = _refuse_duplicates(part.success), _refuse_duplicates(part.failure)
            add(one[0] | other[0])  # only one branch runs, so both may put the same key
            deletes += one[1] + other[1]
    own = [part.key for part in parts if isinstance(part, PutKey)]
    if len({*own}) < len(own):
        raise EtcdError(*failures.DUPLICATE_KEY)
    add({*own})
    return puts, deletes


def _deletes_any(deletes: Sequence[DeleteRange], sorted_keys: Sequence[bytes]) -> bool:
    for start, end in deletes:
        at = bisect_left(sorted_keys, start)
        if at < len(sorted_keys) and (sorted_keys[at] < end if end else sorted_keys[at] == start):
            return True
    return False


# -- rights and audit -----------------------------------------------------------------------------


def _permit(caller: EtcdCaller, parts: Iterable[Compare | Step]) -> Prefixes | None:
    """Refuse what the token may not do. Returns the prefixes for the keys of the leases, if there
    are any leases.
    """
    has_lease = False
    for part in parts:
        if isinstance(part, PutKey):
            caller.may_write(part.key, b"")
            has_lease = has_lease or bool(part.lease)
        elif isinstance(part, DeleteRange):
            caller.may_write(*part)
        elif not isinstance(part, Refuse):
            caller.may_read(part.key, part.end)
    return caller.lease_prefixes() if has_lease else None


def _named(parts: Iterable[Compare | Step]) -> Iterator[bytes]:
    """The keys for the audit log. A range is named by its start and its end."""
    for part in parts:
        if isinstance(part, PutKey):
            yield part.key
        elif isinstance(part, DeleteRange):
            yield part.key
            if part.end:
                yield part.end[:KEY_BYTES_MAXIMUM]


def _size(parts: Iterable[Compare | Step]) -> int:
    return sum(len(part.key) + len(part.value) for part in parts if isinstance(part, PutKey))
