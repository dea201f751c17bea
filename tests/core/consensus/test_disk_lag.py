"""A leader whose followers commit without its disk."""

from collections import deque

import pytest

from raftudp.core.consensus.inputs import (
    EntriesPersisted,
    LogCompacted,
    MemberRemovalRequested,
    TransferRequested,
)
from raftudp.core.consensus.lag import SAMPLES_MAXIMUM, Lag
from raftudp.core.consensus.messages import TimeoutNow
from raftudp.core.consensus.state import NEVER
from raftudp.core.consensus.trace import DISK_BEHIND, Action
from raftudp.core.consensus.vocabulary import EntryKind
from raftudp.limits import KIB, MIB
from tests.core.consensus.leading import Leading, asks

HUNG_MS = 10**9


class SlowLeader(Leading):
    """A client writes at each heartbeat. The leader's disk has each entry `disk_ms` later."""

    def __init__(self, disk_ms: int, names: str = "abc", *, are_all_slow: bool = False) -> None:
        super().__init__(names)
        self.disk_ms = disk_ms
        self._are_all_slow = are_all_slow
        self._writes: deque[tuple[int, int]] = deque()

    def answer_heartbeat(self) -> None:
        self.propose(b"x")
        log = self.state.log
        self._writes.append((self.now_us, log.last_index))
        while self._writes and self._writes[0][0] + 1_000 * self.disk_ms <= self.now_us:
            self.give(EntriesPersisted(self._writes.popleft()[1], log.last_term))
        index = self.state.as_leader.persisted_index if self._are_all_slow else log.last_index
        for follower in sorted(self.answering):
            self.acknowledge(follower, match_index=index)


@pytest.mark.parametrize("names", ["abc", "abcde"])
def test_a_stop_waits_for_a_hung_disk_if_the_quorum_needs_it(names: str) -> None:
    one = SlowLeader(HUNG_MS, names)
    one.beat()
    asks(one, "b")
    one.beats(1_000)
    assert asks(one, "b") == (names == "abcde")
    one.disk_ms = 0
    one.beat()
    assert asks(one, "b")


@pytest.mark.parametrize(("disk_ms", "is_permitted"), [(100, True), (4_000, True), (7_000, False)])
def test_a_disk_that_is_always_a_little_behind_counts(disk_ms: int, is_permitted: bool) -> None:
    one = SlowLeader(disk_ms)
    one.beats(8_000)
    asks(one, "b")
    one.beats(disk_ms + 100)
    assert asks(one, "b") == is_permitted


def test_a_removal_that_leaves_a_quorum_of_followers_does_not_wait() -> None:
    one = SlowLeader(HUNG_MS, "abcde")
    one.beats(200)
    one.give(MemberRemovalRequested("remove", "b"))
    one.until(Action.REMOVE, 300)


def test_a_removal_waits_for_a_hung_disk() -> None:
    one = SlowLeader(HUNG_MS)
    one.beats(200)
    one.give(MemberRemovalRequested("remove", "b"))
    one.beats(300)
    assert Action.REMOVE not in one.actions
    one.disk_ms = 0
    one.until(Action.REMOVE)


@pytest.mark.parametrize("disk_ms", [11_000, HUNG_MS])
def test_a_leader_hands_over_after_ten_seconds_and_pauses_after_a_failure(disk_ms: int) -> None:
    one = SlowLeader(disk_ms)
    one.beats(9_900)
    assert Action.TRANSFER not in one.actions
    one.until(Action.TRANSFER, 500, is_answered=False)
    assert one.sent(TimeoutNow) and one.last.trace[0].detail == DISK_BEHIND
    one.beats(9_000)
    assert one.actions == [Action.TRANSFER, Action.TRANSFER_ENDED]
    one.until(Action.TRANSFER)


@pytest.mark.parametrize(("disk_ms", "are_all_slow"), [(4_000, False), (12_000, True)])
def test_a_merely_slow_leader_stays(disk_ms: int, are_all_slow: bool) -> None:
    one = SlowLeader(disk_ms, are_all_slow=are_all_slow)
    one.beats(30_000)
    assert not one.actions


def test_a_leader_stays_if_a_successor_would_need_its_vote() -> None:
    """It can still serve reads."""
    one = SlowLeader(HUNG_MS)
    one.beats(1_000)
    one.falls_silent("c")
    one.beats(12_000)
    assert not one.actions


class HungLeader(Leading):
    """The leader's disk hangs, one more write commits, and then no client writes."""

    def __init__(self, names: str = "abc") -> None:
        super().__init__(names)
        self.sync_ms: dict[str, int] = {}
        """How long the followers with these names need to save an entry."""
        self.propose(b"x")
        self._sent_us = {self.state.log.last_index: -NEVER}

    def answer_heartbeat(self) -> None:
        self._sent_us.setdefault(self.state.log.last_index, self.now_us)
        for follower in sorted(self.answering):
            before_us = self.now_us - 1_000 * self.sync_ms.get(follower.name, 0)
            saved = max(index for index, sent_us in self._sent_us.items() if sent_us <= before_us)
            self.acknowledge(follower, match_index=saved)

    def write(self, size_bytes: int) -> None:
        """Commit entries with this much data, which the followers save at once."""
        for _ in range(size_bytes // (64 * KIB)):
            self.propose(bytes(64 * KIB))
            self._sent_us[self.state.log.last_index] = -NEVER
            self.answer_heartbeat()

    def no_ops(self) -> int:
        return sum(entry.kind is EntryKind.NOOP for entry in self.appended)


@pytest.mark.parametrize(
    ("names", "sync_ms"), [("abc", {}), ("abc", {"b": 400, "c": 400}), ("abcde", {"e": HUNG_MS})]
)
def test_a_leader_hands_over_once_a_quorum_of_others_has_saved_quickly(
    names: str, sync_ms: dict[str, int]
) -> None:
    one = HungLeader(names)
    one.sync_ms = sync_ms
    one.until(Action.TRANSFER, 11_000, is_answered=False)
    assert one.sent(TimeoutNow) and one.no_ops() == 1


@pytest.mark.parametrize(("names", "slow"), [("abc", "c"), ("abcde", "de")])
@pytest.mark.parametrize(("sync_ms", "no_ops"), [(HUNG_MS, 1), (2_000, 2), (700, 2)])
def test_a_leader_stays_while_an_election_would_wait_for_another_disk(
    names: str, slow: str, sync_ms: int, no_ops: int
) -> None:
    one = HungLeader(names)
    one.sync_ms = dict.fromkeys(slow, sync_ms)
    one.beats(35_000 if sync_ms == HUNG_MS else 29_000)
    assert not one.actions and one.no_ops() == no_ops
    one.sync_ms.clear()
    one.until(Action.TRANSFER, 10_000)
    assert one.no_ops() == no_ops + 1, "a late answer shows nothing"


@pytest.mark.parametrize("sync_ms", [700, 9_000])
def test_after_thirty_seconds_a_leader_accepts_a_slow_election(sync_ms: int) -> None:
    """Its memory would grow without end. A failed handover is still not repeated at once."""
    one = HungLeader()
    one.write(8 * MIB)
    one.sync_ms = dict.fromkeys("bc", sync_ms)
    one.beats(29_900)
    assert not one.actions
    one.until(Action.TRANSFER, sync_ms + 1_000)
    one.beats(8_000)
    assert one.actions.count(Action.TRANSFER) == 1


@pytest.mark.parametrize("is_compacted", [False, True])
def test_a_leader_accepts_a_slow_election_only_from_eight_mib_of_unsaved_entries(
    is_compacted: bool,
) -> None:
    """The election would pause reads. Compaction does not free the entries that wait for a disk."""
    one = HungLeader()
    one.sync_ms = dict.fromkeys("bc", 3_000)
    one.write(8 * MIB - 64 * KIB)
    one.beats(60_000)
    assert not one.actions

    if is_compacted:
        one.give(LogCompacted(one.state.commit_index))
        assert one.state.log.size_bytes < KIB
    one.write(64 * KIB)
    one.until(Action.TRANSFER, 14_000)


def test_saved_entries_are_no_reason_for_a_slow_election() -> None:
    one = HungLeader()
    one.sync_ms = dict.fromkeys("bc", 3_000)
    one.write(8 * MIB)
    one.persist()
    one.beat()

    one.write(64 * KIB)
    one.give(LogCompacted(one.state.commit_index))
    one.beats(60_000)
    assert one.no_ops() and not one.actions


def test_entries_of_earlier_terms_are_no_reason_for_a_slow_election() -> None:
    """The leader's disk hangs right after the election, so it reports nothing in this term."""
    one = HungLeader()
    one.sync_ms = dict.fromkeys("bc", 3_000)
    one.write(8 * MIB)
    one.persist()
    one.follow(term=3)
    one.win()

    one.beats(60_000)
    assert one.no_ops() > 1 and Action.TRANSFER not in one.actions


@pytest.mark.parametrize("later_sync_ms", [11_000, HUNG_MS])
def test_a_leader_stays_if_a_slow_disk_of_another_gets_worse(later_sync_ms: int) -> None:
    """What that disk has saved earlier shows nothing. The leader can still serve reads."""
    one = HungLeader()
    one.write(8 * MIB)
    one.sync_ms = {"c": 700}
    one.beats(29_000)
    one.sync_ms = {"c": later_sync_ms}
    one.beats(30_000)
    assert not one.actions


def test_a_leader_stays_if_its_disk_returns_during_the_probe() -> None:
    one = HungLeader()
    one.sync_ms = {"c": 300}
    one.beats(10_200)
    assert one.no_ops() == 1
    one.persist()
    one.beats(11_000)
    assert not one.actions and one.no_ops() == 1


def test_a_follower_with_permission_to_stop_is_no_help_in_an_election() -> None:
    one = HungLeader("abcde")
    one.sync_ms = {"e": HUNG_MS}
    one.beats(9_800)
    asks(one, "b")
    one.beats(150)
    assert asks(one, "b")
    one.beats(1_000)
    assert Action.TRANSFER not in one.actions


def test_no_probe_delays_a_requested_handover() -> None:
    one = HungLeader()
    one.beats(9_900)
    one.give(TransferRequested("transfer", "b"))
    one.beats(500)
    assert one.no_ops() == 0


def test_the_lag_is_the_age_of_the_oldest_missing_entry() -> None:
    lag = Lag()
    last = 2 * SAMPLES_MAXIMUM
    for index in range(1, last + 1):
        lag.update(0, index, index)
    for present, since_us in ((0, 1), (5, 6), (last - 1, SAMPLES_MAXIMUM), (last, NEVER)):
        lag.update(present, last, last)
        assert lag.since_us == since_us


def test_the_lag_ends_if_a_recovery_lowers_the_commit_index() -> None:
    lag = Lag()
    lag.update(5, 100, 1)
    lag.update(5, 5, 2)
    assert lag.since_us == NEVER
