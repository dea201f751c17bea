"""What bounds a server: sizes, windows, and how much it takes; at the bound and one past."""

import pytest

from raftudp.core.consensus.inputs import LogCompacted
from raftudp.core.consensus.log import entry_bytes
from raftudp.core.consensus.outputs import Refusal
from raftudp.core.consensus.replication_messages import AppendEntries, EntryPiece
from raftudp.formats.wire.codec import encode_message
from raftudp.limits import (
    APPEND_ENTRIES_OVERHEAD_BYTES,
    BODY_BYTES_MINIMUM,
    COMMAND_BYTES_MAXIMUM,
    DATAGRAM_BYTES_LOOPBACK,
    ENTRY_OVERHEAD_BYTES,
    UNCOMMITTED_BYTES_MAXIMUM,
)
from raftudp.simulation.schedules.scripted_cluster import opened
from tests.core.consensus.leading import Leading


def test_a_large_command_is_committed_through_the_smallest_datagrams() -> None:
    """Every message fits, encoded, and the proposal names its entry."""
    cluster = opened()
    data = bytes(200_000)
    index = cluster.propose("a", data).proposals[0].index
    assert index == 4
    for sent in cluster.find_messages(kind=EntryPiece):
        assert len(encode_message(sent.message)) <= BODY_BYTES_MINIMUM
    cluster.settle()
    committed = cluster.machines["a"].committed
    assert b"".join(e.data for e in committed[3:] if isinstance(e.data, bytes)) == data


@pytest.mark.parametrize("body_bytes", [BODY_BYTES_MINIMUM, DATAGRAM_BYTES_LOOPBACK])
def test_a_message_carries_what_fits_and_not_one_entry_more(body_bytes: int) -> None:
    """Entries are packed up to the bound."""
    one = Leading(body_bytes=body_bytes)
    one.propose(*(bytes(10) for _ in range(6_000)))
    first = one.sent(AppendEntries, "b")[0]
    size = sum(entry_bytes(entry) for entry in first.entries)
    budget = body_bytes - APPEND_ENTRIES_OVERHEAD_BYTES
    assert budget - (10 + ENTRY_OVERHEAD_BYTES) < size <= budget
    assert len(encode_message(first)) <= body_bytes


def test_a_single_entry_of_exactly_the_budget_fits() -> None:
    """At the bound; with one byte less of a datagram, two entries take two messages."""
    entry_size = 100 + ENTRY_OVERHEAD_BYTES
    for spare, expected in ((0, [2]), (-1, [1, 1])):
        one = Leading(body_bytes=APPEND_ENTRIES_OVERHEAD_BYTES + 2 * entry_size + spare)
        one.propose(bytes(100), bytes(100))
        assert [len(message.entries) for message in one.sent(AppendEntries, "b")] == expected


def test_a_command_of_the_greatest_size_is_taken_and_one_byte_more_is_refused() -> None:
    """What is refused leaves no trace in the log."""
    one = Leading()
    before = one.state.log.last_index
    one.propose(bytes(COMMAND_BYTES_MAXIMUM + 1))
    assert one.last.proposals[0].refusal is Refusal.TOO_LARGE
    assert one.state.log.last_index == before
    one.propose(bytes(COMMAND_BYTES_MAXIMUM))
    assert one.last.proposals[0].refusal is None


def test_more_uncommitted_bytes_than_the_bound_are_refused_as_overload() -> None:
    """Exactly the bound is taken; what is committed makes room again."""
    one = Leading()
    one.state.as_leader.uncommitted_bytes = UNCOMMITTED_BYTES_MAXIMUM - 100
    one.propose(bytes(101))
    assert one.last.proposals[0].refusal is Refusal.OVERLOADED
    one.propose(bytes(100))
    assert one.last.proposals[0].refusal is None
    one.propose(b"x")
    assert one.last.proposals[0].refusal is Refusal.OVERLOADED


def test_committed_entries_no_longer_count_as_uncommitted_bytes() -> None:
    """The count returns to nothing, whatever kinds of entries there were."""
    one = Leading()
    one.propose(b"", b"x", bytes(5_000))
    assert one.state.as_leader.uncommitted_bytes > 5_000
    one.acknowledge("b", match_index=one.state.log.last_index - 3)
    one.acknowledge("c", match_index=one.state.log.last_index - 2)
    one.persist()
    one.acknowledge("b")
    assert one.state.as_leader.uncommitted_bytes == 0


def test_the_size_of_entries_counts_only_those_in_the_log() -> None:
    """A new leader adds it to its data, for the entries that it has not applied yet."""
    one = Leading()
    base = one.state.log.last_index
    one.propose(b"a", b"bb", b"ccc")
    one.replicate("bc")
    a, b, c = map(entry_bytes, one.appended)
    sizes = [one.server.log_bytes_after(base + applied) for applied in range(4)]
    assert sizes == [a + b + c, b + c, c, 0]
    one.give(LogCompacted(base + 1))
    assert one.server.log_bytes_after(0) == b + c
