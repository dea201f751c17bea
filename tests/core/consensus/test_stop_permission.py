"""Permission to stop: which members may stop, and when.

See raftudp/core/consensus/MEMBERS.md#stopping-and-coming-back.
"""

import pytest

from raftudp.core.consensus.inputs import StopRequested, TransferRequested
from raftudp.core.consensus.messages import Leave, MayStop, Stopping
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.state import RELEASE_ELECTION_TIMEOUTS
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import ServerId
from tests.core.consensus.leading import (
    ELECTION_TIMEOUT_MS,
    HEARTBEAT_MS,
    Leading,
    asks,
    changes,
    vacating,
)
from tests.core.consensus.one_server import SECOND_C, OneServer, follower_of, identity


def permitting(names: str = "abc") -> Leading:
    """A leader that has permitted b to stop."""
    one = Leading(names)
    asks(one, "b")
    one.beat()
    assert asks(one, "b")
    return one


def stopping() -> OneServer:
    """A follower of b in term 2 that was told to stop."""
    one = follower_of("b")
    one.give(StopRequested())
    return one


# ---- the leader's side


def test_a_stop_needs_a_quorum_in_a_later_round() -> None:
    """Members that answered before the request may have failed since.

    The second request waits. See
    raftudp/core/consensus/SCHEDULES.md#vacate-on-a-graceful-departure.
    """
    one = Leading()
    one.beat()
    assert not asks(one, "b")
    one.beat()
    assert asks(one, "b")
    assert asks(one, "b"), "the answer may have been lost"
    one.beat()
    assert not asks(one, "c")


@pytest.mark.parametrize("who", [SECOND_C, identity("z")])
def test_only_members_get_permission(who: ServerId) -> None:
    """The leader knows nothing about others."""
    one = Leading()
    for _ in range(3):
        one.beat()
        one.receive(who, Stopping())
        assert one.sent(MayStop) == []


def test_no_member_stops_while_a_membership_is_uncommitted() -> None:
    """It may be rolled back, and the one before must keep its quorum as well."""
    one = vacating("abcde", is_answered=False)
    before = one.state.log.membership_index - 1
    for _ in range(3):
        assert not asks(one, "d")
        one.time_out()
        for name in "be":
            one.acknowledge(name, match_index=before)
    one.beat()
    assert not asks(one, "d"), "it is asked for the first time"
    one.beat()
    assert asks(one, "d")


def test_a_request_during_an_uncommitted_membership_rules_out_a_handover() -> None:
    """Otherwise two stopping servers could hand the leadership back and forth, and neither would
    lead long enough to commit that membership.
    """
    one = vacating("abcde", is_answered=False)
    assert not asks(one, "e")

    one.give(TransferRequested("t", None))

    assert one.state.as_leader.transfer.target.name == "d"


def test_members_that_failed_since_the_request_do_not_count() -> None:
    """Of five, b may stop, and e answered after d's request but failed before c came back.

    Only c and the leader would remain.
    """
    one = permitting("abcde")
    one.falls_silent("c")
    one.beats(700)
    assert not asks(one, "d")
    one.beat()
    one.falls_silent("e")
    one.beats(700)
    one.answering.add(identity("c"))
    one.beat()
    assert one.state.is_released(identity("b"))
    assert not asks(one, "d")


def test_a_member_that_does_not_stop_counts_again() -> None:
    """Otherwise a member that lost its data could not return, because the quorum would be too
    small.
    """
    one = permitting()
    released_us = one.now_us
    one.returns("c")
    one.until(Action.VACATE, duration_ms=RELEASE_ELECTION_TIMEOUTS * ELECTION_TIMEOUT_MS + 500)
    waited_ms = (one.now_us - released_us) // 1_000
    assert waited_ms > RELEASE_ELECTION_TIMEOUTS * ELECTION_TIMEOUT_MS, "it has ended long before"
    one.until(Action.FILL)
    assert changes(one) == ["a b -c", "a b c'2"]


def test_a_member_counts_again_after_its_restart() -> None:
    """The discovery message of its new process has a new number.

    After its answer, another member may stop.
    """
    one = permitting()
    one.falls_silent("b")
    one.beats(ELECTION_TIMEOUT_MS + 100)
    one.greet(identity("b"), one.state.membership_position, nonce=5)
    assert not asks(one, "c")
    one.beat()
    assert not asks(one, "c"), "b has not answered yet"
    one.answering.add(identity("b"))
    one.beat()
    assert asks(one, "c")


@pytest.mark.parametrize("nonce", [0, 5])
def test_leadership_can_go_to_a_member_that_restarted(nonce: int) -> None:
    """Otherwise the last leader to stop would wait for its timeout.

    A discovery message alone does not show a new process.
    """
    one = Leading()
    for name in "bc":
        asks(one, name)
        one.greet(identity(name), one.state.membership_position, nonce=nonce)
    one.give(TransferRequested("t", None))
    assert (one.answers["t"] is None) == (nonce != 0)


def test_a_restart_whose_discovery_message_is_lost_ends_the_request() -> None:
    """Leadership can go to that member again, and its next stop needs a new round."""
    one = permitting()
    one.beats(RELEASE_ELECTION_TIMEOUTS * ELECTION_TIMEOUT_MS + 500)
    assert not asks(one, "b")
    one.beat()
    assert asks(one, "b")
    one.beats(RELEASE_ELECTION_TIMEOUTS * ELECTION_TIMEOUT_MS + 500)
    asks(one, "c")
    one.give(TransferRequested("t", None))
    assert one.state.as_leader.transfer and one.state.as_leader.transfer.target == identity("b")


# ---- the side of who stops


def test_a_stopping_member_asks_at_every_heartbeat() -> None:
    """Until it has permission. If it is told to stop again, it does not ask more often."""
    one = stopping()
    assert one.sent(Stopping, "b") == [Stopping()]
    one.give(StopRequested())
    assert one.sent(Stopping) == []
    one.wait(HEARTBEAT_MS)
    assert one.sent(Stopping, "b") == [Stopping()]
    one.receive("b", MayStop(2))
    assert one.state.shutdown.may_stop
    one.wait(HEARTBEAT_MS)
    assert one.sent(Stopping) == []


def test_permission_counts_only_after_a_request() -> None:
    """An answer to an earlier instance is ignored."""
    one = follower_of("b")
    one.receive("b", MayStop(2))
    assert not one.state.shutdown.may_stop


@pytest.mark.parametrize(("sender", "term"), [("b", 2), ("b", 3), ("c", 2)])
def test_permission_of_an_earlier_leader_does_not_count(sender: str, term: int) -> None:
    """It gave permission, transferred leadership to c, and stopped.

    c does not know that this member may stop too.
    """
    one = stopping()
    one.receive("c", AppendEntries(3, 1, 1, 1, 1, ()))
    one.receive(sender, MayStop(term))
    assert not one.state.shutdown.may_stop
    one.receive("c", MayStop(3))
    assert one.state.shutdown.may_stop


def test_permission_ends_with_the_term() -> None:
    """Then the member asks again. Another leader may have permitted other members to stop."""
    one = stopping()
    one.receive("b", MayStop(2))
    one.receive("c", AppendEntries(3, 1, 1, 1, 1, ()))
    assert not one.state.shutdown.may_stop
    assert one.sent(Stopping, "c") == [Stopping()]


@pytest.mark.parametrize("leaves", [False, True])
def test_a_new_member_counts_only_when_it_knows_that_it_is_one(leaves: bool) -> None:
    """A learner ends without permission, perhaps just before the leader makes it a member."""
    one = vacating()
    (learner,) = one.proving

    def may_go() -> bool:
        if not leaves:
            return asks(one, "b")
        one.receive("b", Leave(one.state.log.membership_term, one.state.log.membership_index))
        one.beat()
        return Action.REMOVE in one.actions

    assert not may_go()
    one.until(Action.FILL, is_answered=False)
    one.ends(learner)
    one.answer_heartbeat()
    assert one.state.commit_index == one.state.log.membership_index
    assert not may_go()
    one.answering.add(learner)
    one.beat()
    assert may_go()
