"""What a follower keeps of AppendEntries that overtook their predecessors."""

from itertools import permutations

import pytest

from raftudp.core.consensus.reorder_buffer import ReorderBuffer
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.limits import ENTRY_OVERHEAD_BYTES, REORDER_BYTES_MAXIMUM
from tests.core.consensus.one_server import OneServer, command


def message(term: int, previous: int, size: int = 1, previous_term: int = 1) -> AppendEntries:
    return AppendEntries(term, 1, previous, previous_term, 1, (command(term, bytes(size)),))


@pytest.mark.parametrize("order", list(permutations(range(4))))
def test_append_entries_in_any_order_are_all_appended(order: tuple[int, ...]) -> None:
    """Each message once is enough, however they overtake one another."""
    one = OneServer()
    train = [message(2, index, previous_term=2 if index > 1 else 1) for index in range(1, 5)]
    for place in order:
        one.receive("b", train[place])
    assert one.terms() == [1, 2, 2, 2, 2]
    assert one.state.replication.reorder_buffer.size_bytes == 0


def test_buffered_entries_of_a_deposed_leader_are_never_appended() -> None:
    """A message kept from term 2 does not join the log of term 3."""
    one = OneServer()
    one.receive("b", message(2, 2, previous_term=2))
    one.receive("c", message(3, 1))
    assert one.terms() == [1, 3]
    one.receive("c", message(3, 2, previous_term=3))
    assert one.terms() == [1, 3, 3]


def test_the_buffer_holds_at_most_a_leaders_window() -> None:
    """At the bound a message is kept, past it none."""
    early = ReorderBuffer()
    room = REORDER_BYTES_MAXIMUM - ENTRY_OVERHEAD_BYTES
    early.keep(message(2, 5, room))
    early.keep(message(2, 9, 1))
    assert early.size_bytes == REORDER_BYTES_MAXIMUM
    assert early.pop(2, 9) is None
    assert early.pop(2, 5) == message(2, 5, room)
    early.keep(message(2, 5, room + 1))
    assert len(early) == 0


def test_heartbeats_are_not_kept() -> None:
    """A message without entries has nothing to wait for."""
    early = ReorderBuffer()
    early.keep(AppendEntries(2, 1, 5, 1, 1, ()))
    assert len(early) == 0


def test_buffered_entries_that_another_message_brought_are_dropped() -> None:
    """Messages that begin before the verified index no longer take up room."""
    early = ReorderBuffer()
    for place in (3, 5, 8):
        early.keep(message(2, place))
    early.drop_before(8)
    assert len(early) == 1
    assert early.pop(2, 8) == message(2, 8)
    assert early.size_bytes == 0
