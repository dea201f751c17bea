"""Leadership transfer (dissertation, section 3.10).

The leader accepts no new commands, waits until the target has its whole log, and then sends
TimeoutNow.
"""

from typing import Final

from raftudp.core.consensus.messages import TimeoutNow
from raftudp.core.consensus.outputs import Refusal
from raftudp.core.consensus.progress import Progress
from raftudp.core.consensus.quorum import quorum_size
from raftudp.core.consensus.role_state import DiskProbe, LeadershipTransfer
from raftudp.core.consensus.state import State
from raftudp.core.consensus.trace import DISK_BEHIND, Action
from raftudp.core.consensus.vocabulary import Entry, EntryKind, Index, Role, ServerId
from raftudp.limits import MIB

DISK_LAG_US_MAXIMUM: Final = 10_000_000
"""How long a leader's disk may lack a committed entry before the leader tries to hand over, and
the shortest time between two attempts.
"""
LONG_DISK_LAG_US: Final = 30_000_000
"""The shortest lag of a leader's disk at which the leader accepts a slow election."""
LARGE_BACKLOG_BYTES: Final = 8 * MIB
"""The size of a leader's unsaved entries from which a slow election is better than a growing use of
memory. Such an election pauses reads and renewals for seconds, so clients can lose their locks.
"""
SLOW_SAVING_US: Final = 10_000_000
"""How long the followers may take to save the NOOP once the leader's disk has reached both
`LONG_DISK_LAG_US` and `LARGE_BACKLOG_BYTES`.
"""
NOTICE_HEARTBEATS: Final = 2
"""The number of heartbeats after an election in which followers ask the new leader to stop or to
leave. They repeat the request at each heartbeat, so one may be lost.
"""


def begin(state: State, target: str | None, now_us: int, detail: str = "") -> Refusal | None:
    """Start a leadership transfer to `target`, or to the follower with the most complete log if
    `target` is None. Returns the reason if the transfer is refused.

    The target must have been heard from recently. A repeated request changes nothing. In particular
    it does not extend the time in which the leader accepts no commands. `detail` is for the trace.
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
    state.note(Action.TRANSFER, chosen, detail)
    return None


def watch_own_disk(state: State, now_us: int) -> Entry | None:
    """Hand over if the followers have long been committing without the leader's disk, and have just
    shown that they can save in time. Returns a NOOP to append if they have yet to show that.

    Such a leader keeps ever more unwritten entries in memory. As a follower, it gets entries only
    as fast as it acknowledges them. But it serves reads, which would end if no successor could be
    elected. A follower whose disk hangs looks healthy until it has something to save.
    """
    leadership = state.as_leader
    leadership.disk_lag.update(leadership.persisted_index, state.commit_index, now_us)
    lag_us = now_us - leadership.disk_lag.since_us
    unsaved_bytes = _measure_unsaved_bytes(state)
    probe = leadership.disk_probe

    if lag_us < DISK_LAG_US_MAXIMUM or leadership.transfer is not None:
        return None

    # This server can't save a vote in time, so the others must be a quorum by themselves.
    saved = _healthy_followers_with(state, probe.noop_index, now_us)
    if len(saved) < quorum_size(state.membership):
        return None

    round_trip_us = max(progress.network_rtt_us for progress in saved)
    saving_us = now_us - probe.appended_us - round_trip_us
    allowed_us = state.configuration.election_timeout_us_maximum
    if lag_us >= LONG_DISK_LAG_US and unsaved_bytes >= LARGE_BACKLOG_BYTES:
        allowed_us = max(allowed_us, SLOW_SAVING_US)

    leadership.disk_probe = probe._replace(is_evaluated=True)
    if saving_us <= allowed_us and not probe.is_evaluated:
        begin(state, None, now_us, DISK_BEHIND)
    # A transfer holds up writes, so one that has failed is not repeated at once.
    elif now_us - probe.appended_us >= DISK_LAG_US_MAXIMUM:
        leadership.disk_probe = DiskProbe(state.log.last_index + 1, now_us)
        return Entry(state.current_term, EntryKind.NOOP, b"")
    return None


def _measure_unsaved_bytes(state: State) -> int:
    """Update `Leadership.saved_total_bytes`, and return the size of the leader's unsaved entries.

    Compacted entries count too, because they stay in memory until the runtime has written them.
    """
    leadership = state.as_leader
    log = state.log

    # The leader's disk had the entries of earlier terms when it saved the leader's vote.
    saved_index = max(leadership.persisted_index, leadership.first_index_of_term - 1)
    if log.holds(saved_index):
        leadership.saved_total_bytes = log.total_bytes_at(saved_index)

    return log.total_bytes_at(log.last_index) - leadership.saved_total_bytes


def _healthy_followers_with(state: State, index: Index, now_us: int) -> list[Progress]:
    """The progress of each healthy follower that has saved the log up to `index`."""
    progress = state.as_leader.progress
    since_us = now_us - state.configuration.election_timeout_us_minimum
    healthy = [progress[other] for other in state.others() if state.is_healthy(other, since_us)]
    return [one for one in healthy if one.match_index >= index]


def message(state: State) -> tuple[ServerId, TimeoutNow] | None:
    """Return the target of the leadership transfer and its TimeoutNow, which is resent at each
    heartbeat. None if no transfer is in progress, or the target still lacks entries.
    """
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
    heard = []
    for other, progress in state.as_leader.progress.items():
        if name not in (None, other.name) or not state.membership.is_filled_by(other):
            continue
        if name is None and not _is_staying(state, other, progress):
            continue
        if state.is_answering(progress, now_us):
            heard.append((progress.match_index, other))

    if not heard:
        return None
    _, most_complete = max(heard)
    return most_complete


def _is_staying(state: State, follower: ServerId, progress: Progress) -> bool:
    """Whether a follower can be expected to keep the leadership. One that stops or leaves would
    hand it on at once, and two such servers would hand it back and forth.
    """
    leadership = state.as_leader
    if state.wants_to_stop(follower) or follower.name in leadership.removals:
        return False

    is_ending = state.shutdown.is_stopping or state.shutdown.is_leaving
    if not is_ending:
        return True

    # A new leader learns of the others' stops only when they repeat their requests.
    informed_us = leadership.elected_us + NOTICE_HEARTBEATS * state.configuration.heartbeat_us
    return progress.last_heard_us is not None and progress.last_heard_us >= informed_us
