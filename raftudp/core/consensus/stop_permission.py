"""Graceful stops: a server asks the leader for permission to stop.

See raftudp/core/consensus/MEMBERS.md#stopping-and-coming-back.

The stopping server stays in the membership, because making its member vacant would not change the
quorum. After the request, the leader starts a new round of heartbeats. It gives permission if a
quorum answers and is caught up, not counting this server and those that already have permission. So
if two of three servers are told to stop at once, the second stops only when the first is back.
"""

from raftudp.core.consensus.messages import MayStop, Stopping
from raftudp.core.consensus.quorum import is_quorum
from raftudp.core.consensus.state import NEVER, State
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import Role, ServerId


def begin(state: State, now_us: int) -> None:
    """Start to ask for permission to stop. A repeated call changes nothing."""
    if not state.shutdown.is_stopping:
        state.shutdown.is_stopping = True
        state.shutdown.stop_deadline_us = now_us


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

    # A round sent in the same microsecond may have begun before the request.
    confirmed = state.confirmed_members(asked_us + 1, now_us)

    # Without this count, B and C could both get permission in a cluster of three: each request
    # alone leaves a quorum. A server with permission is not confirmed.
    remaining = [identity for identity in confirmed if identity != sender]
    if not is_quorum(state.membership, remaining):
        return None

    leadership.released[sender] = now_us
    return MayStop(state.current_term)


def handle_restart(state: State, sender: ServerId) -> None:
    """Record that a member was restarted from disk. Its discovery message usually shows that.

    Once it answers, the leader counts on it again and can transfer leadership to it.
    """
    if state.role is not Role.LEADER:
        return
    leadership = state.as_leader
    leadership.stopping.pop(sender, None)
    leadership.released.pop(sender, None)
