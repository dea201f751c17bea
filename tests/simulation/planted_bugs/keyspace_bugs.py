"""Planted bugs in what etcd's clients see."""

from dataclasses import replace
from typing import Final

from raftudp.core.store.keys.changes import Place
from raftudp.core.store.keys.commands import Prefixes, PutKey
from raftudp.core.store.keys.executor import KeyspaceExecutor, KeyWrites
from raftudp.core.store.keys.history import ChangeHistory
from raftudp.core.store.keys.intervals import ABOVE_ALL_KEYS
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.leases import Leases
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.keys.times_to_live import TimeToLive
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import Stepwise
from raftudp.feature_level import LASTING_TIMES
from raftudp.server.replica.expiry.ttl_expiry import LeaseExpiry
from raftudp.server.replica.requests.keyspace_requests import KeyspaceRequests
from raftudp.simulation import settings
from raftudp.simulation.old_releases import PREVIOUS_RELEASE
from raftudp.simulation.planted_bugs.planting import SHORT, Patch, also, bug, replaces
from raftudp.simulation.settings import Fault

QUIET: Final = SHORT._replace(faults=(), uses_keyspace=True)
_change_in_steps = KeyspaceExecutor.change_in_steps
_put = KeyspaceExecutor._put
_load = KeyValueStore.load
_position_of = ChangeHistory.position_of
_set_level = ReplicatedState._set_level


@bug(
    "revision-falls-after-recovery",
    ["revision"],
    settings=QUIET._replace(seconds=20, rate=10, faults=(Fault.DISASTER,)),
)
@replaces(KeyspaceRequests, "must_wait")
def _never_wait(self: KeyspaceRequests) -> bool:
    """Requests do not wait for the revisions to advance after a recovery, so the revisions of lost
    writes are used again.
    """
    return False


@bug("transaction-reads-before-its-writes", ["keyspace"], settings=QUIET)
@replaces(ChangeHistory, "position_of")
def _before_whole_revision(self: ChangeHistory, place: Place) -> int:
    """A read in a transaction does not see the steps before it."""
    return _position_of(self, Place(place.after))


@bug(
    "range-deletion-without-events",
    ["keyspace", "watch"],
    settings=QUIET._replace(faults=(Fault.COMPACTION,)),
)
@replaces(ChangeHistory, "deleted_between")
def _without_ranges(*_: object) -> None:
    """The history of changes omits the keys that a range deletion removed in whole blocks."""


@bug(
    "lease-keys-lost-in-snapshot",
    ["equal states", "keyspace", "store"],
    settings=QUIET._replace(seconds=10, rate=10, faults=(Fault.AMNESIA, Fault.COMPACTION)),
)
@replaces(KeyValueStore, "load")
def _load_without_index(self: KeyValueStore, loaded: RecordsSlice, **options: bool) -> None:
    """A replica that loaded a snapshot does not know which keys a lease has, and keeps them."""
    _load(self, loaded, **options)
    self.leases.index.cut(b"", ABOVE_ALL_KEYS)


@bug("lease-rights-of-first-key", ["keyspace", "store", "result", "watch"], settings=QUIET)
@replaces(Leases, "is_within")
def _check_first_key(self: Leases, lease: int, prefixes: Prefixes) -> Stepwise[bool]:
    """The permission check for a lease compares only the lease's first key with the allowed
    prefixes.
    """
    yield 1
    return all(key.startswith(prefixes) for key in self.keys_of(lease, b"", 1)[0])


@bug("shared-lease-ends-early", ["lease"], settings=QUIET._replace(seconds=10))
@replaces(LeaseExpiry, "_wait_us")
def _wait_too_short(self: LeaseExpiry, lease: TimeToLive) -> int:
    """The leader lets a lease expire after a tenth of its time to live."""
    return lease.ttl_ms * 100


@bug("transaction-forgets-its-ttl", ["store"], settings=SHORT._replace(faults=(), seconds=10))
@replaces(KeyspaceExecutor, "change_in_steps")
def _change_without_time(self: KeyspaceExecutor, changes: KeyWrites, index: int) -> Stepwise[None]:
    """The keys of a `Transaction` with a time to live are permanent."""
    return _change_in_steps(self, replace(changes, ttl_ms=0, ttls_ms=()), index)


@bug("transaction-gives-one-time", ["store"], settings=SHORT._replace(faults=(), seconds=10))
@replaces(KeyspaceExecutor, "change_in_steps")
def _change_with_longest_time(
    self: KeyspaceExecutor, changes: KeyWrites, index: int
) -> Stepwise[None]:
    """The keys of a `Transaction` that have a time to live all get the longest one."""
    longest_ms = max(changes.ttls_ms, default=0)
    ttls_ms = [longest_ms if ttl_ms else 0 for ttl_ms in changes.ttls_ms]
    return _change_in_steps(self, replace(changes, ttls_ms=ttls_ms), index)


@bug("txn-times-a-leased-key", ["keyspace", "store", "watch"], settings=QUIET._replace(seconds=10))
@replaces(KeyspaceExecutor, "_put")
def _time_each_put(self: KeyspaceExecutor, step: PutKey, index: int, ttl_ms: int) -> int:
    """A key with a lease also gets the time to live of its `Txn`, and so ends before the lease."""
    work = _put(self, step, index, ttl_ms)
    if ttl_ms:
        self.store.ttls.begin(step.key, index, ttl_ms)
    return work


@bug("increment-needs-no-ttl", ["keyspace", "store", "watch"], settings=QUIET._replace(seconds=10))
@replaces(ReplicatedState, "_set_level")
def _never_refuse(self: ReplicatedState, level: int) -> None:
    """An increment without a time changes a key that expires, also at feature level 12."""
    _set_level(self, level)
    self.store.increments_need_ttl = False


@bug(
    "old-increment-needs-ttl",
    ["keyspace", "store", "watch"],
    settings=QUIET._replace(seconds=10, faults=(Fault.UPDATES,)),
)
@replaces(ReplicatedState, "_set_level")
def _always_refuse(self: ReplicatedState, level: int) -> None:
    """The rule of feature level 12 also applies to the entries before that level."""
    _set_level(self, level)
    self.store.increments_need_ttl = True


@bug("increment-moves-expiry", ["keyspace", "store", "watch"], settings=QUIET._replace(seconds=10))
@replaces(ReplicatedState, "_set_level")
def _always_restart(self: ReplicatedState, level: int) -> None:
    """An increment restarts the time to live from a put, also from feature level 11 on."""
    _set_level(self, level)
    self.store.increments_need_ttl = False
    self.store.increments_keep_expiry = False


@bug(
    "old-increment-keeps-expiry",
    ["keyspace", "store", "watch"],
    settings=QUIET._replace(seconds=10, faults=(Fault.UPDATES,)),
)
@also(Patch(settings, "PREVIOUS_RELEASE", PREVIOUS_RELEASE._replace(first_levels=(LASTING_TIMES,))))
@replaces(ReplicatedState, "_set_level")
def _never_restart(self: ReplicatedState, level: int) -> None:
    """The rule of feature level 11 also applies to the entries before that level."""
    _set_level(self, level)
    self.store.increments_keep_expiry = True
