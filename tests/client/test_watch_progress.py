"""What a watch yields, and where it can be continued."""

import pytest

from raftudp.client.keys.watches import Position, WatchProgress, new_watch
from raftudp.client.requests import WAIT_MS, ListKeys, ReadChanges, ReadRange
from raftudp.client.results import Change, Changes, Listing, RangeKeys
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.keys.changes import KeyChange
from raftudp.core.store.keys.commands import Failure
from raftudp.core.store.keys.items import Item, with_numbers
from raftudp.errors import ChangesLost, FutureRevision, InvalidRequest

CLUSTER = Cluster(b"c" * 16, 3, b"e" * 16)
A = Item(b"a", b"1", 4)
B = Item(b"b", b"2", 6)


def started(*items: Item, at: int = 9) -> WatchProgress:
    progress = WatchProgress(b"", None)
    assert progress.next_request(10) == ListKeys(b"", watch=progress.key)
    progress.receive(Listing(items, at, at, CLUSTER))
    return progress


def revision_of(progress: WatchProgress) -> int | None:
    assert progress.position in (None, (CLUSTER, progress.revision))
    return progress.position and progress.revision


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


def test_a_change_has_the_numbers_of_its_key() -> None:
    """It still unpacks into four."""
    progress = started(with_numbers(Item(b"a", b"1", 4), (2, 3, 77)))
    changes = (
        KeyChange(b"a", b"", 10, 2, 4, 0),
        KeyChange(b"a", None, 11),
        KeyChange(b"b", b"", 12, 12, 1),
    )
    progress.receive(Changes(changes, 20, more=False))
    taken = list(iter(progress.next_change, None))
    numbers = [(one.create_revision, one.version, one.lease) for one in taken]
    assert numbers == [(2, 3, 77), (2, 4, 0), (0, 0, 0), (12, 1, 0)]
    assert list(taken[0]) == [b"a", b"1", 4, False] and taken[0]._replace(more=True).lease == 77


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
    request = progress.next_request(10)
    hasty = progress.next_request(0.5)
    assert isinstance(request, ReadChanges) and isinstance(hasty, ReadChanges)
    assert (request.wait_ms, hasty.wait_ms) == (WAIT_MS, 250)


def test_another_watch_continues_at_a_position() -> None:
    """It requests the changes after it, in the same cluster and recovery epoch."""
    position = started().position
    request = new_watch(b"a", str(position)).next_request(10)
    assert isinstance(request, ReadChanges)
    assert (request.prefix, request.cluster, request.after) == (b"a", CLUSTER, 9)


@pytest.mark.parametrize(
    "after",
    ["", "9", -1, 2**63, True, 9.0, f"{Position(CLUSTER, 9)} ", str(Position(CLUSTER, 2**63))],
)
def test_an_invalid_start_is_refused(after: object) -> None:
    """It must be a position or a revision."""
    with pytest.raises(InvalidRequest, match="`position` of an earlier watch"):
        new_watch(b"", after)


def checking_revision() -> WatchProgress:
    """A watch after the revision 7, which waits for the answer to its start."""
    progress = new_watch(b"a", 7)
    assert isinstance(progress.next_request(10), ReadRange)
    assert (progress.position, progress.revision) == (None, 7)
    return progress


def test_a_watch_after_a_revision_has_no_contents() -> None:
    """The revision becomes a position of the cluster that has confirmed it."""
    progress = checking_revision()
    progress.receive(RangeKeys(Failure.NONE, 7, 9, (), 0, CLUSTER))
    assert (progress.position, progress.next_change()) == (Position(CLUSTER, 7), None)
    assert progress.next_request(10)[:3] == (b"a", CLUSTER, 7)


@pytest.mark.parametrize(
    ("failure", "error"),
    [(Failure.COMPACTED, ChangesLost), (Failure.FUTURE_REVISION, FutureRevision)],
)
def test_a_revision_that_is_not_of_this_epoch_is_refused(failure: Failure, error: type) -> None:
    """Also if the iteration is continued."""
    progress = checking_revision()
    for _ in range(2):
        with pytest.raises(error):
            progress.receive(RangeKeys(failure, 7, 9, (), 0))
    assert progress.position is None
