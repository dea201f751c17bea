"""Linearizable reads (dissertation, section 6.4). They need no log entry, only a round of
heartbeats that a quorum answers.

The read index of a read is the leader's commit index when the read arrives, once the leader has
committed an entry of its own term. The read can be answered when a quorum has answered a round that
was *sent after* the read arrived. All reads of a step share one round.

A *confirmed read* needs no round, because its client asks the followers for their term itself.
"""

from collections.abc import Collection, Hashable
from typing import Final, NamedTuple

from raftudp.core.consensus.outputs import ReadGrant, Refusal
from raftudp.core.consensus.quorum import is_quorum, quorum_size, quorum_value
from raftudp.core.consensus.role_state import Leadership, WaitingRead
from raftudp.core.consensus.state import NEVER, State
from raftudp.core.consensus.vocabulary import Index, ServerId, Term

ROUND_WAIT_US: Final = 3_000
"""How long reads wait for the leadership to be confirmed when only the fastest followers were
asked. After that, all followers are asked.
"""


class PossibleConfirmers(NamedTuple):
    """The followers that can confirm a leader's term to a client."""

    term: Term
    needed: int
    """How many of them complete a quorum. 0 if this server does not lead, or needs none."""
    instance_ids: tuple[bytes, ...]


def accept(leadership: Leadership, token: Hashable) -> None:
    """Queue a linearizable read. It gets its read index, and the round of heartbeats that must
    confirm it, at the end of the step.
    """
    leadership.unindexed_reads.append(token)


def index(state: State, leadership: Leadership) -> bool:
    """Assign a read index to each new read, and the round of messages that must confirm it. Returns
    whether that round must be sent.
    """
    # A new leader has all committed entries, but does not know yet how far they reach. If A commits
    # x=1 and dies, the commit index of its successor can still be before x=1.
    if state.commit_index < leadership.first_index_of_term:
        return False
    for token in leadership.unindexed_reads:
        # The next round, not the current one. Followers may have answered that one before they
        # elected another leader, whose writes this read must see.
        leadership.waiting_reads.append(
            WaitingRead(token, state.commit_index, state.replication.round + 1)
        )
    leadership.unindexed_reads.clear()
    return True


def choose_followers(state: State, leadership: Leadership, now_us: int) -> Collection[ServerId]:
    """Choose the followers that are asked to confirm the leadership for the waiting reads.

    If nothing is being written and no earlier read still waits, only the fastest followers that
    complete a quorum are asked. The choice affects only speed: `confirmed` always requires a
    quorum.
    """
    leadership.read_deadline_us = NEVER
    is_idle = (
        leadership.rounds_committed and leadership.rounds_committed[-1] == state.log.last_index
    )
    # During writes, all followers get a message anyway. If an earlier read still waits, one of the
    # chosen followers is late.
    if not is_idle or leadership.waiting_reads[0].round <= state.replication.round:
        return leadership.progress

    fast = []
    for member in state.others():
        progress = leadership.progress[member]
        rtt_us = progress.rtt_us
        if (
            progress.acknowledged_round == state.replication.round
            and rtt_us
            and rtt_us < ROUND_WAIT_US
        ):
            fast.append((rtt_us, member))

    needed = quorum_size(state.log.membership) - 1
    if len(fast) < needed:
        return leadership.progress

    leadership.read_deadline_us = now_us + ROUND_WAIT_US
    return [member for _, member in sorted(fast)[:needed]]


def answered_round(state: State, leadership: Leadership) -> int:
    """The latest round that a quorum has answered."""
    rounds = {
        identity: p.acknowledged_round
        for identity, p in leadership.progress.items()
        # A follower that lost data may also have forgotten a vote for a later leader.
        if not p.has_lost_data
    }
    rounds[state.identity] = state.replication.round
    return quorum_value(state.log.membership, rounds, absent=0)


def confirmed(state: State, leadership: Leadership) -> list[ReadGrant]:
    """Return the reads whose round was answered by a quorum."""
    answered = answered_round(state, leadership)
    grants = []
    while leadership.waiting_reads and leadership.waiting_reads[0].round <= answered:
        read = leadership.waiting_reads.popleft()
        grants.append(ReadGrant(read.token, None, read.read_index))
    return grants


def abandon(leadership: Leadership) -> list[ReadGrant]:
    """Refuse all waiting reads, because leadership was lost."""
    tokens = [read.token for read in leadership.waiting_reads] + leadership.unindexed_reads
    leadership.waiting_reads.clear()
    leadership.unindexed_reads.clear()
    return [ReadGrant(token, Refusal.NOT_LEADER) for token in tokens]


# ---- confirmed reads


def possible_confirmers(state: State) -> PossibleConfirmers:
    """The followers among which a client may choose its confirmers."""
    if state.leadership is None:
        return PossibleConfirmers(state.current_term, 0, ())

    needed = quorum_size(state.log.membership) - 1
    instance_ids = tuple(member.instance_id for member in state.others())
    return PossibleConfirmers(state.current_term, needed, instance_ids)


def confirmable_term(state: State) -> Term:
    """The term that this server confirms to a client, or 0 if it confirms none."""
    # Until the check ends, its disk may be an old copy that has forgotten a later term.
    return state.current_term if state.rollback.check is None else 0


def index_for_confirmed_read(
    state: State, term: Term, confirmers: Collection[bytes]
) -> Index | None:
    """The read index for a client that uses the answer only if the instances `confirmers` were in
    `term` after its read began. None if that would not prove this server's leadership.
    """
    leadership = state.leadership
    if leadership is None or term != state.current_term or not state.is_open:
        return None
    if state.commit_index < leadership.first_index_of_term:  # as in `index`
        return None

    confirming = [state.identity]
    for follower, progress in leadership.progress.items():
        if follower.instance_id in confirmers and not progress.has_lost_data:
            confirming.append(follower)
    return state.commit_index if is_quorum(state.log.membership, confirming) else None
