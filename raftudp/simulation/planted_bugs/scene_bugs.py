"""The bugs of `raftudp simulate --plant`. Each leaves out one rule of Raft, and has a scene."""

from collections.abc import Callable, Sequence
from typing import Final

from raftudp.core.consensus import election, quorum, replication, transitions
from raftudp.core.consensus.log import Log
from raftudp.core.consensus.messages import RequestVote
from raftudp.core.consensus.replication_messages import AppendEntries, AppendEntriesResponse
from raftudp.core.consensus.role_state import Leadership
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Role, ServerId
from raftudp.simulation.planted_bugs.planting import (
    UNGUARDED,
    Patch,
    Patches,
    PlantedBug,
    also,
    bug,
    replaces,
)
from raftudp.simulation.schedules.scenes import BUG_SCENES

_follow = replication.append_from_leader
_grant_vote = transitions.grant_vote


def _scene_bug(name: str, caught_by: Sequence[str]) -> Callable[[Patches], PlantedBug]:
    """Like `bug`, with the scene of that name as the script."""
    return bug(name, caught_by, script=BUG_SCENES[name].play)


def _grant_again(state: State, candidate: ServerId, now_us: int, detail: str = "") -> None:
    if state.voted_for != candidate:
        state.voted_for = None
    _grant_vote(state, candidate, now_us, detail)


@_scene_bug("vote-reset-within-term", ["one vote"])
@also(*UNGUARDED, Patch(transitions, "grant_vote", _grant_again))
@replaces(election, "may_grant")
def may_grant_again(state: State, candidate: ServerId, message: RequestVote) -> bool:
    """A server votes for every candidate of a term."""
    return (
        message.term == state.current_term
        and state.role in (Role.FOLLOWER, Role.PRE_CANDIDATE)
        and state.log.is_up_to_date(message.last_log_index, message.last_log_term)
    )


@_scene_bug("outdated-log-gets-votes", ["leader completeness"])
@replaces(Log, "is_up_to_date")
def any_log(log: Log, last_index: int, last_term: int) -> bool:
    """A server votes without comparing logs."""
    return True


@_scene_bug("consistency-unchecked", ["log matching", "commitment"])
@replaces(replication, "append_from_leader")
def follow_blindly(state: State, message: AppendEntries) -> AppendEntriesResponse:
    """A follower appends entries without comparing the term of the previous one."""
    log = state.log
    previous = message.previous_log_index
    if 0 < previous <= log.last_index and state.commit_index < previous:
        message = message._replace(previous_log_term=log.term_at(previous))
    return _follow(state, message)


@_scene_bug("commit-beyond-verified", ["state machine safety", "commitment"])
@replaces(replication, "append_from_leader")
def follow_and_commit_all(state: State, message: AppendEntries) -> AppendEntriesResponse:
    """A follower advances its commit index over entries that are not known to match the leader's
    log.
    """
    answer = _follow(state, message)
    if answer.success:
        committed = min(message.leader_commit, state.log.last_index)
        state.commit_index = max(state.commit_index, committed)
    return answer


@_scene_bug("prior-term-commit", ["commitment"])
@replaces(replication, "advance_commit_index")
def advance_by_count(state: State, leadership: Leadership) -> bool:
    """An entry of an older term is committed by counting replicas."""
    matched = {identity: p.match_index for identity, p in leadership.progress.items()}
    matched[state.identity] = leadership.persisted_index
    index = quorum.quorum_value(state.membership, matched, absent=0)
    state.commit_index = max(state.commit_index, index)
    return True


SCENE_BUGS: Final = {
    each.name: each
    for each in (may_grant_again, any_log, follow_blindly, follow_and_commit_all, advance_by_count)
}
"""The bugs of this module by name."""
