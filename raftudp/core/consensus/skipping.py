"""Skips a command for which a user's state machine has not enough memory, on all servers or none.

Servers with such a machine don't apply an entry as soon as it is committed. The leader applies it
first, and reports only applied entries as committed. So it can still append a SKIP entry if the
command fails. See raftudp/core/state_machines/README.md.
"""

from collections.abc import Sequence
from typing import NamedTuple

from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Entry, Index, Role
from raftudp.limits import COMMITTED_PER_STEP_MAXIMUM


class Applicable(NamedTuple):
    """The log entries that the store may apply next."""

    entries: Sequence[Entry] = ()
    is_skipped: bool = False
    """Whether the first of `entries` is a skipped command, and the last one its SKIP entry. If so,
    all of them must be applied before the next `Server.step`, so that no snapshot or reported
    commit index covers only some of them.
    """


def applicable(state: State, applied: Index) -> Applicable:
    """The entries after `applied` that the store may apply now."""
    # Until a leader has committed in its term, a SKIP entry that it lacks can still be committed.
    decides = (
        state.role is Role.LEADER and state.commit_index >= state.as_leader.first_index_of_term
    )
    last = state.commit_index if decides else state.skipping.decided_index

    for skipped, decided_at in sorted(state.log.skips.items()):
        if decided_at <= applied:
            continue
        if skipped == applied + 1 and decided_at <= last:
            return Applicable(state.log.between(skipped, decided_at), is_skipped=True)
        last = min(last, skipped - 1)

    last = min(last, state.delivered_index, applied + COMMITTED_PER_STEP_MAXIMUM)
    if last <= applied:
        return Applicable()
    return Applicable(state.log.between(applied + 1, last))


def advance_decided_index(state: State) -> None:
    """Advance the index up to which a follower may apply the log."""
    # A follower that lags may have a command and not yet its SKIP entry. So it waits until it has
    # reached an index that a leader reported. It keeps one such index as its goal, because it may
    # never reach the latest one under load.
    skipping = state.skipping
    reported = state.replication.reported_commit_index
    if state.commit_index >= reported:
        skipping.decided_index = reported
        skipping.awaited_index = reported
    elif state.commit_index >= skipping.awaited_index:
        skipping.decided_index = skipping.awaited_index
        skipping.awaited_index = reported


def is_undecided(state: State) -> bool:
    """Whether the store has failed at a command that no SKIP entry covers yet. A SKIP entry covers
    the indexes from the command that it names up to its own index.
    """
    failed = state.skipping.failed_index
    if failed <= state.log.base.index:
        return False

    skips = state.log.skips.items()
    return not any(skipped <= failed < decided_at for skipped, decided_at in skips)


def may_decide(state: State) -> bool:
    """Whether this leader may append a SKIP entry for its failed command without an administrator.
    It may if it appended the command in this term, because then no server has applied the command.
    """
    return (
        is_undecided(state) and state.skipping.failed_index >= state.as_leader.first_index_of_term
    )


def is_committed(state: State, skipped: Index) -> bool:
    """Whether the log has a committed SKIP entry for this index."""
    return 0 < state.log.skips.get(skipped, 0) <= state.commit_index


def has_applied_skipped(state: State) -> bool:
    """Whether the store has executed a command that an administrator skipped afterwards."""
    return skips_applied_command(state, state.commit_index)


def skips_applied_command(state: State, last: Index) -> bool:
    """Whether the log up to the index `last` skips a command that the store has executed."""
    return any(
        skipped <= state.skipping.applied_index < decided_at <= last
        for skipped, decided_at in state.log.skips.items()
    )
