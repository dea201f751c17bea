"""Planted bugs in the rules for slow disks, long round trips and pauses."""

from typing import Final

from raftudp.core.consensus import election, newcomers, timeouts, transitions
from raftudp.core.consensus.messages import RequestPreVoteResponse, RequestVoteResponse
from raftudp.core.consensus.progress import Progress
from raftudp.core.consensus.replication_messages import AppendEntriesResponse
from raftudp.core.consensus.role_state import Newcomer
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import ServerId
from raftudp.server.replica import write_barrier
from raftudp.server.replica.write_barrier import WriteBarrier
from raftudp.simulation.planted_bugs.planting import (
    SHORT,
    STUCK,
    Patch,
    also,
    bug,
    replaces,
)
from raftudp.simulation.settings import Fault
from tests.simulation.schedules import slow_schedules

_STEADY: Final = ["steady leader"]
_SLOW_SYNCS: Final = SHORT._replace(faults=(Fault.SLOW_SYNCS,))
_count_pre_vote = election.count_pre_vote
_recognise_leader = transitions.recognise_leader


@bug("no-sign-of-life", _STEADY, script=slow_schedules.syncs_become_slow)
@replaces(WriteBarrier, "_give_sign_of_life")
def _stay_silent(*_: object) -> None:
    """A follower sends nothing to its leader while its responses wait for a disk sync."""


@bug("sign-of-life-acknowledges", ["durability"], settings=_SLOW_SYNCS)
@replaces(write_barrier, "sign_of_life")
def _answer_at_once(answer: AppendEntriesResponse) -> AppendEntriesResponse:
    """A follower with a slow disk acknowledges entries before they are durable, to keep its leader
    from stepping down.
    """
    return answer


@bug("quorum-checked-too-soon", _STEADY, script=slow_schedules.round_trips_become_long)
@replaces(timeouts, "track_quorum_silence")
def _wait_for_one_timeout(state: State, heard_us: int, now_us: int) -> bool:
    """A leader steps down after one election timeout, however far away its followers are."""
    return now_us - heard_us > state.configuration.election_timeout_us_maximum


@bug("own-pause-taken-for-silence", _STEADY, script=slow_schedules.machine_stands_still)
@replaces(timeouts, "discount_pause")
def _count_the_pause(*_: object) -> None:
    """A server counts the time of its own pause as silence of the other servers."""


@bug("timer-runs-while-vote-is-saved", [STUCK], script=slow_schedules.election_with_slow_syncs)
@also(Patch(election, "is_late_vote", lambda *_: False))
@replaces(transitions, "note_vote_saving")
def _ignore_the_disk(*_: object) -> None:
    """A candidate's election timer runs while its vote is being saved, so the election times out
    before the vote requests are sent.
    """


@bug("late-vote-ignored", [STUCK], script=slow_schedules.election_with_slow_voters)
@replaces(election, "is_late_vote")
def _never_late(state: State, voter: ServerId, message: RequestVoteResponse) -> bool:
    """A candidate with a fast disk gives up before voters with slow disks have answered."""
    return False


@bug("late-pre-vote-ignored", [STUCK], script=slow_schedules.election_with_long_round_trips)
@also(Patch(timeouts, "draw_extra_wait_us", lambda _: 0))
@replaces(election, "count_pre_vote")
def _count_only_the_latest(state: State, voter: ServerId, message: RequestPreVoteResponse) -> bool:
    """A server counts only the responses to its latest pre-vote round, so responses that take
    longer than the configured election timeout never count.
    """
    return message.ballot == state.election.ballot and _count_pre_vote(state, voter, message)


@bug("timeout-stays-long", [STUCK], script=slow_schedules.election_after_a_slow_period)
@replaces(transitions, "recognise_leader")
def _keep_the_long_timeout(state: State, leader: ServerId, now_us: int) -> None:
    """A follower waits for its leader as long as it waited in the last, slow election."""
    rtt_us = timeouts._pre_vote_rtt_us(state)
    _recognise_leader(state, leader, now_us)
    state.election.timeout_us += timeouts.SPREAD_ROUND_TRIPS * rtt_us


@bug("delay-not-allowed-for", [STUCK], script=slow_schedules.round_trips_become_long)
@replaces(Progress, "answered_after")
def _expect_quick_answers(*_: object) -> None:
    """A leader makes no allowance for its followers' response times, so it treats a follower that
    needs more than an election timeout to answer as unavailable.
    """


@bug("challenge-replaced-too-soon", [STUCK], script=slow_schedules.round_trips_become_long)
@replaces(newcomers, "_is_challenge_outdated")
def _always_outdated(newcomer: Newcomer) -> bool:
    """A leader sends a joining server a new challenge before the answer to the previous challenge
    can arrive.
    """
    return True
