"""Leadership transfer, by sentences of the dissertation (3.10)."""

import pytest

from raftudp.core.consensus.inputs import (
    Input,
    LeaveRequested,
    ReadRequested,
    StopRequested,
    TransferRequested,
)
from raftudp.core.consensus.messages import Leave, RequestPreVote, RequestVote, TimeoutNow
from raftudp.core.consensus.outputs import Outputs, Refusal
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.trace import HANDOVER, Action
from raftudp.core.consensus.vocabulary import Role
from raftudp.simulation.schedules.scripted_cluster import opened
from tests.core.consensus.leading import HEARTBEAT_MS, Leading
from tests.core.consensus.one_server import OneServer, follower_of, identity


def transfer(one: OneServer, target: str | None) -> Outputs:
    """Ask the server to transfer leadership."""
    return one.give(TransferRequested("t", target))


def transferring() -> OneServer:
    """A leader that was just asked to transfer leadership to b."""
    one = Leading()
    transfer(one, "b")
    return one


def test_a_target_with_the_whole_log_campaigns_at_once() -> None:
    """3.10, step 3."""
    one = transferring()
    assert one.last.proposals[0].refusal is None
    assert one.sent(TimeoutNow, "b") == [TimeoutNow(2)]
    assert one.sent(TimeoutNow, "c") == []


@pytest.mark.parametrize(("has_pre_vote", "detail"), [(False, HANDOVER), (True, "")])
def test_a_voter_recognises_a_handover(has_pre_vote: bool, detail: str) -> None:
    """A voter that was paused may read the leader's last heartbeat just before an election."""
    one = follower_of("b")
    log = one.state.log
    if has_pre_vote:
        one.receive("c", RequestPreVote(3, 1, log.last_index, log.last_term))
    one.receive("c", RequestVote(3, log.last_index, log.last_term))
    assert [e.detail for e in one.last.trace if e.action is Action.GRANT_VOTE] == [detail]


def test_the_leader_waits_until_the_target_has_the_whole_log() -> None:
    """3.10, step 2."""
    one = Leading()
    one.propose(b"x", b"y")
    transfer(one, "b")
    assert one.sent(TimeoutNow) == []
    one.acknowledge("b", match_index=one.state.log.last_index - 1)
    assert one.sent(TimeoutNow) == []
    one.acknowledge("c")
    assert one.sent(TimeoutNow) == []
    one.acknowledge("b")
    assert one.sent(TimeoutNow, "b") == [TimeoutNow(2)]


def test_timeout_now_is_sent_again_at_each_heartbeat() -> None:
    """It may be lost."""
    one = transferring()
    one.time_out()
    assert one.sent(TimeoutNow, "b") == [TimeoutNow(2)]


def test_the_leader_accepts_no_commands_during_a_transfer() -> None:
    """3.10, step 1: otherwise the target might never catch up. Reads continue."""
    one = transferring()
    one.propose(b"x")
    assert one.last.proposals[0].refusal is Refusal.TRANSFERRING
    assert one.status().is_transferring
    one.give(ReadRequested("r"))
    one.acknowledge("c")
    assert one.last.reads[0].refusal is None


@pytest.mark.parametrize(
    ("target", "refusal"), [("b", None), (None, None), ("c", Refusal.TRANSFERRING)]
)
def test_a_second_request_does_not_change_a_transfer(
    target: str | None, refusal: Refusal | None
) -> None:
    """Neither its target, nor the time at which the leader accepts commands again."""
    one = transferring()
    one.wait(300)
    one.replicate("bc")
    assert transfer(one, target).proposals[0].refusal is refusal
    one.wait(299)
    assert one.receivers(TimeoutNow) == [identity("b")]
    one.wait(1)
    assert one.propose(b"x").proposals[0].refusal is None


def test_the_leader_gives_up_after_an_election_timeout() -> None:
    """3.10: the target may have failed, and clients wait. No TimeoutNow is sent afterwards."""
    one = transferring()
    began_us = one.now_us
    while one.status().is_transferring:
        assert one.now_us < began_us + 600_000
        one.time_out()
        one.acknowledge("c")
    assert one.now_us == began_us + 600_000
    assert one.state.role is Role.LEADER
    one.propose(b"x")
    assert one.last.proposals[0].refusal is None
    one.time_out()
    assert one.sent(TimeoutNow) == []


def test_the_target_campaigns_without_a_pre_vote() -> None:
    """3.10: servers that hear the leader would refuse it."""
    one = follower_of("b", term=2)
    one.receive("b", TimeoutNow(2))
    assert (one.state.role, one.state.current_term) == (Role.CANDIDATE, 3)
    assert one.sent(RequestPreVote) == []
    assert one.sent(RequestVote, "b") == [RequestVote(3, 1, 1)]


def test_a_late_or_doubled_timeout_now_starts_one_campaign() -> None:
    """One of an earlier term starts none."""
    one = follower_of("b", term=2)
    one.receive("b", TimeoutNow(2), TimeoutNow(2))
    assert one.state.current_term == 3
    one.receive("c", AppendEntries(3, 1, 1, 1, 1, ()))
    one.receive("b", TimeoutNow(2))
    assert (one.state.role, one.state.current_term) == (Role.FOLLOWER, 3)


def test_leadership_moves_at_once_and_nothing_is_lost() -> None:
    """No election timeout passes."""
    cluster = opened()
    cluster.propose("a", "before")
    cluster.step("a", TransferRequested("t", "c"))
    cluster.settle()
    assert cluster.role("c") is Role.LEADER
    assert cluster.status("a").term == 3
    cluster.propose("c", "after")
    cluster.settle()
    assert cluster.commands("c") == [b"before", b"after"]


def test_by_default_the_follower_with_the_most_complete_log_is_chosen() -> None:
    """It is the fastest to take over. Silent followers are left out."""
    one = Leading("abcd")
    one.propose(b"x")
    one.acknowledge("c")
    transfer(one, None)
    assert one.sent(TimeoutNow, "c") == [TimeoutNow(2)]


def test_a_follower_that_leaves_is_not_chosen() -> None:
    """It would hand the leadership on at once. Here d is down, so c is not removed."""
    one = Leading("abcd")
    one.falls_silent("d")
    one.beats(1_000)
    one.receive("c", Leave(1, 1))

    transfer(one, None)

    assert one.state.as_leader.transfer.target.name == "b"


@pytest.mark.parametrize("ending", [StopRequested(), LeaveRequested()])
def test_a_new_leader_that_ends_first_learns_who_else_does(ending: Input) -> None:
    one = Leading()
    one.give(ending)
    one.beats(HEARTBEAT_MS)
    transfer(one, None)
    assert one.answers["t"] is Refusal.NO_TARGET

    one.beats(HEARTBEAT_MS)
    transfer(one, None)
    assert one.answers["t"] is None


def test_without_recent_answers_there_is_no_target() -> None:
    """Neither for an unknown name, nor for the leader's own."""
    one = OneServer()
    one.win()
    for target in (None, "z", "a"):
        transfer(one, target)
        assert one.last.proposals[0].refusal is Refusal.NO_TARGET
    assert not one.status().is_transferring


def test_a_silent_target_is_refused() -> None:
    """Otherwise no client could write until the transfer is given up."""
    one = Leading()
    for _ in range(14):
        one.time_out()
        one.acknowledge("c")
    transfer(one, "b")
    assert one.last.proposals[0].refusal is Refusal.NO_TARGET
    transfer(one, "c")
    assert one.last.proposals[0].refusal is None


def test_only_a_leader_can_transfer_leadership() -> None:
    """A follower has none."""
    one = OneServer()
    transfer(one, "b")
    assert one.last.proposals[0].refusal is Refusal.NOT_LEADER


def test_a_new_term_ends_a_transfer() -> None:
    """The old leader continues without it."""
    one = transferring()
    one.receive("c", RequestVote(9, 99, 9))
    one.lead()
    assert not one.status().is_transferring
    one.propose(b"x")
    assert one.last.proposals[0].refusal is None


def test_transfers_are_traced() -> None:
    """Their start, and if they are given up."""
    one = transferring()
    assert [(e.action, e.other) for e in one.last.trace] == [(Action.TRANSFER, identity("b"))]
    one.wait(600)
    assert Action.TRANSFER_ENDED in {event.action for event in one.last.trace}
