"""The service KV: ranges, puts, deletes, transactions and compaction."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, TypeAlias, assert_never

from raftudp.client.keys import (
    Compare,
    DeleteRange,
    DeleteResult,
    KeyValue,
    PutKey,
    PutResult,
    Range,
    RangeResult,
    Relation,
    Target,
    Txn,
    TxnResult,
)
from raftudp.etcd import failures
from raftudp.etcd.etcd_caller import EtcdCaller
from raftudp.etcd.failures import Code, EtcdError
from raftudp.etcd.key_ranges import NO_END
from raftudp.etcd.messages import Proto, pb
from raftudp.limits import ETCD_OPERATIONS_MAXIMUM, KEY_BYTES_MAXIMUM, TRANSACTION_KEYS_MAXIMUM
from raftudp.serving.turns import CALL_WORK, Share, pieces, work_of

SMALL_TRANSACTION_PARTS: Final = 16
PART_WORK: Final = 4

_Part: TypeAlias = Range | PutKey | DeleteRange | Txn
_Result: TypeAlias = RangeResult | PutResult | DeleteResult | TxnResult
_OPERANDS: Final = ("version", "create_revision", "mod_revision", "value", "lease")
"""The field of a comparison for each of etcd's targets."""
_RESPONSE_FIELDS: Final = {
    RangeResult: "response_range",
    PutResult: "response_put",
    DeleteResult: "response_delete_range",
    TxnResult: "response_txn",
}


async def read_range(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.Range."""
    part = _range(request)
    caller.may_read(part.key, part.end)
    if part.end and part.limit != 1:
        async with caller.origin.large_calls:
            result = await caller.reads.range(part, stale=request.serializable)
            return await _response(caller, pb.RangeResponse, result)
    result = await caller.reads.range(part, stale=request.serializable)
    response = caller.response(pb.RangeResponse, result.revision)
    response.more, response.count = result.more, result.total
    for item in result.items:  # one at most
        fill_item(response.kvs.add(), item)
    return response


async def put(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.Put."""
    part = _put(request)
    await _permit(caller, [part])
    with caller.audited("put", part.key, size_bytes=_size([part])):
        result = await caller.space.put(part)
    return await _response(caller, pb.PutResponse, result)


async def delete_range(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.DeleteRange."""
    part = _delete(request)
    await _permit(caller, [part])
    with caller.audited("delete-range" if part.end else "delete", *_named([part])):
        result = await caller.space.delete(part)
    return await _response(caller, pb.DeleteRangeResponse, result)


async def transact(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.Txn."""
    count = _count_parts(request, ETCD_OPERATIONS_MAXIMUM)
    if count <= SMALL_TRANSACTION_PARTS:
        return await _transact(caller, request, 0)
    async with caller.origin.large_calls:
        return await _transact(caller, request, PART_WORK * count)


async def _transact(caller: EtcdCaller, request: Proto, step_work: int) -> Proto:
    """A large transaction waits for a turn before each of its steps."""
    if step_work:
        await caller.share.take(step_work)
    transaction = _transaction(request)
    _refuse_duplicates([transaction])
    parts = [*_all_parts([transaction])]
    await _permit(caller, parts)
    if step_work:
        await caller.share.take(step_work)
    if keys := [*_named(parts)]:
        with caller.audited("transaction", *keys, size_bytes=_size(parts)):
            result = await caller.space.txn(transaction)
    else:
        result = await caller.space.txn(transaction)
    return await _response(caller, pb.TxnResponse, result)


async def compact(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.Compact. It ends the watches of others, so the token must be able to write all keys."""
    caller.may_write(b"", NO_END)
    with caller.audited("compact"):
        revision = await caller.space.compact(max(request.revision, 0))
    return caller.response(pb.CompactionResponse, revision)


# -- requests -------------------------------------------------------------------------------------


def _key(request: Proto) -> bytes:
    key: bytes = request.key
    if not key:
        raise EtcdError(*failures.EMPTY_KEY)
    if len(key) > KEY_BYTES_MAXIMUM:  # the client checks it too, but the audit log would have it
        raise EtcdError(*failures.TOO_LARGE)
    return key


def _range(request: Proto) -> Range:
    key = _key(request)
    if not (0 <= request.sort_order <= 2 and 0 <= request.sort_target <= 4):
        raise EtcdError(*failures.INVALID_SORT)
    return Range(
        key,
        request.range_end,
        limit=max(request.limit, 0),
        revision=max(request.revision, 0),
        keys_only=request.keys_only,
        count_only=request.count_only,
        sort_by=Target(request.sort_target),
        descending=request.sort_order == pb.SortOrder.DESCEND,
        min_mod_revision=request.min_mod_revision,
        max_mod_revision=request.max_mod_revision,
        min_create_revision=request.min_create_revision,
        max_create_revision=request.max_create_revision,
    )


def _put(request: Proto) -> PutKey:
    part = PutKey(
        _key(request),
        request.value,
        request.lease,
        request.prev_kv,
        request.ignore_value,
        request.ignore_lease,
    )
    if part.ignore_value and part.value:
        raise EtcdError(*failures.VALUE_PROVIDED)
    if part.ignore_lease and part.lease:
        raise EtcdError(*failures.LEASE_PROVIDED)
    return part


def _delete(request: Proto) -> DeleteRange:
    return DeleteRange(_key(request), request.range_end, request.prev_kv)


def _comparison(request: Proto) -> Compare:
    key = _key(request)
    if not (0 <= request.target < len(_OPERANDS) and 0 <= request.result < len(Relation)):
        raise EtcdError(Code.INVALID_ARGUMENT, "raftudp: a comparison has an unknown kind")
    target, operand = Target(request.target + 1), getattr(request, _OPERANDS[request.target])
    return Compare(key, request.range_end, target, Relation(request.result), operand)


def _count_parts(request: Proto, room: int) -> int:
    """Refuse a transaction with too many parts, before it is translated. As in etcd, a nested one
    has the room that its parent's longest list leaves.
    """
    lengths = len(request.compare), len(request.success), len(request.failure)
    room, count = room - max(lengths), sum(lengths)
    if room < 0:
        raise EtcdError(*failures.TOO_MANY_OPERATIONS)
    for each in (*request.success, *request.failure):
        if each.HasField("request_txn"):
            count += _count_parts(each.request_txn, room)
            if count > TRANSACTION_KEYS_MAXIMUM:
                raise EtcdError(*failures.TOO_LARGE)
    return count


def _transaction(request: Proto) -> Txn:
    return Txn(
        tuple(map(_comparison, request.compare)),
        tuple(map(_part, request.success)),
        tuple(map(_part, request.failure)),
    )


def _part(request: Proto) -> _Part:
    match request.WhichOneof("choice"):
        case "request_range":
            return _range(request.request_range)
        case "request_put":
            return _put(request.request_put)
        case "request_delete_range":
            return _delete(request.request_delete_range)
        case "request_txn":
            return _transaction(request.request_txn)
        case _:
            raise EtcdError(*failures.KEY_NOT_FOUND)


def _refuse_duplicates(parts: Sequence[_Part]) -> tuple[set[bytes], list[DeleteRange]]:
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
    for start, end, _ in deletes:
        at = bisect_left(sorted_keys, start)
        if at < len(sorted_keys) and (sorted_keys[at] < end if end else sorted_keys[at] == start):
            return True
    return False


# -- rights and audit -----------------------------------------------------------------------------


def _all_parts(parts: Iterable[_Part]) -> Iterator[Compare | Range | PutKey | DeleteRange]:
    for part in parts:
        if isinstance(part, Txn):
            yield from part.compares
            yield from _all_parts((*part.success, *part.failure))
        else:
            yield part


async def _permit(
    caller: EtcdCaller, parts: Sequence[Compare | Range | PutKey | DeleteRange]
) -> None:
    leases = set()
    for part in parts:
        if isinstance(part, Compare | Range):
            caller.may_read(part.key, part.end)
            continue
        end = part.end if isinstance(part, DeleteRange) else b""
        caller.may_write(part.key, end)
        if part.with_previous:
            caller.may_read(part.key, end)
        if isinstance(part, PutKey) and part.lease:
            leases.add(part.lease)
    if leases:
        await caller.may_use_leases(leases)


def _named(parts: Iterable[Compare | _Part]) -> Iterator[bytes]:
    """The keys for the audit log. A range is named by its start and its end."""
    for part in parts:
        if isinstance(part, PutKey | DeleteRange):
            yield part.key
        if isinstance(part, DeleteRange) and part.end:
            yield part.end[:KEY_BYTES_MAXIMUM]


def _size(parts: Iterable[Compare | _Part]) -> int:
    return sum(len(part.key) + len(part.value) for part in parts if isinstance(part, PutKey))


# -- responses ------------------------------------------------------------------------------------


def fill_item(message: Proto, item: KeyValue) -> None:
    """Set the fields of a KeyValue."""
    message.key = item.key
    message.value = item.value
    message.create_revision = item.create_revision
    message.mod_revision = item.mod_revision
    message.version = item.version
    message.lease = item.lease


async def _response(caller: EtcdCaller, kind: Proto, result: _Result) -> Proto:
    response = caller.response(kind, result.revision)
    await _fill(response, result, caller.share)
    return response


async def _fill(response: Proto, result: _Result, share: Share) -> None:
    match result:
        case RangeResult():
            await _add_items(response.kvs, result.items, share)
            response.more, response.count = result.more, result.total
        case PutResult():
            if result.previous is not None:
                fill_item(response.prev_kv, result.previous)
        case DeleteResult():
            response.deleted = result.deleted
            await _add_items(response.prev_kvs, result.previous, share)
        case TxnResult():
            response.succeeded = result.succeeded
            if len(result.results) > SMALL_TRANSACTION_PARTS:
                await share.take(PART_WORK * len(result.results))
            for each in result.results:
                inner = getattr(response.responses.add(), _RESPONSE_FIELDS[type(each)])
                inner.header.revision = 0 if isinstance(each, TxnResult) else each.revision
                await _fill(inner, each, share)
        case _:
            assert_never(result)


async def _add_items(messages: Proto, items: Sequence[KeyValue], share: Share) -> None:
    for piece, work in pieces(items, lambda item: work_of(len(item.value))):
        if work > CALL_WORK:  # less than that is a part of each answer
            await share.take(work)
        for item in piece:
            fill_item(messages.add(), item)
