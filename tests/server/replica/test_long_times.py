"""The three rules for the log's clock. The simulator checks their result under faults."""

import pytest

from raftudp.core.consensus.inputs import CommandsProposed
from raftudp.core.consensus.state import NEVER
from raftudp.core.store.commands import Delete, Operation, PutWithTtl
from raftudp.core.store.keys.commands import AdvanceEpoch, ExpireLease, GrantLease, Increment
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.diagnosis.backup_reports import report_key
from raftudp.feature_level import COUNTERS, FIXED_EXPIRY, LASTING_TIMES, SHORT_MARGIN
from raftudp.formats.wire.admin_messages import Transfer
from raftudp.formats.wire.client_messages import (
    LifetimeAnswer,
    LifetimeRequest,
    RenewalAnswer,
    renewal_of,
)
from raftudp.limits import ALL_RIGHTS_REPORT_PREFIX, LOCK_PREFIX, PROCESS_RECORD_PREFIXES
from raftudp.operations.administration.restore_lock import LATEST_COMMAND
from raftudp.server.replica.expiry.ticks import TICK_INTERVAL_US, Ticks
from raftudp.server.replica.expiry.ttl_expiry import LeaseExpiry, TtlExpiry, leader_command
from raftudp.server.replica.scheduling.log_work import LogWork
from tests.core.store.applying import execute, loaded_from, machine_with_session, read_all
from tests.in_memory_cluster import ELECTION_US, InMemoryCluster, one_replica

SECOND = 1_000_000
HOUR_MS = 3_600_000
QUOTA = Increment(b"k", 1, 1, HOUR_MS)
LONG_TIMES = [QUOTA, PutWithTtl(b"k", b"", HOUR_MS, None, None), GrantLease(7, HOUR_MS)]


class TimingLeader:
    """One term, without Raft. Each term has its own clock, which begins at 0."""

    def __init__(self, state: ReplicatedState, *, unapplied: int = 0, epoch: int = 0) -> None:
        self.state = state
        self.now_us = 0
        self.keys = TtlExpiry(state, LogWork(1))
        self.leases = LeaseExpiry(state, LogWork(1))
        self.ticks = Ticks(state, (self.keys, self.leases))
        self.proposed: list[bytes] = []
        for expiry in (self.keys, self.leases):
            expiry.lead(state.last_applied + unapplied, epoch)
        self._work()

    def _work(self) -> None:
        self.keys.note_renewals(self.now_us)
        self.leases.note_renewals(self.now_us)
        for one in (self.keys, self.leases, self.ticks):
            while one.alarm.deadline_us() <= self.now_us:
                for proposal in one.step(self.now_us)[0]:
                    assert isinstance(proposal, CommandsProposed)
                    self.proposed += proposal.commands

    def run(self, seconds: float, *, step_us: int = SECOND, commits: bool = True) -> None:
        for _ in range(int(seconds * SECOND) // step_us):
            self.now_us += step_us
            self._work()
            while commits and self.proposed:
                self.state.apply_command(self.state.last_applied + 1, 1, self.proposed.pop(0))

    def renew(self) -> int | None:
        renewal = self.leases.begin_renewal(renewal_of(lease_name(7)), self.now_us)
        answer = self.leases.finish_renewal(renewal, self.now_us)
        assert answer is not None
        return answer.ttls_ms[0]

    @property
    def left_s(self) -> int:
        of_key = self.keys.left_us(b"k", self.now_us)
        return (of_key or self.leases.left_us(lease_name(7), self.now_us) or 0) // SECOND


@pytest.fixture
def state() -> ReplicatedState:
    machine = machine_with_session()
    machine.apply_level(2, LASTING_TIMES)
    return machine


def test_late_ticks_lose_no_time(state: ReplicatedState) -> None:
    """Otherwise the loss would grow with the length of a term."""
    execute(state, QUOTA)
    TimingLeader(state).run(3_000, step_us=3 * SECOND)
    copy = loaded_from(read_all(state.freeze()), state.last_applied, state.level)
    assert copy.digest() == state.digest()
    assert TimingLeader(copy).left_s == 620


def test_five_minutes_begin_again_and_cause_no_ticks(state: ReplicatedState) -> None:
    execute(state, QUOTA._replace(ttl_ms=300_000))
    TimingLeader(state).run(200)
    assert (state.last_applied, TimingLeader(state).left_s) == (3, 300)


def test_system_keys_cause_no_ticks_and_still_expire(state: ReplicatedState) -> None:
    keys = [prefix + b"a" for prefix in (*PROCESS_RECORD_PREFIXES, ALL_RIGHTS_REPORT_PREFIX)]
    keys += [LATEST_COMMAND, report_key(is_offsite=False), report_key(is_offsite=True)]
    leader = TimingLeader(state)
    execute(state, *(PutWithTtl(key, b"", 600_000, None, None) for key in keys))
    before = state.last_applied
    leader.run(100)
    successor = TimingLeader(state)
    successor.run(719)
    assert state.last_applied == before
    successor.run(1)
    assert not any(map(state.ttls.get, keys))


@pytest.mark.parametrize("key", [b"k", LOCK_PREFIX + b"a"])
def test_a_system_key_uses_the_ticks_of_a_user(state: ReplicatedState, key: bytes) -> None:
    execute(state, PutWithTtl(key, b"", HOUR_MS, 0, 1))
    execute(state, PutWithTtl(LATEST_COMMAND, b"", 600_000, None, None))
    TimingLeader(state).run(100)
    assert TimingLeader(state).keys.left_us(LATEST_COMMAND, 0) == 640 * SECOND


def test_ticks_do_not_depend_on_the_number_of_keys_and_end_with_them(
    state: ReplicatedState,
) -> None:
    keys = [b"%d" % number for number in range(600)]
    execute(state, *(PutWithTtl(key, b"", HOUR_MS, None, None) for key in keys))
    leader = TimingLeader(state)
    for deleted, ticks in (([], 12), (keys[1:], 12), (keys[:1], 0)):
        execute(state, *map(Delete, deleted))
        before = state.last_applied
        leader.run(60)
        assert state.last_applied - before == ticks


@pytest.mark.parametrize("step_s", [1, 100], ids=["no commits", "paused leader"])
def test_time_from_before_a_write_does_not_count(state: ReplicatedState, step_s: int) -> None:
    execute(state, QUOTA._replace(key=b"older"))
    leader = TimingLeader(state)
    leader.run(200, step_us=step_s * SECOND, commits=False)
    execute(state, QUOTA)
    leader.run(100)
    assert 3_500 <= TimingLeader(state).left_s <= 3_525


def test_a_long_lease_is_renewed_in_the_log_once_between_two_ticks(state: ReplicatedState) -> None:
    execute(state, GrantLease(7, HOUR_MS))
    leader = TimingLeader(state)
    leader.run(100)
    before = state.last_applied
    assert leader.renew() is None
    for _ in range(3):
        leader.run(1)
        assert leader.renew() == HOUR_MS
    assert (state.last_applied, TimingLeader(state).left_s) == (before + 1, 3_601)


def test_a_caller_that_asks_again_adds_one_entry_a_second(state: ReplicatedState) -> None:
    execute(state, GrantLease(7, HOUR_MS))
    leader = TimingLeader(state)
    leader.run(100)
    for _ in range(16):
        assert leader.renew() is None
        leader.run(1 / 8, step_us=SECOND // 8, commits=False)
    assert len(leader.proposed) == 2


def test_a_leader_first_applies_the_earlier_terms(state: ReplicatedState) -> None:
    """They may have ticks."""
    execute(state, GrantLease(7, HOUR_MS))
    leader = TimingLeader(state, unapplied=1)
    leader.run(60, commits=False)
    assert (leader.renew(), leader.proposed) == (None, [])


def test_a_recovery_starts_all_times_again(state: ReplicatedState) -> None:
    """It may have lost an answered renewal."""
    execute(state, GrantLease(7, HOUR_MS))
    TimingLeader(state).run(3_590)
    epoch = state.store.revisions.epoch + 1
    leader = TimingLeader(state, epoch=epoch)
    leader.run(60)
    leader.proposed.append(leader_command(AdvanceEpoch(1, epoch)))
    leader.run(2)
    assert leader.left_s == 3_601


@pytest.mark.parametrize("write", LONG_TIMES)
def test_a_leader_knows_the_time_left_before_it_has_loaded_it(
    state: ReplicatedState, write: Operation
) -> None:
    execute(state, write)
    TimingLeader(state).run(100)
    assert 0 <= TimingLeader(state).left_s - TimingLeader(state, unapplied=1).left_s <= 1


def test_a_former_leader_has_nothing_left_to_propose(state: ReplicatedState) -> None:
    """In a later term, its ends would ignore the renewals of other leaders."""
    writes = [*LONG_TIMES, PutWithTtl(LOCK_PREFIX + b"a", b"", HOUR_MS, 0, 1)]
    execute(state, *writes)
    leader = TimingLeader(state)
    leader.run(12)
    assert leader.renew() is None
    proposers = leader.keys, leader.leases, leader.ticks
    for one in proposers:
        one.stop()
    execute(state, *writes)
    leader.run(12, commits=False)
    assert not leader.proposed and {one.alarm.deadline_us() for one in proposers} == {NEVER}


def test_each_term_counts_only_its_own_time(cluster: InMemoryCluster) -> None:
    """With four terms, one of the three replicas leads for a second time."""
    cluster.write(QUOTA)
    cluster.run(SECOND)
    for _ in range(3):
        earlier = cluster.leader()
        began_us = cluster.now_us
        reading_us = earlier.state.store.clock.reading_us
        cluster.cut_off.add(earlier.name)
        cluster.run(ELECTION_US)
        cluster.cut_off.clear()
        cluster.run(TICK_INTERVAL_US)
        counted_us = cluster.leader().state.store.clock.reading_us - reading_us
        assert 0 < counted_us <= cluster.now_us - began_us


@pytest.mark.parametrize("level", [COUNTERS, LASTING_TIMES])
@pytest.mark.parametrize("write", LONG_TIMES)
def test_an_idle_leader_ticks_once_it_has_a_long_time_and_the_level(
    write: Operation, level: int
) -> None:
    cluster = InMemoryCluster(1).run_version(level).create_cluster()
    cluster.write(write)
    if level < LASTING_TIMES:
        cluster.run_version(LASTING_TIMES).run(2 * TICK_INTERVAL_US)
        cluster.raise_level(LASTING_TIMES)
    cluster.run(TICK_INTERVAL_US + SECOND)
    assert cluster.leader().state.store.clock.reading_us == TICK_INTERVAL_US


def test_an_idle_leader_logs_a_renewal_at_once() -> None:
    """Its holder would otherwise get no confirmation, and give the lease up."""
    cluster = one_replica()
    client = cluster.connect()
    leader = cluster.leader()
    renewal = renewal_of(lease_name(7))
    client.execute(GrantLease(7, HOUR_MS))
    cluster.run(TICK_INTERVAL_US + SECOND)
    client.send(leader, renewal)
    cluster.run(0)
    assert client.ask(leader, renewal, RenewalAnswer).ttls_ms == (HOUR_MS,)


@pytest.mark.parametrize("write", LONG_TIMES)
def test_only_a_counter_is_reported_as_a_window(write: Operation) -> None:
    cluster = one_replica()
    cluster.write(write)
    answer = cluster.connect().ask(cluster.leader(), LifetimeRequest(1, b"k"), LifetimeAnswer)
    assert answer.is_window == (write is QUOTA)


@pytest.mark.parametrize("changes_leader", [False, True])
def test_a_lock_loses_its_fifth_at_the_raise_but_outlasts_its_ttl(changes_leader: bool) -> None:
    cluster = InMemoryCluster(3).run_version(FIXED_EXPIRY).create_cluster()
    lock = LOCK_PREFIX + b"a"
    began_us = cluster.now_us
    cluster.write(PutWithTtl(lock, b"held", 900_000, None, None))
    cluster.run(30 * SECOND)

    cluster.run_version(SHORT_MARGIN).run(ELECTION_US)
    cluster.raise_level(SHORT_MARGIN)
    if changes_leader:
        cluster.connect().command(cluster.leader(), Transfer(""))
        cluster.run(ELECTION_US)

    answer = cluster.connect().ask(cluster.leader(), LifetimeRequest(1, lock), LifetimeAnswer)
    assert 960 * SECOND <= cluster.now_us + answer.left_us - began_us <= 1_000 * SECOND


def test_a_leader_that_is_elected_again_measures_from_its_election() -> None:
    """Its first term ends between two ticks."""
    cluster = one_replica()
    cluster.write(QUOTA)
    cluster.run(2 * SECOND)
    ended_us = cluster.now_us
    cluster.recover()
    cluster.run(ended_us + TICK_INTERVAL_US - 1 - cluster.now_us)
    assert cluster.leader().state.store.clock.reading_us == 0
    cluster.run(TICK_INTERVAL_US)
    assert cluster.leader().state.store.clock.reading_us == TICK_INTERVAL_US


@pytest.mark.parametrize("ttl_s", [10, 400])
def test_a_leader_of_level_9_proposes_only_the_expiry(ttl_s: int) -> None:
    """Replicas of 0.10.0 can't apply ticks and logged renewals."""
    state = machine_with_session()
    state.apply_level(2, COUNTERS)
    execute(state, GrantLease(7, ttl_s * 1_000))
    leader = TimingLeader(state)
    for answer in (ttl_s * 1_000, None):
        assert leader.renew() == answer
        leader.run(ttl_s + 2, commits=False)
    assert set(leader.proposed) == {leader_command(ExpireLease(7, state.last_applied))}
