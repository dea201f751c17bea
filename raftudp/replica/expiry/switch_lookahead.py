"""Lets the leader answer renewals while it applies the switch of a restore.

A switch can take seconds, and the commands behind it wait. A holder without an answer must give up
by its own clock. But the switch does not change held locks, nor the leases that it keeps. So the
leader executes the committed commands for these on copies, and knows their results in advance.
All replicas still apply them in order, with the same results.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from raftudp.consensus.vocabulary import Entry, EntryKind, Index
from raftudp.encoding.records import decode_command
from raftudp.errors import DecodeError
from raftudp.limits import LOCK_PREFIX, RIGHTS_PREFIXES
from raftudp.store import commands, short_commands
from raftudp.store.commands import Command, CommandKey, Operation, Outcome, Result
from raftudp.store.keys import commands as keyspace
from raftudp.store.keys.executor import KeyspaceExecutor
from raftudp.store.keys.leases import lease_name
from raftudp.store.keys.records import head_bytes, lease_of
from raftudp.store.restores.commands import CancelRestore, RestoreBlock, SwitchRestore
from raftudp.store.state_machine import ReplicatedState
from raftudp.store.work import CHANGE_WORK, COMMAND_WORK, PASSED_PER_KEY, finish, work_of

_UNRELATED: Final = frozenset(
    {
        *(SwitchRestore, RestoreBlock, CancelRestore),
        *(keyspace.Txn, keyspace.Compact, keyspace.GrantLease),
        *(commands.CompareMachines, commands.UseMachine),
    }
)
"""Behind a switch, these change no lock, no living lease, and not the offset of revisions."""


class EarlyResult(NamedTuple):
    """A renewal or an `OpenSession` that will be done."""

    revision: int
    """For an `OpenSession`, the log index of the session."""
    receipt: keyspace.Receipt | None = None


class SwitchLookahead:
    """For one switch that is being applied, and can no longer fail."""

    def __init__(self, state_machine: ReplicatedState) -> None:
        restore = state_machine.restore
        assert restore is not None and restore.new_store is not None
        self.switch: Final = state_machine.last_applied + 1
        self.index: Index = state_machine.last_applied
        """The entries up to here are followed."""
        self.is_stopped = False
        """Whether the next entry is a command whose effects are not known here."""
        self.copies: Final = state_machine.store.successor(self.switch)
        """The locks and leases that were used so far, as they are at `index`."""
        self.copies.revisions = restore.new_store.revisions
        self._executor = KeyspaceExecutor(self.copies)
        self._present = state_machine.store
        self._sessions = state_machine.copy_sessions()
        self._keeps_leases = restore.begin.keeping.has_living_leases
        self.is_inherited = True
        """Whether an earlier leader has appended the switch. The caller keeps it current."""
        self._changed_keys: set[bytes] = set()
        self._ended_leases: set[int] = set()
        """Requests for these keys and leases must wait."""
        self.work = (len(self._sessions.by_client) + self._sessions.results_count) // PASSED_PER_KEY
        """The caller resets it."""

    def follow(self, entries: Sequence[Entry], allowance: int) -> dict[CommandKey, EarlyResult]:
        """Take committed entries after `index`, until `work` reaches `allowance`."""
        results = {}
        for _, kind, data in entries:
            self.work += 1
            if kind is EntryKind.COMMAND:
                assert isinstance(data, bytes)
                self.work += work_of(COMMAND_WORK + 2 * CHANGE_WORK, len(data))
                with suppress(DecodeError):  # such a command changes nothing
                    command = decode_command(data)
                    self.work += 2 * commands.decoding_work(command.operation)
                    if (result := self._follow(command, self.index + 1)) is not None:
                        results[command[:3]] = result
            if self.is_stopped:
                break
            self.index += 1
            if self.work >= allowance:
                break
        return results

    def has_lock(self, key: bytes) -> bool:
        """Whether this lock has the same holder as before the switch. `copies` has it then."""
        if not key.startswith(LOCK_PREFIX) or key in self._changed_keys:
            return False
        if self.copies.records.get(key) is None:
            record, ttl = self._present.records.get(key), self._present.ttls.get(key)
            if record is None or ttl is None or lease_of(record):
                return False
            self.copies.adopt(key, record)
            self.copies.ttls.begin(key, *ttl)
        return True

    def keeps_lease(self, name: bytes) -> bool:
        """Whether the lease with this `lease_name` outlasts the switch itself."""
        return self._keeps_leases and self._present.leases.times.get(name) is not None

    def may_read_rights(self, key: bytes) -> bool:
        """Whether this record of rights may be read as it was before the switch. Servers need it
        for each renewal. Nobody has been told yet that the switch is done, unless by an earlier
        leader.
        """
        is_unchanged = key.startswith(RIGHTS_PREFIXES) and key not in self._changed_keys
        return is_unchanged and not self.is_inherited

    def _follow(self, command: Command, index: Index) -> EarlyResult | None:
        """The session decides whether a command is executed, as in the store."""
        if type(command.operation) is commands.OpenSession:
            return EarlyResult(self._sessions.open(command.client_id, index).revision)
        if command.sequence:
            session = self._sessions.admit(command, index)
            if isinstance(session, Result):
                return None
            self._sessions.record(session, command.sequence, Outcome.DONE, index)
        return self._execute(command.operation, index)

    def _execute(self, operation: Operation, index: Index) -> EarlyResult | None:
        match operation:
            case commands.RenewTtl(key) | commands.PutWithTtl(key) | commands.ExpireKey(key) if (
                self.has_lock(key)
            ):
                outcome = finish(short_commands.execute(self._executor, operation, index))
                before = self._present.records[key]
                if not self.copies.has_value(key, before[head_bytes(before) :]):
                    self._changed_keys.add(key)
                elif outcome is Outcome.DONE:
                    return EarlyResult(self.copies.revision)
            case keyspace.KeepLease(lease) | keyspace.ExpireLease(lease) if self._has_lease(lease):
                finish(self._executor.execute(operation, index))
                if self.copies.leases.get(lease) is None:
                    self._ended_leases.add(lease)
                else:
                    return EarlyResult(self.copies.revision, self._executor.receipt_at(index))
            case keyspace.KeepLease() | keyspace.ExpireLease() | keyspace.RevokeLease():
                self._ended_leases.add(operation.lease)
            case _ if short_commands.is_short(operation):
                self._changed_keys.update(key for key, _ in commands.changed_keys(operation))
            case _:
                self.is_stopped = type(operation) not in _UNRELATED
        return None

    def _has_lease(self, lease: int) -> bool:
        ttl = self._present.leases.get(lease)
        if ttl is None or not self._keeps_leases or lease in self._ended_leases:
            return False
        if self.copies.leases.get(lease) is None:
            self.copies.leases.times.begin(lease_name(lease), *ttl)
        return True
