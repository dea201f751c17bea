"""Invariants of one server and of each of its steps.

They are always checked, because they are cheap: the cost is constant or grows with the number of
members, but not with the log. Invariants *between* servers are checked by the simulator.
"""

from dataclasses import dataclass

from raftudp.core.consensus.role_state import Leadership
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Cluster, Index, Role, ServerId, Term
from raftudp.limits import LEARNERS_MAXIMUM, REORDER_BYTES_MAXIMUM


@dataclass(slots=True)
class BeforeStep:
    """A copy of parts of a server's state before a step, which `check_step` compares with the state
    after the step.
    """

    cluster: Cluster | None
    current_term: Term
    voted_for: ServerId | None
    role: Role
    leader: ServerId | None
    commit_index: Index
    last_index: Index
    round: int
    ballot: int


def before_step(state: State) -> BeforeStep:
    """Return the values before a step, for `check_step`."""
    return BeforeStep(
        state.cluster,
        state.current_term,
        state.voted_for,
        state.role,
        state.leader,
        state.commit_index,
        state.log.last_index,
        state.replication.round,
        state.election.ballot,
    )


def check_state(state: State) -> None:
    """Check the invariants that hold between steps."""
    log = state.log
    role = state.role
    assert (role is Role.EMPTY) == (state.cluster is None), (
        "only an empty server belongs to no cluster"
    )
    assert log.base.index <= state.delivered_index <= state.commit_index <= log.last_index
    assert log.last_term <= state.current_term, "an entry never comes from a later term"
    assert 0 <= state.replication.reorder_buffer.size_bytes <= REORDER_BYTES_MAXIMUM

    if role is Role.LEADER:
        assert state.leadership is not None and state.candidacy is None
        _check_leader(state, state.leadership)
        return

    assert state.leadership is None
    assert state.candidacy is None or role in (Role.PRE_CANDIDATE, Role.CANDIDATE)
    if role is Role.EMPTY:
        assert state.current_term == 0 and state.voted_for is None and log.last_index == 0
    elif role is not Role.LEARNER:
        assert log.membership.is_filled_by(state.identity), "only a member may campaign"
        if role is not Role.FOLLOWER:
            _check_candidate(state)


def _check_candidate(state: State) -> None:
    candidacy = state.as_candidate
    for voter in candidacy.votes_granted:
        assert state.membership.is_filled_by(voter), "only votes of members count"
    if state.role is Role.CANDIDATE:
        assert state.voted_for == state.identity
        assert not candidacy.votes_of_term, "a term is won only once"


def _check_leader(state: State, leadership: Leadership) -> None:
    log = state.log
    identity = state.identity
    assert state.leader == identity and state.voted_for == identity
    assert log.last_term == state.current_term, "a leader has appended its NOOP"

    others = state.others()
    followers = tuple(leadership.progress)
    assert followers[: len(others)] == others, (
        "the leader knows the progress of every member, in order"
    )
    for learner in followers[len(others) :]:
        known = leadership.newcomers.get(learner.name)
        assert known is not None and known.identity == learner, "all other followers are newcomers"
    assert len(leadership.newcomers) <= LEARNERS_MAXIMUM

    last_index = log.last_index
    latest_round = state.replication.round
    assert leadership.persisted_index <= last_index
    for progress in leadership.progress.values():
        assert 0 <= progress.match_index < progress.next_index <= last_index + 1
        assert progress.acknowledged_round <= latest_round
        if in_flight_bytes := progress.path.in_flight_bytes:
            assert in_flight_bytes > 0 and (progress.snapshot or progress.entries.flight), (
                "a transfer that has ended does not fill the window"
            )


def check_step(before: BeforeStep, state: State) -> None:
    """Check the invariants between the states before and after one step."""
    if before.cluster not in (None, state.cluster):
        cluster = state.cluster
        assert cluster is not None and cluster.cluster_id == before.cluster.cluster_id, (
            "an instance never joins another cluster"
        )
        assert cluster.epoch > before.cluster.epoch, "recovery epochs never decrease"

    assert before.current_term <= state.current_term, "terms never decrease"
    assert before.commit_index <= state.commit_index, "the commit index never decreases"
    assert before.round <= state.replication.round and before.ballot <= state.election.ballot

    if before.current_term == state.current_term:
        assert before.voted_for in (None, state.voted_for), "one vote in a term"
        if before.role is Role.LEADER and state.role is Role.LEADER:
            assert before.last_index <= state.log.last_index, "a leader only appends"
        elif state.role is Role.LEADER:
            assert before.leader in (None, state.identity), "a term has one leader"
