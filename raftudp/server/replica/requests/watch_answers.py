"""Makes the answer to a watch from the history."""

from collections.abc import Callable
from typing import NamedTuple

from raftudp.core.store.keys.change_log import ChangesMissing
from raftudp.core.store.keys.changes import Loss, Place, change_of
from raftudp.core.store.keys.commands import Failure, StoredEvent
from raftudp.core.store.keys.event_reads import read_events
from raftudp.core.store.keys.intervals import Interval
from raftudp.core.store.keys.revisions import Revisions
from raftudp.core.store.keys.visibility import USER_KEYS, view_of
from raftudp.core.store.restores.kept_changes import KeptChanges
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import Stepwise, work_of
from raftudp.formats.encoding.changes import encode_page
from raftudp.formats.wire.client_messages import (
    EventsAnswer,
    Watch,
    WatchPage,
)
from raftudp.limits import WATCH_ANSWER_BYTES
from raftudp.server.replica.received import Origin

type ChangesAnswer = WatchPage | EventsAnswer


class Search(NamedTuple):
    """The parameters of a watch's search in the history of changes. Equal searches find the same
    changes.
    """

    intervals: tuple[Interval, ...]
    place: Place
    """The position in the history after which changes are wanted, with a log index instead of a
    revision."""
    with_previous: bool
    form: type[ChangesAnswer]
    revisions: Revisions
    kept: KeptChanges | None = None
    """The changes that were kept from the store that a restore has replaced, if these are to be
    searched. None to search the current store's history.
    """


class WatchResult(NamedTuple):
    """The result of a search."""

    answer: ChangesAnswer
    """The answer to send. The number of the request is not filled in yet."""
    quiet_until: int | None = None
    """The log index up to which the watched keys have not changed, if the watch may go on waiting.
    None if the answer must be sent now, for example because it has changes or a failure.
    """
    has_more: bool = False
    """Whether further changes did not fit into the answer."""


def index_after(request: Watch, revisions: Revisions) -> int:
    """Convert the revision after which a watch wants changes to a log index. If this replica is
    behind, a later call may give another result."""
    after = request.place.after
    if request.for_etcd:
        return revisions.continued(after) - revisions.offset
    return revisions.index_of(after)


def search_of(request: Watch, origin: Origin, revisions: Revisions, searched: int) -> Search:
    """Build the history search for a watch. The search skips the log up to index `searched`,
    where the watch is known to have no changes."""
    after = index_after(request, revisions)
    _, entries, key = request.place
    place = Place(searched) if searched > after else Place(after, entries, key)
    if request.for_etcd:
        intervals = USER_KEYS.of_range(request.key, request.end)
        return Search(tuple(intervals), place, request.with_previous, EventsAnswer, revisions)
    intervals = view_of(is_application=origin.is_application).of_range(request.key, request.end)
    return Search(tuple(intervals), place, with_previous=False, form=WatchPage, revisions=revisions)


def search_before_switch(
    machine: ReplicatedState, request: Watch, origin: Origin, searched: int
) -> Search | None:
    """Build a search in the changes that were kept from before the latest restore. Returns None
    if the watch is already past the restore, or can't continue across it."""
    kept = machine.kept_changes
    now = machine.store.revisions
    after = request.place.after
    if kept is None or now.continued(after) > now.before_advance:
        return None

    switch = kept.index + now.offset
    then = kept.store.revisions
    if now.before_advance + 1 != switch or after < then.before_advance:
        return None  # a recovery or another restore is in between
    if request.for_etcd and request.is_new and not searched:
        if after + 1 < then.compacted or now.compacted > switch:
            return None

    search = search_of(request, origin, then, searched)
    is_known = kept.store.history.begins_after <= search.place.after < kept.index
    return search._replace(kept=kept) if is_known and kept.covers(search.intervals) else None


def failure_of(machine: ReplicatedState, request: Watch, search: Search) -> WatchResult | None:
    """Return the failure for a watch of etcd's API that can't start at the requested revision,
    or None if there is no failure."""
    if not request.for_etcd or search.kept:
        return None

    place = request.place
    revisions = machine.store.revisions
    is_new = request.is_new and search.place.after == index_after(request, revisions)
    after = revisions.continued(place.after)
    if (is_new and after + 1 < revisions.compacted) or after < revisions.before_advance:
        first = revisions.compacted
        if first == revisions.before_advance + 1 == machine.history.begins_after + revisions.offset:
            first += 1  # callers resume here, and the switch of a restore has no events
        return WatchResult(EventsAnswer(0, Failure.COMPACTED, first, place, ()))
    return None


def find(machine: ReplicatedState, search: Search, asked: Place) -> Stepwise[WatchResult]:
    """Read the next changes of a search from the history. `asked` is the position that the client
    requested. Only an answer without changes depends on it.
    """
    intervals, place, with_previous, form, revisions, kept = search
    store = kept.store if kept else machine.store
    offset = machine.store.revisions.offset
    changed_at = store.changed_at
    current = machine.revision
    revision_of: Callable[[int], int] = revisions.of_index
    if form is EventsAnswer:
        current = machine.store.revision
        revision_of = revisions.offset.__add__

    first_known = revisions.first_known
    if place.after < first_known:
        return WatchResult(_lacking(form, Loss.DROPPED, revision_of(first_known)))

    try:
        events, reached = yield from read_events(
            store, intervals, place, with_previous=with_previous, bytes_maximum=WATCH_ANSWER_BYTES
        )
    except ChangesMissing as missing:
        if kept:
            return WatchResult(_lacking(form, Loss.RESTORED, kept.index + offset))
        begins_after = max(store.history.begins_after, missing.index)
        loss = _loss_of(machine, place, missing)
        return WatchResult(_lacking(form, loss, revision_of(begins_after)))

    has_more = reached.after < changed_at
    if has_more:
        end = reached._replace(after=revision_of(reached.after))
    elif kept:
        end = Place(kept.index + offset)
    else:
        end = Place(current) if events or current > asked.after else asked

    if revisions.offset:
        events = [
            StoredEvent(revision_of(index), key, record, previous)
            for index, key, record, previous in events
        ]
    quiet_until = None if events or kept else changed_at

    if form is EventsAnswer:
        answer = EventsAnswer(0, Failure.NONE, current, end, tuple(events))
        return WatchResult(answer, quiet_until, has_more)

    changes = list(map(change_of, events))
    data = encode_page(changes)
    yield work_of(len(changes), len(data))
    return WatchResult(WatchPage(0, Loss.NONE, current, end, data), quiet_until, has_more)


def _loss_of(machine: ReplicatedState, place: Place, missing: ChangesMissing) -> Loss:
    history = machine.history
    revisions = machine.store.revisions
    # A recovery advances the revisions too, but a watch from before it names another epoch.
    if revisions.before_advance and place.after + revisions.offset <= revisions.before_advance:
        return Loss.RESTORED
    if missing.index > history.begins_after:
        return Loss.DELETED_RANGE
    return Loss.DROPPED if history.changes.start else Loss.NOT_APPLIED


def _lacking(form: type[ChangesAnswer], loss: Loss, begins_after: int) -> ChangesAnswer:
    """Build the answer that tells a watch that the history has only the changes after revision
    `begins_after`."""
    if form is EventsAnswer:
        return EventsAnswer(0, Failure.FORGOTTEN, begins_after + 1, Place(0), ())
    return WatchPage(0, loss, begins_after, Place(0), b"")
