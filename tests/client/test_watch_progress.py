"""What a watch yields, and where it can be continued."""

from __future__ import annotations

import pytest

from raftudp.client.requests import ListKeys, ReadChanges
from raftudp.client.results import Change, Changes, Listing
from raftudp.client.watches.watch_progress import (
    STARTS_MAXIMUM,
    WAIT_MS,
    Position,
    WatchProgress,
    position_from,
)
from raftudp.consensus.vocabulary import Cluster
from raftudp.errors import ChangesLost, InvalidRequest
from raftudp.store.keys.changes import KeyChange
from raftudp.store.keys.items import Item

CLUSTER = Cluster(b"c" * 16, 3, b"e" * 16)
A, B = Item(b"a", b"1", 4), Item(b"b", b"2", 6)


def started(*items: Item, at: int = 9) -> WatchProgress:
    progress = WatchProgress(b"", None)
    assert progress.next_request(10) == ListKeys(b"")
    progress.receive(Listing(items, at, at, CLUSTER))
    return progress


def revision_of(progress: WatchProgress) -> int | None:
    return None if progress.position is None else position_from(progress.position).revision


def test_it_begins_with_the_contents() -> None:
    """The position exists when all of them were taken."""
    progress = started(A, B)
    assert progress.next_change() == Change(b"a", b"1", 4, more=True)
    assert progress.position is None
    assert progress.next_change() == Change(b"b", b"2", 6, more=False)
    assert revision_of(progress) == 9
    assert progress.next_change() is None


def test_empty_contents_have_a_position_at_once() -> None:
    """Nothing is yielded, and a watch can be continued from there."""
    assert revision_of(started()) == 9


def test_changes_between_pages_are_applied_to_the_contents() -> None:
    """So the contents are those of one revision, though they were read page by page."""
    progress = WatchProgress(b"", None)
    progress.next_request(10)
    progress.receive(Listing((A, B), 9, 5, CLUSTER))
    assert progress.next_change() is None
    assert progress.position is None, "another watch would continue without the contents"
    request = progress.next_request(10)
    assert isinstance(request, ReadChanges) and request.after == 5
    progress.receive(Changes((KeyChange(b"b", None, 6),), 7, more=True))
    assert progress.next_change() is None
    progress.receive(Changes((KeyChange(b"0", b"x", 8), KeyChange(b"a", b"y", 10)), 10, more=False))
    assert [progress.next_change(), progress.next_change()] == [
        Change(b"0", b"x", 8, more=True),
        Change(b"a", b"y", 10, more=False),
    ]
    assert revision_of(progress) == 10


def test_the_position_follows_what_was_taken() -> None:
    """Changes that were made at once are taken as a whole: the position moves after the last one.
    A quiet answer moves it too.
    """
    progress = started()
    changes = (KeyChange(b"a", b"1", 10), KeyChange(b"b", None, 10), KeyChange(b"c", b"", 12))
    progress.receive(Changes(changes, 20, more=False))
    taken = []
    while (change := progress.next_change()) is not None:
        taken.append((change.more, revision_of(progress)))
    assert taken == [(True, 9), (False, 10), (False, 20)]
    progress.receive(Changes((), 30, more=False))
    assert revision_of(progress) == 30


def test_a_quiet_watch_asks_less_often() -> None:
    """But a replica never waits for longer than half of the timeout."""
    progress = started()
    for _ in range(9):
        progress.receive(Changes((), 10, more=False))
    request, hasty = progress.next_request(10), progress.next_request(0.5)
    assert isinstance(request, ReadChanges) and isinstance(hasty, ReadChanges)
    assert (request.wait_ms, hasty.wait_ms) == (WAIT_MS, 250)


def test_another_watch_continues_at_a_position() -> None:
    """It requests the changes after it, in the same cluster and recovery epoch."""
    position = started().position
    request = WatchProgress(b"a", position).next_request(10)
    assert isinstance(request, ReadChanges)
    assert (request.prefix, request.cluster, request.after) == (b"a", CLUSTER, 9)


@pytest.mark.parametrize(
    "text", ["", "9", 9, "x" * 80, f"{Position(CLUSTER, 9)} ", str(Position(CLUSTER, 2**63))]
)
def test_an_invalid_position_is_refused(text: object) -> None:
    """A revision alone is not one: it means something else in another cluster."""
    with pytest.raises(InvalidRequest, match="`position` of an earlier watch"):
        WatchProgress(b"", text)  # type: ignore[arg-type]  # any type may be passed here


def test_lost_changes_end_the_watch() -> None:
    """Except while the contents are being read: then they are read again, a limited number of
    times.
    """
    error = ChangesLost("lost")
    with pytest.raises(ChangesLost):
        started().lose(error)
    progress = WatchProgress(b"", None)
    for _ in range(STARTS_MAXIMUM - 1):
        assert isinstance(progress.next_request(10), ListKeys)
        progress.receive(Listing((A,), 9, 5, CLUSTER))
        progress.lose(error)
    progress.next_request(10)
    with pytest.raises(ChangesLost):
        progress.lose(error)
