"""Leadership transfer (dissertation, section 3.10).

The leader accepts no new commands, waits until the target has its whole log, and then sends
TimeoutNow.
"""

from __future__ import annotations

from raftudp.core.consensus.messages import TimeoutNow
from raftudp.core.consensus.outputs import Refusal
from raftudp.core.consensus.role_state import LeadershipTransfer
from raftudp.core.consensus.state import State
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import Role, ServerId


def begin(state: State, target: str | None, now_us: int) -> Refusal | None:
    """Start a transfer to the named server. None: `_most_complete_follower` chooses.

    The target must have been heard from recently. A repeated request changes nothing. In particular
    it does not extend the time in which the leader accepts no commands.
    """
    if state.role is not Role.LEADER:
        return Refusal.EMPTY if state.role is Role.EMPTY else Refusal.NOT_LEADER
    leadership = state.as_leader
    if leadership.transfer is not None:
        same = target in (None, leadership.transfer.target.name)
        return None if same else Refusal.TRANSFERRING
    chosen = _most_complete_follower(state, target, now_us)
    if chosen is None:
        return Refusal.NO_TARGET
    # The target answers the last entries, and then saves and sends its request for votes.
    delays_us = 3 * leadership.progress[chosen].delay_us
    deadline_us = now_us + state.configuration.election_timeout_us_maximum + delays_us
    leadership.transfer = LeadershipTransfer(chosen, deadline_us)
    state.note(Action.TRANSFER, chosen)
    return None


def message(state: State) -> tuple[ServerId, TimeoutNow] | None:
    """TimeoutNow for the target, once it has the whole log. Repeated at each heartbeat."""
    leadership = state.leadership
    if leadership is None or leadership.transfer is None:
        return None
    transfer = leadership.transfer
    progress = leadership.progress.get(transfer.target)
    # With a shorter log the target would raise the term, depose this leader, and then lose.
    if progress is None or progress.match_index < state.log.last_index:
        return None
    return transfer.target, TimeoutNow(state.current_term)


def give_up(state: State, transfer: LeadershipTransfer) -> None:
    """End a transfer that was not completed in time. The leader accepts commands again."""
    state.note(Action.TRANSFER_ENDED, transfer.target)
    state.as_leader.transfer = None


def _most_complete_follower(state: State, name: str | None, now_us: int) -> ServerId | None:
    """Return the follower with the most complete log, of those heard from within an election
    timeout. The leader accepts no commands until the target has the whole log, so this is the
    shortest wait.

    If `name` is given, only that server is considered.
    """
    heard = [
        (progress.match_index, other)
        for other, progress in state.as_leader.progress.items()
        if name in (None, other.name)
        and state.membership.is_filled_by(other)
        and (name is not None or not state.wants_to_stop(other))
        and state.is_answering(progress, now_us)
    ]
    return max(heard)[1] if heard else None
