"""The replicated log in memory, and which of its entries the runtime must still write.

Indexes start at 1. The log begins after a base, which is the head of a snapshot (paper, section 7)
or `NOTHING`.

The log also records the positions of the few entries that are not commands, such as memberships and
the OPEN entry that admits clients. If a truncation removes such an entry, the previous entry of its
kind is in force again.
"""

from bisect import bisect_right
from collections.abc import Sequence
from typing import NamedTuple

from raftudp.common.tuples import make
from raftudp.core.consensus.vocabulary import (
    FIRST_TERM,
    NOTHING,
    Cluster,
    Entry,
    Index,
    Membership,
    ServerId,
    Skip,
    SnapshotHead,
    Term,
)
from raftudp.limits import ENTRY_OVERHEAD_BYTES


def entry_bytes(entry: Entry) -> int:
    """An upper limit of the entry's encoded size in a message, in bytes."""
    data = entry.data
    if isinstance(data, bytes):
        return len(data) + ENTRY_OVERHEAD_BYTES
    if isinstance(data, Membership):
        members_bytes = 0
        for member in data.members:
            name_bytes = len(member.name.encode())
            address_bytes = len(member.address.encode())
            members_bytes += name_bytes + address_bytes + 42
        dismissed_bytes = sum(len(name) + 2 for name in data.dismissed)
        return ENTRY_OVERHEAD_BYTES + members_bytes + dismissed_bytes
    return ENTRY_OVERHEAD_BYTES + 48


def entry_sizes(entries: Sequence[Entry]) -> list[int]:
    """`entry_bytes` of each entry."""
    return [
        len(data) + ENTRY_OVERHEAD_BYTES
        if type(data := entry.data) is bytes
        else entry_bytes(entry)
        for entry in entries
    ]


class LoggedMembership(NamedTuple):
    """A membership, with the position of its entry in the log."""

    log_index: Index
    term: Term
    membership: Membership


class Unwritten(NamedTuple):
    """The changes of the log that the runtime must write."""

    truncate_after: Index | None
    """The index after which the written entries must be removed first; None if all stay."""
    first_index: Index
    """The index of the first entry of `entries`."""
    entries: list[Entry]


class Log:
    """The log entries in memory. They follow `base`, the last position that a snapshot covers.
    Everything up to `base` is committed and applied.
    """

    __slots__ = (
        "_cut",
        "_ends",
        "_entries",
        "_levels",
        "_memberships",
        "_openings",
        "_written",
        "base",
        "last_index",
        "last_term",
        "level",
        "membership",
        "membership_index",
        "membership_term",
        "size_bytes",
        "skips",
    )

    def __init__(self) -> None:
        self.base: SnapshotHead = NOTHING
        """The description of the snapshot that ends just before the first entry. `NOTHING` if the
        log begins at index 1.
        """
        self._entries: list[Entry] = []
        self.last_index: Index = 0
        """The index of the last entry; `base.index` if there are no entries."""
        self.last_term: Term = 0
        """The term of the last entry, or of the snapshot if there are no entries. 0 if there is
        neither.
        """

        self.membership = NOTHING.membership
        """The latest membership, committed or not. It is in force as soon as it is appended."""
        self.membership_index: Index = 0
        """The index of the latest membership, or 0."""
        self.membership_term: Term = 0
        """The term of the latest membership, or 0."""

        self._ends: list[int] = [0]
        """Running totals of the entries' sizes (`entry_bytes`): a starting value, then one for each
        entry. Only differences are meaningful, because compacted entries stay counted.
        """
        self.size_bytes = 0
        """The total size of the entries (`entry_bytes`)."""

        self._memberships: list[LoggedMembership] = []
        self._openings: list[tuple[Index, Cluster]] = []
        self._levels: list[tuple[Index, int]] = []
        self.level = 0
        """The feature level at the end of the log, committed or not."""
        self.skips: dict[Index, Index] = {}
        """The index of each SKIP entry, committed or not, by the index of the command that it
        skips.
        """

        self._written: Index = 0
        self._cut: Index | None = None

    def restore(self, base: SnapshotHead, entries: Sequence[Entry]) -> None:
        """Fill an empty log with the base and entries that were read from disk. The entries count
        as already written.
        """
        assert self.last_index == 0
        self.base = base
        self.last_index = base.index
        self.append(entries)
        self._written = self.last_index

    def __len__(self) -> int:
        """The number of entries."""
        return len(self._entries)

    def bytes_between(self, first: Index, last: Index) -> int:
        """The size of the entries from `first` to `last`, both included. The log must
        have `first`.
        """
        base_index = self.base.index
        assert first > base_index
        end_bytes = self._ends[last - base_index]
        begin_bytes = self._ends[first - base_index - 1]
        return end_bytes - begin_bytes

    def total_bytes_at(self, index: Index) -> int:
        """The running total of the entries' sizes at `index`, which the log must hold. Only
        differences are meaningful. A compaction does not change the totals.
        """
        assert self.holds(index)
        return self._ends[index - self.base.index]

    def term_at(self, index: Index) -> Term:
        """The term at `index`, which must be the base or an entry of the log."""
        place = index - self.base.index
        assert 0 <= place <= len(self._entries), (index, self.base.index, self.last_index)
        return self._entries[place - 1].term if place else self.base.term

    def holds(self, index: Index) -> bool:
        """Whether the term at `index` is known: it is the base or an entry of the log."""
        return self.base.index <= index <= self.last_index

    def matches(self, index: Index, term: Term) -> bool:
        """Whether the entry at `index` has this term (consistency check of section 5.3).

        True below the base: these entries are committed, so every leader's log has the same ones.
        """
        place = index - self.base.index
        if place <= 0:
            return place < 0 or term == self.base.term
        if place > len(self._entries):
            return False
        return self._entries[place - 1].term == term

    def is_up_to_date(self, last_index: Index, last_term: Term) -> bool:
        """Whether a log that ends at `last_index` and `last_term` is at least as up-to-date as this
        one (section 5.4.1).
        """
        return (last_term, last_index) >= (self.last_term, self.last_index)

    def greatest_index_not_above(self, index: Index, term: Term) -> Index:
        """Return the highest index up to `index` whose term is at most `term`, searching no further
        back than the log's base.

        This is the last index at which this log can agree with another log that has `term` at
        `index`.
        """
        index = min(index, self.last_index)
        base_index = self.base.index
        entries = self._entries
        while index > base_index and entries[index - base_index - 1].term > term:
            index -= 1
        return index

    def between(self, first: Index, last: Index) -> list[Entry]:
        """The entries from `first` to `last`, both included. The log must have `first`."""
        base_index = self.base.index
        assert first > base_index
        return self._entries[first - base_index - 1 : last - base_index]

    def entry_at(self, index: Index) -> Entry:
        """The entry at `index`, which the log must have."""
        assert index > self.base.index
        return self._entries[index - self.base.index - 1]

    def batch_end(
        self, first: Index, bytes_maximum: int, entries_maximum: int
    ) -> tuple[Index, int]:
        """Return the last index and the size in bytes of the longest batch of entries that begins
        at `first` and stays within both limits.

        The log must have `first`. That entry counts even if it does not fit.
        """
        base_index = self.base.index
        ends = self._ends
        begin = first - base_index - 1
        assert 0 <= begin < len(self._entries)

        stop = min(len(self._entries), begin + entries_maximum)
        limit_bytes = ends[begin] + bytes_maximum
        end = bisect_right(ends, limit_bytes, lo=begin + 2, hi=stop + 1) - 1
        return base_index + end, ends[end] - ends[begin]

    def append(self, entries: Sequence[Entry]) -> None:
        """Add entries after the last one, and note their sizes and any membership among them."""
        ends = self._ends
        end_bytes = ends[-1]
        for index, entry in enumerate(entries, self.last_index + 1):
            term, _, data = entry
            if isinstance(data, bytes):
                end_bytes += len(data) + ENTRY_OVERHEAD_BYTES
            else:
                end_bytes += entry_bytes(entry)
                if isinstance(data, Membership):
                    self._memberships.append(LoggedMembership(index, term, data))
                elif isinstance(data, int):
                    self._levels.append((index, data))
                elif isinstance(data, Skip):
                    self.skips[data.skipped] = index
                else:
                    self._openings.append((index, data))
            ends.append(end_bytes)

        self._entries.extend(entries)
        self.last_index += len(entries)
        self._cache_end()

    def truncate_after(self, index: Index) -> None:
        """Remove all entries after `index`."""
        assert self.base.index <= index < self.last_index

        place = index - self.base.index
        del self._entries[place:], self._ends[place + 1 :]
        self.last_index = index

        while self._memberships and self._memberships[-1].log_index > index:
            self._memberships.pop()
        while self._openings and self._openings[-1][0] > index:
            self._openings.pop()
        while self._levels and self._levels[-1][0] > index:
            self._levels.pop()
        self.skips = {skipped: at for skipped, at in self.skips.items() if at <= index}
        self._cache_end()

        if index < self._written:
            self._cut = index if self._cut is None else min(self._cut, index)
            self._written = index

    # ---- snapshots

    def head_at(self, index: Index) -> SnapshotHead:
        """The head of a snapshot up to `index`, which must be the base or an entry of the log."""
        membership_index, membership_term, membership = self._membership_at(index)

        opened = self.base.opened
        for opened_at, cluster in reversed(self._openings):
            if opened_at <= index:
                opened = cluster
                break

        return SnapshotHead(
            index=index,
            term=self.term_at(index),
            membership=membership,
            membership_index=membership_index,
            membership_term=membership_term,
            opened=opened,
            level=self.level_at(index),
        )

    def compact(self, index: Index) -> None:
        """Drop the entries up to `index`, because they are stored elsewhere."""
        if index <= self.base.index:
            return
        head = self.head_at(index)
        place = index - self.base.index
        del self._entries[:place], self._ends[:place]
        self._set_base(head)

    def install(self, head: SnapshotHead) -> None:
        """Use a received snapshot as the base (figure 13, receiver rules 6 and 7).

        Later entries are kept if the log agrees with the snapshot. Otherwise the whole log is
        dropped. The runtime must replace its copy of the log.
        """
        assert head.index > self.base.index
        agrees = head.index <= self.last_index and self.term_at(head.index) == head.term
        place = head.index - self.base.index if agrees else len(self._entries)
        del self._entries[:place], self._ends[:place]

        if not agrees:
            self.last_index = head.index
            self._memberships.clear()
            self._openings.clear()
            self._levels.clear()
            self.skips.clear()

        self._set_base(head)
        self._written = head.index
        self._cut = None

    def _set_base(self, head: SnapshotHead) -> None:
        self.base = head
        self._memberships = [known for known in self._memberships if known.log_index > head.index]
        self._openings = [known for known in self._openings if known[0] > head.index]
        self._levels = [known for known in self._levels if known[0] > head.index]
        self.skips = {skipped: at for skipped, at in self.skips.items() if at > head.index}
        self._cache_end()

    def take_unwritten(self) -> Unwritten:
        """Return what the runtime must write since the last call."""
        place = self._written - self.base.index
        assert place >= 0, "only what was written is compacted"
        cut = self._cut
        first = self._written + 1
        entries = self._entries[place:]
        self._cut = None
        self._written = self.last_index
        return make(Unwritten, (cut, first, entries))

    # ---- the entries that are no commands

    def _membership_at(self, index: Index) -> LoggedMembership:
        for known in reversed(self._memberships):
            if known.log_index <= index:
                return known

        base = self.base
        return LoggedMembership(base.membership_index, base.membership_term, base.membership)

    def _cache_end(self) -> None:
        """Cache the size, the last term, the level and the latest membership, because every step
        needs them.
        """
        self.size_bytes = self._ends[-1] - self._ends[0]
        base = self.base
        self.last_term = self._entries[-1].term if self._entries else base.term
        self.level = self._levels[-1][1] if self._levels else base.level

        if self._memberships:
            self.membership_index, self.membership_term, self.membership = self._memberships[-1]
        else:
            self.membership_index = base.membership_index
            self.membership_term = base.membership_term
            self.membership = base.membership

    def committed_membership(self, commit_index: Index) -> LoggedMembership:
        """The latest membership up to `commit_index`, with its index and term."""
        return self._membership_at(commit_index)

    def names(self, identity: ServerId) -> bool:
        """Whether any membership in the log has this instance."""
        if self.base.membership.is_filled_by(identity):
            return True
        return any(known.membership.is_filled_by(identity) for known in self._memberships)

    def names_after(self, identity: ServerId, index: Index) -> bool:
        """Whether a membership entry after `index` has this instance."""
        later = [known.membership for known in self._memberships if known.log_index > index]
        return any(membership.is_filled_by(identity) for membership in later)

    def level_at(self, index: Index) -> int:
        """The feature level of the log at `index`."""
        for raised_at, level in reversed(self._levels):
            if raised_at <= index:
                return level
        return self.base.level

    def may_have_recovery(self) -> bool:
        """Whether the log may contain an entry that a recovery has appended.

        Such an entry is a membership at the start of any term but the first. An ordinary leader
        starts its term with a NOOP instead.
        """
        if self.base.index and self.level:
            return True  # it may be compacted. Before that, its first leader has appended a level

        for index, term, _ in self._memberships:
            previous_term = self.term_at(index - 1)
            if term > max(previous_term, FIRST_TERM):
                return True
        return False

    def opening(self, cluster: Cluster) -> Index | None:
        """The index of this epoch's OPEN entry, or None. If it was compacted, the base's index."""
        if self.base.opened == cluster:
            return self.base.index
        return next((index for index, opened in self._openings if opened == cluster), None)
