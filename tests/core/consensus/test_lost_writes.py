"""A leader lacks committed entries, as after a start on an old copy of a disk."""

import pytest

from raftudp.core.consensus.inputs import LogCompacted, SnapshotArrived
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.replication_messages import AppendEntries, EntryPiece, InstallSnapshot
from raftudp.core.consensus.trace import LOST_WRITES, Action
from tests.core.consensus.one_server import (
    OneServer,
    command,
    follower_of,
    head_of,
    identity,
    membership_entry,
)

TERM = 5
COMMITTED = 4


def follower(compacted: int = 0) -> OneServer:
    """Its log has the terms 1, 3, 3, 3 and 3. Only the last entry is not committed."""
    one = follower_of("b", term=3, terms=[3, 3, 3, 3])
    one.receive("b", AppendEntries(3, 2, 5, 3, COMMITTED, ()))
    if compacted:
        one.give(LogCompacted(compacted))
    assert (one.state.log.base.index, one.state.commit_index) == (compacted, COMMITTED)
    return one


def entries(previous: int, previous_term: int, *terms: int) -> AppendEntries:
    return AppendEntries(TERM, 1, previous, previous_term, 1, tuple(map(command, terms)))


def send_snapshot(one: OneServer, *terms: int) -> Outputs:
    head = head_of([membership_entry(1, "abc"), *map(command, terms)])
    one.receive("c", InstallSnapshot(TERM, 1, head.index, 1, 0, 1, b"data"))
    return one.give(SnapshotArrived(identity("c"), 1, head))


def assert_ended_with_its_log(one: OneServer) -> None:
    """The step must neither write nor acknowledge anything."""
    over = one.last.trace[-1]
    assert (over.action, over.detail) == (Action.OVER, LOST_WRITES)
    assert one.last == Outputs(instance_ended=True, trace=one.last.trace)
    assert (one.state.log.last_index, one.state.log.last_term) == (5, 3)


@pytest.mark.parametrize(
    ("compacted", "message"),
    [
        pytest.param(0, entries(1, 1, TERM), id="the first entry"),
        pytest.param(0, entries(1, 1, 3, 3, TERM), id="the last committed entry"),
        pytest.param(0, entries(4, TERM), id="the previous entry"),
        pytest.param(0, entries(3, 2), id="a lower term before the last committed entry"),
        pytest.param(0, entries(9, 2), id="an earlier term at a later index"),
        pytest.param(4, entries(4, TERM), id="the base as the previous entry"),
        pytest.param(4, entries(2, 3, 3, TERM, TERM), id="the base among the entries"),
        pytest.param(4, entries(4, 2), id="a lower term at the base as the previous entry"),
        pytest.param(4, entries(2, 2, 2, 2, TERM), id="a lower term at the base among the entries"),
        pytest.param(4, entries(1, 1, TERM), id="an entry before the base"),
        pytest.param(4, entries(2, TERM), id="a heartbeat before the base"),
    ],
)
def test_a_contradicted_entry_ends_the_instance(compacted: int, message: AppendEntries) -> None:
    one = follower(compacted)

    one.receive("c", message)

    assert_ended_with_its_log(one)


@pytest.mark.parametrize("compacted", [0, 3, 4])
def test_an_entry_in_pieces_ends_it_too(compacted: int) -> None:
    one = follower(compacted)
    first = EntryPiece(TERM, 1, 3, 3, 1, TERM, entry_bytes=4, piece_bytes=2, number=0, data=b"ab")

    one.receive("c", first, first._replace(number=1))

    assert_ended_with_its_log(one)


def test_a_snapshot_that_lacks_the_committed_term_ends_it() -> None:
    one = follower()

    send_snapshot(one, 2, 2, 2, 2, 2)

    assert_ended_with_its_log(one)


def test_the_entries_after_a_snapshot_of_a_committed_index_end_it() -> None:
    """The pieces name no term, so they are accepted."""
    one = follower()
    one.receive("c", InstallSnapshot(TERM, 1, 3, 1, 0, 1, b"data"))

    one.receive("c", entries(3, TERM))

    assert_ended_with_its_log(one)


@pytest.mark.parametrize("compacted", [0, 4])
@pytest.mark.parametrize(
    ("message", "last_term"),
    [
        (entries(4, 3, TERM), TERM),
        (entries(1, 1, 3, 3, 3, TERM), TERM),
        (entries(5, TERM), 3),
        (entries(9, 3), 3),
        (entries(1, 1), 3),
        (entries(1, 1, 3), 3),
        (entries(3, 3), 3),
    ],
)
def test_a_leader_with_all_committed_entries_is_followed(
    compacted: int, message: AppendEntries, last_term: int
) -> None:
    one = follower(compacted)

    one.receive("c", message)

    assert not one.last.instance_ended
    assert one.state.log.last_term == last_term


def test_a_leader_may_lack_the_term_of_uncommitted_entries() -> None:
    one = follower()
    one.receive("b", AppendEntries(4, 1, 5, 3, COMMITTED, (command(4),)))
    assert one.state.log.last_term == 4

    one.receive("c", entries(6, 3))

    assert not one.last.instance_ended


@pytest.mark.parametrize("term", [3, TERM])
def test_a_snapshot_with_all_committed_entries_is_installed(term: int) -> None:
    assert send_snapshot(follower(), 3, 3, 3, term, term).installed is not None


def test_a_deposed_leader_may_lack_committed_entries() -> None:
    one = follower()

    one.receive("c", AppendEntries(2, 1, 1, 1, 1, (command(2),)))

    assert not one.last.instance_ended
