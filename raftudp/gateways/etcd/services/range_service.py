"""Builds the responses of etcd's KV service that can contain many keys, such as range reads."""

from collections.abc import Awaitable, Callable
from typing import Final

from raftudp.client.keys import ranges
from raftudp.client.keys.transactions import Execution, RangeReads
from raftudp.client.keys.types import Range, RangeResult, TxnResult
from raftudp.client.requests import ReadRange
from raftudp.core.store.keys.commands import Page, Prefixes, Target, Txn
from raftudp.core.store.keys.records import record_of
from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.protocol import failures
from raftudp.gateways.etcd.protocol.answer_formats import Field, Parts, field_of
from raftudp.gateways.etcd.protocol.failures import EtcdError
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.protocol.streams import Response
from raftudp.gateways.etcd.services.audit import note_outcomes
from raftudp.gateways.etcd.services.large_answers import AnswerKeys, LargeAnswer, keys_for
from raftudp.limits import KEY_BYTES_MAXIMUM

SMALL_TRANSACTION_PARTS: Final = 16
PART_WORK: Final = 4
TARGETS: Final = tuple(Target)
"""The attributes by which keys can be sorted or compared, indexed by etcd's `SortTarget` number, or
by its `CompareTarget` number plus 1.
"""

_KVS: Final = field_of(pb.RangeResponse, "kvs")
_PREV_KV: Final = field_of(pb.PutResponse, "prev_kv", is_repeated=False)
_PREV_KVS: Final = field_of(pb.DeleteRangeResponse, "prev_kvs")
_STEPS: Final = field_of(pb.TxnResponse, "responses")
_OPERATIONS: Final = {
    f"request_{name}": field_of(pb.ResponseOp, f"response_{name}", is_repeated=False)
    for name in ("range", "put", "delete_range", "txn")
}
_DESCEND: Final = pb.SortOrder.DESCEND
_NOTHING: Final = pb.ResponseOp()
_ALL: Final = Range(b"")
"""A placeholder range without a limit or other options, with which `AnswerKeys` encodes all keys
that it gets.
"""


def key_of(request: Proto) -> bytes:
    """The key of a request. Raises EtcdError if it is empty or too long."""
    key: bytes = request.key
    if not key:
        raise EtcdError(*failures.EMPTY_KEY)
    # The client checks the length too, but by then the key would be in the audit log. The range
    # after a key begins with that key and a zero byte.
    excess = len(key) - KEY_BYTES_MAXIMUM
    if excess > 0:
        allowed_excess = 1 if getattr(request, "range_end", b"") else 0
        if excess > allowed_excess:
            raise EtcdError(*failures.TOO_LARGE)
    return key


def range_of(request: Proto) -> Range:
    """Convert a RangeRequest to a `Range`. Raises EtcdError if its key or sort options
    are invalid.
    """
    key = key_of(request)
    end = request.range_end
    limit = request.limit

    known_fields = 1  # the key
    if end:
        known_fields += 1
    if limit:
        known_fields += 1
    if len(request.ListFields()) == known_fields:  # reading the others takes longer
        return Range(key, end, max(limit, 0))

    if not (0 <= request.sort_order <= 2 and 0 <= request.sort_target <= 4):
        raise EtcdError(*failures.INVALID_SORT)
    return Range(
        key,
        end,
        limit=max(limit, 0),
        revision=max(request.revision, 0),
        keys_only=request.keys_only,
        count_only=request.count_only,
        sort_by=TARGETS[request.sort_target],
        descending=request.sort_order == _DESCEND,
        min_mod_revision=request.min_mod_revision,
        max_mod_revision=request.max_mod_revision,
        min_create_revision=request.min_create_revision,
        max_create_revision=request.max_create_revision,
    )


async def read_many(caller: EtcdCaller, wanted: Range, *, stale: bool) -> Response:
    """Read a range that may have many keys, and encode the response within the memory limit."""
    answer = LargeAnswer(caller)
    read = ReadRange(ranges.fetch_of(wanted), wanted.revision, stale=stale)

    async def attempt() -> Parts:
        # The first page shows how much memory is needed. After a wait, that is known.
        if caller.has_reservation:
            keys = keys_for(answer, _KVS, wanted)
            found = await caller.space.read_into(keys, read)
        else:
            shared = await caller.shared.first_pages.read(read)
            keys = keys_for(answer, _KVS, wanted, shared)
            found = await caller.space.finish_range(keys, read, shared.first)

        response = caller.response(pb.RangeResponse, found.current)
        return await _range_parts(answer, response, keys, found.total)

    async with caller.large_call():
        return answer.format.response(pb.RangeResponse, await answer.build(attempt))


def one_large_key(caller: EtcdCaller, result: RangeResult) -> Response | int:
    """Encode the response to a read of one key with a large value. If its memory can't be reserved
    now, return the number of bytes to wait for instead.
    """
    encoding = LargeAnswer(caller).format
    (item,) = result.items
    part = encoding.items(_KVS, (item.key,), (record_of(0, item),))
    if not caller.reserve(len(part)):
        return len(part)
    response = caller.response(pb.RangeResponse, result.revision)
    response.more = result.more
    response.count = result.total
    return encoding.response(pb.RangeResponse, encoding.whole(response, _KVS, [part]))


async def _range_parts(answer: LargeAnswer, response: Proto, keys: AnswerKeys, total: int) -> Parts:
    elements, response.more = await keys.finish(total)
    response.count = total
    return answer.format.whole(response, _KVS, elements)


async def execute(
    caller: EtcdCaller,
    txn: Txn,
    request: Proto,
    within: Prefixes | None = None,
    executed: Execution | None = None,
) -> Response:
    """Execute the transaction for a put, a delete or a TxnRequest, and build the response. If the
    transaction was already executed, pass that as `executed`.
    """
    kind, parts_of = _RESPONSES[type(request)]

    async def respond(result: TxnResult, reads: RangeReads, pages: list[Page | None]) -> Response:
        note_outcomes(caller, txn, result.outcomes)
        answer = LargeAnswer(caller)

        def attempt() -> Awaitable[Parts]:
            steps = _ResponseBuilder(answer, result, reads, pages[:])
            pages.clear()  # nothing large may be kept during a wait
            return parts_of(steps, caller.response(kind, result.revision), request)

        return answer.format.response(kind, await answer.build(attempt))

    space = caller.shared.writes.keyspace_of(caller.share)
    return await space.txn_then(txn, respond, within=within, executed=executed)


class _ResponseBuilder:
    """Builds one response by matching the operations of a request with the executed steps.

    Each method gets an empty response, and returns it with all its fields.
    """

    def __init__(
        self, answer: LargeAnswer, result: TxnResult, reads: RangeReads, pages: list[Page | None]
    ) -> None:
        self._answer = answer
        self._format = answer.format
        self._outcomes = iter(result.outcomes)
        self._steps = iter(result.steps)
        self._reads = iter(reads.values())
        self._pages = iter(pages)

    async def txn(self, response: Proto, request: Proto) -> Parts:
        response.succeeded = next(self._outcomes)
        branch = request.success if response.succeeded else request.failure
        if len(branch) > SMALL_TRANSACTION_PARTS:
            await self._answer.caller.share.take(PART_WORK * len(branch))

        elements: Parts = []
        for each in branch[:]:
            choice = each.WhichOneof("choice")
            inner_request = getattr(each, choice)
            field = _OPERATIONS[choice]
            kind, parts_of = _RESPONSES[type(inner_request)]
            inner = kind()
            inner.header.revision = 0

            inner_parts = await parts_of(self, inner, inner_request)
            choice_parts = self._format.nested(field, inner_parts)
            operation_parts = self._format.whole(_NOTHING, field, choice_parts)
            elements += self._format.nested(_STEPS, operation_parts)

        return self._format.whole(response, _STEPS, elements)

    async def put(self, response: Proto, request: Proto) -> Parts:
        previous = await self._previous(_PREV_KV) if request.prev_kv else []
        response.header.revision = next(self._steps).revision
        return self._format.whole(response, _PREV_KV, previous)

    async def delete(self, response: Proto, request: Proto) -> Parts:
        previous = await self._previous(_PREV_KVS) if request.prev_kv else []
        response.header.revision, _, response.deleted = next(self._steps)
        return self._format.whole(response, _PREV_KVS, previous)

    async def range(self, response: Proto, request: Proto) -> Parts:
        wanted = range_of(request)
        response.header.revision = next(self._steps).revision

        read = next(self._reads)
        first = next(self._pages, None)
        if wanted.revision:  # the command can't read at an earlier revision
            read = ReadRange(ranges.fetch_of(wanted), wanted.revision, 0)
            first = None

        keys = keys_for(self._answer, _KVS, wanted)
        total = await self._answer.caller.space.read_rest(keys, read, first)
        return await _range_parts(self._answer, response, keys, total)

    async def _previous(self, field: Field) -> Parts:
        next(self._steps)
        keys = AnswerKeys(self._answer, field, _ALL)
        space = self._answer.caller.space
        total = await space.read_rest(keys, next(self._reads), next(self._pages, None))
        parts, _ = await keys.finish(total)
        return parts


_RESPONSES: Final[
    dict[Proto, tuple[Proto, Callable[[_ResponseBuilder, Proto, Proto], Awaitable[Parts]]]]
] = {
    pb.RangeRequest: (pb.RangeResponse, _ResponseBuilder.range),
    pb.PutRequest: (pb.PutResponse, _ResponseBuilder.put),
    pb.DeleteRangeRequest: (pb.DeleteRangeResponse, _ResponseBuilder.delete),
    pb.TxnRequest: (pb.TxnResponse, _ResponseBuilder.txn),
}
