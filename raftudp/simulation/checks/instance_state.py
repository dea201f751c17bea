"""What the checks know about one instance of a replica: its state after its last Raft step, and the
term, vote and log entries that it has made durable.
"""

from collections.abc import Hashable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from raftudp.core.consensus.messages import AddressedMessage, RequestVote, RequestVoteResponse
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.progress import Progress
from raftudp.core.consensus.recovered import RecoveredState
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    AppendEntriesResponse,
    EntryPiece,
)
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import (
    NOTHING,
    Cluster,
    Entry,
    HardState,
    Index,
    Role,
    ServerId,
    SnapshotHead,
    Term,
)
from raftudp.simulation.checks.violations import Violation


class Moment(NamedTuple):
    """A point in a run, given by the newest recovery epoch that is open to clients and the number
    of entries committed in that epoch.
    """

    cluster: Cluster | None
    """The newest recovery epoch that was open to clients. None if no cluster had opened yet."""
    committed: Index
    """The number of committed entries in the epoch `cluster`."""


@dataclass(slots=True)
class InstanceState:
    """The checks' record of one instance of a replica after its last Raft step. The record is kept
    after the instance has ended.
    """

    state: State
    level: int = 0
    """The highest feature level that any of the instance's processes supported."""
    role: Role = Role.EMPTY
    term: Term = 0
    cluster: Cluster | None = None
    commit_index: Index = 0
    delivered_index: Index = 0
    """The index of the last committed entry that was delivered to the instance's store."""
    base: SnapshotHead = NOTHING
    match_indexes: dict[ServerId, tuple[Progress, Index]] = field(default_factory=dict)
    """The `Progress` object and match index of each follower, as this server last had them as the
    leader of `term`.
    """
    reads: dict[Hashable, Moment] = field(default_factory=dict)
    """The `Moment` (recovery epoch and commit index) at which each pending read was requested, by
    `ReadRequested.token`.
    """
    hard_state: HardState | None = None
    """The term and vote that are durable in the instance's storage. None before the first such
    write.
    """
    durable_base: Index = 0
    durable: list[Entry] = field(default_factory=list)

    def advance(self) -> None:
        """Record the role, term and indexes after a step. Raises Violation if the term, the commit
        index or a match index has decreased.
        """
        state = self.state
        if state.current_term < self.term:
            raise Violation("monotonic", f"{state.identity}: the term {self.term} decreased")
        if state.commit_index < self.commit_index:
            raise Violation(
                "monotonic", f"{state.identity}: the commit index {self.commit_index} decreased"
            )

        if state.role is Role.LEADER:
            known = self.match_indexes
            if self.role is not Role.LEADER or self.term != state.current_term:
                known.clear()
            for follower, progress in state.as_leader.progress.items():
                before = known.get(follower)
                if before is not None and before[0] is progress:
                    _, match_index_before = before
                    if progress.match_index == match_index_before:
                        continue
                    if progress.match_index < match_index_before:
                        raise Violation(
                            "monotonic",
                            f"{state.identity}: the match index of {follower} decreased",
                        )
                known[follower] = (progress, progress.match_index)

        self.role = state.role
        self.term = state.current_term
        self.commit_index = state.commit_index

    def bind(self, cluster: Cluster) -> None:
        """Record that the instance has joined this cluster and recovery epoch."""
        self.cluster = cluster

    def move_base(self, base: SnapshotHead) -> None:
        """Record that the instance's log now begins after the snapshot `base`."""
        self.base = base

    def deliver_up_to(self, index: Index) -> None:
        """Record that the instance's store has got the log up to `index`, as entries or as a
        snapshot.
        """
        self.delivered_index = index

    def begin_read(self, token: Hashable, moment: Moment) -> None:
        """Record that the read `token` was requested at this moment."""
        self.reads[token] = moment

    def lose_entries_after(self, index: Index) -> None:
        """Record that the instance's disk has lost the entries after `index`."""
        del self.durable[index - self.durable_base :]

    def holds(self, index: Index, term: Term) -> bool:
        """Whether the instance's durable log has an entry of this term at `index`, or a snapshot
        that includes it.
        """
        place = index - self.durable_base
        if place <= 0:
            return True
        if place > len(self.durable):
            return False
        return self.durable[place - 1].term == term

    @property
    def durable_index(self) -> Index:
        """The last durable index of the instance's log."""
        return self.durable_base + len(self.durable)

    def write(self, outputs: Outputs) -> None:
        """Record that the term, vote, snapshot and log changes in `outputs` are now durable."""
        if outputs.hard_state is not None:
            self._check_vote(outputs.hard_state)
            self.hard_state = outputs.hard_state
        if outputs.installed is not None:
            self.durable_base = outputs.installed.index
            self.durable.clear()
        if outputs.truncate_after is not None:
            del self.durable[max(0, outputs.truncate_after - self.durable_base) :]
        self.durable.extend(outputs.entries)

    def _check_vote(self, new: HardState) -> None:
        """Raise Violation if `new` changes a vote that is already durable for the same term."""
        old = self.hard_state
        if old is not None and old.voted_for is not None and old.current_term == new.current_term:
            if new.voted_for != old.voted_for:
                raise Violation("one vote", f"{self.state.identity}: {old}, then {new}")

    def check_recovered(
        self, identity: ServerId, kept: RecoveredState, pending: Sequence[Outputs]
    ) -> None:
        """Check the state `kept`, which the restarted instance has read from its disk. It must
        equal the durable state plus a prefix, possibly empty, of the `pending` writes.
        """
        if self._equals_durable_state(kept):
            return
        for outputs in pending:
            self.write(outputs)
            if self._equals_durable_state(kept):
                return
        last = kept.base.index + len(kept.entries)
        raise Violation(
            "durability",
            f"{identity} restarts with {kept.hard_state} and entries up to {last}, but its"
            f" durable state was {self.hard_state} and entries up to {self.durable_index}",
        )

    def _equals_durable_state(self, kept: RecoveredState) -> bool:
        """Whether the state `kept`, which was read from a disk, equals the recorded durable state.

        Other checks look at entries that a snapshot includes.
        """
        base = max(kept.base.index, self.durable_base)
        mine = self.durable[base - self.durable_base :]
        return (
            kept.hard_state == (self.hard_state or HardState(0, None))
            and kept.base.index + len(kept.entries) == self.durable_index
            and list(kept.entries[base - kept.base.index :]) == mine
        )

    def restart(self, state: State) -> None:
        """Reset the record of the instance's volatile state after a restart of its process."""
        self.state = state
        self.level = max(self.level, state.configuration.level)

        self.role = Role.EMPTY
        self.term = state.current_term
        self.cluster = state.cluster
        self.commit_index = 0
        self.base = NOTHING
        self.delivered_index = state.delivered_index

        self.match_indexes.clear()
        self.reads.clear()

    def check_promise(self, addressed: AddressedMessage) -> None:
        """Raise Violation if a message is sent before the state that it promises is durable.

        Votes and acknowledgements are such promises. A leader also promises that no other server
        leads in its term, not even itself after a crash.
        """
        message = addressed.message
        if isinstance(message, (AppendEntries, EntryPiece)):
            if self.hard_state is None or self.hard_state.current_term < message.term:
                raise Violation(
                    "durability",
                    f"{addressed.sender} leads term {message.term} before it is durable",
                )
            return

        if isinstance(message, AppendEntriesResponse):
            durable_term = 0 if self.hard_state is None else self.hard_state.current_term
            # If the same step also handled a message of a later leader, it may have truncated what
            # it acknowledged to the earlier one. Once the later term is durable, that
            # acknowledgement has no effect.
            if (
                message.success
                and message.match_index > self.durable_index
                and message.term >= durable_term
            ):
                raise Violation(
                    "durability", f"{addressed.sender} acknowledges {message} before it is durable"
                )
            return

        if isinstance(message, RequestVote):
            vote = HardState(message.term, addressed.sender)
        elif isinstance(message, RequestVoteResponse) and message.vote_granted:
            vote = HardState(message.term, addressed.receiver)
        else:
            return

        durable = self.hard_state
        if durable != vote and (durable is None or durable.current_term <= vote.current_term):
            raise Violation(
                "durability", f"{addressed.sender} sends the vote {message} before it is durable"
            )
