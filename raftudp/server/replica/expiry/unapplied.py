"""Finds the leases and gateway tokens that committed but unapplied commands may change.

A read normally waits until the store has applied its read index. If no command up to that index
concerns it, the store has the right answer already. So renewals, and the reads of tokens before
them, need not wait for a long command. The log is searched only while such a read waits.

The *switch* of a restore, the command `SwitchRestore`, replaces the whole store. So an unapplied
switch may change any lease or token. While the leader applies a switch, it *looks ahead*: a
`SwitchLookahead` tells which leases the switch keeps, and predicts the results and revisions of the
commands after it. The kept leases can then be renewed before the switch ends.
"""

from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from raftudp.core.consensus.vocabulary import Entry, EntryKind, Index
from raftudp.core.store.commands import CommandKey, Operation, RenewTtl, changed_keys, decoding_work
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
from raftudp.server.replica.expiry.switch_lookahead import EarlyResult, SwitchLookahead

type LatestEntries = Callable[[Index, int], tuple[Index, list[Entry]]]
"""The type of `Server.latest_entries`, which reads entries from the log."""
type _Change = tuple[int, bytes]
"""Something that a command may do. (`_GRANT`, name) creates the lease with this `lease_name`,
(`_END`, name) ends it, and (`_TOKEN`, key) changes the token or the rights under this key.
"""
_ALWAYS_DECODED: Final = frozenset({GrantLease, Increment, RevokeLease, ExpireLease, DeletePrefix})
_GRANT, _END, _TOKEN = range(3)
_ANY_TOKEN: Final = (_TOKEN, b"")
"""The change that stands for a deleted prefix, which may cover any token."""


class UnappliedCommands:
    """Scans the committed but unapplied commands, to tell which leases and gateway tokens they may
    change. The results cover the log up to the index `searched`. A command counts as a possible
    change even if it will fail.
    """

    def __init__(self, state_machine: ReplicatedState, latest_entries: LatestEntries) -> None:
        self._state_machine = state_machine
        self._latest_entries = latest_entries
        self._searched: Index = 0
        self._changes: OrderedDict[_Change, Index] = OrderedDict()
        """The log index of the last command that may make each change, oldest first."""
        self._switch: Index = 0
        """The log index of the last switch that the search has found; 0 if there is none."""
        self._lookahead: SwitchLookahead | None = None
        """The predictions for the switch that the leader is applying; None at other times."""
        self._predicted_revision = 0
        """The latest revision that a lookahead has predicted; 0 if there is none. Clients may have
        been told it, so it outlives the lookahead until the store has caught up.
        """

    @property
    def searched(self) -> Index:
        """The log index up to which all entries are applied or searched."""
        return max(self._searched, self._state_machine.last_applied)

    @property
    def revision(self) -> int:
        """The highest revision that this replica may have reported to a client."""
        return max(self._predicted_revision, self._state_machine.store.revision)

    def knows_revision(self, index: Index) -> bool:
        """Whether `revision` is known to cover all writes up to `index`, the index of an entry
        from an earlier leader."""
        lookahead = self._lookahead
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
        return self._may_happen((_GRANT, name))

    def may_end(self, name: bytes) -> bool:
        """Whether a command that is not applied yet might revoke this lease, or let it expire."""
        return self._may_happen((_END, name))

    def may_change_token(self, key: bytes) -> bool:
        """Whether a command that is not applied yet might write or delete `key`, or end its lease.
        `key` must start with one of `RIGHTS_PREFIXES`.
        """
        record = self._state_machine.store.records.get(key)
        lease = lease_of(record) if record else 0
        if lease and self.may_end(lease_name(lease)):
            return True
        return self._may_happen((_TOKEN, key)) or self._may_happen(_ANY_TOKEN)

    def look_ahead(
        self, committed: Index, inherited_index: Index, allowance: int
    ) -> tuple[SwitchLookahead, dict[CommandKey, EarlyResult]]:
        """Begin or continue to look ahead, up to a committed index, while this leader applies a
        switch. `inherited_index` is the last log index at the time when it became the leader.
        Returns the lookahead, and the results that it has newly predicted, by command.
        """
        lookahead = self._lookahead
        if lookahead is None or lookahead.switch != self._state_machine.last_applied + 1:
            lookahead = self._lookahead = SwitchLookahead(self._state_machine)
        lookahead.note_leadership(inherited_index)

        results: dict[CommandKey, EarlyResult] = {}
        count = min(committed - lookahead.index, allowance)
        if count > 0 and not lookahead.is_stopped:
            _, entries = self._latest_entries(lookahead.index + count, count)
            results = lookahead.follow(entries, allowance)

        self._predicted_revision = max(self._predicted_revision, lookahead.copies.revision)
        return lookahead, results

    def stop_looking_ahead(self) -> None:
        """Drop the lookahead, because the switch has ended or this replica no longer serves."""
        self._lookahead = None

    def forget_predicted_revision(self) -> None:
        """Drop the predicted revision, because the store has applied all predicted entries."""
        self._predicted_revision = 0

    def _may_happen(self, change: _Change) -> bool:
        """Whether a command that is not applied yet may make this change: either a command that
        names the lease or token, or a switch.
        """
        applied = self._state_machine.last_applied
        if self._changes.get(change, 0) > applied:
            return True
        return self._switch > applied and not self._switch_rules_out(change)

    def _switch_rules_out(self, change: _Change) -> bool:
        """Whether the unapplied switch is known not to make this change. That is known only for the
        leases that it keeps, and only while the leader looks ahead.
        """
        kind, name = change
        lookahead = self._lookahead
        if lookahead is None or kind == _TOKEN:
            return False

        # A second switch that the lookahead has passed does nothing, because the first one ends the
        # restore. A switch further on in the log may belong to another restore.
        is_predicted = self._switch <= max(lookahead.switch, lookahead.index)
        return is_predicted and lookahead.keeps_lease(name)

    def _search_command(self, data: bytes) -> int:
        """Record what the command at the index `_searched` may change. Returns the units of work
        used.
        """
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

    def _note(self, change: _Change) -> None:
        """Record that the command at the index `_searched` may make this change."""
        changes = self._changes
        # Dropping the oldest change keeps their number within the most that were unapplied at once.
        if changes:
            oldest = next(iter(changes))
            if not self._may_happen(oldest):
                changes.popitem(last=False)

        changes[change] = self._searched
        changes.move_to_end(change)


def _changes_of(operation: Operation) -> list[_Change]:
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
