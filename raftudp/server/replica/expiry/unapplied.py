"""Finds the leases and gateway tokens that committed but unapplied commands may change.

A read normally waits until the store has applied its read index. If no command up to that index
concerns it, the store has the right answer already. So renewals, and the reads of tokens before
them, need not wait for a long command. The log is searched only while such a read waits.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from typing import Final, TypeAlias

from raftudp.core.consensus.vocabulary import Entry, EntryKind, Index
from raftudp.core.store.commands import Operation, RenewTtl, changed_keys, decoding_work
from raftudp.core.store.keys.commands import (
    DeletePrefix,
    ExpireLease,
    GrantLease,
    Increment,
    RevokeLease,
    Txn,
)
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.records import lease_of
from raftudp.core.store.restores.commands import RestoreBlock, SwitchRestore
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import COMMAND_WORK, work_of
from raftudp.errors import DecodeError
from raftudp.formats.encoding.records import decode_command, operation_type
from raftudp.limits import RIGHTS_PREFIXES, SYSTEM_PREFIX
from raftudp.server.replica.expiry.switch_lookahead import SwitchLookahead

LatestEntries: TypeAlias = Callable[[Index, int], tuple[Index, list[Entry]]]
"""The type of `Server.latest_entries`, which reads entries from the log."""
_ALWAYS_DECODED: Final = frozenset({GrantLease, Increment, RevokeLease, ExpireLease, DeletePrefix})
_GRANT, _END, _TOKEN = range(3)
_ANY_TOKEN: Final = (_TOKEN, b"")


class UnappliedCommands:
    """Scans the committed but unapplied commands, to tell which leases and gateway tokens they may
    change. The results cover the log up to the index `searched`. A command counts as a possible
    change even if it will fail.
    """

    def __init__(self, state_machine: ReplicatedState, latest_entries: LatestEntries) -> None:
        self._state_machine = state_machine
        self._latest_entries = latest_entries
        self._searched: Index = 0
        self._switch: Index = 0
        """The log index of the last `SwitchRestore` that the search has found; 0 if there is none.
        That command replaces the store, so it may make any change, unless `lookahead` knows more.
        """
        self.lookahead: SwitchLookahead | None = None
        """The predicted effects of the entries after the `SwitchRestore` that the leader is
        applying; None at other times. The caller keeps it current.
        """
        self.early_revision = 0
        """The latest revision that `lookahead` has predicted, which clients may have been told; 0
        if there is none. The store reaches it after the `SwitchRestore`.
        """
        self._changes: OrderedDict[tuple[int, bytes], Index] = OrderedDict()
        """The log index of the last command that may make each change, oldest first. A change is
        (`_GRANT` or `_END`, name of a lease) or (`_TOKEN`, key).
        """

    @property
    def searched(self) -> Index:
        """The log index up to which all entries are applied or searched."""
        return max(self._searched, self._state_machine.last_applied)

    @property
    def revision(self) -> int:
        """The highest revision that this replica may have reported to a client."""
        return max(self.early_revision, self._state_machine.store.revision)

    def knows_revision(self, index: Index) -> bool:
        """Whether `revision` is known to cover all writes up to `index`, the index of an entry
        from an earlier leader."""
        lookahead = self.lookahead
        if lookahead is not None and lookahead.index >= index:
            return lookahead.knows_revision
        return self._state_machine.last_applied >= index

    def search(self, committed: Index, allowance: int) -> int:
        """Search further entries, up to a committed index. Returns the units of work used."""
        start = self.searched
        work = 0
        count = min(committed - start, allowance)
        first, entries = self._latest_entries(start + count, count)
        assert first == start + 1 and entries, "the log has all entries that are not applied"
        for index, (_, kind, data) in enumerate(entries, first):
            self._searched = index
            work += 1
            if kind is EntryKind.COMMAND:
                assert isinstance(data, bytes)
                work += self._search_command(data)
            if work >= allowance:
                break
        return work

    def may_grant(self, name: bytes) -> bool:
        """Whether a command that is not applied yet might create the lease with this
        `lease_name`.
        """
        return self._is_pending((_GRANT, name))

    def may_end(self, name: bytes) -> bool:
        """Whether a command that is not applied yet might revoke this lease, or let it expire."""
        return self._is_pending((_END, name))

    def may_change_token(self, key: bytes) -> bool:
        """Whether a command that is not applied yet might write or delete `key`, or end its lease.
        `key` must start with one of `RIGHTS_PREFIXES`.
        """
        record = self._state_machine.store.records.get(key)
        if record and (lease := lease_of(record)) and self.may_end(lease_name(lease)):
            return True
        return self._is_pending((_TOKEN, key)) or self._is_pending(_ANY_TOKEN)

    def _is_pending(self, change: tuple[int, bytes]) -> bool:
        kind, name = change
        switch = self._switch
        lookahead = self.lookahead
        if (
            lookahead
            and switch <= max(lookahead.switch, lookahead.index)  # a second one has no restore
            and kind != _TOKEN
            and lookahead.keeps_lease(name)
        ):
            switch = 0
        return max(self._changes.get(change, 0), switch) > self._state_machine.last_applied

    def _search_command(self, data: bytes) -> int:
        kind = operation_type(data)
        work = work_of(0, len(data))
        if kind is SwitchRestore:
            self._switch = self._searched
        # A Txn can't reach the keys of the system. A block changes no key.
        if kind in _ALWAYS_DECODED or (kind not in (Txn, RestoreBlock) and SYSTEM_PREFIX in data):
            with suppress(DecodeError):  # such a command changes nothing
                operation = decode_command(data).operation
                for change in _changes_of(operation):
                    self._note(change)
                work += COMMAND_WORK + 2 * decoding_work(operation)
        return work

    def _note(self, change: tuple[int, bytes]) -> None:
        changes = self._changes
        if changes and not self._is_pending(next(iter(changes))):
            changes.popitem(last=False)  # so it never has more than were pending at one time
        changes[change] = self._searched
        changes.move_to_end(change)


def _changes_of(operation: Operation) -> list[tuple[int, bytes]]:
    match operation:
        case GrantLease(lease):
            return [(_GRANT, lease_name(lease))]
        case Increment(lease=lease):  # it can't reach the keys of the system
            return [(_GRANT, lease_name(lease))] if lease else []
        case RevokeLease(lease) | ExpireLease(lease):
            return [(_END, lease_name(lease))]
        case DeletePrefix(prefix):  # a shorter prefix leaves the keys of the system out
            return [_ANY_TOKEN] if prefix.startswith(SYSTEM_PREFIX) else []
        case RenewTtl(key):
            keys = [key]
        case _:
            keys = [key for key, _ in changed_keys(operation)]
    return [(_TOKEN, key) for key in keys if key.startswith(RIGHTS_PREFIXES)]
