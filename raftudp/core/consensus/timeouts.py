"""How the timeouts follow slow disks, long round trips and pauses of the process.

See raftudp/core/consensus/RAFT.md#timeouts-that-adapt. Nothing here affects safety.

A follower always waits for its leader as long as the settings say, because heartbeats wait neither
for a disk nor for an answer. So a dead leader is noticed equally fast, whatever was before.
"""

from typing import Final

from raftudp.core.consensus.quorum import quorum_value
from raftudp.core.consensus.state import NEVER, State
from raftudp.core.consensus.vocabulary import Role

BALLOTS_KEPT: Final = 32
SPREAD_ROUND_TRIPS: Final = 4
"""The range of the random extra wait before an election, in round trips. Servers split the vote if
they start within half a round trip.
"""
DOUBLINGS_MAXIMUM: Final = 4
SILENCE_REMEMBERED_US: Final = 60_000_000
SILENCE_US_MAXIMUM: Final = 12_000_000
"""The longest time that a leader waits for a quorum, unless the settings ask for more."""


# ---- servers without a leader


def note_ballot(state: State, now_us: int) -> None:
    """Record when the current pre-vote began."""
    state.timeouts.pre_votes[state.election.ballot] = (now_us, 0)
    if len(state.timeouts.pre_votes) > BALLOTS_KEPT:
        del state.timeouts.pre_votes[min(state.timeouts.pre_votes)]


def note_answer(state: State, ballot: int, now_us: int) -> None:
    """Record how long the first answer to a pre-vote took, even if a later pre-vote has begun."""
    began_us, rtt_us = state.timeouts.pre_votes.get(ballot, (0, 1))
    if not rtt_us:
        state.timeouts.pre_votes[ballot] = (began_us, now_us - began_us or 1)


def draw_extra_wait_us(state: State) -> int:
    """Draw the random time that a server without a leader waits in addition to its election
    timeout. The result is 0 on a fast network, until two elections in a row have failed.
    """
    configuration = state.configuration
    rtt_us = _pre_vote_rtt_us(state)
    if rtt_us < configuration.heartbeat_us:
        rtt_us = 0
    doublings = min(max(_failed_elections(state) - 1, 0), DOUBLINGS_MAXIMUM)
    backoff_us = configuration.election_timeout_us_maximum * (2**doublings - 1)
    spread_us = SPREAD_ROUND_TRIPS * rtt_us + backoff_us
    return rtt_us + state.random.randrange(spread_us) if spread_us else 0


def draw_wait_for_voters_us(state: State, now_us: int) -> int:
    """How much longer a candidate waits for votes, now that its own vote is durable."""
    # If its write was slow, the voters may need twice as long: a write can wait behind another
    # sync. Without this wait, the loser of an election would start the next one before the winner
    # has its votes.
    saving_us = now_us - state.as_candidate.voted_us
    if saving_us < state.configuration.heartbeat_us:
        return 0
    return 2 * saving_us + state.random.randrange(saving_us)


def _pre_vote_rtt_us(state: State) -> int:
    answered = [rtt_us for _, rtt_us in state.timeouts.pre_votes.values() if rtt_us]
    rtt_us = min(answered, default=0)
    # One slow answer may be to a repeated request, unless its pre-vote was over long before.
    is_certain = len(answered) > 1 or rtt_us > state.configuration.election_timeout_us_maximum
    return rtt_us if is_certain else 0


def _failed_elections(state: State) -> int:
    """Return the number of consecutive terms before the current one in which nothing was committed.
    Terms from before this process started don't count.

    The number does not grow while no majority is reachable, because a new term needs a successful
    pre-vote.
    """
    settled = max(state.timeouts.first_term, state.log.term_at(state.commit_index))
    return state.current_term - settled - 1


# ---- the leader


def track_quorum_silence(state: State, heard_us: int, now_us: int) -> bool:
    """Record that a quorum last answered at `heard_us`. Returns whether the silence since then is
    so long that the leader must step down (check quorum: dissertation, section 6.2).

    The usual limit is two election timeouts, because a sudden rise of the round-trip time looks
    like silence. After a recent long silence, the limit grows to twice the length of that silence,
    up to `SILENCE_US_MAXIMUM`.
    """
    leadership = state.as_leader
    silence_us = now_us - leadership.quorum_heard_us

    usual_us = 2 * state.configuration.election_timeout_us_maximum
    longest_us, ended_us = state.timeouts.longest_silence
    if now_us - ended_us > SILENCE_REMEMBERED_US:
        longest_us = 0
    limit_us = max(usual_us, min(2 * longest_us, SILENCE_US_MAXIMUM))

    has_ended = heard_us > leadership.quorum_heard_us
    leadership.quorum_heard_us = max(leadership.quorum_heard_us, heard_us)
    is_silent = now_us - leadership.quorum_heard_us > limit_us

    if (has_ended or is_silent) and silence_us >= longest_us:
        state.timeouts.longest_silence = (silence_us, now_us)
    return is_silent


# ---- all servers


def discount_pause(state: State, duration_us: int, now_us: int) -> None:
    """Postpone the timeouts by the time in which the process stood still."""
    # A pause is not the silence of others: their messages may wait in the socket, or they may have
    # stood still too.
    if state.election.deadline_us != NEVER:
        latest_us = max(state.election.deadline_us, now_us + state.election.timeout_us)
        state.election.deadline_us = min(state.election.deadline_us + duration_us, latest_us)
    state.election.heard_from_leader_us = min(
        state.election.heard_from_leader_us + duration_us, now_us
    )
    if (leadership := state.leadership) is not None:
        leadership.quorum_heard_us = min(leadership.quorum_heard_us + duration_us, now_us)

    # Otherwise an answer that has waited in the socket would look like a long round trip.
    pre_votes = state.timeouts.pre_votes
    for ballot, (began_us, rtt_us) in pre_votes.items():
        if not rtt_us:
            pre_votes[ballot] = (min(began_us + duration_us, now_us), 0)


def long_round_trip(state: State) -> tuple[int, int] | None:
    """Return the round-trip time and the shortest election timeout in microseconds, if the round
    trip exceeds two thirds of that timeout; otherwise None. Elections then take several attempts. A
    leader uses the round trip to its nearest quorum.
    """
    rtt_us = 0
    if state.role is Role.LEADER:
        negated = {peer: -each.network_rtt_us for peer, each in state.as_leader.progress.items()}
        rtt_us = -quorum_value(state.membership, negated, absent=0)
    elif state.leader is None:
        rtt_us = _pre_vote_rtt_us(state)
    timeout_us = state.configuration.election_timeout_us_minimum
    return (rtt_us, timeout_us) if 3 * rtt_us > 2 * timeout_us else None
