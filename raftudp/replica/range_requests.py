"""Answers all reads of ranges. The requests of earlier versions are translated into `RangePages`,
and their answers back.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, TypeAlias, assert_never

from raftudp.common.quick import new_tuple
from raftudp.replica import old_clients
from raftudp.replica.history_release import HistoryRelease
from raftudp.replica.received import Origin
from raftudp.store.keys.change_log import ChangesMissing
from raftudp.store.keys.changes import Place
from raftudp.store.keys.commands import Failure, Page, Range
from raftudp.store.keys.intervals import range_after
from raftudp.store.keys.items import Item
from raftudp.store.keys.range_reads import estimate_page, read_page
from raftudp.store.keys.records import head_bytes, index_of, page_bytes
from raftudp.store.keys.visibility import USER_KEYS, View, view_of
from raftudp.store.state_machine import ReplicatedState
from raftudp.store.work import Steps, work_of
from raftudp.wire.client_messages import (
    NEW_CLIENT,
    List,
    ListAnswer,
    ListPage,
    ListPages,
    RangeAnswer,
    RangePage,
    RangePages,
    RangeRead,
    RangeRequest,
    RequestRefused,
)

_NO_PAGE: Final = Page(0, (), ())
Series: TypeAlias = Iterator[int | RangePage | ListPage | RequestRefused]
"""Pages, and before each the work of the steps that read it."""


def is_series(request: RangeRead) -> bool:
    """Whether it asks for several pages."""
    return isinstance(request, RangePages | ListPages) and request.size_bytes > 0


def one_page(
    state: ReplicatedState,
    origin: Origin,
    request: RangeRead,
    release: HistoryRelease | None = None,
) -> Steps[RangePage | RangeAnswer | ListAnswer | RequestRefused | None]:
    """The answer, in steps of which the first is an estimate (`Turns`). None if the client must ask
    again.
    """
    wanted = _translated(request)
    view = _view(origin, wanted)
    _, revision, offset = _numbers(state, wanted)
    yield estimate_page(state.store, wanted.fetch, Place(revision - offset), view)
    page = yield from _read(state, view, wanted, counts=wanted.for_etcd)
    _keep_history(release, state, origin, wanted, page)
    if not _is_of_old_client(request):
        return page
    if (readable := _readable_part(page)) is None:
        return old_clients.refusal(request.request)
    page = readable
    if type(request) is RangeRequest:
        return RangeAnswer(page.request, page.failure, page.current, page.page)
    return (yield from _as_list(state, page))


def series(
    state: ReplicatedState,
    origin: Origin,
    request: RangeRead,
    release: HistoryRelease | None = None,
) -> Series:
    """Each page is read when it is needed, at the revision of the first one. So it needs no other
    read index, even if this replica no longer leads.
    """
    wanted = _translated(request)
    view, counts = _view(origin, wanted), wanted.for_etcd
    after = request.after if type(request) is ListPages else None
    while True:
        page = yield from _read(state, view, wanted, counts=counts)
        _keep_history(release, state, origin, wanted, page)
        if _is_of_old_client(request):
            if (readable := _readable_part(page)) is None:
                yield old_clients.refusal(request.request)
                return
            page = readable
        total, keys, records = page.page
        limit = wanted.fetch.limit and wanted.fetch.limit - len(keys)
        size_bytes = page_bytes(keys, records)
        is_last = not 0 < len(keys) < total or limit == 0 or size_bytes >= wanted.size_bytes
        if not _is_of_old_client(request):
            yield page._replace(is_last=is_last)
        elif answer := (yield from _as_list(state, page)):
            yield ListPage(*answer, after, is_last)
        if is_last:
            return
        after, counts = keys[-1], False
        wanted = wanted._replace(
            fetch=wanted.fetch._replace(key=after + b"\0", limit=limit),
            revision=page.revision,
            entries=wanted.entries or 0,
            size_bytes=wanted.size_bytes - size_bytes,
        )


def _keep_history(
    release: HistoryRelease | None,
    state: ReplicatedState,
    origin: Origin,
    wanted: RangePages,
    page: RangePage,
) -> None:
    """`Compact` must not stop a list that has begun."""
    total, keys, _ = page.page
    # A range of etcd's API ends at its limit. Other lists use the limit for their pages.
    has_more = 0 < len(keys) < total and not (wanted.for_etcd and len(keys) == wanted.fetch.limit)
    if release is not None and (has_more or wanted.entries is not None):
        revisions = state.store.revisions
        index = page.revision
        if not page.has_indexes:
            index = revisions.continued(index) - revisions.offset
        reader = origin.process, wanted.fetch.end
        release.note_page(reader, index, is_first=wanted.entries is None, has_more=has_more)


def _is_of_old_client(request: RangeRead) -> bool:
    return not request.request & NEW_CLIENT and type(request) is not RangePages


def _readable_part(page: RangePage) -> RangePage | None:
    """The first keys that an old client can decode. None if it can't decode the first one."""
    total, keys, records = page.page
    count = old_clients.readable_count(keys, records)
    if keys and not count:
        return None
    return page._replace(page=Page(total, keys[:count], records[:count]))


def _translated(request: RangeRead) -> RangePages:
    match request:
        case RangePages():
            return request
        case RangeRequest():
            return RangePages(*request, for_etcd=True, size_bytes=0)
        case List() | ListPages():
            fetch = Range(*range_after(request.prefix, request.after), request.limit, False)
            # A new client may need another revision, which it could not name. It asks again.
            is_old_series = type(request) is ListPages and not request.request & NEW_CLIENT
            size_bytes = request[-1] if is_old_series else 0
            return RangePages(request.request, request.stale, fetch, 0, None, False, size_bytes)
        case _:
            assert_never(request)


def _view(origin: Origin, wanted: RangePages) -> View:
    return USER_KEYS if wanted.for_etcd else view_of(is_application=origin.is_application)


def _numbers(state: ReplicatedState, wanted: RangePages) -> tuple[int, int, int]:
    """The current revision, the wanted one, and by how much that is above its log index.

    Below the level `ONE_REVISION`, lists name log indexes. One that began then continues so, until
    the next advance: after a recovery, its index may be that of a lost entry.
    """
    store = state.store
    since, current = store.revisions.since, store.revision if wanted.for_etcd else state.revision
    revision = wanted.revision or current
    is_index = not since or (wanted.entries is not None and store.revisions.is_index(revision))
    return current, revision, 0 if is_index and not wanted.for_etcd else store.revisions.offset


def _read(
    state: ReplicatedState, view: View, wanted: RangePages, *, counts: bool
) -> Steps[RangePage]:
    store, fetch, page = state.store, wanted.fetch, _NO_PAGE
    revisions, (current, revision, offset) = store.revisions, _numbers(state, wanted)
    own = revisions.continued(revision) if wanted.for_etcd else revision
    has_indexes, index = offset != revisions.offset, own - offset
    failure = Failure.NONE
    if wanted.for_etcd and not store.counts_versions:
        failure = Failure.NOT_ENABLED
    elif revision > current:
        failure = Failure.FUTURE_REVISION
    elif (offset and own <= revisions.floor) or (
        wanted.entries is None and index + revisions.offset < revisions.compacted
    ):
        failure = Failure.COMPACTED
    else:
        if fetch.end and (fetch.limit is None or fetch.limit > state.page_keys):
            fetch = fetch._replace(limit=state.page_keys)
        place = Place(index, wanted.entries or 0)
        try:
            page = yield from read_page(store, fetch, place, view=view, counts=counts)
        except ChangesMissing:
            failure = Failure.COMPACTED
    fields = (wanted.request, failure, revision, current, fetch.key, page, has_indexes, True)
    return new_tuple(RangePage, fields)


def _as_list(state: ReplicatedState, page: RangePage) -> Steps[ListAnswer | None]:
    if page.failure:
        return None
    total, keys, records = page.page
    revision_of = index_of if page.has_indexes else state.store.revisions.of_record
    items = [
        new_tuple(Item, (key, record[head_bytes(record) :], revision_of(record)))
        for key, record in zip(keys, records, strict=True)
    ]
    yield work_of(len(items) // 2, sum(map(len, records)))
    return ListAnswer(page.request, page.revision, tuple(items), total > len(items))
