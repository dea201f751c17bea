"""The service KV: ranges, puts, deletes, transactions and compaction."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, TypeAlias

from raftudp.client.keys import (
    Compacted,
    FutureRevision,
    Range,
    RangeResult,
    StepResult,
    TxnResult,
    ranges,
)
from raftudp.etcd import failures
from raftudp.etcd.etcd_caller import EtcdCaller
from raftudp.etcd.failures import Code, EtcdError
from raftudp.etcd.key_ranges import NO_END
from raftudp.etcd.messages import Proto, pb
from raftudp.limits import ETCD_OPERATIONS_MAXIMUM, KEY_BYTES_MAXIMUM, TRANSACTION_KEYS_MAXIMUM
from raftudp.serving.turns import CALL_WORK, Share, pieces, work_of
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
from raftudp.store.keys.records import KeyValue

SMALL_TRANSACTION_PARTS: Final = 16
PART_WORK: Final = 4

_Earlier: TypeAlias = dict[Range, RangeResult | Failure | None]
"""The reads of a transaction at earlier revisions. None until they are made."""
_NO_KEYS: Final = commands.Range(b"", b"", 0)
_OPERANDS: Final = ("version", "create_revision", "mod_revision", "value", "lease")
"""The field of a comparison for each of etcd's targets."""


async def read_range(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.Range."""
    part = _range(request)
    caller.may_read(part.key, part.end)
    if part.end and part.limit != 1:
        async with caller.origin.large_calls:
            result = await caller.shared.reads.range(part, stale=request.serializable)
            response = caller.response(pb.RangeResponse, result.revision)
            await _fill_range(response, result, caller.share)
            return response
    result = await caller.shared.reads.range(part, stale=request.serializable)
    response = caller.response(pb.RangeResponse, result.revision)
    response.more, response.count = result.more, result.total
    for item in result.items:  # one at most
        fill_item(response.kvs.add(), item)
    return response


async def put(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.Put."""
    steps = _put(request)
    within = _permit(caller, steps)
    with caller.audited("put", request.key, size_bytes=_size(steps)):
        if isinstance(first := steps[0], PutKey):
            written = await caller.space.put(first, within=within)
            return caller.response(pb.PutResponse, written.revision)
        result = await caller.space.txn(Txn((), steps), within=within)
    response = caller.response(pb.PutResponse, result.revision)
    _Responses(result, {}, caller.share).fill_put(response, request)
    return response


async def delete_range(caller: EtcdCaller, request: Proto) -> Proto:
    """KV.DeleteRange."""
    steps = _delete(request)
    _permit(caller, steps)
    with caller.audited("delete-range" if request.range_end else "delete", *_named(steps)):
        result = await caller.space.txn(Txn((), steps))
    response = caller.response(pb.DeleteRangeResponse, result.revision)
    await _Responses(result, {}, caller.share).fill_delete(response, request)
    return response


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
    earlier: _Earlier = {}
    txn = _transaction(request, earlier)
    _refuse_duplicates([txn])
    parts = [*txn.parts()]
    within = _permit(caller, parts)
    if earlier:
        earlier = {wanted: await _read_earlier(caller, wanted) for wanted in earlier}
        txn = _transaction(request, earlier)
    if step_work:
        await caller.share.take(step_work)
    if keys := [*_named(parts)]:
        with caller.audited("transaction", *keys, size_bytes=_size(parts)):
            result = await caller.space.txn(txn, within=within)
    else:
        result = await caller.space.txn(txn)
    response = caller.response(pb.TxnResponse, result.revision)
    await _Responses(result, earlier, caller.share).fill_txn(response, request)
    return response


async def _read_earlier(caller: EtcdCaller, wanted: Range) -> RangeResult | Failure:
    try:
        return await caller.space.range(wanted)
    except Compacted:
        return Failure.COMPACTED
    except FutureRevision:
        return Failure.FUTURE_REVISION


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
    # The range after a key begins with that key and a zero byte.
    most = KEY_BYTES_MAXIMUM + bool(getattr(request, "range_end", b""))
    if len(key) > most:  # the client checks it too, but the audit log would have it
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


def _put(request: Proto) -> tuple[Step, ...]:
    """The previous value is read by a step before the change."""
    key = _key(request)
    step = PutKey(key, request.value, request.lease, request.ignore_value, request.ignore_lease)
    if step.keeps_value and step.value:
        raise EtcdError(*failures.VALUE_PROVIDED)
    if step.keeps_lease and step.lease:
        raise EtcdError(*failures.LEASE_PROVIDED)
    return (commands.Range(key), step) if request.prev_kv else (step,)


def _delete(request: Proto) -> tuple[Step, ...]:
    step = DeleteRange(*ranges.bounds(_key(request), request.range_end))
    return (commands.Range(*step), step) if request.prev_kv else (step,)


def _read(request: Proto, earlier: _Earlier) -> Step:
    """A command can't read at an earlier revision. It only learns whether that read has failed."""
    wanted = _range(request)
    outcome = earlier.setdefault(wanted, None) if wanted.revision else None
    if outcome is None:
        return ranges.fetch_of(wanted)
    return Refuse(outcome) if isinstance(outcome, Failure) else _NO_KEYS


def _comparison(request: Proto) -> Compare:
    key = _key(request)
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


def _transaction(request: Proto, earlier: _Earlier) -> Txn:
    return Txn(
        tuple(map(_comparison, request.compare)),
        tuple([step for each in request.success for step in _steps(each, earlier)]),
        tuple([step for each in request.failure for step in _steps(each, earlier)]),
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
        if isinstance(part, PutKey | DeleteRange):
            yield part.key
        if isinstance(part, DeleteRange) and part.end:
            yield part.end[:KEY_BYTES_MAXIMUM]


def _size(parts: Iterable[Compare | Step]) -> int:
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


async def _fill_range(response: Proto, result: RangeResult, share: Share) -> None:
    await _add_items(response.kvs, result.items, share)
    response.more, response.count = result.more, result.total


class _Responses:
    """Follows a request through the steps that were executed for it, once."""

    def __init__(self, result: TxnResult, earlier: _Earlier, share: Share) -> None:
        self._outcomes = iter(result.outcomes)
        self._steps: Iterator[StepResult] = iter(result.steps)
        self._earlier = earlier
        self._share = share

    async def fill_txn(self, response: Proto, request: Proto) -> None:
        """Fill a TxnResponse."""
        response.succeeded = next(self._outcomes)
        branch = request.success if response.succeeded else request.failure
        if len(branch) > SMALL_TRANSACTION_PARTS:
            await self._share.take(PART_WORK * len(branch))
        for each in branch:
            inner = response.responses.add()
            match each.WhichOneof("choice"):
                case "request_range":
                    await self._fill_read(inner.response_range, _range(each.request_range))
                case "request_put":
                    self.fill_put(inner.response_put, each.request_put)
                case "request_delete_range":
                    await self.fill_delete(inner.response_delete_range, each.request_delete_range)
                case _:
                    inner.response_txn.header.revision = 0
                    await self.fill_txn(inner.response_txn, each.request_txn)

    def fill_put(self, response: Proto, request: Proto) -> None:
        """Fill a PutResponse."""
        if request.prev_kv and (previous := next(self._steps).items):
            fill_item(response.prev_kv, previous[0])
        response.header.revision = next(self._steps).revision

    async def fill_delete(self, response: Proto, request: Proto) -> None:
        """Fill a DeleteRangeResponse."""
        if request.prev_kv:
            await _add_items(response.prev_kvs, next(self._steps).items, self._share)
        response.header.revision, _, response.deleted = next(self._steps)

    async def _fill_read(self, response: Proto, wanted: Range) -> None:
        step = next(self._steps)
        result = self._earlier[wanted] if wanted.revision else ranges.result_of(wanted, *step)
        assert isinstance(result, RangeResult), "otherwise the command has failed"
        response.header.revision = step.revision
        await _fill_range(response, result, self._share)


async def _add_items(messages: Proto, items: Sequence[KeyValue], share: Share) -> None:
    for piece, work in pieces(items, lambda item: work_of(len(item.value))):
        if work > CALL_WORK:  # less than that is a part of each answer
            await share.take(work)
        for item in piece:
            fill_item(messages.add(), item)
