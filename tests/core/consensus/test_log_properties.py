"""The log against a naive model: a list that is never compacted, and what a runtime would have
written.
"""

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from raftudp.core.consensus.log import Log, entry_bytes
from raftudp.core.consensus.vocabulary import (
    Cluster,
    Entry,
    EntryKind,
    Member,
    Membership,
    ServerId,
)
from tests.core.consensus.one_server import head_of

pytestmark = pytest.mark.thorough

MEMBERSHIPS = [
    Membership(tuple(Member(name, f"{name}:1", name.encode() * 16) for name in names))
    for names in ("a", "ab", "abc")
]
CLUSTERS = [Cluster(b"c" * 16, epoch, b"e" * 16) for epoch in (1, 2)]
CONTENTS = st.one_of(
    st.builds(lambda size: (EntryKind.COMMAND, bytes(size)), st.integers(0, 300)),
    st.just((EntryKind.NOOP, b"")),
    st.sampled_from([(EntryKind.MEMBERSHIP, membership) for membership in MEMBERSHIPS]),
    st.sampled_from([(EntryKind.OPEN, cluster) for cluster in CLUSTERS]),
)
SOME_CONTENTS = st.lists(CONTENTS, max_size=5)


class LogAgainstAList(RuleBasedStateMachine):
    """Appends, cuts, hand-outs, compactions and installations in any order."""

    def __init__(self) -> None:
        super().__init__()
        self.log = Log()
        self.model: list[Entry] = []
        self.base = 0
        """The model's entries up to here are hidden from the log."""
        self.written: list[Entry] = []
        """What a runtime that obeys `take_unwritten` holds, with what it has compacted."""

    def entries_of(self, term: int, contents: list[tuple[EntryKind, object]]) -> list[Entry]:
        return [Entry(term, kind, data) for kind, data in contents]

    def last_term(self) -> int:
        return self.model[-1].term if self.model else 0

    @rule(contents=SOME_CONTENTS, term_step=st.integers(0, 2))
    def append(self, contents: list[tuple[EntryKind, object]], term_step: int) -> None:
        entries = self.entries_of(max(1, self.last_term()) + term_step, contents)
        self.log.append(entries)
        self.model += entries

    @precondition(lambda self: len(self.model) > self.base)
    @rule(data=st.data())
    def truncate(self, data: st.DataObject) -> None:
        index = data.draw(st.integers(self.base, len(self.model) - 1))
        self.log.truncate_after(index)
        del self.model[index:]

    @rule()
    def hand_out(self) -> None:
        cut, first, entries = self.log.take_unwritten()
        if cut is not None:
            assert cut < len(self.written)
            del self.written[cut:]
        assert first == len(self.written) + 1
        self.written += entries
        assert self.written == self.model

    @rule(data=st.data())
    def compact(self, data: st.DataObject) -> None:
        """Only what is committed is compacted: it was handed out and is never truncated."""
        self.hand_out()
        index = data.draw(st.integers(0, len(self.model)))
        self.log.compact(index)
        self.base = max(self.base, index)
        assert self.log.base == head_of(self.model[: self.base])

    @rule(data=st.data(), contents=SOME_CONTENTS, agrees=st.booleans())
    def install(
        self, data: st.DataObject, contents: list[tuple[EntryKind, object]], agrees: bool
    ) -> None:
        """A snapshot that begins as the log does, and goes on as it does or in another way."""
        if agrees and len(self.model) > self.base:
            index = data.draw(st.integers(self.base + 1, len(self.model)))
            snapshot = self.model[:index]
            rest = self.model[index:]
        else:
            kept = data.draw(st.integers(self.base, len(self.model)))
            added = self.entries_of(self.last_term() + 1, [(EntryKind.NOOP, b""), *contents])
            snapshot = [*self.model[:kept], *added]
            rest = []
        self.log.install(head_of(snapshot))
        self.model = [*snapshot, *rest]
        self.base = len(snapshot)
        self.written = list(snapshot)

    @precondition(lambda self: self.model)
    @rule(data=st.data())
    def look(self, data: st.DataObject) -> None:
        index = data.draw(st.integers(0, len(self.model) + 2))
        term = data.draw(st.integers(0, self.last_term() + 1))
        is_there = index == 0 or index <= len(self.model)
        real_term = self.model[index - 1].term if index and is_there else 0
        matches = is_there and real_term == term
        assert self.log.matches(index, term) == (matches or index < self.base)
        assert self.log.holds(index) == (self.base <= index <= len(self.model))
        if self.log.holds(index):
            assert self.log.term_at(index) == real_term
        ours = (self.last_term(), len(self.model))
        assert self.log.is_up_to_date(index, term) == ((term, index) >= ours)

    @precondition(lambda self: self.model)
    @rule(data=st.data())
    def hint(self, data: st.DataObject) -> None:
        """Where two logs may still agree; at the base they do."""
        index = data.draw(st.integers(self.base, len(self.model) + 2))
        term = data.draw(st.integers(0, self.last_term() + 1))
        candidates = [
            n
            for n, entry in enumerate(self.model, 1)
            if self.base < n <= index and entry.term <= term
        ]
        found = self.log.greatest_index_not_above(index, term)
        assert found == max(candidates, default=self.base)

    @precondition(lambda self: len(self.model) > self.base)
    @rule(data=st.data(), bytes_maximum=st.integers(1, 900), entries_maximum=st.integers(1, 4))
    def batch(self, data: st.DataObject, bytes_maximum: int, entries_maximum: int) -> None:
        first = data.draw(st.integers(self.base + 1, len(self.model)))
        last, size = self.log.batch_end(first, bytes_maximum, entries_maximum)
        entries = self.log.between(first, last)
        assert self.log.entry_at(first) == entries[0]
        assert 1 <= len(entries) <= entries_maximum
        assert list(entries) == self.model[first - 1 : first - 1 + len(entries)]
        assert size == sum(entry_bytes(entry) for entry in entries)
        assert size <= bytes_maximum or len(entries) == 1
        rest = self.model[first - 1 + len(entries) :]
        is_full = len(entries) == entries_maximum or not rest
        assert is_full or size + entry_bytes(rest[0]) > bytes_maximum

    @rule(data=st.data())
    def head(self, data: st.DataObject) -> None:
        """What a snapshot up to any entry held would stand for."""
        index = data.draw(st.integers(self.base, len(self.model)))
        assert self.log.head_at(index) == head_of(self.model[:index])
        head = head_of(self.model[:index])
        assert self.log.committed_membership(index) == (
            head.membership_index,
            head.membership_term,
            head.membership,
        )

    @invariant()
    def agrees(self) -> None:
        log = self.log
        head = head_of(self.model)
        assert log.base == head_of(self.model[: self.base])
        assert log.between(self.base + 1, log.last_index) == self.model[self.base :]
        assert (log.last_index, log.last_term) == (head.index, head.term)
        assert len(log) == len(self.model) - self.base
        assert log.size_bytes == sum(entry_bytes(entry) for entry in self.model[self.base :])
        assert log.membership == head.membership
        assert log.membership_index == head.membership_index
        assert log.membership_term == head.membership_term

    @invariant()
    def knows_openings_and_names(self) -> None:
        """Of what is hidden, the latest alone."""
        base = head_of(self.model[: self.base])
        rest = list(enumerate(self.model, 1))[self.base :]
        for cluster in CLUSTERS:
            places = [n for n, entry in rest if entry.data == cluster]
            expected = self.base if base.opened == cluster else next(iter(places), None)
            assert self.log.opening(cluster) == expected
        held = [base.membership, *(e.data for _, e in rest if isinstance(e.data, Membership))]
        for name in "abc":
            identity = ServerId(name, name.encode() * 16)
            assert self.log.names(identity) == any(m.is_filled_by(identity) for m in held)


class TestLog(LogAgainstAList.TestCase):
    """Whatever happens to the log, it equals the list, and its writer's copy equals both."""

    settings = settings(max_examples=80, stateful_step_count=30, deadline=None)
