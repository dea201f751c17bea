"""Lets the leader answer renewals while it applies the *switch* of a restore: the command
`SwitchRestore`, which replaces the store with the restored one.

A switch can take seconds, and later commands must wait for it. A client whose renewal is not
answered in time must consider its lock or lease lost. But the switch does not change held locks,
nor the leases that it keeps. So the leader executes the later committed commands on copies of those
locks and leases, and knows the results in advance. All replicas still apply the commands in order,
with the same results.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from raftudp.core.consensus.vocabulary import Entry, EntryKind, Index
from raftudp.core.store import commands, short_commands
from raftudp.core.store.commands import Command, CommandKey, Operation, Outcome, Result
from raftudp.core.store.keys import commands as keyspace
from raftudp.core.store.keys.executor import KeyspaceExecutor
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.records import head_bytes, lease_of
from raftudp.core.store.restores.commands import CancelRestore, RestoreBlock, SwitchRestore
from raftudp.core.store.restores.switch import keeps_rights
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import CHANGE_WORK, COMMAND_WORK, finish, work_of
from raftudp.errors import DecodeError
from raftudp.formats.encoding.records import decode_command
from raftudp.limits import LOCK_PREFIX, RESERVED_PREFIX, RIGHTS_PREFIXES

_UNRELATED: Final = frozenset(
    {
        *(SwitchRestore, RestoreBlock, CancelRestore),
        *(keyspace.Compact, keyspace.GrantLease, keyspace.Tick),
        *(commands.CompareMachines, commands.UseMachine),
    }
)
"""The types of operations that change no lock, no existing lease and no revision when they follow a
`SwitchRestore` in the log.
"""
_SESSIONS_PER_KEY: Final = 4
"""The number of sessions whose shallow copy counts as one unit of work (the cost of reading a key).
"""
_CALL_RESULTS_PER_KEY: Final = 32
"""The number of call results whose copy counts as one unit of work (the cost of reading a key).
Their `dict` is faster to copy than the sessions' `OrderedDict`.
"""


class EarlyResult(NamedTuple):
    """The result of a renewal or an `OpenSession`, known before the command is applied."""

    revision: int
    """The revision to report to the client. For an `OpenSession`, it is the log index at which the
    session was opened.
    """
    receipt: keyspace.Receipt | None = None


class SwitchLookahead:
    """Computes in advance the results of renewals that follow a `SwitchRestore` in the log, while
    that command is being applied and can no longer fail.
    """

    def __init__(self, state_machine: ReplicatedState) -> None:
        restore = state_machine.restore
        assert restore is not None and restore.new_store is not None
        self.switch: Final = state_machine.last_applied + 1
        self.index: Index = state_machine.last_applied
        """The index of the last entry that `follow` has processed."""
        self.is_stopped = False
        """Whether `follow` has stopped, because the entry after `index` is a command whose effects
        this class can't predict.
        """

        self.copies: Final = state_machine.store.successor(self.switch)
        """A separate store with copies of the locks and leases that were looked up so far, in their
        state after the log entry `index`.
        """
        new_store = restore.new_store
        self.copies.continue_numbering(new_store.revisions, new_store.ttls.latest_token)

        self._executor = KeyspaceExecutor(self.copies)
        self._present = state_machine.store
        self._restore = restore
        self._sessions = state_machine.copy_sessions(is_shallow=True)
        self._unshared: set[bytes] = set()
        self._keeps_leases = restore.begin.keeping.has_living_leases
        self._kept_prefixes = (RESERVED_PREFIX, *restore.begin.keeping.prefixes)

        self._inherited_index: Index = self.switch
        """The last log index at the time when this replica became the leader."""
        self._unknown_at: Index = 0
        """The index of the first entry that may have raised the store's revision above that of
        `copies`; 0 if there is none."""
        self._changed_keys: set[bytes] = set()
        self._ended_leases: set[int] = set()
        """The IDs of the leases that commands after the `SwitchRestore` may have ended. Requests
        for these leases, and for `_changed_keys`, get no early answer.
        """

        self._work = (
            len(self._sessions) // _SESSIONS_PER_KEY
            + len(self._sessions.call_results) // _CALL_RESULTS_PER_KEY
        )
        """The units of work used since the latest call of `take_work`."""

    @property
    def knows_revision(self) -> bool:
        """Whether an answer that is sent during a `SwitchRestore` may report the revision of
        `copies`.

        The revisions that clients see must never decrease. An earlier leader may have applied the
        `SwitchRestore` and a later write, and reported that write's revision, which `copies` lacks.
        So the result is False if an entry from an earlier leader may be such a write. Only the
        entries up to `index` are considered.
        """
        return not 0 < self._unknown_at <= self._inherited_index

    def note_leadership(self, inherited_index: Index) -> None:
        """Treat the entries up to `inherited_index` as those of earlier leaders, who may have
        reported their revisions.
        """
        self._inherited_index = inherited_index

    def take_work(self) -> int:
        """Return the units of work used since the previous call."""
        work = self._work
        self._work = 0
        return work

    def follow(self, entries: Sequence[Entry], allowance: int) -> dict[CommandKey, EarlyResult]:
        """Execute the committed entries after `index` on `copies`, until the work reaches
        `allowance` or `is_stopped` is set. Returns the results that can be sent early, by
        command."""
        results = {}
        for _, kind, data in entries:
            self._work += 1
            if kind is EntryKind.COMMAND:
                assert isinstance(data, bytes)
                self._work += work_of(COMMAND_WORK + 2 * CHANGE_WORK, len(data))
                with suppress(DecodeError):  # such a command changes nothing
                    command = decode_command(data)
                    self._work += 2 * commands.decoding_work(command.operation)
                    result = self._follow(command, self.index + 1)
                    if result is not None and (self.knows_revision or not command.sequence):
                        results[command.client_id, command.opened_at, command.sequence] = result

            if self.is_stopped:
                break
            self.index += 1
            if self._work >= allowance:
                break
        return results

    def has_lock(self, key: bytes) -> bool:
        """Whether this lock has the same holder as before the `SwitchRestore` command. If so, its
        record is added to `copies`, unless it is there already.
        """
        if not key.startswith(LOCK_PREFIX) or key in self._changed_keys:
            return False

        if self.copies.records.get(key) is None:
            record = self._present.records.get(key)
            ttl = self._present.ttls.get(key)
            if record is None or ttl is None or lease_of(record):
                return False
            self.copies.adopt(key, record)
            self.copies.ttls.begin(key, ttl.renewed_at, ttl.ttl_ms)
        return True

    def keeps_lease(self, name: bytes) -> bool:
        """Whether the lease with this `lease_name` survives the `SwitchRestore` command. Later
        commands are not considered.
        """
        return self._keeps_leases and self._present.leases.times.get(name) is not None

    def may_read_rights(self, key: bytes) -> bool:
        """Whether this key holds access rights and may be read from the old store while a
        `SwitchRestore` command is replacing that store.

        Gateways need such a read for each renewal. A follower may have finished the restore, and
        told a client so. So the result is False if the restore or a later command may change the
        key, or if an earlier leader may have reported a revision from after the restore.
        """
        if not key.startswith(RIGHTS_PREFIXES) or key in self._changed_keys:
            return False
        is_own_switch = self._inherited_index < self.switch
        return is_own_switch and keeps_rights(self._present, self._restore, key)

    def _follow(self, command: Command, index: Index) -> EarlyResult | None:
        """Execute one command on the copies. Returns its result if it can be answered early."""
        # The session decides whether a command is executed, as in the store.
        if type(command.operation) is commands.OpenSession:
            return EarlyResult(self._sessions.open(command.client_id, index).revision)

        if command.sequence:
            if command.client_id not in self._unshared:
                self._unshared.add(command.client_id)
                self._work += self._sessions.unshare(command.client_id)
            session = self._sessions.admit(command, index)
            if isinstance(session, Result):
                return None
            self._sessions.record(session, command.sequence, Outcome.DONE, index)

        result = self._execute(command.operation, index)
        if self.copies.changed_at == index:
            self._unknown_at = 0
        return result

    def _execute(self, operation: Operation, index: Index) -> EarlyResult | None:
        match operation:
            case (
                commands.RenewTtl(key)
                | commands.PutWithTtl(key)
                | commands.ExpireKey(key)
                | commands.Delete(key)
            ) if self.has_lock(key):
                return self._execute_for_lock(key, operation, index)
            case commands.Transaction([(key, _)], [], [ended]) if key == ended and self.has_lock(
                key
            ):
                return self._execute_for_lock(key, operation, index)
            case (
                keyspace.KeepLease(lease) | keyspace.LogRenewal(lease) | keyspace.ExpireLease(lease)
            ) if self._has_lease(lease):
                finish(self._executor.execute(operation, index))
                if self.copies.leases.get(lease) is not None:
                    return EarlyResult(self.copies.revision, self._executor.receipt_at(index))
                self._ended_leases.add(lease)
            case (
                keyspace.KeepLease()
                | keyspace.LogRenewal()
                | keyspace.ExpireLease()
                | keyspace.RevokeLease()
            ):
                self._ended_leases.add(operation.lease)
            case _ if short_commands.is_short(operation):
                self._changed_keys.update(key for key, _ in commands.changed_keys(operation))
            case keyspace.Txn() | keyspace.Increment():
                pass  # they can't reach locks
            case _:
                self.is_stopped = type(operation) not in _UNRELATED
                return None

        self._note_revision(operation, index)
        return None

    def _execute_for_lock(
        self, key: bytes, operation: short_commands.ShortCommand, index: Index
    ) -> EarlyResult | None:
        copies = self.copies
        before = self.copies.records[key]
        outcome = finish(short_commands.execute(self._executor, operation, index))

        if copies.records.get(key) is not before:
            self._work += work_of(0, len(before))
            old_value = before[head_bytes(before) :]
            if not copies.has_value(key, old_value):
                self._changed_keys.add(key)
                return None
        return EarlyResult(copies.revision) if outcome is Outcome.DONE else None

    def _note_revision(self, operation: Operation, index: Index) -> None:
        """Record how a command on keys outside `copies` affects the revision: it leaves the
        revision unchanged, advances it, or makes it unknown."""
        match operation:
            case commands.RenewTtl() | keyspace.KeepLease() | keyspace.LogRenewal():
                pass
            case commands.ExpireKey(key, renewed_at) if (
                renewed_at < self.switch and not key.startswith(self._kept_prefixes)
            ):
                pass  # the switch has ended that time to live
            case (
                commands.Put()
                | keyspace.PlainPut()
                | commands.PutWithTtl(expected=None)
                | commands.PutWithTtl(token_minimum=int())
            ):
                self.copies.raise_revision(index)  # also a failed attempt to take a lock
            case _:
                self._unknown_at = self._unknown_at or index

    def _has_lease(self, lease: int) -> bool:
        ttl = self._present.leases.get(lease)
        if ttl is None or not self._keeps_leases or lease in self._ended_leases:
            return False
        if self.copies.leases.get(lease) is None:
            self.copies.leases.times.begin(lease_name(lease), ttl.renewed_at, ttl.ttl_ms)
        return True
