"""Times to live stay true through snapshots, restores and recoveries, in any order."""

from collections.abc import Iterator
from random import Random

import pytest

from raftudp.core.store import commands as c
from raftudp.core.store.commands import Operation, Result
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.log_clock import LONG_TTL_MS, UNCERTAIN_US
from raftudp.core.store.keys.times_to_live import TimeToLive, ttl_from
from raftudp.core.store.restores.commands import Keeping, LeaseRule
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.feature_level import COUNTERS, LASTING_TIMES
from tests.core.store.applying import apply, write
from tests.core.store.pending_restores import copied
from tests.core.store.restoring import BEGIN, LOCK, SWITCH, backup_of, run, state_with, values

MINUTE_US = 60_000_000
DAY_MS = 86_400_000

pytestmark = pytest.mark.parametrize("seed", range(6))


def random_write(random: Random) -> Operation:
    key = random.choice([b"a", b"b", b"c", b"kept/a", LOCK])
    lease = random.randint(1, 3)
    ttl_ms = random.choice([LONG_TTL_MS, LONG_TTL_MS + 1, DAY_MS])
    writes: list[Operation] = [
        *(c.PutWithTtl(key, b"1", ttl_ms, None, None), c.RenewTtl(key, b"1", ttl_ms)),
        *(k.Increment(key, 1), k.Increment(key + b"/count", 1, 9, ttl_ms), c.Delete(key)),
        *(k.GrantLease(lease, ttl_ms), k.KeepLease(lease), k.LogRenewal(lease)),
        k.Txn((), (k.PutKey(key, b"1", lease),)),
        k.Txn((), (k.PutKey(key, b"1", keeps_lease=True),)),
    ]
    return random.choice(writes)


def random_log(state: ReplicatedState, seed: int) -> Iterator[Operation]:
    """The caller applies each operation to `state`, before it takes the next one."""
    random = Random(seed)
    backups = []
    for minute in range(1, 13):
        yield from (random_write(random) for _ in range(4))
        yield k.Tick(minute * MINUTE_US)
        backups.append(backup_of(state))
        keeping = Keeping(random.choice(list(LeaseRule)), (b"kept/",))
        restore = [BEGIN._replace(keeping=keeping), random.choice(backups), SWITCH]
        events: list[list] = [restore, [recovery_of(state)], [k.Tick(MINUTE_US)], []]
        yield from random.choice(events)


def recovery_of(state: ReplicatedState) -> k.AdvanceEpoch:
    """It writes all keys again, because no entry is known to be committed."""
    return k.AdvanceEpoch(1, state.store.revisions.epoch + 1, 1)


def commit(state: ReplicatedState, operation: Operation) -> Result:
    if type(operation) in c.OF_LEADERS:
        return apply(state, c.Command(bytes(16), 0, 0, 0, operation))
    return apply(state, write(state.last_applied, operation))


def random_state(seed: int) -> ReplicatedState:
    """It has no lock, because a restore leaves those out."""
    state = state_with(level=LASTING_TIMES)
    for operation in random_log(state, seed):
        commit(state, operation)
    run(state, c.Delete(LOCK))
    return state


def times_of(state: ReplicatedState) -> dict[bytes, TimeToLive]:
    """Of keys and of leases."""
    tables = state.ttls, state.store.leases.times
    return {name: ttl_from(record) for one in tables for name, record in one.records.items()}


def test_a_store_that_went_through_snapshots_behaves_as_one_that_did_not(seed: int) -> None:
    state = state_with(level=LASTING_TIMES)
    copy = copied(state)
    for operation in random_log(state, seed):
        assert commit(copy, operation) == commit(state, operation)
        copy = copied(copy)
        assert (times_of(copy), copy.store.clock) == (times_of(state), state.store.clock)
        assert copy.digest() == state.digest()


def test_a_long_time_counts_from_its_latest_renewal_or_recovery(seed: int) -> None:
    """A new leader subtracts this age. If it were too high, the key would end early."""
    state = state_with(level=LASTING_TIMES)
    now_us = 0
    recovered_at = 0
    applied_us = {}
    for operation in random_log(state, seed):
        commit(state, operation)
        if isinstance(operation, k.Tick):
            now_us = max(now_us, operation.reading_us)
        elif isinstance(operation, k.AdvanceEpoch):
            recovered_at = state.last_applied
        applied_us[state.last_applied] = now_us
        for ttl in times_of(state).values():
            if ttl.is_long:
                age_us = now_us - applied_us[max(ttl.renewed_at, recovered_at)]
                assert state.store.clock.passed_us(ttl.began_us) == max(age_us - UNCERTAIN_US, 0)
            else:
                assert not ttl.began_us


@pytest.mark.parametrize("level", [COUNTERS, LASTING_TIMES])
def test_a_restore_starts_each_time_of_the_backup_again(seed: int, level: int) -> None:
    """A window stays a window, if the feature level has them."""
    saved = random_state(seed)
    state = state_with(BEGIN, backup_of(saved), SWITCH, level=level)
    assert values(state) == values(saved)
    assert times_of(copied(state)) == {
        name: TimeToLive(state.last_applied, ttl.ttl_ms, 0, ttl.is_window and level > COUNTERS)
        for name, ttl in times_of(saved).items()
    }


def test_a_recovery_keeps_the_length_and_kind_of_each_time(seed: int) -> None:
    def kinds() -> dict[bytes, tuple[int, bool]]:
        return {name: (ttl.ttl_ms, ttl.is_window) for name, ttl in times_of(state).items()}

    state = random_state(seed)
    before = kinds()
    commit(state, recovery_of(state))
    assert kinds() == before


def test_replicas_with_different_clocks_have_different_digests(seed: int) -> None:
    state = random_state(seed)
    copy = copied(state)
    copy.store.clock.reading_us += 1
    assert copy.digest() != state.digest()
