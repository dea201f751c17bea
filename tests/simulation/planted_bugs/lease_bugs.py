"""Planted bugs in leases and locks."""

from typing import Final

from raftudp.client.locks.lock_progress import LockProgress
from raftudp.client.results import Value
from raftudp.core.consensus import replication
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store import short_commands
from raftudp.core.store.commands import Delete, ExpireKey, Operation, Outcome
from raftudp.core.store.keys.executor import KeyspaceExecutor
from raftudp.core.store.short_commands import ShortCommand
from raftudp.core.store.work import Stepwise
from raftudp.formats.wire.client_messages import (
    LeaseRequest,
    LeasesRequest,
    LifetimeRequest,
    RenewLeases,
)
from raftudp.server.replica.expiry.ttl_expiry import LeaseExpiry, TtlExpiry
from raftudp.server.replica.expiry.unapplied import UnappliedCommands
from raftudp.server.replica.received import Origin
from raftudp.server.replica.requests.read_requests import Reads
from raftudp.server.replica.requests.write_preparation import WritePreparation
from raftudp.simulation.planted_bugs.planting import SHORT, Patch, also, bug, replaces
from raftudp.simulation.settings import Fault
from tests.simulation.schedules.renewal_schedules import renewals_behind_a_long_command

_begin = TtlExpiry._begin
_receive = LockProgress.receive
_receive_lifetime = Reads.receive_lifetime
_renew = LeaseExpiry._renew
_load = TtlExpiry._load
_execute = short_commands.execute
_stop = TtlExpiry.stop

RENEWING: Final = SHORT._replace(seconds=10, rate=5, faults=(), uses_keyspace=True)


def _expire_anyway(
    executor: KeyspaceExecutor, operation: ShortCommand, index: int
) -> Stepwise[Outcome]:
    if isinstance(operation, ExpireKey):
        operation = Delete(operation.key)
    return _execute(executor, operation, index)


@bug(
    "lock-granted-after-renewal",
    ["lock"],
    settings=SHORT._replace(seconds=10, faults=(Fault.TRANSFERS,)),
)
@also(Patch(short_commands, "execute", _expire_anyway))
@replaces(TtlExpiry, "_begin")
def _begin_once(self: TtlExpiry, key: bytes, now_us: int) -> None:
    """The leader measures the time to live from the first write, and not from the renewals."""
    if key not in self._ends:
        _begin(self, key, now_us)


@bug(
    "lock-counted-from-the-answer",
    ["lock"],
    settings=SHORT._replace(
        seconds=20, faults=(Fault.CLOGS, Fault.DELAY, Fault.HOLDING, Fault.LOSS, Fault.PARTITIONS)
    ),
)
@replaces(LockProgress, "receive")
def _count_from_answer(
    self: LockProgress, value: Value, now_us: int, cluster: Cluster | None = None
) -> None:
    """A client counts the time to live from the answer, although the leader began earlier."""
    self._sent_us = now_us
    _receive(self, value, now_us, cluster)


@bug(
    "token-decreases-after-recovery",
    ["token"],
    settings=SHORT._replace(seconds=20, faults=(Fault.DISASTER,)),
)
@replaces(WritePreparation, "_with_time")
def _without_time(self: WritePreparation, data: bytes, operation: Operation) -> bytes:
    """Fencing tokens are only counted, so a cluster that lost data gives out old ones again."""
    return data


# ---- renewals without a log entry


@bug("renewal-moves-no-end", ["lease"], settings=RENEWING)
@replaces(LeaseExpiry, "_renew")
def _only_answer(self: LeaseExpiry, name: bytes, now_us: int) -> int | None:
    """The leader confirms the renewal of a lease, but still measures its time to live from the last
    command in the log.
    """
    lease = self._ttls.get(name)
    return 0 if lease is None else lease.ttl_ms


@bug("renewal-after-proposed-expiry", ["lease"], settings=RENEWING._replace(faults=(Fault.DELAY,)))
@replaces(LeaseExpiry, "_renew")
def _renew_anyway(self: LeaseExpiry, name: bytes, now_us: int) -> int | None:
    """The leader renews a lease whose expiry is in its log, but not committed yet."""
    self._proposed.pop(name, None)
    return _renew(self, name, now_us)


@bug(
    "renewal-without-read-index",
    ["lease"],
    settings=RENEWING._replace(seconds=20, faults=(Fault.PARTITIONS,)),
)
@also(Patch(replication, "heard_from_quorum_us", lambda _state, now_us: now_us))
@also(Patch(LeaseExpiry, "_takeover_us", 0))
@replaces(Reads, "receive_lifetime")
def _answer_at_once(
    self: Reads,
    origin: Origin,
    request: LifetimeRequest | LeaseRequest | LeasesRequest | RenewLeases,
    now_us: int,
) -> None:
    """A leader answers a lease renewal without confirming its leadership, and does not step down
    without a majority. So it keeps renewing a lease that its successor lets expire. The successor's
    extra second before an expiry is removed too, because it would mostly hide the bug.
    """
    if isinstance(request, RenewLeases):
        expiry = self._keyspace.expiry
        if answer := expiry.finish_renewal(expiry.begin_renewal(request, now_us), now_us):
            self._responses.add(origin, answer)
            return
    _receive_lifetime(self, origin, request, now_us)


@bug("renewal-after-committed-end", ["lease"], script=renewals_behind_a_long_command)
@replaces(UnappliedCommands, "may_end")
def _never_ends(*_: object) -> bool:
    """The leader renews a lease whose revocation is committed, but not applied yet."""
    return False


@bug("renewal-misses-committed-grant", ["lease"], script=renewals_behind_a_long_command)
@replaces(UnappliedCommands, "may_grant")
def _never_granted(*_: object) -> bool:
    """The leader says that a lease does not exist, although its grant is committed."""
    return False


@bug("token-read-before-its-removal", ["keyspace"], script=renewals_behind_a_long_command)
@replaces(UnappliedCommands, "may_change_token")
def _never_changed(*_: object) -> bool:
    """The read of an access token does not wait until a committed change of that token is
    applied.
    """
    return False


def _load_unknown(self: TtlExpiry, now_us: int) -> int:
    kept = dict(self._ends)
    work = _load(self, now_us)
    self._ends |= kept
    return work


@bug(
    "lease-counted-from-earlier-term",
    ["lease"],
    settings=RENEWING._replace(seconds=20, faults=(Fault.TRANSFERS,)),
)
@also(Patch(TtlExpiry, "_load", _load_unknown))
@replaces(TtlExpiry, "stop")
def _keep_ends(self: TtlExpiry) -> None:
    """A leader that is elected again keeps its old expiry times, although other leaders have
    renewed the leases since.
    """
    if isinstance(self, LeaseExpiry):
        kept = self._ends, self._queue, self._lock_queue, self._queued
        _stop(self)
        self._ends, self._queue, self._lock_queue, self._queued = kept
        self._unused.clear()
    else:
        _stop(self)


@bug(
    "lease-not-restarted-at-takeover",
    ["lease"],
    settings=RENEWING._replace(seconds=20, faults=(Fault.TRANSFERS,)),
)
@replaces(TtlExpiry, "_load")
def _load_as_older(self: TtlExpiry, now_us: int) -> int:
    """A new leader gives leases only a part of their time to live, as if the log recorded when they
    were last renewed.
    """
    if isinstance(self, LeaseExpiry):
        now_us -= 1_750_000
    return _load(self, now_us)
