"""Elections: pre-votes and votes (paper, sections 5.2 and 5.4.1; dissertation, section 9.6).

This module has the rules: who gets a vote, and which answers count. The section "elections" of
`server` has the steps in their order, and `transitions` changes the roles.

A *ballot* is one attempt of a server to collect pre-votes or votes. Requests are repeated, in the
same ballot and term, to servers that have not answered. An answer counts once per server, only for
its pre-vote or term, and only if the sender is in the candidate's latest membership. An answer can
still count if it arrives after the election timeout.
"""

from raftudp.core.consensus.messages import (
    RequestPreVote,
    RequestPreVoteResponse,
    RequestVote,
    RequestVoteResponse,
)
from raftudp.core.consensus.quorum import is_quorum
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Role, ServerId


def request(state: State, now_us: int) -> tuple[RequestPreVote | RequestVote, list[ServerId]]:
    """Return the request of the current ballot, and the servers that have not answered it yet."""
    candidacy = state.as_candidate
    candidacy.resend_deadline_us = now_us + state.configuration.heartbeat_us
    silent = [other for other in state.others() if other not in candidacy.votes_answered]
    log = state.log
    if state.role is Role.PRE_CANDIDATE:
        # The term is only proposed. If it rose here, a server that is cut off would raise it at
        # each timeout, and would depose the leader when it comes back.
        term = state.current_term + 1
        return RequestPreVote(term, state.election.ballot, log.last_index, log.last_term), silent
    assert state.role is Role.CANDIDATE
    return RequestVote(state.current_term, log.last_index, log.last_term), silent


def would_vote(state: State, message: RequestPreVote, now_us: int) -> bool:
    """Whether this server grants the sender a pre-vote.

    It refuses if it has heard from a leader within the shortest election timeout. This prevents a
    disconnected or removed server from disturbing a working leader (dissertation, sections 4.2.3
    and 9.6). It also refuses while it is writing a vote to disk, because the election for that vote
    is still open, however slow the disk is.
    """
    return (
        message.term > state.current_term
        and state.role is not Role.LEADER
        and not _hears_leader(state, now_us)
        and not _is_voting(state)
        and state.log.is_up_to_date(message.last_log_index, message.last_log_term)
    )


def _hears_leader(state: State, now_us: int) -> bool:
    since_us = now_us - state.election.heard_from_leader_us
    return state.leader is not None and since_us < state.configuration.election_timeout_us_minimum


def is_handover(state: State, candidate: ServerId, message: RequestVote, now_us: int) -> bool:
    """Whether `candidate` seems to have started its election because of a leadership transfer. The
    result is used only for trace events.

    A RequestVote does not state its cause. But only a transfer starts an election without a
    pre-vote while the leader is still heard. Call this before the message's term is adopted.
    """
    if message.term != state.current_term + 1:
        return False
    if state.leadership is not None:
        transfer = state.leadership.transfer
        return transfer is not None and transfer.target == candidate
    asked_term, asked_us = state.election.asked_for_pre_vote
    since_us = now_us - state.configuration.election_timeout_us_maximum
    return _hears_leader(state, now_us) and (asked_term != message.term or asked_us < since_us)


def _is_voting(state: State) -> bool:
    return state.election.is_saving_vote and state.voted_for is not None


def may_grant(state: State, candidate: ServerId, message: RequestVote) -> bool:
    """Whether the candidate gets the vote (figure 2, "RequestVote RPC", receiver rules 1 and 2).

    A higher term must already be adopted.
    """
    return (
        message.term == state.current_term
        # A learner may vote: the candidate can have a later membership, in which this server is a
        # member and is needed for the quorum. The candidate decides whether the vote counts.
        and state.role in (Role.FOLLOWER, Role.LEARNER, Role.PRE_CANDIDATE)
        # The same candidate gets the vote again, because the first answer may be lost.
        and state.voted_for in (None, candidate)
        and state.log.is_up_to_date(message.last_log_index, message.last_log_term)
    )


def why_refused(state: State, candidate: ServerId, message: RequestPreVote | RequestVote) -> str:
    """The reason why `would_vote` or `may_grant` is false, for people."""
    is_vote = isinstance(message, RequestVote)
    if message.term < state.current_term or (not is_vote and message.term == state.current_term):
        return "its term is outdated"
    if not state.log.is_up_to_date(message.last_log_index, message.last_log_term):
        return "its log is older"

    if is_vote and state.voted_for not in (None, candidate):
        assert state.voted_for is not None
        return f"this server voted for {state.voted_for.name}"

    if state.role is Role.LEADER:
        return "this server is the leader"
    if state.leader is not None:
        return f"this server still hears the leader {state.leader.name}"
    if _is_voting(state):
        return "this server still writes its last vote to its disk"
    return "this server can't vote now"


def count_pre_vote(state: State, voter: ServerId, message: RequestPreVoteResponse) -> bool:
    """Count an answer to a pre-vote, and return whether a quorum would now vote for this server.
    The answer is ignored unless this server has been a pre-candidate ever since it sent the
    request.
    """
    if state.role is not Role.PRE_CANDIDATE:
        return False
    # All pre-votes of a server propose the same term, so only the ballot tells a late "yes" from
    # before the present leader was heard.
    if not state.as_candidate.first_ballot <= message.ballot <= state.election.ballot:
        return False
    if message.ballot < state.election.ballot and not message.vote_granted:
        return False  # the voter is asked again
    return _count(state, voter, message.vote_granted)


def is_late_vote(state: State, voter: ServerId, message: RequestVoteResponse) -> bool:
    """Whether `message` grants a new vote in the current term, after this server's election in that
    term has timed out.
    """
    candidacy = state.candidacy
    return (
        candidacy is not None
        and bool(candidacy.votes_of_term)
        and message.term == state.current_term
        and message.vote_granted
        and voter not in candidacy.votes_of_term
    )


def count_vote(state: State, voter: ServerId, message: RequestVoteResponse) -> bool:
    """Count the answer if it is for this term. Returns whether the election is won."""
    if state.role is not Role.CANDIDATE or message.term != state.current_term:
        return False
    return _count(state, voter, message.vote_granted)


def has_won(state: State) -> bool:
    """Whether the votes are a quorum of the latest membership."""
    return is_quorum(state.membership, state.as_candidate.votes_granted)


def _count(state: State, voter: ServerId, granted: bool) -> bool:
    # Name and instance must match. Otherwise B could vote for A, lose its data, and vote for C in
    # the same term under the same name.
    if not state.membership.is_filled_by(voter):
        return False
    candidacy = state.as_candidate
    candidacy.votes_answered.add(voter)
    if granted:
        candidacy.votes_granted.add(voter)
    return has_won(state)
