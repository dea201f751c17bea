"""Planted bugs in elections."""

from collections.abc import Collection
from typing import Final

from raftudp.core.consensus import election, quorum, reading, replication, transitions
from raftudp.core.consensus.log import Log
from raftudp.core.consensus.messages import (
    AddressedMessage,
    ElectionMessage,
    Message,
    RequestPreVoteResponse,
    RequestVoteResponse,
    TimeoutNow,
)
from raftudp.core.consensus.server import Server
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Membership, Role, ServerId
from raftudp.simulation.planted_bugs import scene_bugs
from raftudp.simulation.planted_bugs.planting import SHORT, UNGUARDED, Patch, also, bug, replaces
from raftudp.simulation.servers import process
from raftudp.simulation.settings import Fault
from tests.simulation.planted_bugs.patches import rewriting
from tests.simulation.schedules.text_schedules import schedule

_become_follower = transitions.become_follower
_become_pre_candidate = transitions.become_pre_candidate
_become_candidate = transitions.become_candidate
_update_term = transitions.update_term
_on_election_message = Server._on_election_message
_receive_message = Server._receive_message

FIVE: Final = SHORT._replace(servers=5)


# ---- term and vote


def _follow_without_vote(state: State, now_us: int) -> None:
    _become_follower(state, now_us)
    state.voted_for = None


@bug("vote-not-kept", ["one vote"], script=schedule("second_vote_in_one_term"))
@also(*UNGUARDED, Patch(transitions, "become_follower", _follow_without_vote))
@replaces(transitions, "become_pre_candidate")
def _pre_campaign_without_vote(state: State, now_us: int) -> None:
    """A server forgets its vote when its role changes."""
    state.voted_for = None
    _become_pre_candidate(state, now_us)


@bug("term-not-kept", ["monotonic"], script=schedule("second_vote_in_one_term"))
@also(*UNGUARDED)
@replaces(transitions, "become_pre_candidate")
def _pre_campaign_in_last_term(state: State, now_us: int) -> None:
    """A server without a leader goes back to the term of its last entry."""
    if state.current_term > state.log.last_term:
        state.current_term = state.log.last_term
        state.voted_for = None
    _become_pre_candidate(state, now_us)


@bug("term-not-raised", ["one vote"])
@also(*UNGUARDED)
@replaces(transitions, "become_candidate")
def _campaign_in_same_term(state: State, now_us: int, asked_by: ServerId | None = None) -> None:
    """A candidate does not increase its term."""
    _become_candidate(state, now_us, asked_by)
    state.current_term -= 1
    state.trace[-1] = type(state.trace[-1])(
        state.trace[-1].action, state.current_term, state.trace[-1].index
    )


_SECOND_VOTE: Final = scene_bugs.may_grant_again._replace(
    script=schedule("second_vote_in_one_term")
)


# ---- counting votes


def _has_won_by_number(state: State) -> bool:
    return len(state.as_candidate.votes_granted) >= quorum.quorum_size(state.membership)


@bug("vote-counted-twice", ["election"], script=schedule("repeated_vote"))
@also(*UNGUARDED, Patch(election, "has_won", _has_won_by_number))
@replaces(election, "_count")
def _count_every_answer(state: State, voter: ServerId, granted: bool) -> bool:
    """A repeated vote is counted twice."""
    state.as_candidate.votes_answered.add(voter)
    while granted and voter in state.as_candidate.votes_granted:
        voter = ServerId(voter.name, voter.instance_id + b"'")
    if granted:
        state.as_candidate.votes_granted.add(voter)
    return election.has_won(state)


@bug("vote-of-older-term-counted", ["election"], script=schedule("votes_of_an_earlier_term"))
@rewriting
def _older_vote(state: State, message: Message) -> Message:
    """A vote of an older term counts in the current one."""
    if isinstance(message, RequestVoteResponse) and message.term < state.current_term:
        return message._replace(term=state.current_term)
    return message


@bug("pre-vote-taken-for-vote", ["election"])
@rewriting
def _pre_vote(state: State, message: Message) -> Message:
    """A pre-vote counts as a vote."""
    if state.role is Role.CANDIDATE and isinstance(message, RequestPreVoteResponse):
        return RequestVoteResponse(state.current_term, message.vote_granted)
    return message


@bug("higher-vote-taken-for-granted", ["election"], script=schedule("answers_of_a_later_term"))
@rewriting
def _higher_vote(state: State, message: Message) -> Message:
    """A response from a higher term counts as a granted vote in the candidate's current term."""
    if isinstance(message, RequestVoteResponse) and message.term > state.current_term:
        return RequestVoteResponse(state.current_term, True)
    return message


@bug("refused-vote-counted", ["election"], script=schedule("refused_vote"))
@replaces(election, "_count")
def _count_refusals(state: State, voter: ServerId, granted: bool) -> bool:
    """Any answer to a request for votes counts as a vote."""
    state.as_candidate.votes_answered.add(voter)
    state.as_candidate.votes_granted.add(voter)
    return election.has_won(state)


@bug("half-is-a-quorum", ["election"])
@replaces(quorum, "quorum_size")
def _half(membership: Membership) -> int:
    """Half of the members, rounded down, are a quorum."""
    return len(membership.members) // 2


# ---- comparing logs


_ANY_LOG: Final = scene_bugs.any_log._replace(script=schedule("short_log_of_the_same_term"))


@bug(
    "longer-log-gets-votes", ["leader completeness"], script=schedule("long_log_with_an_older_term")
)
@replaces(Log, "is_up_to_date")
def _longer_log(log: Log, last_index: int, last_term: int) -> bool:
    """Logs are compared by length only, not by term."""
    return last_index >= log.last_index


@bug("later-log-gets-votes", ["leader completeness"], script=schedule("short_log_of_the_same_term"))
@replaces(Log, "is_up_to_date")
def _later_log(log: Log, last_index: int, last_term: int) -> bool:
    """Logs are compared by their last terms only, not by length."""
    return last_term >= log.last_term


# ---- becoming leader


@bug("deposed-leader-appends-under-new-term", ["one leader", "leader append"])
@also(*UNGUARDED)
@replaces(transitions, "update_term")
def _lead_on(state: State, sender: ServerId, term: int, now_us: int) -> None:
    """A leader that sees a higher term adopts it and stays leader."""
    if state.role is Role.LEADER:
        state.current_term = term
        state.voted_for = None
    else:
        _update_term(state, sender, term, now_us)


@bug("transfer-takes-leadership", ["election"], settings=SHORT._replace(faults=(Fault.TRANSFERS,)))
@replaces(Server, "_on_election_message")
def _lead_at_once(server: Server, sender: ServerId, message: ElectionMessage, now_us: int) -> None:
    """The target of a leadership transfer leads without an election."""
    state = server._state
    if isinstance(message, TimeoutNow) and state.role is Role.FOLLOWER:
        transitions.become_candidate(state, now_us)
        transitions.become_leader(state, now_us)
        return
    _on_election_message(server, sender, message, now_us)


# ---- names instead of identities


def _known_as(membership: Membership, identity: ServerId) -> ServerId:
    """The member of `membership` that has the name of `identity`, or else `identity` itself."""
    named = (member for member in membership.identities() if member.name == identity.name)
    return next(named, identity)


def _is_filled_by_name(membership: Membership, identity: ServerId) -> bool:
    return membership.member(identity.name) is not None


def _is_quorum_by_name(membership: Membership, identities: Collection[ServerId]) -> bool:
    names = {identity.name for identity in identities}
    return len(names) >= quorum.quorum_size(membership)


def _quorum_value_by_name(membership: Membership, values: dict[ServerId, int], absent: int) -> int:
    by_name = {_known_as(membership, identity): value for identity, value in values.items()}
    return quorum.quorum_value(membership, by_name, absent)


def _others_by_name(state: State) -> tuple[ServerId, ...]:
    members = state.membership.identities()
    return tuple(member for member in members if member.name != state.identity.name)


@bug(
    "counted-by-name",
    ["election", "commitment", "leader completeness", "one vote"],
    settings=SHORT._replace(faults=(Fault.AMNESIA, Fault.LOSS, Fault.PARTITIONS, Fault.PAUSES)),
)
@also(
    *UNGUARDED,
    Patch(Membership, "is_filled_by", _is_filled_by_name),
    Patch(election, "is_quorum", _is_quorum_by_name),
    Patch(replication, "quorum_value", _quorum_value_by_name),
    Patch(reading, "quorum_value", _quorum_value_by_name),
    Patch(State, "others", _others_by_name),
)
@replaces(Server, "_receive_message")
def _take_by_name(server: Server, addressed: AddressedMessage, now_us: int) -> None:
    """Servers are identified by name only, so an empty replica continues in the place of the one
    that lost its data.
    """
    state = server._state
    if addressed.receiver.name == state.identity.name and addressed.cluster is not None:
        sender = _known_as(state.membership, addressed.sender)
        addressed = addressed._replace(sender=sender, receiver=state.identity)
    _receive_message(server, addressed, now_us)


@bug(
    "instance-id-reused", ["identity"], settings=SHORT._replace(faults=(Fault.AMNESIA, Fault.TWINS))
)
@replaces(process, "ServerId")
def _identity_of_name(name: str, instance_id: bytes) -> ServerId:
    """A replica that lost its data returns with the same instance ID."""
    return ServerId(name, name.encode().ljust(16))
