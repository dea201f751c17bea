"""Why a server refuses a request of a client or an administrator."""

from collections.abc import Sequence

from raftudp.core.consensus import reading, skipping
from raftudp.core.consensus.outputs import Outputs, Proposal, Refusal
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Role
from raftudp.limits import COMMAND_BYTES_MAXIMUM, UNCOMMITTED_BYTES_MAXIMUM


def of_commands(state: State, commands: Sequence[bytes]) -> Refusal | None:
    """Return the reason why this server can't append the commands now, or None."""
    leadership = state.leadership
    if leadership is None:
        return of_non_leader(state)
    if not state.is_open:
        return Refusal.NOT_OPEN
    if leadership.transfer is not None:
        # With more entries, the new leader might never have the whole log.
        return Refusal.TRANSFERRING

    if max(map(len, commands)) > COMMAND_BYTES_MAXIMUM:
        return Refusal.TOO_LARGE
    if leadership.uncommitted_bytes + sum(map(len, commands)) > UNCOMMITTED_BYTES_MAXIMUM:
        return Refusal.OVERLOADED
    if skipping.is_undecided(state):
        return Refusal.NOT_READY
    return None


def of_non_leader(state: State) -> Refusal:
    """Return the reason that a server gives if it does not lead."""
    if state.role is Role.EMPTY:
        return Refusal.EMPTY
    return Refusal.QUORUM_LOST if state.quorum_loss.is_lost else Refusal.NOT_LEADER


def refuse_pending(state: State, outputs: Outputs) -> None:
    """Refuse all requests that wait for this leader. The caller changes the role.

    Entries that it has appended may still be committed. Their requests get PENDING_LOST.
    """
    leadership = state.leadership
    if leadership is None:
        return

    outputs.reads.extend(reading.abandon(leadership))
    for token in leadership.membership_tokens:
        outputs.proposals.append(Proposal(token, Refusal.PENDING_LOST))
    for answer in leadership.unconfirmed_answers:
        outputs.proposals.append(Proposal(answer.token, Refusal.NOT_LEADER))

    for name, removal in leadership.removals.items():
        is_appended = state.membership.member(name) is None
        refusal = Refusal.PENDING_LOST if is_appended else Refusal.NOT_LEADER
        for token in removal.tokens:
            outputs.proposals.append(Proposal(token, refusal))

    leadership.membership_tokens.clear()
    leadership.unconfirmed_answers.clear()
