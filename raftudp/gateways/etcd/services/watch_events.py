"""Encodes watch events. Watches that request the same encoding and filters share the
encoded event.
"""

from collections.abc import Iterator
from functools import cache
from itertools import groupby
from typing import Final, NamedTuple

import msgspec

from raftudp.common.tuples import make
from raftudp.core.store.keys.changes import KeyChange
from raftudp.core.store.keys.records import KeyValue
from raftudp.gateways.etcd.protocol.answer_formats import JsonItem, fill_item, json_item
from raftudp.gateways.etcd.protocol.json_messages import compact_json, fields_of
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.protocol.streams import Encoded, JsonParts
from raftudp.gateways.shared.change_feed import Batch, bytes_of
from raftudp.gateways.shared.turns import MESSAGE_WORK, Share, pieces, work_of
from raftudp.limits import KIB, MIB

_DELETE: Final = pb.EventType.DELETE
FRAGMENT_BYTES: Final = MIB
LARGE_BYTES: Final = 4 * KIB
"""Size at or above which an encoded event stays a separate buffer, so that watches of different key
ranges share it without a copy. Consecutive smaller events are joined into one buffer.
"""


class Form(NamedTuple):
    """The encoding and the filters that a watch has requested for its events."""

    is_json: bool
    with_previous: bool
    with_puts: bool
    with_deletions: bool
    in_fragments: bool


_shared_form: Final = cache(Form)


def form_of(request: Proto, *, is_json: bool) -> Form:
    """The encoding and the event filters that a WatchCreateRequest asks for."""
    puts = deletions = True
    if filters := request.filters:
        puts = pb.FilterType.NOPUT not in filters
        deletions = pb.FilterType.NODELETE not in filters
    return _shared_form(is_json, request.prev_kv, puts, deletions, request.fragment)


class Events(NamedTuple):
    """The encoded events of one response."""

    parts: tuple[bytes, ...]
    size_bytes: int


async def events_of(batch: Batch, after: int, form: Form, share: Share) -> list[Events]:
    """Encode the batch's events after revision `after`, as one item for each response or fragment.
    The watch's filters may remove all events.
    """
    if batch.changes[0].revision <= after:  # only a watch that has just joined the feed
        return await _encode_all(batch, after, form, share)
    return await batch.encoded(form, lambda: _encode_all(batch, after, form, share))


def joined_events(all_events: list[Events], form: Form) -> Events:
    """The events of several responses, for one response."""
    parts: list[bytes] = []
    for events in all_events:
        if parts and form.is_json:
            parts.append(b",")
        parts += events.parts
    return _as_events(parts)


def encode_watch_id(watch_id: int, form: Form) -> bytes:
    """The field `watch_id` of a response, for `SharedResponse.for_watch`."""
    if form.is_json:
        return b',"watch_id":"%d"' % watch_id if watch_id else b""
    encoded: bytes = pb.WatchResponse(watch_id=watch_id).SerializeToString()
    return encoded


class SharedResponse:
    """An encoded WatchResponse that lacks only the watch's ID, and so serves many watches."""

    __slots__ = ("_end", "_is_json", "_start", "size_bytes")

    def __init__(self, response: Proto, events: Events, form: Form) -> None:
        """Encode `response`, and add the already encoded `events`."""
        self.size_bytes: Final = events.size_bytes
        self._is_json = form.is_json
        if form.is_json:
            text = compact_json(fields_of(response))
            self._start = text.removesuffix("}").encode()
            self._end = (b',"events":[', *events.parts, b"]}")
        else:
            self._start = response.SerializeToString()
            self._end = events.parts

    def for_watch(self, encoded_id: bytes) -> Encoded | JsonParts:
        """The response with the result of `encode_watch_id`."""
        parts = [self._start, encoded_id, *self._end]
        if self._is_json:
            return JsonParts(parts)
        return make(Encoded, (pb.WatchResponse, parts))


async def _encode_all(batch: Batch, after: int, form: Form, share: Share) -> list[Events]:
    work_factor = MESSAGE_WORK if form.is_json else 1

    def work_of_change(numbered: tuple[int, KeyChange]) -> int:
        _, change = numbered
        return work_of(bytes_of(change), 2) * work_factor

    fragments: list[list[bytes]] = []
    size = 0
    encoding = (form.is_json, form.with_previous)
    # One transaction may have put a key and then deleted it. Both name the key before it.
    before_revision: dict[tuple[bytes, int], KeyValue | None] = {}
    for piece, work in pieces(enumerate(batch.changes), work_of_change):
        if work > MESSAGE_WORK:
            await share.take(work)

        for number, change in piece:
            before = None
            if form.with_previous:
                before = before_revision.setdefault((change.key, change.revision), change.previous)
            is_wanted = form.with_deletions if change.value is None else form.with_puts
            if change.revision <= after or not is_wanted:
                continue

            encodings = batch.encodings[number]
            if (event := encodings.get(encoding)) is None:
                event = encodings[encoding] = encode_event(change, before, is_json=form.is_json)

            if not fragments or (form.in_fragments and size >= FRAGMENT_BYTES):
                fragments.append([])
                size = 0
            elif form.is_json:
                fragments[-1].append(b",")
            fragments[-1].append(event)
            size += len(event)

    return list(map(_as_events, fragments))


def _as_events(parts: list[bytes]) -> Events:
    size_bytes = sum(map(len, parts))
    return Events(tuple(_joined(parts)), size_bytes)


def _joined(parts: list[bytes]) -> Iterator[bytes]:
    for is_large, run in groupby(parts, lambda part: len(part) >= LARGE_BYTES):
        neighbours = list(run)
        if is_large:
            yield from neighbours
        else:
            yield b"".join(neighbours)


class _JsonEvent(msgspec.Struct, omit_defaults=True, kw_only=True, gc=False):
    """An `Event` in protobuf's JSON form."""

    type: str | None = None
    kv: JsonItem
    prev_kv: JsonItem | None = None


def encode_event(change: KeyChange, before: KeyValue | None, *, is_json: bool) -> bytes:
    """Encode one change: as a JSON event object, or as a protobuf WatchResponse with only this
    event.
    """
    key, value, revision, created, version, lease, previous = change
    item = (key, value or b"", created, revision, version, lease)
    if previous is None:
        before = None

    if is_json:
        kind = "DELETE" if value is None else None
        earlier = None if before is None else json_item(before)
        return msgspec.json.encode(_JsonEvent(type=kind, kv=json_item(item), prev_kv=earlier))

    response = pb.WatchResponse()
    event = response.events.add()
    if value is None:
        event.type = _DELETE
    fill_item(event.kv, item)
    if before is not None:
        fill_item(event.prev_kv, before)
    encoded: bytes = response.SerializeToString()
    return encoded
