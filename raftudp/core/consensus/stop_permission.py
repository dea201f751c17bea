"""Graceful stops: a server asks the leader for permission to stop.

See raftudp/core/consensus/README.md#stopping-and-coming-back.

The stopping server stays in the membership, because making its member vacant would not change the
quorum. After the request, the leader starts a new round of heartbeats. It gives permission if a
quorum answers and is caught up, not counting this server and those that already have permission. So
if two of three servers are told to stop at once, the second stops only when the first is back.
"""

from __future__ import annotations

from raftudp.core.consensus.messages import MayStop, Stopping
from raftudp.core.consensus.quorum import quorum_size
from raftudp.core.consensus.state import NEVER, State
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import Role, ServerId


def begin(state: State, now_us: int) -> None:
    """Start to ask for permission to stop. A repeated call changes nothing."""
    if not state.shutdown.is_stopping:
        state.shutdown.is_stopping = True
        state.shutdown.stop_deadline_us = now_us


def withdraw(state: State) -> None:
    """Stop asking for permission, and give up one that was granted.

    A permission must be used at once, because the leader counts again on a member that keeps
    answering. A server that waits for its removal would use it too late.
    """
    state.shutdown.is_stopping = False
    state.shutdown.may_stop = False
    state.shutdown.stop_deadline_us = NEVER


def ask(state: State, now_us: int) -> tuple[ServerId, Stopping] | None:
    """Return the request for permission, at each heartbeat until it is answered."""
    if state.shutdown.may_stop:
        state.shutdown.stop_deadline_us = NEVER
        return None
    state.shutdown.stop_deadline_us = now_us + state.configuration.heartbeat_us
    if state.role is Role.FOLLOWER and state.leader is not None:
        return state.leader, Stopping()
    return None


def handle_request(state: State, sender: ServerId, now_us: int) -> MayStop | None:
    """Process a member's request for permission to stop. Returns the permission if the member may
    stop now.
    """
    if state.role is not Role.LEADER or not state.membership.is_filled_by(sender):
        return None

    # The first answer may be lost. The permission was counted already, so it is only repeated.
    if state.is_released(sender):
        return MayStop(state.current_term)

    leadership = state.as_leader
    if not state.wants_to_stop(sender):  # an earlier request must not count for this one
        handle_restart(state, sender)
    if sender not in leadership.stopping:
        state.note(Action.MEMBER_STOPPING, sender)
        leadership.stopping[sender] = NEVER
    if state.log.membership_index > state.commit_index:
        return None  # the change may be rolled back, and the previous membership needs a quorum too

    leadership.disk_lag.update(leadership.persisted_index, state.commit_index, now_us)
    asked_us = min(leadership.stopping[sender], now_us)
    leadership.stopping[sender] = asked_us
    since_us = now_us - state.configuration.election_timeout_us_minimum
    if _is_removal_near(state, sender, since_us):
        return None  # with permission, it would end before its removal and stay a member

    # Without this count, B and C could both get permission in a cluster of three: each request
    # alone leaves a quorum. A server with permission does not count as healthy.
    remaining = sum(
        # A round sent in the same microsecond may have begun before the request.
        state.is_healthy(identity, since_us, asked_us + 1) and state.knows_membership(identity)
        for identity in state.membership.identities()
        if identity != sender
    )
    if remaining < quorum_size(state.membership):
        return None

    leadership.released[sender] = now_us
    return MayStop(state.current_term)


def _is_removal_near(state: State, server: ServerId, since_us: int) -> bool:
    """Whether the removal of `server` was requested, and all other members are healthy, as a
    removal requires.
    """
    if server.name not in state.as_leader.removals:
        return False

    others = [identity for identity in state.membership.identities() if identity != server]
    has_vacancy = len(others) + 1 < len(state.membership.members)
    return not has_vacancy and all(state.is_healthy(other, since_us) for other in others)


def handle_restart(state: State, sender: ServerId) -> None:
    """Record that a member was restarted from disk. Its discovery message usually shows that.

    Once it answers, the leader counts on it again and can transfer leadership to it.
    """
    if state.role is not Role.LEADER:
        return
    leadership = state.as_leader
    leadership.stopping.pop(sender, None)
    leadership.released.pop(sender, None)
