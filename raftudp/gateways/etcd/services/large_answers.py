"""Builds answers of any size within the gateway's memory.

See raftudp/gateways/etcd/README.md#large-answers.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from raftudp.client.keys import ranges
from raftudp.client.keys.types import Range
from raftudp.common.sizes import size_text
from raftudp.core.store.keys.commands import Page
from raftudp.core.store.keys.records import KeyValue, key_value_of, record_of
from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.context.shared_page import SharedPage
from raftudp.gateways.etcd.protocol.answer_formats import JSON, PROTOBUF, Field, Parts
from raftudp.gateways.etcd.protocol.failures import AnswerTooLarge
from raftudp.gateways.shared.turns import CALL_WORK, PIECE_WORK, work_of
from raftudp.limits import ETCD_ANSWER_BYTES_MAXIMUM, HTTP_SMALL_BYTES, LIST_BYTES_MAXIMUM

ITEM_BYTES: Final = 300
"""The memory that a `KeyValue` takes besides its key and value, while it is sorted."""


class _NoRoom(Exception):
    """Ends an attempt to build an answer for lack of memory."""


class LargeAnswer:
    """Builds one answer, and reserves its memory. If too little is free, the attempt is dropped and
    repeated after a wait. The call keeps the reservation until the answer is sent.
    """

    def __init__(self, caller: EtcdCaller) -> None:
        self.caller = caller
        self.format = PROTOBUF if caller.origin.is_grpc else JSON
        self._size_bytes = 0
        """The size of the answer so far, in the current attempt to build it. It includes keys that
        were only measured and then dropped.
        """
        self.is_measuring = False
        """Whether keys are dropped after their size is counted. This happens when the answer's
        estimated size exceeds the memory limit, to find out whether its real size does too.
        """
        self._was_measured = False
        self._needed_bytes = 0
        """The memory to wait for before building the answer again. It is 0 until the current
        attempt runs out of memory.
        """

    @property
    def _maximum(self) -> int:
        return min(self.caller.shared.answer_memory.maximum, ETCD_ANSWER_BYTES_MAXIMUM)

    async def build(self, attempt: Callable[[], Awaitable[Parts]]) -> Parts:
        """Call `attempt` to encode the answer, and return its parts. If memory is lacking, wait for
        it and try again. Raises AnswerTooLarge if the answer can never fit.
        """
        while True:
            with suppress(_NoRoom):
                parts = await attempt()
                if not self.is_measuring:
                    return self._finish(parts)
                del parts
                self._needed_bytes = self._size_bytes
                self._was_measured = True

            if self._size_bytes > self._maximum:
                raise AnswerTooLarge(
                    f"the answer needs more than {size_text(self._maximum)} of the gateway's"
                    " memory."
                    " Read the keys in pages with `limit`, or ask the administrator for a higher"
                    " --answer-bytes-maximum"
                )

            # With a margin, a wrong estimate seldom causes one more attempt.
            needed = max(self._needed_bytes * 9 // 8, 2 * self.caller.reserved_bytes)
            maximum = self._maximum if self._needed_bytes > HTTP_SMALL_BYTES else HTTP_SMALL_BYTES
            await self.caller.wait_for_memory(min(needed, maximum))

            self._size_bytes = 0
            self._needed_bytes = 0
            self.is_measuring = False

    def _finish(self, parts: Parts) -> Parts:
        """Adjust the reservation to the complete answer. Ends the attempt if there is no room."""
        size_bytes = sum(map(len, parts))
        kept_bytes = min(size_bytes, max(self.caller.reserved_bytes, HTTP_SMALL_BYTES))
        if not self.caller.reserve(kept_bytes):
            parts.clear()
            self._needed_bytes = kept_bytes
            raise _NoRoom
        return parts if size_bytes > HTTP_SMALL_BYTES else [b"".join(parts)]

    def add(self, more_bytes: int, expected_bytes: int = 0) -> bool:
        """Add `more_bytes` to the answer's size, and try to reserve memory for it and for
        `expected_bytes` still to come. Returns False if this attempt must end for lack of memory.
        """
        self._size_bytes += more_bytes
        wanted = self._size_bytes + expected_bytes

        if self._size_bytes > self._maximum:
            self._needed_bytes = wanted
        elif wanted > self._maximum and not self._was_measured:
            self.is_measuring = True
        elif wanted > HTTP_SMALL_BYTES and not self.is_measuring:
            reservation = self.caller.reservation
            wanted = self._size_bytes if self._was_measured else wanted
            if wanted > reservation.size and not reservation.resize(wanted):
                if self._size_bytes > reservation.size:
                    self._needed_bytes = wanted

        return not self._needed_bytes

    def remove(self, size_bytes: int) -> None:
        """Take `size_bytes` off the answer's size, because the read of a range begins again."""
        self._size_bytes -= size_bytes

    def append(self, elements: Parts, part: bytes) -> None:
        """Append `part` to `elements`, and count its size. Ends the attempt if memory is
        lacking.
        """
        self.add(len(part))
        self.check()
        elements.append(part)

    def check(self) -> None:
        """End this attempt to build the answer if `add` has found that memory is lacking."""
        if self._needed_bytes:
            raise _NoRoom


class AnswerKeys:
    """Collects the keys of one range read, page by page. It keeps only their encoded form."""

    def __init__(
        self, answer: LargeAnswer, field: Field, wanted: Range, shared: SharedPage | None = None
    ) -> None:
        """`shared` is the range's first page, if other calls may have it too."""
        self._answer = answer
        self._shared = shared
        self._field = field
        self._wanted = wanted
        self._size_bytes = 0
        self._count = 0
        self._parts: Parts = []

    def begin(self) -> None:
        self._answer.remove(self._size_bytes)
        self._size_bytes = 0
        self._count = 0
        self._parts.clear()

    def add(self, page: Page) -> bool:
        """Encode and keep a page of keys. Returns False to stop the read for lack of memory."""
        total, keys, _ = page
        if not keys:
            return True

        part = self._encode(page)
        self._parts.append(part)

        left = min(total, self._wanted.limit - self._count) if self._wanted.limit else total
        self._count += len(keys)
        later_keys = left - len(keys)
        expected_bytes = later_keys * len(part) // len(keys)
        return self._grow(len(part), expected_bytes)

    def _encode(self, page: Page) -> bytes:
        if self._shared is not None and page is self._shared.first.page:
            return self._shared.encoded(self._answer.format, self._field)
        return self._answer.format.items(self._field, page.keys, page.records)

    def _grow(self, more_bytes: int, expected_bytes: int) -> bool:
        self._size_bytes += more_bytes
        goes_on = self._answer.add(more_bytes, expected_bytes)
        if self._answer.is_measuring:
            self._parts.clear()
        return goes_on

    async def finish(self, total: int) -> tuple[Parts, bool]:
        """Return the encoded keys, and whether the range has more keys than its limit allowed."""
        self._answer.check()
        if (work := work_of(self._size_bytes, self._count)) > CALL_WORK:
            await self._answer.caller.share.take(min(work, PIECE_WORK))
        return self._parts, not self._wanted.count_only and 0 < self._wanted.limit < total


class SortedKeys(AnswerKeys):
    """Like `AnswerKeys`, for a range that is filtered or sorted. With a limit, it keeps only the
    keys that can still be among the first.
    """

    def __init__(self, answer: LargeAnswer, field: Field, wanted: Range) -> None:
        super().__init__(answer, field, wanted)
        self._items: list[KeyValue] = []

    def begin(self) -> None:
        super().begin()
        self._items.clear()

    def add(self, page: Page) -> bool:
        """Filter and keep a page of keys. Returns False to stop the read for lack of memory."""
        wanted = self._wanted
        total, keys, records = page
        items = ranges.filtered(wanted, map(key_value_of, keys, records, strict=True))
        self._count += len(items)
        self._items += items
        more_bytes = _memory_of(items)

        if wanted.limit and len(self._items) >= 2 * wanted.limit:
            ranges.sort(wanted, self._items)
            more_bytes -= _memory_of(self._items[wanted.limit :])
            del self._items[wanted.limit :]

        expected_bytes = 0
        if keys and not wanted.limit:
            expected_bytes = (total - len(keys)) * more_bytes // len(keys)
        goes_on = self._grow(more_bytes, expected_bytes)
        if self._answer.is_measuring and not wanted.limit:
            self._items.clear()
        return goes_on

    async def finish(self, _total: int) -> tuple[Parts, bool]:
        """Return the encoded keys, and whether the range has more keys than its limit allowed."""
        self._answer.check()
        wanted = self._wanted
        items = self._items
        ranges.sort(wanted, items)
        del items[wanted.limit or len(items) :]
        items.reverse()  # so that each is freed when it is encoded

        while items:
            keys = list[bytes]()
            records = list[bytes]()
            size_bytes = 0
            while items and len(keys) < PIECE_WORK and size_bytes < LIST_BYTES_MAXIMUM:
                item = items.pop()
                if wanted.keys_only:
                    item = item._replace(value=b"")
                keys.append(item.key)
                records.append(record_of(0, item))
                size_bytes += len(item.key) + len(records[-1])

            self._parts.append(self._answer.format.items(self._field, tuple(keys), tuple(records)))
            if (work := work_of(size_bytes, len(keys))) > CALL_WORK:
                await self._answer.caller.share.take(work)

        return self._parts, 0 < wanted.limit < self._count


def _memory_of(items: list[KeyValue]) -> int:
    """Estimate the bytes of memory that `items` need. The estimate covers their size in protobuf or
    in JSON, where base64 adds a third.
    """
    size_bytes = sum([len(item.key) + len(item.value) for item in items])
    return size_bytes * 4 // 3 + ITEM_BYTES * len(items)


def keys_for(
    answer: LargeAnswer, field: Field, wanted: Range, shared: SharedPage | None = None
) -> AnswerKeys:
    """Create the object that collects and encodes the pages of a range, sorting them if needed."""
    if ranges.needs_all(wanted):
        return SortedKeys(answer, field, wanted)
    return AnswerKeys(answer, field, wanted, shared)
