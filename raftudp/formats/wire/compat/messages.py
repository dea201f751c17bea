"""The messages and magic numbers that only versions up to 0.6.0 use, and their decoders."""

from typing import Any, Final, NamedTuple

from raftudp.core.store.keys.changes import Place
from raftudp.core.store.keys.commands import Failure, GetRange, Page
from raftudp.core.store.keys.items import Item
from raftudp.formats.encoding.fields import array, boolean, each, integer, key, stored_value
from raftudp.formats.encoding.keyspace import bound, failure_from, fetch_from, page_from
from raftudp.formats.wire.compat.parts import PartsReceived
from raftudp.formats.wire.field_checks import (
    DecoderRow,
    array_of,
    bytes_up_to,
    in_range,
    or_none,
    record,
    row,
)
from raftudp.limits import (
    LIST_ITEMS_MAXIMUM,
    LIST_PAGES_BYTES_MAXIMUM,
    MESSAGE_BYTES_MAXIMUM,
    PARTS_MAXIMUM,
    PARTS_MISSING_MAXIMUM,
    WATCH_WAIT_MS_MAXIMUM,
)

FULL_SEQUENCE: Final = int.from_bytes(b"is full ")
"""A magic sequence number that encodes the refusal STORE_FULL for clients up to 0.6.0, which ignore
a refusal whose reason they don't know. The refusal is sent as TOO_LARGE instead, with this number
appended to its sequence numbers.
"""
LOWEST_KEY: Final = b"\0"
"""The lowest non-empty key: a single zero byte. Old clients send a `LeaseCheck` in the form of a
`LeaseRequest`, which is recognised by a non-empty `first_key` that either equals this key or does
not end with a zero byte.
"""
RENEWING_LEASE: Final = 0
"""The lease ID that marks a `LeaseRequest` as a `RenewLeases`. Such a request has the concatenated
lease IDs in `first_key`.
"""
NEW_CLIENT: Final = 1 << 61
"""A flag that clients newer than 0.5.0, up to 0.6.0, add to each request number. It allows the
replica to send answers that older clients can't decode. Older replicas just echo the number.
"""


LEVEL_SEQUENCE: Final = (1 << 62) - 1
"""The magic sequence number of an extra `WriteResult` in the answer to `OpenSession`. That result's
`revision` field carries the store's feature level. No session reaches this sequence number, so
older clients ignore the result.
"""
MACHINE_SEQUENCE: Final = LEVEL_SEQUENCE - 1
"""The magic sequence number of an extra `WriteResult` in the answer to `OpenSession`, which carries
the version of the user's state machine. The result is sent only if the log already uses the
leader's version, so that the client need not send `StartMachine`.
"""


class List(NamedTuple):
    """Request one page of the keys that begin with `prefix`, in order.

    The page begins after the key `after`, or with the first key if `after` is None.
    """

    request: int
    stale: bool
    prefix: bytes
    after: bytes | None
    limit: int


class ListAnswer(NamedTuple):
    """One page of keys."""

    request: int
    applied_index: int
    items: tuple[Item, ...]
    more: bool
    """Whether more keys follow after `items`."""


BACKUP_SAVED_NUMBER: Final = 2**31 - 1
"""The block number with which a `Backup` tells the replica that the backup is saved, for its
metrics. There is no such block, so replicas of all versions answer with a refusal.
"""


class ListPages(NamedTuple):
    """Like `List`, but request several pages at once. Each page arrives as a `ListPage`, split into
    parts.

    Versions up to 0.4 don't know this message. A client therefore sends it only to a replica that
    has shown a newer version by setting the flag `PACED` on its parts.
    """

    request: int
    stale: bool
    prefix: bytes
    after: bytes | None
    limit: int
    """The most keys in all pages together."""
    size_bytes: int
    """The total size of keys and values at which the replica stops sending pages."""


class ListPage(NamedTuple):
    """One page of keys in answer to `ListPages`. The pages may arrive in any order."""

    request: int
    applied_index: int
    items: tuple[Item, ...]
    more: bool
    after: bytes | None
    """The key after which this page begins: the last key of the previous page, or `after` of the
    request.
    """
    is_last: bool
    """Whether this is the last page for this request. The client must ask again for further keys.
    """


WAITS_FOR_LOCK: Final = 1 << 62
"""A flag that is added to the number of a WatchRequest by a client that waits for a lock. `prefix`
is then the lock's key. The leader answers with LockTurn. Other replicas and older versions ignore
this and answer like any WatchRequest.
"""


class WatchRequest(NamedTuple):
    """Request the changes after a revision of all keys that begin with `prefix`.

    Any replica answers, as soon as there are changes: with a `WatchPage` if the request number has
    the flag `NEW_CLIENT`, otherwise with a `WatchAnswer`. Replicas up to 0.5.0 always send a
    `WatchAnswer`. Version 0.1.0 does not answer.
    """

    request: int
    prefix: bytes
    after: int
    """The revision up to which the client has all changes."""
    wait_ms: int
    """How long the replica waits for changes before it answers without any."""


class WatchAnswer(NamedTuple):
    """The answer to `WatchRequest`, with all requested changes up to `revision`."""

    request: int
    begins_after: int
    """The revision after which the replica has all changes, or 0 if it lacks none of those
    requested. If it is higher than the requested revision, this answer has no changes, and the
    client must ask another replica.
    """
    revision: int
    """The revision after which the next request must continue."""
    more: bool
    """Whether the replica has applied later revisions."""
    changes: bytes
    """The changes, encoded by `server.replica.compat.changes`. Empty if there were none."""


class ContinueWatch(NamedTuple):
    """Request the next `WatchPage` from the same replica, after a page that ended within a
    revision.
    """

    request: int
    prefix: bytes
    place: Place
    wait_ms: int


class RangeRequest(NamedTuple):
    """Request the first keys of one of etcd's ranges.

    Revisions in this and the following messages are those of `core.store.keys.revisions`. Versions
    before 0.5.0 don't know these messages and don't answer.
    """

    request: int
    stale: bool
    fetch: GetRange
    revision: int
    """The revision at which to read; 0 means the current revision."""
    entries: int | None
    """None for a new read, and a number for a read that is being continued. A continued read sees
    the state at `revision` plus this number of changes from the next revision, as in
    `Place.entries`. A compaction does not stop a continued read.
    """


class RangeAnswer(NamedTuple):
    """The answer to `RangeRequest`, with the first keys of the range."""

    request: int
    failure: Failure
    revision: int
    """The current revision."""
    page: Page


class EventsRequest(NamedTuple):
    """Like `WatchRequest`, for one of etcd's ranges."""

    request: int
    key: bytes
    end: bytes
    place: Place
    """The position in the history up to which the client has all changes."""
    with_previous: bool
    is_new: bool
    """Whether the watch is new, rather than continued. A compaction stops only new watches."""
    wait_ms: int


def _parts_received(fields: tuple[object, ...]) -> PartsReceived:
    transfer, below, missing = array(fields[:3], 3)
    numbers = each(in_range(0, PARTS_MAXIMUM - 1), missing, PARTS_MISSING_MAXIMUM)
    return PartsReceived(integer(transfer), integer(below, PARTS_MAXIMUM), numbers)


def _item(value: object) -> Item:
    item_key, item_value, revision = array(value, 3)
    return Item(key(item_key), stored_value(item_value), integer(revision))


_place = record(Place, key=or_none(key))

REQUESTS: dict[int, DecoderRow[Any]] = {
    31: (PartsReceived, _parts_received),
    23: row(
        List,
        stale=boolean,
        prefix=key,
        after=or_none(key),
        limit=in_range(1, LIST_ITEMS_MAXIMUM),
    ),
    61: row(
        ListPages,
        stale=boolean,
        prefix=key,
        after=or_none(key),
        limit=in_range(1),
        size_bytes=in_range(1, LIST_PAGES_BYTES_MAXIMUM),
    ),
    29: row(WatchRequest, prefix=key, wait_ms=in_range(0, WATCH_WAIT_MS_MAXIMUM)),
    70: row(RangeRequest, stale=boolean, fetch=fetch_from, entries=or_none(integer)),
    74: row(
        EventsRequest,
        key=bound,
        end=bound,
        place=_place,
        with_previous=boolean,
        is_new=boolean,
        wait_ms=in_range(0, WATCH_WAIT_MS_MAXIMUM),
    ),
    77: row(ContinueWatch, prefix=key, place=_place, wait_ms=in_range(0, WATCH_WAIT_MS_MAXIMUM)),
}
ANSWERS: dict[int, DecoderRow[Any]] = {
    31: (PartsReceived, _parts_received),
    44: row(ListAnswer, items=array_of(_item, LIST_ITEMS_MAXIMUM), more=boolean),
    62: row(
        ListPage,
        items=array_of(_item, LIST_ITEMS_MAXIMUM),
        more=boolean,
        after=or_none(key),
        is_last=boolean,
    ),
    51: row(WatchAnswer, more=boolean, changes=bytes_up_to(MESSAGE_BYTES_MAXIMUM)),
    80: row(RangeAnswer, failure=failure_from, page=page_from),
}
