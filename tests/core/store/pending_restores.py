"""Stores with leases, before and after the switch to a restored state."""

from raftudp.core.store.commands import Operation, Outcome
from raftudp.core.store.keys import commands as k
from raftudp.core.store.restores.commands import Keeping, LeaseRule, Source
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.feature_level import KEPT_LEASES
from tests.core.store.applying import read_all
from tests.core.store.keyspace_programs import through_stream
from tests.core.store.restoring import BEGIN, SWITCH, backup_of, run, state_with, values

LIVE = Keeping(LeaseRule.LIVE)


def lease(number: int, *keys: bytes, value: bytes = b"then") -> list[Operation]:
    puts = tuple(k.PutKey(key, value, number) for key in keys)
    return [k.GrantLease(number, 5_000), k.Txn((), puts)]


def pending(
    saved: list[Operation],
    present: list[Operation],
    keeping: Keeping = LIVE,
    source: Source = Source.SAME_CLUSTER,
) -> ReplicatedState:
    revision = 1_000 if source is Source.ETCD else 0
    begin = BEGIN._replace(keeping=keeping, source=source, revision=revision)
    return state_with(*present, begin, backup_of(state_with(*saved)), level=KEPT_LEASES)


def copied(state: ReplicatedState) -> ReplicatedState:
    frozen = state.freeze()
    slices = read_all(frozen)
    frozen.release()
    return through_stream(slices, state.last_applied, state.level)


def switched(state: ReplicatedState) -> dict[bytes, bytes]:
    """A replica that has got the pending restore in a snapshot must agree."""
    copy = copied(state)
    assert run(state, SWITCH) == run(copy, SWITCH) == [Outcome.DONE]
    assert state.digest() == copy.digest() == copied(state).digest()
    assert state.memory_bytes == copied(state).memory_bytes
    return values(state)
