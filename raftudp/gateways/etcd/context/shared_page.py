"""Lets the callers of equal ranges share the encoding of their first page."""

from typing import Final

from raftudp.client.keys.keyspace import Keyspace
from raftudp.client.keys.ranges import FirstPage
from raftudp.client.requests import ReadRange
from raftudp.gateways.etcd.protocol.answer_formats import Field, Format


class SharedPage:
    """The first page of a range, which several calls may have read together."""

    def __init__(self, first: FirstPage) -> None:
        self.first: Final = first
        self._encoded: dict[tuple[Format, Field], bytes] = {}

    def encoded(self, encoding: Format, field: Field) -> bytes:
        """The page's keys as the elements of `field`. Only the first caller encodes them."""
        if (encoding, field) not in self._encoded:
            _, keys, records = self.first.page
            self._encoded[encoding, field] = encoding.items(field, keys, records)
        return self._encoded[encoding, field]


async def read_shared_page(space: Keyspace, read: ReadRange) -> SharedPage:
    """Read the first page of a range."""
    return SharedPage(await space.first_page(read))
