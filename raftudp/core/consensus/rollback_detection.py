"""Detects that a server's data directory was replaced by an older copy.

See raftudp/system/disk/README.md#old-copies-of-a-data-directory.

Each server remembers what it observed of the others while its process runs: the highest term, the
vote in that term, and the acknowledged part of the log. All of this was durable at the other server
before it sent the message.

A server that was restarted from disk asks the others. If one of them knows more than its own disk,
the disk was rolled back, and the server restarts empty. Until it has asked, it neither starts
elections nor votes.
"""

from raftudp.core.consensus.messages import RequestPreVoteResponse, RequestVote, RequestVoteResponse
from raftudp.core.consensus.quorum import quorum_size
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import NOTHING_SEEN, ObservedState, ServerId
from raftudp.limits import MEMBERS_MAXIMUM

WITHHOLD_ELECTION_TIMEOUTS = 10
"""The most election timeouts for which a restarted server withholds a requested vote, while too few
members have answered its check that its disk is not an old copy.
"""

# ---- the observing server


def observe(
    state: State,
    sender: ServerId,
    message: RequestVote | RequestVoteResponse | RequestPreVoteResponse,
) -> None:
    """Record the term and possibly the vote that a message shows."""
    if isinstance(message, RequestVote):
        record(state, sender, ObservedState(message.term, sender, 0))
    elif isinstance(message, RequestVoteResponse) and message.vote_granted:
        record(state, sender, ObservedState(message.term, state.identity, 0))
    else:
        record(state, sender, ObservedState(message.term, None, 0))


def record(state: State, member: ServerId, news: ObservedState) -> None:
    """Record the observed state of `member`, unless a higher term was observed before. Servers
    outside the membership are ignored, which keeps the table small.
    """
    if not state.membership.is_filled_by(member):
        return

    known = state.rollback.observed_states.get(member, NOTHING_SEEN)
    if news.term < known.term:
        return

    if news.term == known.term:
        news = ObservedState(
            news.term, known.voted_for or news.voted_for, max(known.match_index, news.match_index)
        )
    state.rollback.observed_states[member] = news

    if len(state.rollback.observed_states) > 2 * MEMBERS_MAXIMUM:
        state.rollback.observed_states = {
            server: seen
            for server, seen in state.rollback.observed_states.items()
            if state.membership.is_filled_by(server)
        }


def record_followers(state: State) -> None:
    """Record each follower's match index when this leader steps down, so that a later rollback of
    the follower's disk can be detected.
    """
    for follower, progress in state.as_leader.progress.items():
        if progress.match_index:
            seen = ObservedState(state.current_term, None, progress.match_index)
            record(state, follower, seen)


def observed_state(state: State, member: ServerId) -> ObservedState:
    """What this server has observed of a member."""
    if state.leadership is not None and member in state.leadership.progress:
        record_followers(state)
    return state.rollback.observed_states.get(member, NOTHING_SEEN)


# ---- the restarted server


def has_rolled_back(state: State, seen: ObservedState) -> bool:
    """Whether another server has observed a term, vote or acknowledged entry of this server
    (`seen`) that this server no longer has.

    This can't be true for a server that lost nothing, however late the answer arrives, because its
    state only grows. It is checked only after a restart from disk.
    """
    if not state.rollback.is_resumed:
        return False
    if seen.term != state.current_term:
        return seen.term > state.current_term
    # A follower can lose entries to a leader of a later term. So its log is compared only within
    # the same term, in which it never gets shorter than what it acknowledged.
    voted_otherwise = seen.voted_for not in (None, state.voted_for)
    return voted_otherwise or seen.match_index > state.log.last_index


def handle_answer(state: State, name: str, nonce: int) -> None:
    """Record that the member `name` has answered this server's rollback check, if `nonce`
    matches.
    """
    check = state.rollback.check
    # An answer to an earlier process of this server says nothing about the present disk.
    if check is not None and nonce == check.nonce:
        check.answered.add(name)


def record_vote_request(state: State, now_us: int) -> None:
    """Record that a vote was requested while this server withholds it."""
    check = state.rollback.check
    assert check is not None
    check.vote_requested_us = min(check.vote_requested_us, now_us)


def try_to_end_check(state: State, now_us: int) -> bool:
    """End the rollback check if it is complete. Returns whether no check is running now, so that
    this server may start elections and vote.

    It may once all other members have answered. If some are silent, the answers of a quorum are
    enough after an election timeout. This server counts towards that quorum, without which nobody
    can be elected anyway.

    But its membership may be outdated, and the members in it may be gone. So a requested vote is
    not withheld for ever.
    """
    check = state.rollback.check
    if check is None:
        return True

    membership = state.membership
    others = {other.name for other in state.others()}
    timeout_us = state.configuration.election_timeout_us_maximum
    answered = len({member.name for member in membership.members} & check.answered)
    if state.is_member:
        answered += 1

    if (
        others <= check.answered
        or (now_us >= check.began_us + timeout_us and answered >= quorum_size(membership))
        or now_us >= check.vote_requested_us + WITHHOLD_ELECTION_TIMEOUTS * timeout_us
    ):
        state.rollback.check = None
    return state.rollback.check is None
