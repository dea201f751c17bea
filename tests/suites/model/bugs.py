"""Planted bugs for rules of the model. The simulator has none for them, or none inside the core."""

from raftudp.core.consensus import election, quorum, replication, transitions
from raftudp.core.consensus.log import Log
from raftudp.core.consensus.messages import Message
from raftudp.core.consensus.recovered import RecoveredState
from raftudp.core.consensus.replication_messages import AppendEntriesResponse, acceptance
from raftudp.core.consensus.role_state import Leadership
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import HardState, Index, Term
from raftudp.simulation.planted_bugs.planting import bug, replaces
from tests.simulation.planted_bugs.patches import rewriting

_resume = transitions.resume
_advance_commit_index = replication.advance_commit_index


@bug("vote-lost-in-restart", ["one vote"])
@replaces(transitions, "resume")
def _resume_without_vote(state: State, recovered: RecoveredState, now_us: int) -> None:
    """A restarted server has its term, but not its vote."""
    hard_state = recovered.hard_state._replace(voted_for=None)
    _resume(state, recovered._replace(hard_state=hard_state), now_us)


@bug("term-lost-in-restart", ["one vote"])
@replaces(transitions, "resume")
def _resume_without_term(state: State, recovered: RecoveredState, now_us: int) -> None:
    """A restarted server has only the term of its last entry."""
    term = recovered.entries[-1].term
    if term != recovered.hard_state.current_term:
        recovered = recovered._replace(hard_state=HardState(term, None))
    _resume(state, recovered, now_us)


@bug("longer-log-beats-later-term", ["leader completeness"])
@replaces(Log, "is_up_to_date")
def _length_before_term(log: Log, last_index: Index, last_term: Term) -> bool:
    """The longer log wins. The last terms only decide between logs of equal length."""
    return (last_index, last_term) >= (log.last_index, log.last_term)


@bug("acknowledgement-of-older-term-counted", ["commitment"])
@rewriting
def _older_acknowledgement(state: State, message: Message) -> Message:
    """A leader counts an acknowledgement that it was sent when it led an earlier term."""
    if isinstance(message, AppendEntriesResponse) and message.term < state.current_term:
        return message._replace(term=state.current_term)
    return message


@bug("hint-taken-for-match", ["commitment"])
@rewriting
def _hint_as_match(state: State, message: Message) -> Message:
    """The hint of a rejection counts as an acknowledgement."""
    if isinstance(message, AppendEntriesResponse) and not message.success:
        return acceptance(message.term, message.round, message.hint_index, 0, message.level)
    return message


@bug("whole-log-taken-for-durable", ["commitment"])
@replaces(replication, "advance_commit_index")
def _count_whole_log(state: State, leadership: Leadership) -> bool:
    """A leader counts its own entries before they are durable."""
    leadership.persisted_index = state.log.last_index
    return _advance_commit_index(state, leadership)


@bug("elected-by-committed-membership", ["election", "one leader"])
@replaces(election, "has_won")
def _won_in_committed_membership(state: State) -> bool:
    """A candidate counts its votes in the membership that it knows to be committed."""
    _, _, membership = state.log.committed_membership(max(state.commit_index, 1))
    return quorum.is_quorum(membership, state.as_candidate.votes_granted)


@bug("survivor-obeys-earlier-vacate", ["recovery"])
@replaces(Log, "names_after")
def _never_named_again(*_: object) -> bool:
    """The surviving server of a recovery commits its own earlier VACATE, and discards its data."""
    return False
