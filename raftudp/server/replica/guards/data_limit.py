"""Decides whether the leader accepts a write, so that the data does not outgrow the memory.

All replicas hold the same data, so without a limit all of them would be killed together. The leader
refuses writes that add data before they are in the log. So replicas with different limits, or
without this check, still apply the same commands.
"""

from typing import Final, Protocol

from raftudp.core.consensus.vocabulary import Index
from raftudp.core.store.commands import CommandKey, CompareAndSet, Operation, Put, PutWithTtl
from raftudp.core.store.keys.commands import DeleteRange, GrantLease, PutKey, Txn
from raftudp.core.store.keys.visibility import RESTORE_LOCK
from raftudp.core.store.restores.commands import BeginRestore, RestoreBlock
from raftudp.core.store.restores.pending import memory_of
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.limits import (
    ACCESS_PREFIX,
    CERTIFICATE_REPORT_PREFIX,
    CODE_PREFIX,
    ETCD_GATEWAY_PREFIX,
    KEY_MEMORY_BYTES,
    PENDING_WRITES_MAXIMUM,
    REQUEST_RECORD_PREFIX,
    SYSTEM_RESERVE_BYTES,
    TOKEN_MARK_PREFIX,
    TOKEN_RECORD_PREFIX,
    UNCOMMITTED_BYTES_MAXIMUM,
)

UNLIMITED: Final = 2**62
FAR_BYTES: Final = 2 * (UNCOMMITTED_BYTES_MAXIMUM + KEY_MEMORY_BYTES * PENDING_WRITES_MAXIMUM)
"""The distance from the data limit at which all writes begin to be checked. While there is more
room, writes of one key are not checked. Unchecked writes that are not applied yet take at most half
of this distance.
"""
_WITH_RESERVE: Final = (
    TOKEN_RECORD_PREFIX,
    TOKEN_MARK_PREFIX,
    CODE_PREFIX,
    ETCD_GATEWAY_PREFIX,
    CERTIFICATE_REPORT_PREFIX,
)


class LogSize(Protocol):
    """The part of `core.consensus.server.Server` that is needed here."""

    @property
    def last_log_index(self) -> Index:
        """The index of the last entry."""

    def log_bytes_after(self, index: Index) -> int:
        """The size of the entries after `index`."""


class DataLimit:
    """Admits writes while the data, with all writes that are not applied yet, is below a limit.

    A write that does not add data is always admitted. The gateways' own keys have a small reserve
    above the limit, so that people can reach a full store, sign in and delete keys.
    """

    def __init__(self, bytes_maximum: int, state_machine: ReplicatedState, log: LogSize) -> None:
        self.bytes_maximum = bytes_maximum
        self._state_machine = state_machine
        self._log = log
        self._leads = False
        self._inherited: Index = 0
        """The last log index at the time when this replica got its first write as the leader.
        Entries up to it may come from an earlier leader, and are not counted in `pending`.
        """
        self.pending: dict[CommandKey, int] = {}
        """The estimated bytes that each admitted write will add to the data, by command. Unchecked
        writes are absent. Call `forget` for each write that is applied.
        """
        self._pending_bytes = 0
        """The sum of the sizes in `pending`."""
        self.is_near = False
        """Whether this replica leads and its data is within `FAR_BYTES` of the limit, or above it.
        Then every write of this iteration must be checked, not only transactions.
        """
        self.refused = 0
        """The number of writes that `admits` has refused because of the data limit, not counting
        restores.
        """

    def resize(self, bytes_maximum: int) -> None:
        """Check later writes against another limit. Writes that were admitted stay admitted."""
        self.bytes_maximum = bytes_maximum

    def begin_iteration(self, *, leads: bool) -> None:
        """Update `is_near`. Call this before the first write of an iteration. Only a leader's limit
        counts: the core of any other server refuses all writes, and the client turns to the leader.
        """
        if leads and not self._leads:
            self._inherited = self._log.last_log_index
        self._leads = leads
        size_bytes = self._state_machine.memory_bytes + self._pending_bytes
        self.is_near = leads and size_bytes > self.bytes_maximum - FAR_BYTES

    def admits(self, command: CommandKey, operation: Operation) -> bool:
        """Whether the data limit allows this write. The bytes that an admitted write adds stay
        reserved until `forget` is called.
        """
        state_machine = self._state_machine
        if type(operation) is BeginRestore or type(operation) is RestoreBlock:
            return not self._leads or self._fits_alone(operation)

        growth = state_machine.growth_of(operation) if self._leads else 0
        if growth <= 0:
            return True

        size_bytes = state_machine.memory_bytes + self._pending_bytes + growth
        # Writes that an earlier leader accepted are not in `pending`, but will add data too.
        if state_machine.last_applied < self._inherited:
            size_bytes += self._log.log_bytes_after(state_machine.last_applied)
        excess_bytes = size_bytes - self.bytes_maximum
        if excess_bytes > 0 and excess_bytes > _reserve_for(operation, self.bytes_maximum):
            self.refused += 1
            return False

        self.pending[command] = growth
        self._pending_bytes += growth
        return True

    def _fits_alone(self, operation: BeginRestore | RestoreBlock) -> bool:
        """Whether the data of a restore fits into the data limit plus the system's reserve. The
        present data does not count, because the restore replaces it."""
        # Restored data replaces the present data. A backup may have used the reserve too.
        if isinstance(operation, BeginRestore):
            size_bytes = operation.memory_bytes
        else:
            restore = self._state_machine.restore
            size_bytes = memory_of(operation)
            if restore:
                size_bytes += restore.memory_bytes
        return size_bytes <= self.bytes_maximum + SYSTEM_RESERVE_BYTES

    def forget(self, command: CommandKey) -> None:
        """Release the bytes reserved for a write that was applied, or refused after its
        admission.
        """
        self._pending_bytes -= self.pending.pop(command, 0)

    def forget_all(self) -> None:
        """Release the bytes reserved for all pending writes, because leadership is lost."""
        self._leads = False
        self.pending.clear()
        self._pending_bytes = 0


def _is_claim(txn: Txn) -> bool:
    """Whether a transaction deletes a key and writes one with a lease, as a worker does to take a
    job.
    """
    if not any(isinstance(step, DeleteRange) for step in txn.success):
        return False
    return any(isinstance(step, PutKey) and step.lease for step in txn.success)


def _reserve_for(operation: Operation, bytes_maximum: int) -> int:
    """The number of bytes by which this operation may take the data above the data limit."""
    # If a queue has filled the store, only its workers make room. Each needs a lease and a claim.
    for_workers = min(SYSTEM_RESERVE_BYTES // 4, bytes_maximum // 20)
    if isinstance(operation, GrantLease):
        return for_workers // 2
    if isinstance(operation, Txn) and _is_claim(operation):
        return for_workers

    # Any token can cause records of requests and logins. So they get only half of the reserve.
    key = operation.key if isinstance(operation, Put | CompareAndSet | PutWithTtl) else b""
    if key == RESTORE_LOCK:  # a restore must be possible however far the data is above the limit
        return UNLIMITED
    if key.startswith(_WITH_RESERVE):
        return SYSTEM_RESERVE_BYTES
    if key.startswith((REQUEST_RECORD_PREFIX, ACCESS_PREFIX)):
        return SYSTEM_RESERVE_BYTES // 2
    return 0
