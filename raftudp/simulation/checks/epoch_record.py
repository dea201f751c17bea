"""The record of one epoch of a cluster: its leaders, all log entries, committed entries, and
members.

The checks use it, and build it without the core's code.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from raftudp.core.consensus.vocabulary import (
    NO_MEMBERSHIP,
    Cluster,
    Entry,
    EntryKind,
    Index,
    InstanceId,
    Membership,
    ServerId,
    SnapshotHead,
    Term,
)


class MemberChange(NamedTuple):
    """The change of one member between two memberships.

    `before` and `after` are instance IDs. None means that the member has no running replica, and
    empty bytes mean that `name` is not a member.
    """

    name: str
    before: InstanceId | None
    after: InstanceId | None

    @property
    def kind(self) -> str:
        """The kind of change: ADD or REMOVE (a member), VACATE (a member loses its instance), FILL
        (it gets one), or SWAP (one instance directly replaces another).
        """
        if self.before == b"":
            return "ADD"
        if self.after == b"":
            return "REMOVE"
        if self.after is None:
            return "VACATE"
        return "FILL" if self.before is None else "SWAP"


def changes(before: Membership, after: Membership) -> list[MemberChange]:
    """The members that differ between two memberships, by name. Uses none of the core's code."""
    old = {member.name: member.instance_id for member in before.members}
    new = {member.name: member.instance_id for member in after.members}
    names = sorted(old.keys() | new.keys())
    found = (MemberChange(name, old.get(name, b""), new.get(name, b"")) for name in names)
    return [change for change in found if change.before != change.after]


@dataclass(slots=True)
class EpochRecord:
    """The leaders, log entries and memberships that the checks have seen in one recovery epoch."""

    cluster: Cluster
    parent: EpochRecord | None = None
    """The record of the previous recovery epoch, from which a surviving replica started this one.
    None for the first epoch of a cluster.
    """
    inherited_index: Index = 0
    """The index of the last log entry that the surviving replica brought from the parent epoch. 0
    for the first epoch of a cluster.
    """
    first_membership: Membership | None = None
    leaders: dict[Term, ServerId] = field(default_factory=dict)
    elected_with: dict[Term, tuple[Term, Index]] = field(default_factory=dict)
    """The term and index of each leader's last log entry at its election, by the leader's term."""
    entries: dict[tuple[Index, Term], tuple[Entry, Term]] = field(default_factory=dict)
    """The entries that any server has appended in this epoch, committed or not. Maps `(index,
    term)` to `(entry, term of the preceding entry)`.
    """
    committed: list[Entry] = field(default_factory=list)
    commit_terms: list[Term] = field(default_factory=list)
    """For each committed entry, the term of the leader that committed it first."""
    memberships: list[tuple[Index, Term, Membership]] = field(default_factory=list)
    """The committed memberships, as tuples of log index, term and membership."""
    openings: list[tuple[Index, Cluster]] = field(default_factory=list)
    levels: list[tuple[Index, int]] = field(default_factory=list)
    """The committed feature levels, as pairs of log index and level."""
    vacated: set[ServerId] = field(default_factory=set)
    vacated_at: dict[str, Index] = field(default_factory=dict)
    """The index at which each member last became a member without a running replica, by name."""
    joined_at: dict[ServerId, Index] = field(default_factory=dict)
    """For each instance, the index of the first committed membership that includes it."""
    applied_revision: int = 0
    """The highest revision that the store of any replica has had at the serving level."""
    leader_revision: int = 0
    """The highest of those that a leader's store has had."""
    digests: dict[Index, bytes] = field(default_factory=dict)
    machine_states: dict[Index, tuple[ServerId, bytes]] = field(default_factory=dict)
    """Maps a log index to `(replica, saved state)`: the state of the user's own state machine at
    that index, and the first replica that saved it. The other replicas must have the same state.
    """
    is_open: bool = False

    def find(self, index: Index, term: Term) -> tuple[Entry, Term] | None:
        """The entry with this index and term, and the term before it, if any log ever had it."""
        found = self.entries.get((index, term))
        if found is None and self.parent is not None and index <= self.inherited_index:
            return self.parent.find(index, term)
        return found

    def commit(self, entry: Entry, term: Term) -> list[MemberChange]:
        """Record one more committed entry, which the leader of `term` committed.

        Returns the changes of the members. The first membership of a cluster or epoch counts as no
        change.
        """
        self.committed.append(entry)
        self.commit_terms.append(term)
        index = len(self.committed)

        if entry.kind is EntryKind.OPEN:
            assert isinstance(entry.data, Cluster)
            self.openings.append((index, entry.data))
            self.is_open = self.is_open or entry.data == self.cluster
        if entry.kind is EntryKind.LEVEL:
            assert isinstance(entry.data, int)
            self.levels.append((index, entry.data))

        if entry.kind is not EntryKind.MEMBERSHIP:
            return []
        assert isinstance(entry.data, Membership)
        return self._commit_membership(index, entry.term, entry.data)

    def _commit_membership(
        self, index: Index, term: Term, membership: Membership
    ) -> list[MemberChange]:
        before = self.membership
        is_first = not self.memberships or self._begins_an_epoch(index)

        self.memberships.append((index, term, membership))
        for identity in membership.identities():
            self.joined_at.setdefault(identity, index)

        if is_first:
            return []

        found = changes(before, membership)
        for change in found:
            if change.kind == "VACATE" and change.before:
                self.vacated.add(ServerId(change.name, change.before))
                self.vacated_at[change.name] = index
        return found

    def _begins_an_epoch(self, index: Index) -> bool:
        """Whether the entry at `index` is the first membership after a recovery, in this epoch or
        an earlier one.

        Earlier epochs count because their first membership may still have been uncommitted at the
        next recovery, and is then committed in this epoch.
        """
        epoch_record = self
        while epoch_record.parent is not None and index <= epoch_record.inherited_index:
            epoch_record = epoch_record.parent
        return epoch_record.parent is not None and index == epoch_record.inherited_index + 1

    @property
    def membership(self) -> Membership:
        """The latest committed membership."""
        return self.memberships[-1][2] if self.memberships else NO_MEMBERSHIP

    def head_at(self, index: Index) -> SnapshotHead:
        """What a snapshot of the committed log up to `index` must contain in its head."""
        nothing = (0, 0, NO_MEMBERSHIP)
        places = (known for known in reversed(self.memberships) if known[0] <= index)
        membership_index, membership_term, membership = next(places, nothing)

        openings = (cluster for at, cluster in reversed(self.openings) if at <= index)
        opened = next(openings, None)
        levels = (level for at, level in self.levels if at <= index)

        return SnapshotHead(
            index=index,
            term=self.committed[index - 1].term,
            membership=membership,
            membership_index=membership_index,
            membership_term=membership_term,
            opened=opened,
            level=max(levels, default=0),
        )

    def note_revision(self, revision: int, *, is_leader: bool) -> None:
        """Record that a replica's store has reached `revision` at the serving level."""
        self.applied_revision = max(self.applied_revision, revision)
        if is_leader:
            self.leader_revision = max(self.leader_revision, revision)

    def next_epoch(self, cluster: Cluster, committed: Index, last_index: Index) -> EpochRecord:
        """Create the record of the next epoch, which a surviving replica has started.

        That replica's log ends at `last_index`, and the replica knows that the first `committed`
        entries are committed.
        """
        epoch_record = EpochRecord(cluster, self, last_index, self.first_membership)
        for entry, term in zip(self.committed[:committed], self.commit_terms, strict=False):
            epoch_record.commit(entry, term)
        return epoch_record


def is_before(
    epoch_records: Sequence[EpochRecord], one: Cluster | None, other: Cluster | None
) -> bool:
    """Whether the cluster or recovery epoch `one` began before `other`. False if either is None.
    `epoch_records` must be in the order in which the epochs began.

    The order matters because an operation may wait until a new cluster exists. It may be answered
    by a newer epoch than the one that was open at its start, but never by an older one.
    """
    if one is None or other is None or one == other:
        return False
    order = [epoch_record.cluster for epoch_record in epoch_records]
    return order.index(one) < order.index(other)
