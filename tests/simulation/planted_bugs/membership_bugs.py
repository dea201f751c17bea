"""Planted bugs in membership: changes, learners, and servers that leave."""

from typing import Final

from raftudp.core.consensus import (
    discovery,
    election,
    membership,
    membership_change,
    newcomers,
    stop_permission,
    transitions,
)
from raftudp.core.consensus.membership_change import NextMembership
from raftudp.core.consensus.messages import ChallengeResponse, MayStop, RequestVote
from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.progress import Progress
from raftudp.core.consensus.role_state import Candidacy, Newcomer
from raftudp.core.consensus.state import State
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import Index, Membership, Role, ServerId
from raftudp.formats.wire import replica_states
from raftudp.server.replica.self_report import SelfReport
from raftudp.simulation.planted_bugs.planting import (
    SHORT,
    STUCK,
    UNGUARDED,
    Patch,
    also,
    bug,
    do_nothing,
    replaces,
)
from raftudp.simulation.settings import Fault
from tests.simulation.planted_bugs.patches import always
from tests.simulation.schedules.text_schedules import schedule

RETURNS: Final = SHORT._replace(
    seconds=8,
    faults=(Fault.AMNESIA, Fault.DELAY, Fault.HOLDING, Fault.LOSS, Fault.STOPPING, Fault.TRANSFERS),
)
GROWTH: Final = RETURNS._replace(
    faults=(Fault.AMNESIA, Fault.SCALING, Fault.STOPPING, Fault.TRANSFERS)
)

PROVED_US: Final = 600_000

_next_change = membership_change.next_change
_may_grant = election.may_grant
_state_of = SelfReport.state_of


# ---- when a membership may change


@bug(
    "change-before-own-term-commit",
    ["own term first"],
    script=schedule("allowed_before_an_own_term_commit"),
)
@replaces(membership_change, "may_change")
def _may_change_before_commit(state: State) -> bool:
    """A leader changes the membership before it has committed an entry of its own term."""
    return (
        state.role is Role.LEADER
        and state.as_leader.transfer is None
        and state.log.membership_index <= state.commit_index
    )


@bug("overlapping-changes", ["one change at a time"], settings=RETURNS._replace(servers=5))
@replaces(membership_change, "may_change")
def _may_change_always(state: State) -> bool:
    """A leader appends a membership before the previous one is committed."""
    return (
        state.role is Role.LEADER
        and state.as_leader.transfer is None
        and state.commit_index >= state.as_leader.first_index_of_term
    )


@bug(
    "one-step-swap",
    ["memberships", "leader completeness"],
    script=schedule("replacement_in_one_step"),
)
@replaces(membership_change, "_vacate")
def _swap(
    state: State, newcomer: Newcomer, predecessor: ServerId, now_us: int
) -> NextMembership | None:
    """A member's instance is replaced in one entry, once the new one has answered a challenge."""
    if predecessor == state.identity or newcomer.proved_us < now_us - PROVED_US:
        return None
    identity = newcomer.identity
    members = tuple(
        member._replace(instance_id=identity.instance_id)
        if member.name == identity.name
        else member
        for member in state.membership.members
    )
    return NextMembership(Action.FILL, Membership(members), identity)


@bug(
    "change-without-running-quorum",
    ["guard", STUCK],
    script=schedule("vacate_when_a_member_leaves"),
)
@also(
    Patch(membership_change, "_is_everyone_healthy", always),
    Patch(membership_change, "_has_quorum_answered", always),
)
@replaces(membership_change, "_keeps_quorum")
def _keeps_any_quorum(*_: object, **__: object) -> bool:
    """Memberships are changed even if no running quorum is left."""
    return True


@bug("leader-removes-itself", ["own member"], settings=GROWTH)
@also(Patch(membership_change, "own_removal", do_nothing))
@replaces(membership_change, "next_change")
def _next_change_of_itself(state: State, now_us: int) -> NextMembership | None:
    """A leader removes itself from the membership."""
    me = state.identity.name
    if me in state.as_leader.removals and membership_change.may_change(state):
        members = tuple(member for member in state.membership.members if member.name != me)
        if members:
            return NextMembership(Action.REMOVE, Membership(members), state.identity)
    return _next_change(state, now_us)


def _look_at_nothing(state: State, newcomer: Newcomer) -> None:
    if newcomer.identity in state.as_leader.progress:
        newcomer.caught_up_us = min(newcomer.caught_up_us, newcomer.proved_us)


@bug(
    "fill-before-caught-up",
    ["caught up"],
    settings=RETURNS._replace(faults=(Fault.AMNESIA, Fault.SLOW_STORAGE)),
)
@also(Patch(newcomers, "_check_caught_up", _look_at_nothing))
@replaces(Progress, "holds_committed")
def _caught_up_at_once(progress: Progress, sent_us: int, commit_index: Index) -> None:
    """A new instance becomes a member before it has all committed entries."""
    progress.caught_up_us = sent_us


def _take_any_response(state: State, sender: ServerId, message: ChallengeResponse, _: int) -> None:
    if state.role is not Role.LEADER:
        return
    known = state.as_leader.newcomers.get(sender.name)
    if known is not None and known.identity == sender and known.nonce == message.nonce != 0:
        known.nonce = 0
        known.proved_us = known.challenged_us
        known.first_proved_us = min(known.first_proved_us, known.proved_us)


@bug(
    "replaced-instance-returns",
    ["incarnation"],
    script=schedule("fill_a_vacated_incarnation_again"),
)
@also(
    Patch(newcomers, "_may_join", always),
    Patch(newcomers, "handle_challenge_response", _take_any_response),
    Patch(discovery, "removal_of", do_nothing),
)
@replaces(membership, "vacated")
def _vacated_and_forgotten(present: Membership, identity: ServerId) -> Membership:
    """A replaced instance is neither recorded nor informed, and may become a member again."""
    members = tuple(
        member._replace(instance_id=None) if member.name == identity.name else member
        for member in present.members
    )
    return Membership(members, present.dismissed)


# ---- who may join, and who may campaign


@bug("learner-campaigns", ["campaign"], script=schedule("learner_without_a_leader"))
@also(*UNGUARDED)
@replaces(transitions, "give_up_leader")
def _pre_campaign_anywhere(state: State, now_us: int) -> None:
    """A server that is no member campaigns when it hears no leader."""
    state.role = Role.PRE_CANDIDATE
    state.leader = None
    state.candidacy = Candidacy()
    transitions._begin_ballot(state, now_us)
    state.note(Action.PRE_CAMPAIGN)


@bug("learner-refuses-vote", [STUCK], script=schedule("vote_of_a_learner"))
@replaces(election, "may_grant")
def _no_vote_of_learners(state: State, candidate: ServerId, message: RequestVote) -> bool:
    """A learner refuses to vote, although it may already be a member without knowing so."""
    return state.role is not Role.LEARNER and _may_grant(state, candidate, message)


@bug("ready-at-once", ["ready"], settings=RETURNS._replace(faults=(Fault.AMNESIA,)))
@replaces(SelfReport, "state_of")
def _ready_at_once(self: SelfReport, status: ServerStatus) -> replica_states.ReplicaState:
    """A replica reports that it is ready as soon as it knows a leader."""
    known = _state_of(self, status)
    return "ready" if known == replica_states.CATCHING_UP and status.leader is not None else known


# ---- stopping


@bug("everyone-may-stop", ["departure"], settings=RETURNS._replace(faults=(Fault.STOPPING,)))
@replaces(stop_permission, "handle_request")
def _let_everyone_go(state: State, sender: ServerId, now_us: int) -> MayStop | None:
    """A leader permits all replicas to stop at the same time."""
    is_asked = state.role is Role.LEADER and state.membership.is_filled_by(sender)
    return MayStop(state.current_term) if is_asked else None


@bug(
    "stop-permission-of-another-term",
    ["departure"],
    script=schedule("stop_permission_of_an_earlier_term"),
)
@replaces(transitions, "_renew_stop_request")
def _keep_permission(*_: object) -> None:
    """Permission to stop from an earlier leader still counts."""
