"""The response to a transaction whose result is small and complete. It needs no `LargeAnswer`."""

from collections.abc import Iterator

from raftudp.client.keys import ranges
from raftudp.core.store.keys.commands import Page, Receipt
from raftudp.core.store.keys.records import KeyValue, key_value_of
from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.protocol.answer_formats import fill_item
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.services.range_service import SMALL_TRANSACTION_PARTS, range_of
from raftudp.limits import ETCD_UNCOUNTED_BYTES


def small_response(
    caller: EtcdCaller, request: Proto, receipt: Receipt, pages: list[Page | None]
) -> Proto | None:
    """Build the response to an executed put, delete or TxnRequest. Returns None if `pages` lacks
    some keys of the result, or the result is large enough to need a `LargeAnswer`.
    """
    found: list[list[KeyValue]] = []
    size_bytes = 0
    for page in pages:
        if page is None or not page.total == len(page.keys) <= SMALL_TRANSACTION_PARTS:
            return None
        size_bytes += sum(map(len, page.keys)) + sum(map(len, page.records))
        if size_bytes > ETCD_UNCOUNTED_BYTES:
            return None
        found.append(list(map(key_value_of, page.keys, page.records, strict=True)))

    steps = _ResponseBuilder(receipt, iter(found))
    if type(request) is pb.TxnRequest:
        response = caller.response(pb.TxnResponse, receipt.revision)
        steps.txn(response, request)
    elif type(request) is pb.PutRequest:
        response = caller.response(pb.PutResponse, receipt.revision)
        steps.put(response, request)
    else:
        response = caller.response(pb.DeleteRangeResponse, receipt.revision)
        steps.delete(response, request)
    return response


class _ResponseBuilder:
    """Builds a small response by matching the operations of a request with the executed steps."""

    def __init__(self, receipt: Receipt, found: Iterator[list[KeyValue]]) -> None:
        self._receipt = receipt
        self._outcomes = iter(receipt.succeeded)
        self._found = found
        self._at = -1

    def _next_step(self) -> int:
        """Advance to the next executed step, and return the revision for its response: the old
        revision before the transaction's first change, and the new one from that change on.
        """
        self._at += 1
        receipt = self._receipt
        return receipt.revision if receipt.changes[self._at] else receipt.before

    def txn(self, response: Proto, request: Proto) -> None:
        response.succeeded = succeeded = next(self._outcomes)
        branch = request.success if succeeded else request.failure
        for each in branch[:]:
            inner = response.responses.add()
            match each.WhichOneof("choice"):
                case "request_put":
                    self.put(inner.response_put, each.request_put)
                case "request_range":
                    self.range(inner.response_range, each.request_range)
                case "request_delete_range":
                    self.delete(inner.response_delete_range, each.request_delete_range)
                case _:
                    inner.response_txn.header.revision = 0
                    self.txn(inner.response_txn, each.request_txn)

    def put(self, response: Proto, request: Proto) -> None:
        if request.prev_kv:
            self._next_step()
            for item in next(self._found):
                fill_item(response.prev_kv, item)
        response.header.revision = self._next_step()

    def delete(self, response: Proto, request: Proto) -> None:
        if request.prev_kv:
            self._next_step()
            for item in next(self._found):
                fill_item(response.prev_kvs.add(), item)
        response.header.revision = self._next_step()
        response.deleted = self._receipt.numbers[self._at]

    def range(self, response: Proto, request: Proto) -> None:
        items = next(self._found)
        result = ranges.result_of(range_of(request), self._next_step(), items, len(items))
        response.header.revision = result.revision
        response.more = result.more
        response.count = result.total
        for item in result.items:
            fill_item(response.kvs.add(), item)
