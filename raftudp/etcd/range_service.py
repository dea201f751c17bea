"""Ranges with many keys, and the other responses of the service KV that can have many."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, TypeAlias

from raftudp.client.keys import (
    Range,
    RangeResult,
    StepResult,
    TxnResult,
    ranges,
)
from raftudp.etcd import failures
from raftudp.etcd.etcd_caller import EtcdCaller
from raftudp.etcd.failures import EtcdError
from raftudp.etcd.messages import Proto, pb
from raftudp.limits import KEY_BYTES_MAXIMUM
from raftudp.serving.turns import CALL_WORK, Share, pieces, work_of
from raftudp.store.keys.commands import (
    Failure,
    Target,
)
from raftudp.store.keys.records import KeyValue

SMALL_TRANSACTION_PARTS: Final = 16
PART_WORK: Final = 4

Earlier: TypeAlias = dict[Range, RangeResult | Failure | None]
"""The reads of a transaction at earlier revisions. None until they are made."""


def key_of(request: Proto) -> bytes:
    """The key of a request. Raises EtcdError."""
    key: bytes = request.key
    if not key:
        raise EtcdError(*failures.EMPTY_KEY)
    # The client checks it too, but the audit log would have it. The range after a key begins with
    # that key and a zero byte.
    excess = len(key) - KEY_BYTES_MAXIMUM
    if excess > 0 and excess > bool(getattr(request, "range_end", b"")):
        raise EtcdError(*failures.TOO_LARGE)
    return key


def range_of(request: Proto) -> Range:
    """What a RangeRequest asks for. Raises EtcdError."""
    key = key_of(request)
    if len(request.ListFields()) == 1:  # reading all the others takes longer
        return Range(key)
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


async def read_many(caller: EtcdCaller, wanted: Range, *, stale: bool) -> Proto:
    """The response to a range that can have more than one key."""
    async with caller.origin.large_calls:
        result = await caller.shared.reads.range(wanted, stale=stale)
        response = caller.response(pb.RangeResponse, result.revision)
        await _fill_range(response, result, caller.share)
        return response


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


class Responses:
    """Follows a request through the steps that were executed for it, once."""

    def __init__(self, result: TxnResult, earlier: Earlier, share: Share) -> None:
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
                    await self._fill_read(inner.response_range, range_of(each.request_range))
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
