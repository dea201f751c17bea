"""Planted bugs in replication and durability."""

from typing import Final

from raftudp.core.consensus import first_membership, replication, transitions
from raftudp.core.consensus.inputs import EntriesPersisted
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.progress import Mode, Progress
from raftudp.core.consensus.replication_messages import AppendEntries, AppendEntriesResponse
from raftudp.core.consensus.state import State
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import Index
from raftudp.server.replica import write_barrier
from raftudp.server.replica.write_barrier import WriteBarrier
from raftudp.simulation.planted_bugs import scene_bugs
from raftudp.simulation.planted_bugs.planting import (
    ASSERTION,
    SHORT,
    STUCK,
    UNGUARDED,
    Patch,
    PlantedBug,
    also,
    bug,
    replaces,
)
from raftudp.simulation.settings import Fault
from tests.simulation.schedules.text_schedules import schedule

_follow = replication.append_from_leader
_matched = Progress.matched
_become_leader = transitions.become_leader
_write_and_send = WriteBarrier.write_and_send


_PRIOR_TERM: Final = scene_bugs.advance_by_count._replace(script=None)


@bug("match-index-from-whole-log", ["commitment"], script=schedule("unverified_log_end"))
@replaces(replication, "append_from_leader")
def _follow_with_whole_log(state: State, message: AppendEntries) -> AppendEntriesResponse:
    """A follower acknowledges its whole log, including entries beyond those that the
    `AppendEntries` has shown to match the leader's log.
    """
    answer = _follow(state, message)
    return answer._replace(match_index=state.log.last_index) if answer.success else answer


@bug("match-index-moves-back", ["monotonic"])
@also(*UNGUARDED)
@replaces(Progress, "matched")
def _matched_anything(progress: Progress, index: Index, round_: int, now_us: int) -> bool:
    """A delayed acknowledgement lowers the match index."""
    is_news = _matched(progress, index, round_, now_us)
    progress.match_index = index
    return is_news


@bug("late-rejection-rewinds", [ASSERTION], script=schedule("repeated_rejection"))
@replaces(Progress, "rejected")
def _rewound(progress: Progress, rejected_index: Index, resume_after: Index, *_: object) -> bool:
    """A delayed rejection moves the next index back."""
    progress._continue_at(Mode.PROBE, min(resume_after, rejected_index - 1) + 1)
    return True


@bug("rejection-not-heeded", [STUCK])
@replaces(Progress, "rejected")
def _not_rewound(*_: object) -> bool:
    """A leader ignores that a follower lacks earlier entries."""
    return False


@bug("commit-index-moves-back", ["monotonic"])
@also(*UNGUARDED)
@replaces(replication, "append_from_leader")
def _follow_and_commit_less(state: State, message: AppendEntries) -> AppendEntriesResponse:
    """A delayed message lowers a follower's commit index."""
    answer = _follow(state, message)
    if answer.success:
        state.commit_index = min(message.leader_commit, answer.match_index)
    return answer


_UNVERIFIED: Final = scene_bugs.follow_and_commit_all._replace(
    script=schedule("unverified_log_end")
)


@bug(
    "truncation-on-any-overlap",
    ["committed truncated", "commitment", "leader completeness"],
    script=schedule("repeated_append_entries"),
)
@also(*UNGUARDED)
@replaces(replication, "append_from_leader")
def _cut_and_follow(state: State, message: AppendEntries) -> AppendEntriesResponse:
    """A follower always truncates its log before it appends received entries, even if they do not
    conflict with its own.
    """
    previous = message.previous_log_index
    log = state.log
    if log.matches(previous, message.previous_log_term) and previous < log.last_index:
        if message.entries:
            state.note(Action.TRUNCATE, state.leader, index=previous)
            log.truncate_after(previous)
    return _follow(state, message)


_UNCHECKED: Final = scene_bugs.follow_blindly._replace(
    script=schedule("conflict_before_new_entries")
)


@bug(
    "conflict-kept", ["log matching", "commitment"], script=schedule("conflict_before_new_entries")
)
@also(*UNGUARDED)
@replaces(replication, "append_from_leader")
def _follow_keeping_conflicts(state: State, message: AppendEntries) -> AppendEntriesResponse:
    """A follower keeps conflicting entries, and acknowledges the leader's."""
    log = state.log
    previous = message.previous_log_index
    entries = message.entries
    if log.matches(previous, message.previous_log_term):
        held = log.between(previous + 1, min(previous + len(entries), log.last_index))
        message = message._replace(entries=(*held, *entries[len(held) :]))
    return _follow(state, message)


@bug("noop-skipped", [ASSERTION])
@replaces(transitions, "become_leader")
def _lead_without_noop(state: State, now_us: int) -> None:
    """A new leader does not append an entry of its own term."""
    _become_leader(state, now_us)
    state.log.truncate_after(state.log.last_index - 1)
    for progress in state.as_leader.progress.values():
        progress.next_index = state.log.last_index + 1


@bug("first-membership-not-forwarded", [STUCK], script=schedule("first_membership_forwarded"))
@replaces(first_membership, "message_to_forward")
def _forward_nothing(_: State) -> None:
    """Members that `init` did not reach are never told about the new cluster."""


# ---- durability


_SEND_AT_ONCE: Final = PlantedBug(
    "acknowledged-before-durable",
    ("durability",),
    (Patch(write_barrier, "INDEPENDENT_OF_LOG", object),),
    SHORT._replace(faults=(Fault.SLOW_STORAGE,)),
)
"""The planted bug in which votes and acknowledgements are sent before they are durable."""


@bug(
    "leader-counts-itself-before-durable",
    ["commitment"],
    settings=SHORT._replace(faults=(Fault.SLOW_STORAGE,)),
)
@replaces(WriteBarrier, "write_and_send")
def _count_before_write(
    self: WriteBarrier, outputs: Outputs, now_us: int
) -> EntriesPersisted | None:
    """A leader counts itself before its own write is durable."""
    persisted = _write_and_send(self, outputs, now_us)
    if persisted is None and outputs.entries:
        last = outputs.first_index + len(outputs.entries) - 1
        return EntriesPersisted(last, outputs.entries[-1].term)
    return persisted
