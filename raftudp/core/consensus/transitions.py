"""All changes of role and term. Only this module assigns `role`, `leadership`, `candidacy`,
`current_term`, `voted_for`, `cluster` and `instance_ended`.

The roles are those of figure 4 of the paper, with pre-vote (dissertation, section 9.6) and servers
without data (raftudp/core/consensus/README.md#how-a-server-returns)::

          join               timeout            a quorum would          a quorum votes
    EMPTY -----> FOLLOWER ------------> PRE_CANDIDATE --------> CANDIDATE -----------> LEADER
      |           ^    ^                      |                     |                     |
      |           |    +----------------------+---------------------+---------------------+
      | follow    v          a higher term, a leader of this term, no quorum heard from
      +------> LEARNER  (in a cluster, but not a member)

`resume` changes EMPTY to FOLLOWER or LEARNER, from the state on disk. TimeoutNow changes FOLLOWER
directly to CANDIDATE. A CANDIDATE that times out becomes a PRE_CANDIDATE, and a late vote takes it
back. A recovery changes every role except EMPTY to FOLLOWER. Terms never decrease, and only a
higher term resets the vote.
"""

from raftudp.core.consensus import rollback_detection, timeouts
from raftudp.core.consensus.concern_state import QuorumLossState, RollbackCheck
from raftudp.core.consensus.membership import allowed
from raftudp.core.consensus.recovered import RecoveredState
from raftudp.core.consensus.role_state import Candidacy, Leadership
from raftudp.core.consensus.state import NEVER, NONCE_BITS, State
from raftudp.core.consensus.trace import HANDOVER, Action
from raftudp.core.consensus.vocabulary import (
    FIRST_TERM,
    Cluster,
    Entry,
    EntryKind,
    Member,
    Membership,
    ObservedState,
    Role,
    ServerId,
    Term,
)


def join_cluster(state: State, cluster: Cluster, membership: Membership, now_us: int) -> None:
    """Join a new cluster. Its first membership becomes entry 1 of the log, in term 1."""
    assert state.role is Role.EMPTY and state.cluster is None, "an instance joins only one cluster"
    assert membership.is_filled_by(state.identity)

    state.cluster = cluster
    state.current_term = FIRST_TERM
    state.voted_for = None
    state.timeouts.first_term = FIRST_TERM
    state.log.append([Entry(FIRST_TERM, EntryKind.MEMBERSHIP, membership)])

    state.role = Role.FOLLOWER
    refresh_role(state)
    _reset_election_timer(state, now_us)
    state.note(Action.BIND)


def join_as_learner(state: State, cluster: Cluster, now_us: int) -> None:
    """Join the cluster of a leader that addressed this empty instance."""
    assert state.role is Role.EMPTY and state.cluster is None, "an instance joins only one cluster"
    state.cluster = cluster
    state.role = Role.LEARNER
    _reset_election_timer(state, now_us)
    state.note(Action.BIND, detail="learner")


def resume(state: State, recovered: RecoveredState, now_us: int) -> None:
    """Restore an instance from disk after a restart.

    The commit index is not stored. Entries after the snapshot are committed only when a leader
    reports it.
    """
    assert state.role is Role.EMPTY and state.cluster is None

    state.cluster = recovered.cluster
    state.current_term, state.voted_for = recovered.hard_state
    state.timeouts.first_term = state.current_term
    state.log.restore(recovered.base, recovered.entries)
    state.commit_index = recovered.base.index
    state.delivered_index = recovered.base.index
    state.is_open = recovered.base.opened == recovered.cluster
    state.was_member = recovered.was_member

    state.role = Role.FOLLOWER
    refresh_role(state)
    _reset_election_timer(state, now_us)

    state.rollback.is_resumed = True
    state.rollback.check = RollbackCheck(state.random.getrandbits(NONCE_BITS) + 1, now_us)
    state.discovery.deadline_us = now_us
    state.note(Action.RESUME)


def adopt_epoch(state: State, cluster: Cluster, member: Member, now_us: int) -> None:
    """Continue in a higher recovery epoch, with the whole log and this server as the only member.

    Names removed by an administrator stay removed, because a recovery does not undo that. The term
    is increased, so that no message of the old epoch can be taken for one of the new epoch.
    """
    before = state.cluster
    assert before is not None and before.cluster_id == cluster.cluster_id
    assert before.epoch < cluster.epoch, "epochs only rise"
    assert (member.name, member.instance_id) == state.identity

    become_follower(state, now_us)
    state.cluster = cluster
    state.current_term += 1
    state.voted_for = None
    _renew_stop_request(state, now_us)

    state.leader = None
    state.is_open = False
    state.opened_at = 0
    state.snapshots.incoming = None
    state.replication.drop_buffered()
    state.joined_members.clear()
    state.replication.reported_commit_index = state.commit_index
    state.quorum_loss = QuorumLossState()

    alone = Membership((member,), allowed(state.membership, member.name).dismissed)
    state.log.append([Entry(state.current_term, EntryKind.MEMBERSHIP, alone)])

    state.role = Role.FOLLOWER
    refresh_role(state)
    state.election.deadline_us = now_us
    state.note(Action.ADOPT_EPOCH, detail=f"epoch {cluster.epoch}")


def end(state: State, why: str) -> None:
    """End this instance. The replica restarts empty, as a new instance."""
    state.instance_ended = True
    state.note(Action.OVER, detail=why)


def refresh_role(state: State) -> None:
    """Update this server's role after the membership has changed.

    A follower that is not a member becomes a learner and can't start elections. If the membership
    has a wrong address for this server, a flag is set so that the server reports its real address.
    """
    member = state.membership.member(state.identity.name)
    state.discovery.has_wrong_address = (
        state.is_member and member is not None and member.address != state.address
    )
    state.was_member = state.was_member or state.log.names(state.identity)
    if state.role in (Role.FOLLOWER, Role.LEARNER):
        state.role = Role.FOLLOWER if state.is_member else Role.LEARNER


def update_term(state: State, sender: ServerId, term: Term, now_us: int) -> None:
    """Adopt the higher term of `sender` and follow ("Rules for Servers", all servers)."""
    assert state.role is not Role.EMPTY and term > state.current_term
    become_follower(state, now_us)
    state.current_term = term
    state.voted_for = None
    state.leader = None
    _renew_stop_request(state, now_us)
    state.note(Action.UPDATE_TERM, sender)


def become_follower(state: State, now_us: int) -> None:
    """Follow in the current term, and drop the state of a candidate or leader."""
    assert state.role is not Role.EMPTY
    if state.role is Role.LEADER:
        leadership = state.as_leader
        assert not (
            leadership.unindexed_reads
            or leadership.waiting_reads
            or leadership.membership_tokens
            or leadership.unconfirmed_answers
        ), "a leader refuses the waiting requests before it steps down"
        rollback_detection.record_followers(state)
        state.note(Action.STEP_DOWN)
        state.leader = None

    state.role = Role.FOLLOWER if state.is_member else Role.LEARNER
    state.leadership = None
    # The votes go too: a server that has followed the leader of this term must never win it.
    state.candidacy = None
    _reset_election_timer(state, now_us)


def recognise_leader(state: State, leader: ServerId, now_us: int) -> None:
    """Follow the leader of the current term, and postpone the next election."""
    assert state.role not in (Role.EMPTY, Role.LEADER), "a term has one leader"
    if state.role in (Role.CANDIDATE, Role.PRE_CANDIDATE):
        become_follower(state, now_us)

    if state.leader != leader:
        state.leader = leader
        state.discovery.leader_seen = None
        state.timeouts.pre_votes.clear()
        if state.snapshots.incoming is not None:
            # The rounds of another term may be of another process.
            state.snapshots.incoming.round = 0
        state.quorum_loss = QuorumLossState()
        rollback_detection.record(state, leader, ObservedState(state.current_term, leader, 0))
        state.note(Action.FOLLOW, leader)

    state.election.heard_from_leader_us = now_us
    state.election.deadline_us = now_us + state.election.timeout_us


def give_up_leader(state: State, now_us: int) -> None:
    """Forget the silent leader and wait for the next one, without starting an election."""
    assert (
        state.role is Role.LEARNER
        or state.rollback.check is not None
        or state.election.is_saving_vote
    )
    state.leader = None
    _reset_election_timer(state, now_us)


def become_pre_candidate(state: State, now_us: int) -> None:
    """Become a pre-candidate and begin a pre-vote, which tests whether an election could be won.
    This changes no persistent state.
    """
    assert state.role in (Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE)
    assert state.membership.is_filled_by(state.identity), "only a member may campaign"
    if state.role is Role.FOLLOWER:
        state.candidacy = Candidacy(first_ballot=state.election.ballot + 1)
    elif state.role is Role.CANDIDATE:
        # Its election timed out, but a late vote can still decide it: see `resume_election`.
        candidacy = state.as_candidate
        candidacy.votes_of_term = candidacy.votes_granted
        candidacy.first_ballot = state.election.ballot + 1
    state.role = Role.PRE_CANDIDATE
    state.leader = None
    _begin_ballot(state, now_us)
    state.note(Action.PRE_CAMPAIGN)


def become_candidate(state: State, now_us: int, asked_by: ServerId | None = None) -> None:
    """Start an election in a new term, and vote for this server (section 5.2)."""
    assert state.role in (Role.FOLLOWER, Role.PRE_CANDIDATE)
    assert state.membership.is_filled_by(state.identity), "only a member may campaign"

    state.role = Role.CANDIDATE
    state.leader = None
    state.current_term += 1
    state.voted_for = state.identity
    state.candidacy = Candidacy(voted_us=now_us)

    state.replication.drop_buffered()
    _renew_stop_request(state, now_us)
    _begin_ballot(state, now_us)

    if state.discovery.has_wrong_address:
        # Servers that learn of a leader tell its address to clients. So followers must know the
        # address before: once this server leads, its entries are sent first.
        state.discovery.deadline_us = now_us

    detail = "" if asked_by is None else HANDOVER
    # TIMEOUT is the name in traces for "became a candidate".
    state.note(Action.TIMEOUT, asked_by, detail)


def resume_election(state: State, now_us: int) -> None:
    """Return from pre-candidate to candidate, with the votes already received in the current term.
    This is safe because pre-votes change neither term nor vote.
    """
    assert state.role is Role.PRE_CANDIDATE and state.voted_for == state.identity
    state.role = Role.CANDIDATE
    candidacy = state.as_candidate
    candidacy.votes_granted = candidacy.votes_of_term
    candidacy.votes_of_term = set()
    candidacy.votes_answered = set(candidacy.votes_granted)
    _reset_election_timer(state, now_us)


def note_vote_saving(state: State, is_in_progress: bool, now_us: int) -> None:
    """Record whether term and vote are being written to the disk."""
    state.election.is_saving_vote = is_in_progress
    # Requests for votes and votes leave only when they are durable, so the timer starts then.
    if not is_in_progress and state.leader is None and state.voted_for is not None:
        _reset_election_timer(state, now_us)
        if state.role is Role.CANDIDATE:
            state.election.deadline_us += timeouts.draw_wait_for_voters_us(state, now_us)


def become_leader(state: State, now_us: int) -> None:
    """Lead the current term and append a NOOP. Older entries can be committed only after it
    (section 5.4.2).

    If the log's feature level is below `state.floor`, a second entry raises it before any command
    or read of this leader. A new cluster gets its level when it is opened.
    """
    assert state.role is Role.CANDIDATE
    assert state.voted_for == state.identity

    state.role = Role.LEADER
    state.leader = state.identity
    state.candidacy = None  # a term is won only once
    state.election.deadline_us = NEVER
    state.timeouts.pre_votes.clear()
    state.snapshots.incoming = None
    state.quorum_loss = QuorumLossState()

    next_index = state.log.last_index + 1
    state.log.append([Entry(state.current_term, EntryKind.NOOP, b"")])
    if state.log.level < state.floor and not state.is_new_cluster:
        state.log.append([Entry(state.current_term, EntryKind.LEVEL, state.floor)])

    state.leadership = Leadership(
        progress={other: state.new_progress(other, next_index) for other in state.others()},
        first_index_of_term=state.log.last_index,
        heartbeat_deadline_us=now_us,
        elected_us=now_us,
        quorum_heard_us=now_us,
    )
    state.note(Action.BECOME_LEADER)


def grant_vote(state: State, candidate: ServerId, now_us: int, detail: str = "") -> None:
    """Vote in the current term. Possible only once. `detail` is for the trace."""
    assert state.voted_for in (None, candidate), "one vote in a term"
    assert state.role in (Role.FOLLOWER, Role.LEARNER, Role.PRE_CANDIDATE)
    if state.role is Role.PRE_CANDIDATE:
        become_follower(state, now_us)
    if state.voted_for is None:
        state.voted_for = candidate
        state.note(Action.GRANT_VOTE, candidate, detail)
    _reset_election_timer(state, now_us)


def _renew_stop_request(state: State, now_us: int) -> None:
    """Ask the leader of the new term again for permission to stop."""
    if state.shutdown.may_stop:
        state.shutdown.may_stop = False
        state.shutdown.stop_deadline_us = now_us


def _begin_ballot(state: State, now_us: int) -> None:
    """Begin a new attempt to collect pre-votes or votes, counting only this server's own so far.
    The requests to the other members are due at once.
    """
    state.election.ballot += 1
    candidacy = state.as_candidate
    candidacy.votes_granted = {state.identity}
    candidacy.votes_answered = {state.identity}
    candidacy.resend_deadline_us = now_us
    _reset_election_timer(state, now_us)


def _reset_election_timer(state: State, now_us: int) -> None:
    """Restart the election timer with a new random timeout (section 5.2)."""
    configuration = state.configuration
    state.election.timeout_us = state.random.randint(
        configuration.election_timeout_us_minimum, configuration.election_timeout_us_maximum
    )
    wait_us = state.election.timeout_us + timeouts.draw_extra_wait_us(state)
    state.election.deadline_us = now_us + wait_us
    if state.discovery.deadline_us <= now_us:
        # An election usually ends before a discovery message is needed.
        state.discovery.deadline_us = now_us + configuration.election_timeout_us_maximum
