"""Makes the answer to a watch from the history. All kinds of requests become one search.

The kinds differ in the keys that they see, in their numbers below the feature level `ONE_REVISION`,
and in the form of the answer.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple, TypeAlias

from raftudp.compat.limits import MESSAGE_BYTES_OLD
from raftudp.encoding.changes import encode_changes, encode_page
from raftudp.limits import WATCH_ANSWER_BYTES
from raftudp.replica.old_clients import can_read
from raftudp.replica.received import Origin
from raftudp.replica.response_batcher import ANSWER_OVERHEAD_BYTES
from raftudp.store.keys.change_log import ChangesMissing
from raftudp.store.keys.changes import Loss, Place, change_of
from raftudp.store.keys.commands import Failure, StoredEvent
from raftudp.store.keys.event_reads import read_events, read_revisions
from raftudp.store.keys.intervals import Interval
from raftudp.store.keys.revisions import Revisions
from raftudp.store.keys.visibility import USER_KEYS, view_of
from raftudp.store.state_machine import ReplicatedState
from raftudp.store.work import Steps, work_of
from raftudp.wire.client_messages import (
    NEW_CLIENT,
    ChangesRequest,
    EventsAnswer,
    EventsRequest,
    WatchAnswer,
    WatchPage,
    WatchRequest,
)

ChangesAnswer: TypeAlias = WatchPage | WatchAnswer | EventsAnswer


class Search(NamedTuple):
    """What a request asks of the history. Equal searches find the same changes."""

    intervals: tuple[Interval, ...]
    place: Place
    """With a log index."""
    with_previous: bool
    form: type[ChangesAnswer]
    revisions: Revisions
    is_for_old_client: bool


class Found(NamedTuple):
    """The result of a search."""

    answer: ChangesAnswer
    """Without the number of the request."""
    quiet_until: int | None = None
    """If the answer has no news: the log index up to which there are none."""
    has_more: bool = False
    """Whether further changes did not fit into it."""


def place_of(request: ChangesRequest) -> Place:
    """The client has all changes up to here."""
    return Place(request.after) if isinstance(request, WatchRequest) else request.place


def index_after(request: ChangesRequest, revisions: Revisions) -> int:
    """The log index of that place. If this replica is behind, it may still change."""
    after = place_of(request).after
    is_etcd = isinstance(request, EventsRequest)
    return revisions.continued(after) - revisions.offset if is_etcd else revisions.index_of(after)


def search_of(
    request: ChangesRequest, origin: Origin, revisions: Revisions, searched: int
) -> Search:
    """The search for a request that has no changes up to the log index `searched`."""
    after, (_, entries, key) = index_after(request, revisions), place_of(request)
    place = Place(searched) if searched > after else Place(after, entries, key)
    is_old = isinstance(request, WatchRequest | EventsRequest) and not request.request & NEW_CLIENT
    if isinstance(request, EventsRequest):
        intervals = USER_KEYS.of_range(request.key, request.end)
        return Search(
            tuple(intervals), place, request.with_previous, EventsAnswer, revisions, is_old
        )
    intervals = view_of(is_application=origin.is_application).of_prefix(request.prefix)
    form = WatchAnswer if is_old else WatchPage
    return Search(tuple(intervals), place, False, form, revisions, is_old)


def failure_of(machine: ReplicatedState, request: ChangesRequest, search: Search) -> Found | None:
    """The answer to a watch of etcd's API that can't start at its place."""
    if not isinstance(request, EventsRequest):
        return None
    place, revisions = request.place, machine.store.revisions
    if not machine.store.counts_versions:
        return Found(EventsAnswer(0, Failure.NOT_ENABLED, 0, place, ()))
    is_new = request.is_new and search.place.after == index_after(request, revisions)
    after = revisions.continued(place.after)
    if (is_new and after + 1 < revisions.compacted) or after < revisions.floor:
        return Found(EventsAnswer(0, Failure.COMPACTED, revisions.compacted, place, ()))
    return None


def find(machine: ReplicatedState, search: Search, asked: Place) -> Steps[Found]:
    """The next changes. `asked` is the place in the request. Only an answer without news depends
    on it.
    """
    store, (intervals, place, with_previous, form, revisions, is_old) = machine.store, search
    changed_at, current = store.changed_at, machine.revision
    revision_of: Callable[[int], int] = revisions.of_index
    if form is EventsAnswer:
        current, revision_of = store.revision, revisions.offset.__add__
    if place.after < (known := revisions.first_known):
        return Found(_lacking(form, Loss.DROPPED, revision_of(known)))
    try:
        if form is WatchAnswer:
            events, reached = yield from read_revisions(store, intervals, place, WATCH_ANSWER_BYTES)
        else:
            events, reached = yield from read_events(
                store,
                intervals,
                place,
                with_previous=with_previous,
                bytes_maximum=WATCH_ANSWER_BYTES,
            )
    except ChangesMissing as missing:
        begins_after = max(store.history.begins_after, missing.index)
        return Found(_lacking(form, _loss_of(machine, missing), revision_of(begins_after)))
    if has_more := reached.after < changed_at:
        end = reached._replace(after=revision_of(reached.after))
    else:
        end = Place(current) if events or current > asked.after else asked
    if revisions.offset:
        events = [StoredEvent(revision_of(event[0]), *event[1:]) for event in events]
    if is_old and (large := _last_too_large(events)):  # it would ask again after a refusal
        return Found(_lacking(form, Loss.DROPPED, large))
    quiet_until = None if events else changed_at
    if form is EventsAnswer:
        return Found(
            EventsAnswer(0, Failure.NONE, current, end, tuple(events)), quiet_until, has_more
        )
    changes = list(map(change_of, events))
    data = (encode_page if form is WatchPage else encode_changes)(changes) if changes else b""
    yield work_of(len(changes), len(data))
    if form is WatchPage:
        return Found(WatchPage(0, Loss.NONE, current, end, data), quiet_until, has_more)
    if len(data) > MESSAGE_BYTES_OLD - ANSWER_OVERHEAD_BYTES:  # one deletion of long keys
        return Found(_lacking(form, Loss.DELETED_RANGE, changes[0].revision))
    return Found(WatchAnswer(0, 0, end.after, end.after < current, data), quiet_until, has_more)


def _last_too_large(events: list[StoredEvent]) -> int:
    """The revision of the last event that an old client can't decode; 0 if there is none."""
    for revision, key, record, previous in reversed(events):
        if not (can_read(key, record) and can_read(key, previous)):
            return revision
    return 0


def _loss_of(machine: ReplicatedState, missing: ChangesMissing) -> Loss:
    history = machine.history
    if missing.index > history.begins_after:
        return Loss.DELETED_RANGE
    return Loss.DROPPED if history.changes.start else Loss.NOT_APPLIED


def _lacking(form: type[ChangesAnswer], loss: Loss, begins_after: int) -> ChangesAnswer:
    """The answer of a replica that has only the changes after a revision."""
    if form is EventsAnswer:
        return EventsAnswer(0, Failure.FORGOTTEN, begins_after + 1, Place(0), ())
    if form is WatchPage:
        return WatchPage(0, loss, begins_after, Place(0), b"")
    return WatchAnswer(0, begins_after, 0, True, b"")
