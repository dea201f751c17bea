"""Timeouts follow slow disks, long round trips and pauses. Whole clusters are in
tests/simulation/schedules/slow_schedules.py.
"""

import pytest

from raftudp.core.consensus.inputs import ProcessPaused, VoteSaving
from raftudp.core.consensus.messages import (
    RequestPreVote,
    RequestPreVoteResponse,
    RequestVote,
    RequestVoteResponse,
)
from raftudp.core.consensus.replication_messages import AppendEntries, sign_of_life
from raftudp.core.consensus.vocabulary import Role
from tests.core.consensus.leading import Leading
from tests.core.consensus.one_server import OneServer, follower_of, identity


def wait_ms(one: OneServer) -> float:
    """The time until its election timeout."""
    return (one.state.election.deadline_us - one.now_us) / 1_000


def run_ms(one: OneServer, duration_ms: int) -> None:
    """Let its timers fire for this time. Nobody answers."""
    end_us = one.now_us + duration_ms * 1_000
    while one.server.next_deadline() <= end_us:
        one.time_out()
    one.now_us = end_us


def test_a_candidate_times_out_only_after_its_vote_is_durable() -> None:
    """Nor does it repeat a request that has not left yet. Then it waits for the voters' disks."""
    one = OneServer()
    one.campaign()
    one.give(VoteSaving(True))
    run_ms(one, 5_000)
    assert one.state.role is Role.CANDIDATE and not one.sent(RequestVote)
    one.give(VoteSaving(False))
    assert 10_300 <= wait_ms(one) <= 15_600


def test_a_voter_refuses_pre_votes_until_its_vote_is_durable() -> None:
    """Otherwise the next election would depose the winner of this one."""
    one = OneServer()
    one.receive("b", RequestVote(2, 1, 1))
    for is_in_progress in (True, False):
        one.give(VoteSaving(is_in_progress))
        one.receive("c", RequestPreVote(3, 1, 1, 1))
        assert one.sent(RequestPreVoteResponse)[0].vote_granted != is_in_progress


def test_a_vote_counts_after_the_timeout() -> None:
    """Together with the votes from before it."""
    one = OneServer("abcde")
    one.campaign()
    one.receive("b", RequestVoteResponse(2, True))
    one.pre_campaign()
    one.receive("b", RequestVoteResponse(2, True))
    assert one.state.role is Role.PRE_CANDIDATE
    one.receive("c", RequestVoteResponse(2, True))
    assert (one.status().role, one.state.current_term) == (Role.LEADER, 2)


@pytest.mark.parametrize("leader", ["a", "c"])
def test_a_late_vote_does_not_win_a_term_that_had_a_leader(leader: str) -> None:
    """Whether that was this server or another one."""
    one = OneServer()
    one.campaign()
    one.pre_campaign()
    if leader == "a":
        one.receive("c", RequestVoteResponse(2, True))
    else:
        one.receive("c", AppendEntries(2, 1, 1, 1, 1, ()))
    one.pre_campaign()
    one.receive("b", RequestVoteResponse(2, True))
    assert one.state.role is Role.PRE_CANDIDATE


def test_the_wait_grows_after_failed_elections_and_not_without_a_majority() -> None:
    """A follower's wait for its leader never grows."""
    one = OneServer()
    run_ms(one, 30_000)
    waits = []
    for _ in range(12):
        one.campaign()
        waits.append(wait_ms(one))
        one.receive("b", RequestVoteResponse(one.state.current_term, False))
    assert max(waits[:2]) <= 600 and 3_000 < max(waits) <= 9_600
    one.follow(term=one.state.current_term)
    assert wait_ms(one) <= 600


def test_the_wait_follows_the_round_trip_of_a_pre_vote() -> None:
    """The answer counts although later pre-votes have begun."""
    one = OneServer()
    one.pre_campaign()
    ballot = one.state.election.ballot
    run_ms(one, 1_000)
    one.receive("b", RequestPreVoteResponse(1, ballot, True))
    assert one.state.role is Role.CANDIDATE and 1_300 <= wait_ms(one) <= 5_600


def test_a_pause_is_not_part_of_the_round_trip_of_a_pre_vote() -> None:
    one = OneServer()
    one.pre_campaign()
    ballot = one.state.election.ballot
    one.now_us += 7_000_000
    one.give(ProcessPaused(7_000_000))
    one.receive("b", RequestPreVoteResponse(1, ballot, True))
    assert one.state.role is Role.CANDIDATE and wait_ms(one) <= 600


def test_a_pause_is_not_the_silence_of_the_leader() -> None:
    """The follower neither starts an election nor helps another one to."""
    one = follower_of("b")
    before_ms = wait_ms(one)
    one.now_us += 5_000_000
    one.give(ProcessPaused(5_000_000))
    assert wait_ms(one) == before_ms
    one.receive("c", RequestPreVote(3, 1, 1, 1))
    assert not one.sent(RequestPreVoteResponse)[0].vote_granted


def test_signs_of_life_keep_a_leader_and_commit_nothing() -> None:
    """They confirm reads, and the leader sends no entry again because of them."""
    one = Leading()
    one.propose(b"x")
    one.persist()
    for _ in range(60):
        one.time_out()
        assert not any(message.entries for message in one.sent(AppendEntries))
        one.receive("b", sign_of_life(one.answer()))
    assert one.state.role is Role.LEADER
    assert one.state.commit_index < one.state.log.last_index
    one.read("r")
    assert one.receive("b", sign_of_life(one.answer())).reads[0].refusal is None


def test_a_leader_waits_longer_after_a_long_silence_for_a_minute() -> None:
    """The round-trip time may rise again."""
    one = Leading()
    for silence_ms in (1_000, 1_900, 3_500):
        run_ms(one, silence_ms)
        assert one.state.role is Role.LEADER
        one.answer_heartbeat()
        one.beats(200)
    one.beats(61_000)
    run_ms(one, 1_300)
    assert one.status().role is not Role.LEADER


def test_one_late_answer_does_not_make_a_follower_seem_slow() -> None:
    """It may have been held somewhere, and its sender may be dead."""
    one = Leading()
    one.beat()
    late = one.answer()
    one.falls_silent("b")
    one.beats(3_000)
    one.receive("b", late)
    assert not one.state.is_answering(one.state.as_leader.progress[identity("b")], one.now_us)
