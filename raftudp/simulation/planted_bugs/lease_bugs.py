"""Planted bugs in leases and locks."""

from __future__ import annotations

from raftudp.client.locks.lock_progress import LockProgress
from raftudp.client.results import Value
from raftudp.consensus.vocabulary import Cluster
from raftudp.replica.lease_expiry import LeaseExpiry
from raftudp.replica.write_requests import WriteRequests
from raftudp.simulation.planted_bugs.planting import SHORT, Patch, also, bug, replaces
from raftudp.store.commands import ExpireLease, Operation, Outcome
from raftudp.store.state_machine import ReplicatedState

_begin = LeaseExpiry._begin
_receive = LockProgress.receive


def _expire_anyway(self: ReplicatedState, operation: ExpireLease, index: int) -> Outcome:
    self._store.delete(operation.key, index)
    return Outcome.DONE


@bug(
    "lock-granted-after-renewal",
    ["lock"],
    settings=SHORT._replace(seconds=10, faults=("transfers",)),
)
@also(Patch(ReplicatedState, "_expire", _expire_anyway))
@replaces(LeaseExpiry, "_begin")
def _begin_once(self: LeaseExpiry, key: bytes, now_us: int) -> None:
    """The leader measures the time to live from the first write, and not from the renewals."""
    if key not in self._ends:
        _begin(self, key, now_us)


@bug(
    "lock-counted-from-the-answer",
    ["lock"],
    settings=SHORT._replace(seconds=20, faults=("clogs", "delay", "holding", "loss", "partitions")),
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
    settings=SHORT._replace(seconds=20, faults=("disaster",)),
)
@replaces(WriteRequests, "_with_time")
def _without_time(self: WriteRequests, data: bytes, operation: Operation, now_us: int) -> bytes:
    """Fencing tokens are only counted, so a cluster that lost data gives out old ones again."""
    return data
