"""How a leader changes the membership.

See raftudp/core/consensus/README.md#how-a-server-returns.

A replica that lost its data comes back as a new instance under the same name:
1. The leader challenges it, so that it proves that it is running.
2. The old instance is removed: the member is vacant.
3. The new instance catches up as a learner, and is challenged once more.
4. It becomes the instance of the member.

A new name catches up, is challenged, and is added together with its instance. The leader checks all
of this at each heartbeat and makes one change at a time. `newcomers` records the servers that want
to join.

Changes are safe for two reasons: each one changes a single member, and a leader makes one only
after it has committed an entry of its own term. The other conditions, on which members are running
and caught up, keep the cluster available.
"""

from collections.abc import Hashable
from typing import NamedTuple

from raftudp.core.consensus import membership
from raftudp.core.consensus.log import entry_bytes
from raftudp.core.consensus.outputs import Refusal
from raftudp.core.consensus.quorum import is_quorum
from raftudp.core.consensus.role_state import Newcomer, Removal, UnconfirmedAnswer
from raftudp.core.consensus.state import State
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import Entry, EntryKind, Membership, Role, ServerId
from raftudp.limits import VOTERS_MAXIMUM

REQUEST_ELECTION_TIMEOUTS = 16
"""The number of election timeouts after which a removal that is still unsafe is refused."""
LEAVE_ELECTION_TIMEOUTS = 4
"""The number of election timeouts for which a request to leave stays valid. The leaving server
repeats its request much more often.
"""


class NextMembership(NamedTuple):
    """A membership that the leader must append."""

    action: Action
    membership: Membership
    about: ServerId | None


class ChangeDecision(NamedTuple):
    """The result of an administrator's request."""

    token: Hashable
    refusal: Refusal | None


# ---- requests


def handle_leave(state: State, sender: ServerId, now_us: int) -> bool:
    """Process a server's request to be removed from the membership. Returns whether this server
    leads and accepts the request.

    A learner may request the removal of the vacant member that has its name. The sender repeats the
    request until it learns that the member was removed.
    """
    if state.role is not Role.LEADER or not _may_give_up_membership(state, sender):
        return False

    deadline_us = now_us + LEAVE_ELECTION_TIMEOUTS * state.configuration.election_timeout_us_maximum
    removal = state.as_leader.removals.setdefault(sender.name, Removal(now_us, deadline_us))
    removal.is_leaving = True
    removal.deadline_us = max(removal.deadline_us, deadline_us)
    return True


def _may_give_up_membership(state: State, sender: ServerId) -> bool:
    """Whether the sender may request the removal of the member with its name. The sender must be
    that member's instance, or the newcomer for that member while it is vacant.
    """
    member = state.membership.member(sender.name)
    newcomer = state.as_leader.newcomers.get(sender.name)
    return member is not None and (
        member.instance_id == sender.instance_id
        or (member.instance_id is None and newcomer is not None and newcomer.identity == sender)
    )


def request_removal(state: State, token: Hashable, name: str, now_us: int) -> ChangeDecision | None:
    """Process an administrator's request to remove a member. Returns the answer, if it is known
    now.
    """
    if state.role is not Role.LEADER:
        return _refuse_as_non_leader(state, token)

    if state.membership.member(name) is None:
        is_removed = name in state.membership.dismissed
        refusal = None if is_removed else Refusal.UNKNOWN_MEMBER
        return _answer_by_membership(state, token, refusal)
    if len(state.membership.members) == 1:
        return _answer_by_membership(state, token, Refusal.LAST_MEMBER)

    timeout_us = REQUEST_ELECTION_TIMEOUTS * state.configuration.election_timeout_us_maximum
    known = state.as_leader.removals.setdefault(name, Removal(now_us, now_us + timeout_us))
    known.is_dismissed = True
    known.deadline_us = max(known.deadline_us, now_us + timeout_us)
    known.tokens.append(token)
    return None


def request_addition(
    state: State, token: Hashable, name: str
) -> ChangeDecision | NextMembership | None:
    """Process an administrator's request to allow a removed name again.

    Returns the change to make, or the answer if it is known now.
    """
    if state.role is not Role.LEADER:
        return _refuse_as_non_leader(state, token)

    if state.membership.member(name) is not None:
        return _answer_by_membership(state, token, Refusal.ALREADY_MEMBER)
    if name not in state.membership.dismissed:
        is_coming = name in state.as_leader.newcomers
        refusal = None if is_coming else Refusal.UNKNOWN_MEMBER
        return _answer_by_membership(state, token, refusal)

    if not may_change(state):
        return ChangeDecision(token, Refusal.NOT_READY)
    return NextMembership(Action.ALLOW, membership.allowed(state.membership, name), None)


def _refuse_as_non_leader(state: State, token: Hashable) -> ChangeDecision:
    refusal = Refusal.EMPTY if state.role is Role.EMPTY else Refusal.NOT_LEADER
    return ChangeDecision(token, refusal)


def _answer_by_membership(
    state: State, token: Hashable, refusal: Refusal | None
) -> ChangeDecision | None:
    """Queue the answer to a request that needs no change of the latest membership, and return None.
    If that membership is not committed, and so could still be rolled back, return a NOT_READY
    refusal instead.

    As with a read, the answer waits until a quorum confirms that this server still leads, because
    another leader may have changed the membership.
    """
    if not _is_committed(state):
        return ChangeDecision(token, Refusal.NOT_READY)

    next_round = state.replication.round + 1
    state.as_leader.unconfirmed_answers.append(UnconfirmedAnswer(token, refusal, next_round))
    return None


def needs_round(state: State) -> bool:
    """Whether the leader must send a new round of messages to confirm its leadership for a queued
    answer to a membership request.
    """
    return any(
        answer.round > state.replication.round for answer in state.as_leader.unconfirmed_answers
    )


def take_confirmed(state: State, answered_round: int) -> list[ChangeDecision]:
    """Remove and return the queued answers to membership requests that are confirmed, now that a
    quorum has answered `answered_round`.
    """
    answers = state.as_leader.unconfirmed_answers
    confirmed = [ChangeDecision(a.token, a.refusal) for a in answers if a.round <= answered_round]
    del answers[: len(confirmed)]
    return confirmed


def answers_due(state: State, now_us: int) -> list[ChangeDecision]:
    """Drop the pending removals that have timed out, and return their refusals. A request whose
    member is already removed is answered later, when the membership is committed.
    """
    answers = []
    leadership = state.as_leader
    for name, removal in list(leadership.removals.items()):
        if state.membership.member(name) is None:
            leadership.membership_tokens.extend(removal.tokens)
        elif now_us >= removal.deadline_us:
            answers += [ChangeDecision(token, Refusal.UNSAFE) for token in removal.tokens]
        else:
            continue
        del leadership.removals[name]
    return answers


# ---- decisions


def may_change(state: State) -> bool:
    """Whether this server may change the membership now. It must lead with no leadership transfer
    in progress, and must have committed the latest membership and an entry of its own term.
    """
    leadership = state.leadership
    return (
        leadership is not None
        and leadership.transfer is None
        # An earlier leader may have appended another change, which this one has never seen. The
        # quorums of the two changes need not share a server. A committed entry of this term keeps
        # that leader from being elected again. See
        # raftudp/core/consensus/SCHEDULES.md#change-before-an-own-term-commit.
        and state.commit_index >= leadership.first_index_of_term
        and _is_committed(state)
    )


def next_change(state: State, now_us: int) -> NextMembership | None:
    """Return the next change that all rules allow now, or None."""
    if not may_change(state):
        return None

    change = _readdress(state)
    if change is not None:
        return change

    leadership = state.as_leader
    for newcomer in leadership.newcomers.values():
        if newcomer.identity.name in leadership.removals:
            continue
        change = _change_for(state, newcomer, now_us)
        if change is not None:
            return change

    for name, removal in leadership.removals.items():
        change = _remove(state, name, removal, now_us)
        if change is not None:
            return change
    return None


def own_removal(state: State) -> Removal | None:
    """The request to remove this leader itself, or None.

    The leader transfers leadership, and the next leader removes it.
    """
    return state.as_leader.removals.get(state.identity.name)


def _readdress(state: State) -> NextMembership | None:
    """Change the address of a member that was restored from disk at another address.

    Others would find no server at the old address, or an old copy of the member's data directory.
    All quorums stay the same, so no other member must be reachable or caught up.
    """
    present = state.membership
    for member in present.members:
        if member.instance_id is None:
            continue

        identity = ServerId(member.name, member.instance_id)
        address = state.address_of(identity)
        if address != member.address:
            resulting = membership.readdressed(present, identity, address)
            if _fits(state, resulting):
                return NextMembership(Action.READDRESS, resulting, identity)
    return None


def _change_for(state: State, newcomer: Newcomer, now_us: int) -> NextMembership | None:
    """Return VACATE, FILL or ADD for a newcomer, or None if it must still wait."""
    identity = newcomer.identity
    present = state.membership
    horizon_us = now_us - state.configuration.election_timeout_us_maximum
    leadership = state.as_leader
    if newcomer.proved_us < horizon_us - newcomer.delay_us and identity not in leadership.progress:
        return None

    member = present.member(identity.name)
    if member is not None and member.instance_id is not None:
        # Two steps and not one swap: the old instance may have a vote on its way, and a quorum with
        # the new instance would share no server with that one
        # (raftudp/core/consensus/SCHEDULES.md#one-step-swap).
        return _vacate(state, newcomer, ServerId(member.name, member.instance_id), now_us)

    progress = leadership.progress.get(identity)
    healthy_since_us = now_us - state.configuration.election_timeout_us_minimum
    if (
        # The newcomer must have answered a challenge after it caught up. An answer from before the
        # long catch-up does not show that it still runs, or that it was never a member.
        not newcomer.caught_up_us <= newcomer.proved_us
        or progress is None
        or progress.caught_up_us is None
        or progress.caught_up_us < healthy_since_us - progress.delay_us
        or not progress.can_read(state.log.level)
    ):
        return None

    if member is not None:
        # A vacated instance may read its own VACATE in the log, and discard its data while it
        # counts as a member (raftudp/core/consensus/SCHEDULES.md#fill-a-vacated-instance-again).
        if member.vacated == identity.instance_id:
            return None
        resulting = membership.filled(present, identity, newcomer.address)
        action = Action.FILL
    else:
        if (
            len(present.members) >= VOTERS_MAXIMUM
            or identity.name in present.dismissed
            or not _is_everyone_healthy(state, newcomer.proved_us, now_us)
        ):
            return None
        resulting = membership.added(present, identity, newcomer.address)
        action = Action.ADD

    if not _fits(state, resulting) or not _keeps_quorum(state, resulting, now_us):
        return None
    return NextMembership(action, resulting, identity)


def _vacate(
    state: State, newcomer: Newcomer, predecessor: ServerId, now_us: int
) -> NextMembership | None:
    """VACATE the old instance of the newcomer's name, once it does not answer any more.

    If both answer, two servers use the same name. The leader reports that and changes nothing.
    """
    if predecessor == state.identity:
        return None

    heard_us = _answered_round_us(state, predecessor)
    if not _is_silent(state, predecessor, now_us):
        if heard_us > newcomer.first_proved_us and not newcomer.is_duplicate_reported:
            newcomer.is_duplicate_reported = True
            state.note(Action.DUPLICATE_IDENTITY, newcomer.identity)
        return None

    # The old instance answered after the proof of the new one, so the new one may be the one that
    # is gone.
    if newcomer.proved_us <= heard_us:
        return None

    resulting = membership.vacated(state.membership, predecessor)
    if not _keeps_quorum(state, resulting, now_us):
        return None
    return NextMembership(Action.VACATE, resulting, predecessor)


def _remove(state: State, name: str, removal: Removal, now_us: int) -> NextMembership | None:
    """Return REMOVE for the member `name`, or None if it must still wait."""
    member = state.membership.member(name)
    if member is None or name == state.identity.name:
        return None

    identity = ServerId(name, member.instance_id) if member.instance_id else None
    is_down = identity is None or _is_silent(state, identity, now_us)
    # A round sent in the same microsecond may have begun before the request.
    asked_us = removal.requested_us + 1

    # A member that is down or leaving is lost to the quorum anyway. One that works is not, so the
    # cluster gives it up only while no other member has failed.
    is_working = not is_down and not removal.is_leaving
    if is_working and not _is_everyone_healthy(state, asked_us, now_us, besides=name):
        return None

    resulting = membership.removed(state.membership, name, is_dismissed=removal.is_dismissed)
    if not _has_quorum_answered(state, resulting, asked_us, now_us):
        return None
    return NextMembership(Action.REMOVE, resulting, identity)


def _is_silent(state: State, identity: ServerId, now_us: int) -> bool:
    """Whether a member has not answered for the longest election timeout and its usual delay."""
    timeout_us = state.configuration.election_timeout_us_maximum
    progress = state.as_leader.progress.get(identity)
    if progress is not None:
        timeout_us += progress.delay_us

    return _answered_round_us(state, identity) < now_us - timeout_us


def _answered_round_us(state: State, identity: ServerId) -> int:
    """When the latest round that a member answered was sent, or when this server became leader."""
    leadership = state.as_leader
    progress = leadership.progress.get(identity)
    if progress is None or progress.last_heard_us is None:
        # A new leader has heard nobody yet. That must not count as the silence of the member.
        return leadership.elected_us
    return progress.last_heard_us


# ---- conditions


def _is_committed(state: State) -> bool:
    return state.log.membership_index <= state.commit_index


def _keeps_quorum(state: State, resulting: Membership, now_us: int) -> bool:
    """Whether the membership `resulting` has a quorum of members that are not vacant, are caught
    up, and were heard from within an election timeout.
    """
    since_us = now_us - state.configuration.election_timeout_us_minimum
    healthy = [one for one in resulting.identities() if state.is_healthy(one, since_us)]
    return is_quorum(resulting, healthy)


def _has_quorum_answered(state: State, resulting: Membership, asked_us: int, now_us: int) -> bool:
    """Whether a quorum of the membership `resulting` is among `State.confirmed_members`."""
    return is_quorum(resulting, state.confirmed_members(asked_us, now_us))


def _is_everyone_healthy(
    state: State, asked_us: int, now_us: int, besides: str | None = None
) -> bool:
    """Whether *every* member except this leader and `besides` is among `State.confirmed_members`.

    An addition and the removal of a working member require this. Otherwise they could stop the
    cluster although only one replica lost its data.
    """
    confirmed = {identity.name for identity in state.confirmed_members(asked_us, now_us)}
    return all(
        member.name in confirmed
        for member in state.membership.members
        if member.name not in (besides, state.identity.name)
    )


def _fits(state: State, resulting: Membership) -> bool:
    """Whether the membership fits into a datagram on every path, because it is a single entry."""
    entry = Entry(state.current_term, EntryKind.MEMBERSHIP, resulting)
    return entry_bytes(entry) <= state.configuration.membership_bytes_maximum
