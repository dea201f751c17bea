"""Tells whether the round trip between servers is too long for the election timeout.

An election takes two round trips, and each must end within the timeout. This is only reported: it
changes nothing in the protocol.
"""

from __future__ import annotations

from typing import Final

from raftudp.consensus.quorum import quorum_value
from raftudp.consensus.state import State
from raftudp.consensus.vocabulary import Role

BALLOTS_KEPT: Final = 8


def note_ballot(state: State, now_us: int) -> None:
    """A pre-vote begins."""
    state.pre_votes[state.ballot] = (now_us, 0)
    if len(state.pre_votes) > BALLOTS_KEPT:
        del state.pre_votes[min(state.pre_votes)]


def note_answer(state: State, ballot: int, now_us: int) -> None:
    """A pre-vote was answered, possibly too late."""
    began_us, rtt_us = state.pre_votes.get(ballot, (0, 1))
    if not rtt_us:
        state.pre_votes[ballot] = (began_us, now_us - began_us or 1)


def too_long(state: State) -> tuple[int, int] | None:
    """The round trip and the shortest election timeout, if the first is more than two thirds of the
    second. For a leader it is the round trip to the nearest quorum.
    """
    rtt_us = 0
    if state.role is Role.LEADER:
        negated = {peer: -each.path.idle_rtt_us for peer, each in state.progress.items()}
        rtt_us = -quorum_value(state.membership, negated, absent=0)
    elif state.leader is None:
        # One slow answer may be due to a lost datagram, or to a server that has just started.
        answered = [rtt_us for _, rtt_us in state.pre_votes.values() if rtt_us]
        rtt_us = min(answered) if len(answered) > 1 else 0
    timeout_us = state.configuration.election_timeout_us_minimum
    return (rtt_us, timeout_us) if 3 * rtt_us > 2 * timeout_us else None
