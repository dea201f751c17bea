"""Expiry keeps up with the highest rate of writes. Time passes with the counted work."""

import itertools
from collections import deque
from collections.abc import Callable
from typing import Any
from unittest import mock

import pytest

from raftudp.core.store.commands import Operation, Put, PutWithTtl, Transaction
from raftudp.core.store.keys.commands import GrantLease, Increment, PutKey, Txn
from raftudp.core.store.keys.times_to_live import TimesToLive
from raftudp.feature_level import LASTING_TIMES, TIME_PER_KEY, TIMED_TRANSACTIONS
from raftudp.limits import ITERATION_SHARE_WORK, LOCK_PREFIX
from raftudp.server.replica.expiry.ttl_expiry import LeaseExpiry, TtlExpiry
from raftudp.server.replica.requests.write_admission import THROTTLED_KEYS_MAXIMUM, WriteAdmission
from raftudp.server.replica.scheduling.log_work import LogWork
from tests import work_meter
from tests.core.store.applying import execute
from tests.core.store.keyspace_programs import enabled
from tests.server.replica.crowd import Crowd, key, metered_cluster

SECOND = 1_000_000
TTL_MS = 1_000
LOCK = LOCK_PREFIX + b"dead"
WRITES: dict[str, Callable[[int], list[Operation]]] = {
    "keys": lambda n: [PutWithTtl(b"%d" % n, b"", TTL_MS, None, None)],
    "locks": lambda n: [PutWithTtl(LOCK_PREFIX + b"%d" % n, b"", TTL_MS, 0, 0)],
    "counters": lambda n: [Increment(b"%d" % n, 1, n, TTL_MS)],
    "leases": lambda n: [GrantLease(n, TTL_MS)],
    "leased keys": lambda n: [GrantLease(n, TTL_MS), Txn((), (PutKey(b"%d" % n, b"", n),))],
}


def timed_transaction(number: int, count: int) -> Transaction:
    puts = tuple((b"%d/%d" % (number, each), b"") for each in range(count))
    return Transaction((), puts, (), TTL_MS)


@pytest.mark.release
@pytest.mark.parametrize(("callers", "batch"), [(256, 1), (1, 128)])
@pytest.mark.parametrize(
    ("kind", "level"), [*((kind, LASTING_TIMES) for kind in WRITES), ("counters", 9)]
)
def test_the_delay_in_a_flood_is_bounded(
    kind: str, level: int, callers: int, batch: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(work_meter, "WORK_US", 8)  # a slow machine needs fewer writes
    crowd = Crowd(metered_cluster(level=level), callers)
    numbers = itertools.count(1)
    ends: deque[tuple[int, TimesToLive, bytes]] = deque()
    begin = TtlExpiry._begin
    check = crowd.cluster.meter.check
    delays_us = []

    def note_begin(expiry: TtlExpiry, name: bytes, now_us: int) -> None:
        begin(expiry, name, now_us)
        ends.append((expiry._ends[name], expiry._ttls, name))

    def note_ends(*arguments: Any) -> None:
        check(*arguments)
        while ends and ends[0][1].get(ends[0][2]) is None:
            delays_us.append(crowd.cluster.now_us - ends.popleft()[0])

    monkeypatch.setattr(TtlExpiry, "_begin", note_begin)
    monkeypatch.setattr(crowd.cluster.meter, "check", note_ends)
    end_us = crowd.cluster.now_us + 6 * SECOND
    while crowd.cluster.now_us < end_us:
        own = {one: [WRITES[kind](next(numbers)) for _ in range(batch)] for one in crowd.callers}
        for step in range(len(WRITES[kind](0))):
            crowd.ask([crowd.write(one, [each[step] for each in own[one]]) for one in own])
    crowd.run_until(lambda: not ends)
    # At level 9, one cheap command creates a key and a lease. Nothing slows the first of them.
    limit_s = 1.5 if level < LASTING_TIMES else 0.5
    assert 0 <= min(delays_us) <= max(delays_us) < limit_s * SECOND


@pytest.fixture
def burst() -> Crowd:
    """As after a change of leader: many times have ended at once, 0.15 s ago."""
    crowd = Crowd(metered_cluster(level=TIMED_TRANSACTIONS), 64)
    crowd.add_times(list(map(key, range(10_000))), 1_000, are_leases=False)
    crowd.execute([PutWithTtl(LOCK, b"", 1_150, 0, 0), GrantLease(1, 1_130)])
    crowd.run(1_350_000)
    return crowd


def test_locks_and_leases_do_not_wait_for_other_keys(burst: Crowd) -> None:
    burst.run(SECOND // 10)
    assert burst.store.ttls
    assert (burst.store.get(LOCK), burst.store.leases.get(1)) == (None, None)


def test_late_expiry_slows_only_the_writes_that_add_to_it(burst: Crowd) -> None:
    def ended_during(write: Callable[[int], Operation]) -> int:
        before = burst.leader.state.last_applied
        burst.execute(list(map(write, range(2, 66))))
        return burst.leader.state.last_applied - before - 64

    assert 64 < ended_during(lambda n: Put(b"plain", b"")) < 200
    assert ended_during(lambda n: PutWithTtl(key(9_999), b"", 1_000, None, None)) < 200
    for kind in ("keys", "counters", "leases"):
        assert ended_during(lambda n, kind=kind: WRITES[kind](n + 100 * len(kind))[0]) > 640
    assert burst.store.get(key(9_998)), "they need not wait for the end of the burst"


def test_slowed_transactions_add_fewer_keys_than_end_meanwhile(burst: Crowd) -> None:
    before = len(burst.store.ttls)
    burst.execute([timed_transaction(number, THROTTLED_KEYS_MAXIMUM) for number in range(64)])

    assert burst.store.get(b"63/0") and burst.store.get(key(9_998))
    assert len(burst.store.ttls) < before


def test_a_larger_transaction_is_refused_until_expiry_has_caught_up(burst: Crowd) -> None:
    large = timed_transaction(0, THROTTLED_KEYS_MAXIMUM + 1)
    burst.execute([large._replace(ttl_ms=0)])
    assert burst.store.get(b"0/0") and burst.store.get(key(9_998))

    burst.execute([large])  # the crowd repeats a write that is refused as overloaded
    assert burst.store.ttls.get(b"0/0") and len(burst.store.ttls) < 1_000


def test_a_larger_txn_is_refused_until_expiry_has_caught_up(burst: Crowd) -> None:
    """The puts are nested, like those that finish a job."""
    puts = tuple(PutKey(b"0/%d" % each) for each in range(THROTTLED_KEYS_MAXIMUM + 1))

    burst.execute([Txn((), (Txn((), puts),), ttl_ms=TTL_MS)])

    assert burst.store.ttls.get(b"0/0") and len(burst.store.ttls) < 1_000


def test_only_a_write_with_a_time_pays_for_the_check_of_late_expiry() -> None:
    crowd = Crowd(metered_cluster(level=TIME_PER_KEY), 1)
    timed = [timed_transaction(0, 1), Txn((), (PutKey(b"a"),), ttl_ms=TTL_MS)]
    timed_counter = Increment(b"b", 1, 1, TTL_MS)
    partly_timed = timed_transaction(1, 2)._replace(ttl_ms=0, ttls_ms=(0, TTL_MS))

    with mock.patch.object(WriteAdmission, "adds_to_late_expiry", return_value=False) as check:
        for operation in (*timed, timed_counter):
            crowd.execute([operation._replace(ttl_ms=0)])
            crowd.execute([operation])
        crowd.execute([partly_timed])

    assert [call.args[0] for call in check.call_args_list] == [*timed, timed_counter, partly_timed]


def test_a_large_lease_ends_although_slowed_writes_fill_the_log() -> None:
    state = enabled()
    log_work = LogWork(ITERATION_SHARE_WORK)
    execute(state, GrantLease(1, TTL_MS), *(Txn((), (PutKey(key(n), b"", 1),)) for n in range(200)))
    while log_work.has_room:
        log_work.add(ITERATION_SHARE_WORK)
    expiry = LeaseExpiry(state, log_work)
    expiry.lead()
    expiry.step(0)
    assert expiry.step(3 * SECOND)[0]
