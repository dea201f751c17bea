"""Requests in the form in which a client sends them: lists, and large requests in parts."""

from raftudp.core.store.keys.commands import GetRange
from raftudp.core.store.keys.intervals import range_after
from raftudp.formats.wire.client_messages import Part, RangePages, Request
from raftudp.formats.wire.codec import encode_message
from raftudp.formats.wire.part_sender import OutgoingParts
from raftudp.formats.wire.parts import FIRST_TRANSFER


def list_of(
    request: int,
    prefix: bytes,
    limit: int,
    *,
    after: bytes | None = None,
    stale: bool = False,
    size_bytes: int = 0,
) -> RangePages:
    """The request for the keys that begin with `prefix`. Without `size_bytes`, it gets one page."""
    fetch = GetRange(*range_after(prefix, after), limit, False)
    return RangePages(request, stale, fetch, 0, None, False, size_bytes)


def parts_of(request: Request, part_bytes: int) -> list[Part]:
    """All parts of a request, as the first transfer of its client."""
    outgoing = OutgoingParts(FIRST_TRANSFER, encode_message(request), part_bytes)
    return [outgoing.part(number) for number in range(outgoing.count)]
