"""Converts answers to the formats that old clients understand.

Clients up to version 0.5.0 drop an answer if a key or value exceeds their size limits, and would
retry until they time out. So a page for such a client ends before an oversized key or value, and
the request for the next page is refused.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any, Final

from raftudp.common.compat.limits import KEY_BYTES_OLD, MESSAGE_BYTES_OLD, VALUE_BYTES_OLD
from raftudp.core.store.commands import Outcome
from raftudp.core.store.keys.changes import Loss, Place
from raftudp.core.store.keys.commands import Failure, Page
from raftudp.core.store.keys.intervals import range_after
from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.records import head_bytes, index_of, revision_of
from raftudp.formats.encoding.changes import decode_page
from raftudp.formats.wire import client_messages as wire
from raftudp.formats.wire.client_messages import RefusalReason
from raftudp.formats.wire.compat import messages as old
from raftudp.limits import INTEGER_MAXIMUM
from raftudp.server.replica.compat.changes import encode_changes
from raftudp.server.replica.response_batcher import ANSWER_OVERHEAD_BYTES


def can_read(key: bytes, record: bytes = b"") -> bool:
    """Whether an old client can decode this key, and the value in this record."""
    return len(key) <= KEY_BYTES_OLD and (
        len(record) <= VALUE_BYTES_OLD or len(record) - head_bytes(record) <= VALUE_BYTES_OLD
    )


def readable_count(keys: Sequence[bytes], records: Sequence[bytes]) -> int:
    """The number of leading keys that an old client can decode, together with their records."""
    if can_read(max(keys, key=len, default=b"")) and sum(map(len, records)) <= VALUE_BYTES_OLD:
        return len(keys)  # the usual case, in a fraction of the time
    return [*map(can_read, keys, records), False].index(False)


def _refusal(request: int, reason: RefusalReason = RefusalReason.TOO_LARGE) -> wire.RequestRefused:
    """The refusal of a read whose answer the client can't decode."""
    # All versions end a read at once when they get TOO_LARGE.
    return wire.RequestRefused((request,), reason, wire.LeaderHint("", ""))


# ---- answers to requests that exist no more


def range_answer(
    request: old.List | old.ListPages | old.RangeRequest, page: wire.RangePage
) -> old.ListAnswer | old.ListPage | old.RangeAnswer | wire.RequestRefused | None:
    """Convert a page of a range to the format of an old client. Returns None if the client must
    repeat its request."""
    total, keys, records = page.page
    count = readable_count(keys, records)
    if keys and not count:
        return _refusal(page.request)

    is_last = page.is_last or count < len(keys)
    keys = keys[:count]
    records = records[:count]
    if isinstance(request, old.RangeRequest):
        return old.RangeAnswer(page.request, page.failure, page.current, Page(total, keys, records))

    if page.failure:
        return None
    number_of = index_of if page.has_indexes else revision_of
    items = [
        Item(key, record[head_bytes(record) :], number_of(record))
        for key, record in zip(keys, records, strict=True)
    ]
    answer = old.ListAnswer(page.request, page.revision, tuple(items), total > count)
    if isinstance(request, old.List):
        return answer

    is_first = page.start == range_after(request.prefix, request.after)[0]
    return old.ListPage(*answer, request.after if is_first else page.start[:-1], is_last)


def watch_answer(page: wire.WatchPage) -> old.WatchAnswer:
    """Convert a page of changes to the format of an old client. Changes that the client can't
    decode are reported as lost, because after a refusal it would only ask again."""
    number, loss, current, (reached, _, _), data = page
    data, lost_at = _changes_in(data) if data else (b"", 0)
    if loss or lost_at:
        return old.WatchAnswer(number, lost_at or current, 0, True, b"")
    return old.WatchAnswer(number, 0, reached, reached < current, data)


@lru_cache(maxsize=8)
def _changes_in(data: bytes) -> tuple[bytes, int]:
    """Re-encode a page of changes for old clients. Returns `(encoded, 0)`, or `(b"", revision)` if
    the changes of `revision` are too large for those clients. The result is cached, because many
    watches get the same page.
    """
    changes = decode_page(data, 0, INTEGER_MAXIMUM)
    for change in reversed(changes):
        if len(change.key) > KEY_BYTES_OLD or len(change.value or b"") > VALUE_BYTES_OLD:
            return b"", change.revision
    encoded = encode_changes(changes)
    if len(encoded) > MESSAGE_BYTES_OLD - ANSWER_OVERHEAD_BYTES:  # one deletion of long keys
        return b"", changes[0].revision
    return encoded, 0


def events_answer(answer: wire.EventsAnswer) -> wire.EventsAnswer:
    """Return a watch answer of etcd's API that an old client can decode. If an event is too
    large for the client, the result is the failure FORGOTTEN."""
    for revision, key, record, previous in reversed(answer.events):
        if len(key) > KEY_BYTES_OLD or len(record) + len(previous) > VALUE_BYTES_OLD:
            if not (can_read(key, record) and can_read(key, previous)):
                return wire.EventsAnswer(
                    answer.request, Failure.FORGOTTEN, revision + 1, Place(0), ()
                )
    return answer


# ---- answers that need no knowledge of their request


def _session(opened: wire.SessionOpened) -> wire.WriteAnswer:
    told = [(0, opened.opened_at), (old.LEVEL_SEQUENCE, opened.level)]
    if opened.machine_version is not None:
        told.append((old.MACHINE_SEQUENCE, opened.machine_version))
    results = [wire.WriteResult(sequence, Outcome.DONE, number) for sequence, number in told]
    return wire.WriteAnswer(opened.client_id, tuple(results))


def _known(reason: RefusalReason) -> RefusalReason:
    """Replace the refusal RESTORING, which old clients do not know, by NOT_READY. Other reasons
    are returned unchanged."""
    # After NOT_READY, all versions ask again with growing pauses until their time is over.
    return RefusalReason.NOT_READY if reason is RefusalReason.RESTORING else reason


def _request_refusal(refused: wire.RequestRefused) -> wire.RequestRefused:
    requests, reason, leader, member = refused
    return wire.RequestRefused(requests, _known(reason), member or leader)


def _write_refusal(refused: wire.WriteRefused) -> wire.WriteRefused:
    if refused.reason is not RefusalReason.STORE_FULL:
        return refused._replace(reason=_known(refused.reason))
    sequences = (*refused.sequences, old.FULL_SEQUENCE)
    return refused._replace(reason=RefusalReason.TOO_LARGE, sequences=sequences)


def _results(answer: wire.WriteAnswer) -> wire.WriteAnswer:
    """Adapt a write answer for old clients: replace the outcome RESTORING, which they do not know,
    by INVALID.
    """
    # INVALID is the only old outcome that says "not done" for every kind of write.
    results = [
        one._replace(outcome=Outcome.INVALID) if one.outcome is Outcome.RESTORING else one
        for one in answer.results
    ]
    return wire.WriteAnswer(answer.client_id, tuple(results))


def _page(page: wire.WatchPage) -> wire.WatchPage:
    return page._replace(loss=Loss.NOT_APPLIED) if page.loss is Loss.RESTORED else page


def _values(answer: wire.ReadAnswer) -> wire.Answer:
    first = answer.results[0]
    if first.request >= old.NEW_CLIENT:
        return answer
    if len(first.value or b"") > VALUE_BYTES_OLD:  # such a value is alone in its answer
        return _refusal(first.request)
    if wire.LongGetResult not in map(type, answer.results):
        return answer
    results = [wire.GetResult(one.request, one.value, one.revision) for one in answer.results]
    return wire.ReadAnswer(answer.applied_index, tuple(results))


def _lease(answer: wire.LeaseAnswer) -> wire.Answer:
    is_readable = answer.request >= old.NEW_CLIENT or all(map(can_read, answer.keys))
    return answer if is_readable else _refusal(answer.request)


BY_TYPE: Final[dict[type, Callable[[Any], wire.Answer]]] = {
    wire.HelloAnswer: lambda answer: answer._replace(protocol=0, level=0),
    wire.LifetimeAnswer: lambda answer: answer._replace(no_ttl_before=b"", is_window=False),
    wire.SessionOpened: _session,
    wire.WriteRefused: _write_refusal,
    wire.RequestRefused: _request_refusal,
    wire.WriteAnswer: _results,
    wire.WatchPage: _page,
    wire.ReadAnswer: _values,
    wire.LeaseAnswer: _lease,
    wire.BackupNoted: lambda answer: _refusal(answer.request, RefusalReason.NO_BACKUP),
}
