"""A follower that lost entries that it had acknowledged is evicted, and no other one.

See raftudp/core/consensus/README.md#how-a-server-returns.
"""

import pytest

from raftudp.core.consensus.messages import Evicted, RequestVoteResponse
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.trace import Action
from tests.core.consensus.leading import Leading
from tests.core.consensus.one_server import OneServer, follower_of, identity


def leading() -> OneServer:
    """The leader of term 2, with an entry at index 4 that b and c have acknowledged."""
    one = Leading()
    one.propose(b"x")
    one.replicate("bc")
    assert one.state.as_leader.progress[identity("b")].match_index == 4 == one.state.commit_index
    return one


@pytest.mark.parametrize("is_idle", [True, False])
def test_a_shortened_log_is_noticed_at_the_next_heartbeat(
    is_idle: bool,
) -> None:
    """Also if there are no new entries."""
    one = leading()
    if not is_idle:
        one.propose(b"y")
    one.time_out()
    (heartbeat,) = one.sent(AppendEntries, "b")
    one.receive("b", one.rejection(heartbeat.previous_log_index, 3))
    assert one.receivers() == [identity("b")]
    assert one.sent(Evicted) == [Evicted(2)]
    assert [(e.action, e.other) for e in one.last.trace] == [(Action.EVICT, identity("b"))]


def test_an_evicted_follower_does_not_count() -> None:
    """Neither for commitment nor for reads, whatever it answers. It is told again."""
    one = leading()
    one.time_out()
    one.receive("b", one.rejection(4, 3))
    one.propose(b"y")
    one.read("r")
    one.persist()
    one.acknowledge("b")
    assert one.sent(Evicted) == [Evicted(2)]
    assert one.state.commit_index == 4
    assert one.last.reads == []
    assert one.last.trace == [], "it is traced once"
    one.acknowledge("c")
    assert one.state.commit_index == 5


def test_an_old_refusal_evicts_no_follower() -> None:
    """A heartbeat arrived before the entry and was refused.

    The refusal arrives after the acknowledgement.
    """
    one = leading()
    one.propose(b"y")
    one.time_out()
    (heartbeat,) = one.sent(AppendEntries, "b")
    assert heartbeat.previous_log_index == 5
    one.acknowledge("b", match_index=5)
    one.receive("b", one.rejection(5, 4))
    assert one.sent(Evicted) == []
    assert one.sent(AppendEntries) == []


def test_a_refusal_with_all_acknowledged_entries_is_normal() -> None:
    """The entry after them was lost on its way."""
    one = leading()
    one.propose(b"y")
    one.time_out()
    one.receive("b", one.rejection(5, 4))
    assert one.sent(Evicted) == []
    assert [len(message.entries) for message in one.sent(AppendEntries, "b")] == [1]


def test_an_answer_to_an_earlier_leader_evicts_no_follower() -> None:
    """Acknowledgements of an earlier term don't count, because another leader received them."""
    one = leading()
    one.receive("c", RequestVoteResponse(3, False))
    one.win()
    one.receive("b", one.rejection(one.state.log.last_index - 1, 3))
    assert one.sent(Evicted) == []


@pytest.mark.parametrize(("term", "instance_ended"), [(1, False), (2, True), (3, True)])
def test_an_evicted_server_restarts_empty(term: int, instance_ended: bool) -> None:
    """If the message comes from the leader of the current term."""
    one = follower_of("b", term=2)
    assert one.receive("b", Evicted(term)).instance_ended == instance_ended
